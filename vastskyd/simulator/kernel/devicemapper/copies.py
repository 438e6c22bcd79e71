"""Simulates the device-mapper devices that copy one device to another."""

from vastskyd.model.device_names import ChangeName
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.devicemapper import CopyStatus
from vastskyd.simulator.kernel.devicemapper.mirror import FakeMirror, MirrorLeg
from vastskyd.simulator.kernel.devicemapper.mirrors import FakeMirrorDm


class FakeCopyDm(FakeMirrorDm):
    async def ensure_copy(
        self, name: ChangeName, source: str, target: str, size_bytes: int
    ) -> None:
        async with self._door.step("dm.ensure_copy"):
            blocks = [self._kernel.find(device) for device in (source, target) if device]
            if any(block.size_bytes < size_bytes for block in blocks):
                raise DeviceError(f"{name.dm_name()}: a device is too small")
            legs = tuple(MirrorLeg(block, 0) for block in blocks)
            before = self._table(name.dm_name(), name.dm_uuid())
            if before is None or before.legs != legs:
                table = FakeMirror(self._kernel, legs, size_bytes // GRAIN_BYTES, "sync")
                await self._replace_table(name.dm_name(), name.dm_uuid(), table)

    async def throttle_copies(self, percent: int) -> None:
        async with self._door.step("dm.throttle_copies"):
            self._kernel.copy_percent = percent

    async def protect_alignment(self) -> bool:
        return self._kernel.checks_alignment

    async def copy_status(self, name: ChangeName) -> CopyStatus:
        async with self._door.step("dm.copy_status"):
            block = self._own(name.dm_name(), name.dm_uuid())
            if block is None:
                raise NotFoundError(f"there is no {name.dm_name()}")
            table = block.table
            if not isinstance(table, FakeMirror):
                return CopyStatus(block.path, "")
            source, *targets = (leg.block.name for leg in table.legs)
            size_bytes = table.grain_count * GRAIN_BYTES
            if not targets:
                return CopyStatus(block.path, source, size_bytes=size_bytes)
            equal_bytes = table.in_sync.bit_count() * GRAIN_BYTES
            failed = frozenset(table.failed)
            return CopyStatus(block.path, source, targets[0], failed, equal_bytes, size_bytes)
