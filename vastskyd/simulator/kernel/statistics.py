"""Simulates the port for the I/O counters of block devices."""

from collections.abc import Mapping, Sequence

import msgspec

from vastskyd.ports.block_counters import BlockCounters
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import KernelState


class FakeBlockStatistics:
    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door

    async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
        async with self._door.step("statistics.counters"):
            return {
                each: msgspec.convert(vars(self._kernel.find(each).io), BlockCounters)
                for each in filter(self._kernel.has, devices)
            }
