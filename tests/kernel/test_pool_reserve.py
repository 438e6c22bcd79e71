"""Tests when a pool's reserved block is allocated and freed, with device-mapper mocked."""

import itertools
import threading
from unittest.mock import Mock

import pytest

from vastskyd.kernel.devicemapper import pool_reserve
from vastskyd.kernel.devicemapper.pool_tables import RESERVE_DEVICE, PoolState
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import GIB

NAME = PoolName(VolumeId("a" * 24), 1)
LATE = pool_reserve.RELEASE_POLLS
FULL, WRITABLE = PoolCondition.FULL, PoolCondition.WRITABLE


@pytest.mark.parametrize(
    ("condition", "attributes", "polls"),
    [
        (FULL, {}, 2),
        (FULL, {"space/inflight": "1 0", "space/stat": "{} 0 0 0 0"}, 2),
        (FULL, {"space/inflight": "0 1"}, LATE),
        (FULL, {"space/stat": "0 0 0 0 {}"}, LATE),
        (FULL, {"map/inflight": "1 0"}, LATE),
        (FULL, {"map/stat": "{} 0 0 0 0"}, LATE),
        (WRITABLE, {}, None),
    ],
)
def test_reserve_is_freed_early_only_in_a_full_and_idle_pool(
    monkeypatch, condition, attributes, polls
):
    counter, decided, steps = itertools.count(), threading.Event(), Mock()

    def attribute(path):
        if (count := next(counter)) > 10 * LATE:
            decided.set()
        return attributes.get(f"{path.parent.name}/{path.name}", "0 0 0 0 0").format(count)

    steps.state.return_value = PoolState(condition, 1, GIB, GIB)
    steps.send.side_effect = lambda *_: decided.set()
    monkeypatch.setattr(pool_reserve, "POLL_S", 0)
    monkeypatch.setattr(pool_reserve, "pool_steps", steps)
    for mocked in ("ensure", "ioctl", "pool_changes"):
        monkeypatch.setattr(pool_reserve, mocked, Mock())
    monkeypatch.setattr(pool_reserve, "_kernel_name", lambda _, part: part)
    monkeypatch.setattr(pool_reserve.sysfs, "attribute", attribute)
    with pool_reserve.protected(NAME):
        assert decided.wait(30)
    sent = [each.args[1] for each in steps.send.call_args_list]
    assert sent == [f"delete {RESERVE_DEVICE}"] * bool(polls)
    assert polls in (None, steps.state.call_count)


@pytest.mark.parametrize("error", [OSError("no memory"), DeviceError("no memory")])
def test_failed_reservation_is_logged_and_retried(monkeypatch, caplog, error):
    allocate = Mock(side_effect=[error, None])
    monkeypatch.setattr(
        pool_reserve.pool_steps,
        "state",
        lambda _: PoolState(WRITABLE, 1, used_bytes=0, size_bytes=GIB),
    )
    for name, value in (("_allocate", allocate), ("ioctl", Mock()), ("_reserved", set())):
        monkeypatch.setattr(pool_reserve, name, value)
    for _ in range(3):
        pool_reserve.ensure(NAME)
    assert allocate.call_count == 2
    (message,) = caplog.messages
    assert message.startswith(f"cannot reserve a block in {NAME.dm_name()}: no memory")
