"""Reads vastskyd's iSCSI sessions from sysfs."""

import os
from contextlib import suppress
from pathlib import Path

import msgspec

from vastskyd.kernel import sysfs
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import DeviceError
from vastskyd.transports.iscsi import names

_CLASSES = "/sys/class"
_NO_DISK = "iscsi-session-"


class Session(msgspec.Struct, frozen=True):
    """`disk_directory` is in sysfs. It is empty until the kernel has found the disk."""

    number: int
    path: PathName
    disk_directory: str

    @property
    def disk(self) -> str:
        return os.path.basename(self.disk_directory)

    @property
    def device(self) -> str:
        return f"/dev/{self.disk or f'{_NO_DISK}{self.number}'}"

    def attribute(self, name: str) -> str | None:
        return sysfs.attribute(f"{_CLASSES}/iscsi_session/session{self.number}/{name}")

    def has_own_timeouts(self) -> bool:
        """A restarted iscsid finds no node record, and logs in again with the timeouts of
        iscsid.conf (sync_session in usr/iscsid.c)."""
        return not sysfs.first_number(self.attribute("lu_reset_tmo"))

    def pin_replacement_timeout(self) -> None:
        """iscsid cannot override a value that was set through sysfs."""
        directory = Path(f"{_CLASSES}/iscsi_session/session{self.number}")
        sysfs.write_attribute(directory / "recovery_tmo", "0")

    def connection_attribute(self, name: str) -> str | None:
        return sysfs.attribute(f"{_CLASSES}/iscsi_connection/connection{self.number}:0/{name}")

    def is_connected(self) -> bool:
        """Unlike the session's state, the connection's changes before any request fails
        (iscsi_stop_conn in drivers/scsi/scsi_transport_iscsi.c)."""
        return self.connection_attribute("state") == "up"


class Sessions:
    """Lists the sessions. It remembers them, because finding a disk takes many system calls."""

    def __init__(self) -> None:
        # By inode, because numbers are reused after the driver was loaded again.
        self._known: dict[int, Session] = {}

    def __call__(self) -> tuple[Session, ...]:
        found = {}
        for entry in _entries():
            session = self._known.get(entry.inode())
            if session is None or not sysfs.exists(session.disk_directory):
                session = _read(Path(entry.path))
            if session is not None:
                found[entry.inode()] = session
        self._known = found
        return tuple(found.values())


def _entries() -> list[os.DirEntry[str]]:
    try:
        return list(os.scandir(f"{_CLASSES}/iscsi_session"))
    except FileNotFoundError:
        return []
    except OSError as error:
        raise DeviceError(f"the iSCSI sessions cannot be listed: {error.strerror}") from error


def _read(directory: Path) -> Session | None:
    target = sysfs.attribute(directory / "targetname") or ""
    path = names.parse_path(target, sysfs.attribute(directory / "initiatorname") or "")
    if path is None:
        return None
    disk = ""
    with suppress(FileNotFoundError):  # it is being removed
        disk = str(min(directory.glob("device/target*/*/block/*"), default=""))
    return Session(int(directory.name.removeprefix("session")), path, disk)
