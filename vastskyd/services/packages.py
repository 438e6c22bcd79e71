"""Finds the packages that this host lacks for shares and object stores."""

from pathlib import Path

from vastskyd.services import objects, smb_domain

_SERVERS = {
    "nfs": (("exportfs", "rpc.mountd", "nfsdcld"), "nfs-kernel-server", "nfs-utils"),
    "smb": (("smbd",), "samba", "samba"),
}


def missing() -> dict[str, str]:
    is_debian = Path("/etc/debian_version").exists()
    others = objects.missing_packages() | smb_domain.missing_packages(is_debian=is_debian)
    return others | {
        server: deb if is_debian else rpm
        for server, (programs, deb, rpm) in _SERVERS.items()
        if not all(Path("/usr/sbin", each).exists() for each in programs)
    }
