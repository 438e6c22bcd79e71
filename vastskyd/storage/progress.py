"""Measures whether a head's requests wait because this host's disks are busy."""

from collections.abc import Mapping
from contextlib import suppress

from vastskyd.model.cluster.disks import BUSY_REQUESTS_S
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.peer_requests import Progress
from vastskyd.ports.block_counters import BlockStatistics
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.disks import Disks
from vastskyd.ports.host import Clock

_INTERVAL_S = 0.5


async def measure_progress(
    extents: Mapping[ExtentId, DmDevice], disks: Disks, statistics: BlockStatistics, clock: Clock
) -> Progress:
    """`extents` are those of the head. The requests of a hung export server do not reach them, so
    the load of other heads does not excuse it."""
    began_s, before = clock.monotonic_s(), {}
    for name in sorted({name for device in extents.values() for name in device.slaves}):
        with suppress(NotFoundError):
            before[name] = await disks.drive_activity(name)
    counters = await statistics.counters([device.device for device in extents.values()])
    waiting = {device for device, counted in counters.items() if counted.in_flight}
    used = {name for each in extents.values() if each.device in waiting for name in each.slaves}
    await clock.sleep(_INTERVAL_S)
    least, busy, stalled = BUSY_REQUESTS_S * (clock.monotonic_s() - began_s), False, set()
    for name, first in before.items():
        with suppress(NotFoundError):
            if (await disks.drive_activity(name)).done - first.done >= least:
                busy |= name in used
            elif name in used or first.waiting:
                stalled.add(name)
    on_stalled = (extent for extent, device in extents.items() if stalled & set(device.slaves))
    return Progress(busy=busy, stalled=tuple(on_stalled))
