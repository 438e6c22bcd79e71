"""Renders the settings of a share in an Active Directory domain, and reads its member's status."""

import asyncio
import hashlib
import json
import socket
import time
from importlib import resources
from pathlib import Path
from typing import Final

from vastskyd.model.cluster.serving import Domain, Serving
from vastskyd.model.cluster.shares import UID_MAX
from vastskyd.model.errors import DeviceError
from vastskyd.model.join_file import Account, account_of, file_text
from vastskyd.ports.volume_target import ServedVolume

FIRST_ID: Final = UID_MAX + 1
"""An account's uid or gid is this plus its RID."""
DOMAIN_USERS_ID: Final = FIRST_ID + 513
_LAST_ID: Final = 2_147_352_575  # systemd reserves the following ones
_DOMAIN_ADMINS_RID: Final = 512
_PREVIOUS_S: Final = 86400  # tickets last for 10 hours by default
_FIRST_CHECK_S: Final = 90.0
_POLL_S: Final = 0.2


def server_options(account: Account) -> dict[str, str]:
    return {
        "server role": "member server",
        "security": "ads",
        "realm": account.domain.upper(),
        "workgroup": account.workgroup,
        "netbios name": account.computer,
        "passdb backend": "tdbsam",
        # A password that Samba changed would be lost at the next start.
        "machine password timeout": "0",
        "allow trusted domains": "no",
        "winbind reconnect delay": "1",
        "idmap config * : backend": "tdb",
        "idmap config * : range": "900000-999999",
        f"idmap config {account.workgroup} : backend": "rid",
        f"idmap config {account.workgroup} : range": f"{FIRST_ID}-{_LAST_ID}",
    }


def share_options(account: Account) -> dict[str, str]:
    return {
        "valid users": "",
        "admin users": f"{account.domain_sid}-{_DOMAIN_ADMINS_RID}",
        "inherit permissions": "no",
        "acl_xattr:ignore system acls": "yes",
        # The module sets these too, but they must also survive a reload of the configuration.
        "create mask": "0666",
        "directory mask": "0777",
        "inherit acls": "yes",
        "dos filemode": "yes",
        "force unknown acl user": "yes",
        # Writing the default attribute needs CAP_SYS_ADMIN. Samba hides this one from clients.
        "acl_xattr:security_acl_name": "user.NTACL",
        "acl_xattr:default acl style": "windows",
        # Otherwise `smbcacls --add` clears a folder's flag for automatic inheritance.
        "acl flag inherited canonicalization": "no",
    }


def files(domain: Domain, serving: Serving) -> dict[str, str]:
    account = account_of(domain.secret)
    return {
        "etc/nsswitch.conf": "passwd: files winbind\ngroup: files winbind\nhosts: files dns\n",
        # Samba looks up the head's name, which the domain need not know.
        "etc/hosts": f"127.0.0.1 localhost\n{serving.ip} {account.host} {socket.gethostname()}\n",
        "etc/krb5.conf": f"[libdefaults]\ndefault_realm = {account.domain.upper()}\n",
        "member": resources.files(__package__).joinpath("smb_member.py").read_text("utf-8"),
        # Last, because a running member applies the changes when it sees this one.
        "domain.json": json.dumps(
            {
                "version": _version(domain, serving.gateway),
                "dns": domain.dns,
                "join": file_text(domain.secret),
                "previous": domain.previous and file_text(domain.previous),
                "previous_until_s": domain.joined_s + _PREVIOUS_S,
            }
        ),
    }


def _version(domain: Domain, gateway: str) -> str:
    return hashlib.sha256(" ".join((domain.secret, gateway, *domain.dns)).encode()).hexdigest()


def problem(volume: ServedVolume, directory: Path) -> str | None:
    """Returns why domain users cannot log in; None until the member has tried these settings."""
    if (domain := volume.serving.domain) is None or not volume.serving.address:
        return ""
    try:
        version, _, result = str((directory / "samba/trust").readlink()).partition(" ")
    except OSError:
        return None
    if version != _version(domain, volume.serving.gateway):
        return None
    if result == "ok":
        return ""
    account = account_of(domain.secret)
    if result == "refused":
        return (
            f"domain {account.domain} refuses the computer account {account.computer}, so new"
            " logins fail; enable the account, or create a join file with `reuse` and run"
            f" `vastskyctl share set {volume.name} --domain-join FILE`"
        )
    return (
        f"no controller of domain {account.domain} is reachable from {volume.serving.ip}, so new"
        f" logins fail; check the controllers, and the share's --dns ({', '.join(domain.dns)})"
        " and --gateway"
    )


async def first_problem(volume: ServedVolume, directory: Path) -> str:
    """Waits for the member's first result with these settings."""
    deadline_s = time.monotonic() + _FIRST_CHECK_S
    while (found := problem(volume, directory)) is None:
        if time.monotonic() > deadline_s:
            raise DeviceError(
                f"Samba has not started; see `journalctl -u vastsky-smb@{volume.volume}`"
            )
        await asyncio.sleep(_POLL_S)
    return found


def missing_packages(*, is_debian: bool) -> dict[str, str]:
    needed = {
        "winbind": ("bin/wbinfo", "winbind" if is_debian else "samba-winbind-clients"),
        "nss": ("lib/*-linux-*/libnss_winbind.so.2", "libnss-winbind")
        if is_debian
        else ("lib*/libnss_winbind.so.2", "samba-winbind-modules"),
    }
    return {name: each for name, (path, each) in needed.items() if not any(Path("/usr").glob(path))}
