"""Notices that the group of a mounted volume's owner may have been renumbered.

The next head needs the new gid for its map (see owners.py), and this head may crash before it
unmounts the volume. Without the record, the next head treats the new gid like any other group's.
"""

from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.needs import Account
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.services.directory import SettingsDirectory
from vastskyd.services.units.systemd import Systemd


class OwnerGroups:
    def __init__(self, systemd: Systemd, proc: Path) -> None:
        self._systemd = systemd
        self._proc = proc
        self._gids: dict[str, int | None] = {}
        self._checked: dict[VolumeId, tuple[int, int | None]] = {}

    def set_accounts(self, accounts: Iterable[Account]) -> None:
        """Takes the result of a periodic lookup, because `groupmod` can also follow `chgrp`."""
        self._gids = {each.name: each.gid for each in accounts if not each.unit}

    def forget(self, volume: VolumeId) -> None:
        self._checked.pop(volume, None)

    async def follow(self, volume: ServedVolume, directory: SettingsDirectory) -> None:
        """Runs the step once for each change of the top directory's gid or of the owner's."""
        if volume.serving.mount is None or (mounted_gid := directory.owner_gid()) is None:
            return
        with suppress(OSError, DeviceError):  # the next poll tries again
            # This needs no I/O, so it returns while I/O is held.
            top_gid = (self._proc / f"1/root{volume.mount_point}").stat().st_gid
            gids = top_gid, self._gids.get(volume.serving.mount.owner)
            if top_gid != mounted_gid and gids != self._checked.get(volume.volume):
                await self._systemd.run(directory.step("record_group"))
            self._checked[volume.volume] = gids
