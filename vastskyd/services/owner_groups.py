"""Notices that the group of a mounted volume's owner may have been renumbered.

The next head needs the new gid for its map (see owners.py), and this head may crash before it
unmounts the volume. Without the record, the next head treats the new gid like any other group's.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.needs import Account
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.services.directory import SettingsDirectory
from vastskyd.services.units.systemd import Systemd

# The step has the mount open, so it must not outlive the wait for it.
_STEP_LIMIT = ("timeout", "20")
# A lookup delays the poll by seconds while the directory server is down.
_FIRST_PAUSE_S, _PAUSE_MAX_S = 10.0, 300.0


class _Check(NamedTuple):
    gids: tuple[int, int | None]
    pause_s: float = 0.0
    retry_s: float = float("inf")


class OwnerGroups:
    def __init__(self, systemd: Systemd, proc: Path) -> None:
        self._systemd = systemd
        self._proc = proc
        self._gids: dict[str, int | None] = {}
        self._checked: dict[VolumeId, _Check] = {}

    def set_accounts(self, accounts: Iterable[Account]) -> None:
        """Takes the result of a periodic lookup, because `groupmod` can also follow `chgrp`."""
        self._gids = {each.name: each.gid for each in accounts if not each.unit}

    def forget(self, volume: VolumeId) -> None:
        self._checked.pop(volume, None)

    async def follow(self, volume: ServedVolume, directory: SettingsDirectory) -> None:
        """Runs the step once for each change of the top directory's gid or of the owner's, and
        repeats a failed one after ever longer pauses."""
        if volume.serving.mount is None or (mounted_gid := directory.owner_gid()) is None:
            return
        with suppress(OSError):  # the next poll tries again
            # This needs no I/O, so it returns while I/O is held.
            top_gid = (self._proc / f"1/root{volume.mount_point}").stat().st_gid
            gids = top_gid, self._gids.get(volume.serving.mount.owner)
            if top_gid == mounted_gid:
                self.forget(volume.volume)
            else:
                await self._record(volume.volume, directory, gids)

    async def _record(
        self, volume: VolumeId, directory: SettingsDirectory, gids: tuple[int, int | None]
    ) -> None:
        clock, last = asyncio.get_running_loop().time, self._checked.get(volume)
        if last is None or last.gids != gids:
            last = _Check(gids)
        elif clock() < last.retry_s:
            return
        try:
            await self._systemd.run((*_STEP_LIMIT, *directory.step("record_group")))
        except DeviceError:
            pause_s = min(2 * last.pause_s or _FIRST_PAUSE_S, _PAUSE_MAX_S)
            self._checked[volume] = _Check(gids, pause_s, clock() + pause_s)
        else:
            self._checked[volume] = _Check(gids)
