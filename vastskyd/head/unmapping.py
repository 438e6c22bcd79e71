"""Removes the devices of volumes and snapshots unless they are in use."""

from collections.abc import Container

from vastskyd.head.planning.actions import UnmapSnapshot, UnmapVolume
from vastskyd.head.planning.use_actions import ReleaseBase
from vastskyd.head.volume_server import VolumeServer
from vastskyd.model.cluster.backups import SNAPSHOT_PREFIX
from vastskyd.model.errors import BusyError, LateError, NotFoundError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.ports.host import Kernel


class Unmapping:
    """`users` and `snapshot_users` have prevented the last attempt for each volume."""

    def __init__(self, kernel: Kernel, server: VolumeServer) -> None:
        self._kernel = kernel
        self._server = server
        self.users: dict[VolumeId, tuple[str, ...]] = {}
        self.snapshot_users: dict[VolumeId, tuple[str, ...]] = {}

    def keep_only(self, volumes: Container[VolumeId]) -> None:
        """Forgets the other volumes. An attempt can end after its volume has left, so each pass
        calls this."""
        for table in (self.users, self.snapshot_users):
            for volume in [each for each in table if each not in volumes]:
                del table[volume]

    def users_of(self, spec: VolumeSpec) -> tuple[str, ...]:
        """Returns what prevents the volume's detach. A withdrawn detach leaves nothing behind."""
        if spec.attached:
            self.users.pop(spec.id, None)
        return self.users.get(spec.id, ())

    async def release_base(self, volume: VolumeId, action: ReleaseBase) -> bool:
        """Reports a volume whose writes wait as in use. That ends the hand-over, so that they get
        their legs or their space as usual. Returns whether anything has changed."""
        try:
            await action.run(self._kernel)
        except LateError:
            is_new = not self.users.get(volume)
            self.users[volume] = ("its writes wait for a leg or for space",)
            return is_new
        return True

    async def unmap_volume(self, volume: VolumeId, action: UnmapVolume) -> bool:
        """Removes the volume's device, or a snapshot's, unless it is in use. Returns whether the
        device or its users have changed."""
        is_backup = f"@{SNAPSHOT_PREFIX}" in action.dm_name and not action.force
        if is_backup and await self._kernel.dm.holders(action.dm_name):
            return False  # its job is being stopped, which is no reason to refuse a detach
        if isinstance(action, UnmapSnapshot):
            if self._server.releases_versions(volume):
                return False
            users = () if action.force else await self._kernel.dm.holders(action.dm_name)
            before, self.snapshot_users[volume] = self.snapshot_users.get(volume, ()), users
            if users:
                return users != before
            await action.run(self._kernel)
            return True
        before = self.users.get(volume, ())
        try:
            if not action.force:
                machines = await self._server.users(volume)
                if not machines and self._server.is_stopping(volume):
                    return False
                self.users[volume] = machines or await self._kernel.dm.holders(action.dm_name)
                if self.users[volume]:
                    return self.users[volume] != before
            await action.run(self._kernel)
        except NotFoundError:
            return True
        except BusyError as error:
            if action.force:
                raise
            self.users[volume] = (error.message,)
            return self.users[volume] != before
        return True
