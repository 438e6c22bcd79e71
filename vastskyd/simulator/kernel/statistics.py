"""Simulates the port for the I/O counters of block devices."""

import asyncio
from collections.abc import Collection, Mapping, Sequence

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

    def progress(self, devices: Collection[str]) -> Mapping[str, tuple[int, int]]:
        self._door.check()
        found = {each: self._kernel.find(each).io for each in filter(self._kernel.has, devices)}
        return {each: (io.done, io.in_flight) for each, io in found.items()}

    def busy(self, devices: Collection[str]) -> Mapping[str, int]:
        return {each: done for each, (done, waiting) in self.progress(devices).items() if waiting}

    async def wait_for_backlog(self, least_s: float) -> None:
        """Skips the polls that would find nothing, to save CPU time."""
        began_s = self._kernel.loop.time()
        if not self._kernel.slow_requests:
            await self._kernel.request_waits.wait()
        await asyncio.sleep(least_s - (self._kernel.loop.time() - began_s) % least_s)
