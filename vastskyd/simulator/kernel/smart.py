"""Simulates smartctl over the disks of one host."""

from msgspec.structs import replace

from vastskyd.model.cluster.smart import SmartHealth, SmartReading
from vastskyd.model.errors import NotFoundError
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import KernelState
from vastskyd.simulator.kernel.disks import DiskBlock


class FakeSmart:
    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door

    async def read(self, path: str, *, wake: bool = False) -> SmartReading | None:
        async with self._door.step("smart.read"):
            try:
                block = self._kernel.find(path)
            except NotFoundError:
                return _unknown(f"Smartctl open device: {path} failed: No such device")
            if not isinstance(block, DiskBlock) or block.pulled:
                return _unknown(f"{path}: Unable to detect device type")
            if wake:
                block.media.asleep = False
            if block.media.asleep:
                return None
            if block.media.failed:
                return _unknown("Read Device Identity failed: Input/output error")
            return block.media.smart if wake else replace(block.media.smart, long_retries=False)


def _unknown(reason: str) -> SmartReading:
    return SmartReading(health=SmartHealth.UNKNOWN, reason=reason)
