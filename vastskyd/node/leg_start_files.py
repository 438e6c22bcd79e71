"""Stores the start id of each of a head's legs in a file that does not survive a reboot. Implements
ports.host.LegStartMemory."""

from contextlib import suppress
from pathlib import Path

import msgspec

from vastskyd.model.ids import ExtentId
from vastskyd.ports.host import LegStart


class LegStartFiles:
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
