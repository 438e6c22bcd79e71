"""Renders, writes and recognises the system files of an installation made with pip.

Each file ends with a comment that holds its checksum. A file without a matching one belongs to a
package or to the administrator, and is never replaced or removed.
"""

import hashlib
import os
import re
from pathlib import Path

from vastskyd.install.environment import Environment
from vastskyd.model.errors import NotFoundError

# The bus policy and the polkit actions are not read from /usr/local on all supported systems.
DESTINATIONS = {
    "units/*": "usr/local/lib/systemd/system",
    "rules.d/*": "usr/local/lib/udev/rules.d",
    "packaging/modules-load.d/*": "usr/local/lib/modules-load.d",
    "packaging/sysusers.d/*": "usr/local/lib/sysusers.d",
    "packaging/tmpfiles.d/*": "usr/local/lib/tmpfiles.d",
    "packaging/needrestart/*": "etc/needrestart/conf.d",
    "packaging/firewalld/*": "etc/firewalld/services",
    "packaging/ufw/*": "etc/ufw/applications.d",
    "packaging/*.service": "usr/local/share/dbus-1/system-services",
    "packaging/*.conf": "etc/dbus-1/system.d",
    "packaging/*.policy": "usr/share/polkit-1/actions",
}
_PROGRAM_DIRECTORY = re.compile(rb"/usr/bin(?=/vastsky(?:d|ctl|-objects)\b)")


def render(environment: Environment, root: Path) -> dict[Path, bytes]:
    files = {}
    for pattern, directory in DESTINATIONS.items():
        sources = sorted(environment.source.glob(pattern))
        if not sources:
            raise NotFoundError(
                f"{environment.source / pattern} is missing", hint="reinstall the wheel"
            )
        for source in sources:
            body = _PROGRAM_DIRECTORY.sub(bytes(environment.programs), source.read_bytes())
            files[root / directory / source.name] = _with_checksum(body.rstrip(b"\n"))
    return files


def _with_checksum(body: bytes) -> bytes:
    """Appends a checksum comment, by whose exact text later releases recognise the file."""
    note = f"Installed by vastskyd; do not edit. sha256:{hashlib.sha256(body).hexdigest()}"
    comment = f"<!-- {note} -->" if body.startswith(b"<") else f"# {note}"
    return body + f"\n{comment}\n".encode()


def is_own(path: Path) -> bool:
    if path.is_symlink() or not path.is_file():
        return False
    content = path.read_bytes()
    return content == _with_checksum(content.rsplit(b"\n", 2)[0])


def present(root: Path) -> list[Path]:
    """Returns the files that any release may have installed."""
    found = (path for each in DESTINATIONS.values() for path in (root / each).glob("*vastsky*"))
    return sorted(path for path in found if not path.is_dir())


def write(path: Path, content: bytes) -> None:
    """Replaces the file atomically. The bus and polkit read it as users other than root."""
    umask = os.umask(0o022)
    temporary = path.with_name(f".{path.name}.new")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with temporary.open("wb") as file:
            file.write(content)
            file.flush()
            os.fsync(file.fileno())
        temporary.replace(path)
    finally:
        os.umask(umask)
        temporary.unlink(missing_ok=True)
