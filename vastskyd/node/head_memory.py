"""Stores what a head must remember after a restart of vastskyd, in files that do not survive a
reboot. Implements DesiredStateMemory and LegStartMemory of ports/host.py."""

from contextlib import suppress
from pathlib import Path

import msgspec

import vastskyd
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import LegStart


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


class LegStartFiles:
    """Has a file for each leg. Unlike the desired state, these stay valid after an upgrade."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def read(self) -> dict[ExtentId, LegStart]:
        found = {}
        for path in self._directory.glob("*"):
            with suppress(OSError, msgspec.DecodeError):
                found[ExtentId(path.name)] = msgspec.json.decode(path.read_bytes(), type=LegStart)
        return found

    def write(self, extent: ExtentId, start: LegStart | None) -> None:
        """A full file system must not keep a leg from being connected."""
        path = self._directory / extent
        with suppress(OSError):
            if start is None:
                path.unlink()
            else:
                self._directory.mkdir(0o700, exist_ok=True)
                path.write_bytes(msgspec.json.encode(start))
