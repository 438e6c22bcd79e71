"""Renders the export table of one share's NFS server."""

from ipaddress import ip_network
from typing import Final
from uuid import UUID

from msgspec.structs import replace

from vastskyd.model.cluster.serving import NfsNetwork, Share
from vastskyd.model.cluster.shares import check_share, nfs_options
from vastskyd.ports.volume_target import ServedVolume

ROOT: Final = "/run/nfs-root"
"""In the server's mount namespace: an empty file system, below which the files are mounted."""
# For /0, nfs-utils shifts a 32-bit mask by 32 (support/export/client.c).
_NETMASKS = {"0.0.0.0/0": "0.0.0.0/0.0.0.0", "::/0": "::/::"}


def exports(volume: ServedVolume) -> str:
    """Returns an exports(5) file. With an fsid, file handles do not depend on device numbers.

    Raises InvalidError for any value that exportfs could read as more than a name or a network."""
    share = volume.serving.share or Share()
    check_share(volume.name, share)
    # A path without clients would be exported to everyone.
    if not share.nfs:
        return ""
    # The first matching network applies, so the most specific one must come first.
    ordered = sorted(share.nfs, key=lambda each: -ip_network(each.network).prefixlen)
    if not share.path:
        return _export(f"{volume.mount_point}/files", ordered, "0")
    # Without its dashes, exportfs would read an ID of decimal digits as a number, which overflows.
    files = _export(ROOT + share.path, ordered, str(UUID(share.fsid.zfill(32))))
    return _export(ROOT, [replace(each, read_only=True) for each in ordered], "0") + files


def _export(path: str, networks: list[NfsNetwork], fsid: str) -> str:
    return f"{path} {' '.join(_client(each, fsid) for each in networks)}\n"


def _client(allowed: NfsNetwork, fsid: str) -> str:
    network = _NETMASKS.get(allowed.network, allowed.network)
    return f"{network}({','.join(nfs_options(allowed))},sync,fsid={fsid},no_subtree_check,sec=sys)"
