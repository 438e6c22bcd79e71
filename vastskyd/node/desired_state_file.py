"""Stores a head's desired state in a file that does not survive a reboot. Implements
ports.host.DesiredStateMemory."""

from contextlib import suppress
from pathlib import Path

import msgspec

import vastskyd
from vastskyd.model.state.desired_state import HeadDesiredState


class DesiredStateFile:
    """The file is valid only for the installation that wrote it: a release that was installed in
    between may have acted on later states without storing them."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._installed_ns = Path(vastskyd.__file__).stat().st_ctime_ns

    def read(self) -> HeadDesiredState | None:
        try:
            content = self._path.read_bytes()
            installed_ns, state = msgspec.msgpack.decode(content, type=tuple[int, HeadDesiredState])
        except (OSError, msgspec.DecodeError):
            return None
        return state if installed_ns == self._installed_ns else None

    def write(self, state: HeadDesiredState) -> None:
        """A file that is cut short, as in a full file system, cannot be decoded."""
        self._path.unlink(missing_ok=True)
        with suppress(OSError):
            self._path.touch(0o600)
            self._path.write_bytes(msgspec.msgpack.encode((self._installed_ns, state)))
