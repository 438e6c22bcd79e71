"""Tests which devices a head reads again because of their I/O counters."""

from itertools import count
from unittest.mock import AsyncMock, Mock

from vastskyd.head.observer import Observer
from vastskyd.ports.host import DeviceActivity


async def test_a_busy_device_is_read_only_when_it_stops_completing_requests() -> None:
    kernel = Mock(device_activity=AsyncMock())
    observer = Observer(kernel, Mock(monotonic_s=count(0, 5).__next__))

    async def marked(**changed: tuple[int, int, int]) -> set[str]:
        kernel.device_activity.return_value = {d: DeviceActivity(*n) for d, n in changed.items()}
        observer.changes.marked.clear()
        await observer._poll()
        return observer.changes.marked

    assert not await marked(reader=(1, 1, 0), writer=(1, 1, 0), done=(1, 1, 0))
    assert not await marked(reader=(9, 1, 4), writer=(1, 9, 4), done=(5, 5, 4))
    assert await marked(reader=(9, 1, 5), done=(7, 7, 0)) == {"reader", "writer"}
    assert not await marked()
