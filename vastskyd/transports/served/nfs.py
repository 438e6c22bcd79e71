"""Renders the export table of one share's NFS server."""

from ipaddress import ip_network

from vastskyd.model.cluster.serving import MOUNT_ROOT, NfsNetwork, Share
from vastskyd.model.cluster.shares import check_share
from vastskyd.ports.volume_target import ServedVolume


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
    return f"{MOUNT_ROOT}/{volume.name}/files {' '.join(map(_client, ordered))}\n"


def _client(allowed: NfsNetwork) -> str:
    """Returns an exports(5) entry. With fsid=0, file handles do not depend on device numbers."""
    access = "ro" if allowed.read_only else "rw"
    squash = "root_squash" if allowed.root_squash else "no_root_squash"
    # For /0, nfs-utils shifts a 32-bit mask by 32 (init_netmask4 in support/export/client.c).
    network = "0.0.0.0/0.0.0.0" if allowed.network == "0.0.0.0/0" else allowed.network
    return f"{network}({access},{squash},sync,fsid=0,no_subtree_check,sec=sys)"
