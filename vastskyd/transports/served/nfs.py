"""Renders the export table of one share's NFS server."""

from ipaddress import ip_network

from vastskyd.model.cluster.serving import NfsNetwork, Share
from vastskyd.model.cluster.shares import check_share, nfs_options
from vastskyd.ports.volume_target import ServedVolume

# For /0, nfs-utils shifts a 32-bit mask by 32 (support/export/client.c).
_NETMASKS = {"0.0.0.0/0": "0.0.0.0/0.0.0.0", "::/0": "::/::"}


def exports(volume: ServedVolume) -> str:
    """Returns an exports(5) file with the share's files as the NFSv4 root.

    Raises InvalidError for any value that exportfs could read as more than a name or a network."""
    share = volume.serving.share or Share()
    check_share(volume.name, share)
    # A path without clients would be exported to everyone.
    if not share.nfs:
        return ""
    # The first matching network applies, so the most specific one must come first.
    ordered = sorted(share.nfs, key=lambda each: -ip_network(each.network).prefixlen)
    return f"{volume.mount_point}/files {' '.join(map(_client, ordered))}\n"


def _client(allowed: NfsNetwork) -> str:
    """Returns an exports(5) entry. With fsid=0, file handles do not depend on device numbers."""
    network = _NETMASKS.get(allowed.network, allowed.network)
    return f"{network}({','.join(nfs_options(allowed))},sync,fsid=0,no_subtree_check,sec=sys)"
