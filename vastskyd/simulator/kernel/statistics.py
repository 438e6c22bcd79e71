"""Simulates the port for the I/O counters of block devices. Only volumes are counted."""

from collections.abc import Mapping, Sequence

from vastskyd.model.device_names import volume_device, volume_dm_name
from vastskyd.model.units import GRAIN_BYTES
from vastskyd.ports.block_counters import BlockCounters
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import IoTotals, KernelState
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock


class FakeBlockStatistics:
    def __init__(self, kernel: KernelState, door: Door) -> None:
        self._kernel = kernel
        self._door = door

    async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
        async with self._door.step("statistics.counters"):
            wanted = {
                volume_dm_name(each.removeprefix(volume_device(""))): each for each in devices
            }
            by_path = {
                each: _counters(self._kernel.find(each).io)
                for each in devices
                if each.startswith("/dev/dm-") and self._kernel.has(each)
            }
            return by_path | {
                wanted[block.dm_name]: _counters(block.io)
                for block in self._kernel.blocks.values()
                if isinstance(block, DmBlock) and block.dm_name in wanted and block.named
            }


def _counters(io: IoTotals) -> BlockCounters:
    return BlockCounters(
        reads=io.reads,
        read_bytes=io.reads * GRAIN_BYTES,
        read_s=io.read_s,
        writes=io.writes,
        written_bytes=io.writes * GRAIN_BYTES,
        write_s=io.write_s,
        in_flight=io.in_flight,
        busy_s=io.busy_s,
    )
