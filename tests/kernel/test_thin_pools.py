"""Tests when a volume's file system is frozen for a snapshot, with device-mapper mocked."""

import asyncio
import errno
import math
from collections.abc import Callable, Iterator
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

import pytest

from vastskyd.kernel.devicemapper import pool_steps, pool_tables, thin_pools
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.kernel.devicemapper.pool_tables import PoolState
from vastskyd.model.cluster.pools import PoolCondition, PoolStep, StepKind
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError, LateError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import GIB, MIB
from vastskyd.ports.thin_pools import PoolStatus, PoolTable

NAME = PoolName(VolumeId("a" * 24), 1)
STEP = PoolStep(2, StepKind.SNAPSHOT, 0)


def fill(
    used_gib: int, condition: PoolCondition = PoolCondition.WRITABLE, mib: int = 8
) -> PoolState:
    return PoolState(condition, 1, 100 * GIB, used_gib * GIB, 64 * MIB, mib * MIB)


class InlineDm:
    async def ask(self, _what: str, act: Callable[[], Any], _timeout_s: float = 0) -> Any:
        return act()

    async def change(
        self, _name: str, _verb: str, act: Callable[[], Any], timeout_s: float = 0
    ) -> Any:
        return act()


@pytest.fixture
def kernel() -> Iterator[Mock]:
    """Records ioctls in `call` and table reloads in `swap`. `state` returns the pool's status."""
    mock = Mock()
    mock.call.return_value = Mock(flags=Flag.NONE, uuid="", minor=3)
    mock.read.return_value = pool_tables.thin("252:1", 0, 80 * GIB)
    mock.sync = mock.freeze.sync = AsyncMock()
    mock.freeze.freeze = AsyncMock(return_value=Mock(until_s=math.inf))
    mock.freeze.thaw = AsyncMock()
    with (
        patch.object(pool_steps.ioctl, "call", mock.call),
        patch.object(pool_steps, "active_table", mock),
        patch.object(pool_steps, "state", mock.state),
        patch.object(thin_pools.mounts, "find", return_value="/mnt"),
        patch.object(thin_pools, "freeze", mock.freeze),
        patch.object(thin_pools, "pool_reserve", mock.reserve),
    ):
        yield mock


def was_suspended(kernel: Mock) -> bool:
    return any(each.args[0] is Command.DEV_SUSPEND for each in kernel.call.call_args_list)


@pytest.mark.parametrize(
    ("after_sync", "reason"),
    [
        (fill(100, PoolCondition.FULL), "pool is full"),
        (fill(96), "pool is nearly full"),
        (fill(90), "pool is filling up"),
        (fill(80, mib=60), "metadata is nearly full"),
    ],
)
async def test_file_system_is_not_frozen_without_space(
    kernel: Mock, after_sync: PoolState, reason: str
) -> None:
    kernel.state.side_effect = lambda _: after_sync if kernel.sync.called else fill(80)
    with pytest.raises(BusyError, match=reason):
        await thin_pools.LinuxThinPools(InlineDm()).take_step(NAME, STEP, "volume")
    assert not was_suspended(kernel)


async def test_file_system_is_synced_and_frozen_with_space(kernel: Mock) -> None:
    kernel.state.side_effect = lambda _: fill(82 if kernel.sync.called else 80)
    await thin_pools.LinuxThinPools(InlineDm()).take_step(NAME, STEP, "volume")
    assert was_suspended(kernel)


async def test_volume_is_not_suspended_while_its_freeze_waits_for_space(kernel: Mock) -> None:
    kernel.state.return_value = fill(80)
    extended, frozen = asyncio.Event(), Mock(until_s=math.inf)

    async def freeze(_: str) -> Mock:
        await extended.wait()
        return frozen

    kernel.freeze.freeze.side_effect = freeze
    pools = thin_pools.LinuxThinPools(InlineDm())
    with patch.object(pool_steps, "_state_in_time", kernel.state):
        for _ in range(2):
            with patch.object(pool_steps, "WRITES_TIMEOUT_S", 0), pytest.raises(BusyError):
                await pools.take_step(NAME, STEP, "volume")
        assert not was_suspended(kernel)
        extended.set()
        await pools.take_step(NAME, STEP, "volume")
    assert was_suspended(kernel)
    kernel.freeze.freeze.assert_awaited_once_with("/mnt")
    kernel.freeze.thaw.assert_awaited_once_with(frozen.owner)


async def test_page_cache_of_an_unmounted_volume_is_written_first(kernel: Mock) -> None:
    kernel.state.return_value = fill(80)
    suspended = []
    kernel.freeze.write_back.side_effect = lambda _: suspended.append(was_suspended(kernel))
    with patch.object(thin_pools.mounts, "find", return_value=None):
        await thin_pools.LinuxThinPools(InlineDm()).take_step(NAME, STEP, "volume")
    assert (*suspended, was_suspended(kernel)) == (False, True)


@pytest.mark.parametrize("error", [None, DeviceError("systemd does not answer")])
async def test_failed_sync_is_repeated_through_the_device(
    kernel: Mock, error: DeviceError | None
) -> None:
    kernel.state.return_value, kernel.sync.side_effect = fill(80), error
    await thin_pools.LinuxThinPools(InlineDm()).take_step(NAME, STEP, "volume")
    assert kernel.freeze.write_back.called == bool(error)


async def test_expired_freeze_is_repeated(kernel: Mock, stages: list[str]) -> None:
    kernel.freeze.freeze.side_effect = lambda _: Mock(until_s=0)
    with pytest.raises(BusyError, match="thawed before"):
        await thin_pools.LinuxThinPools(InlineDm()).take_step(NAME, STEP, "volume")
    assert stages == ["suspend", "resume", "thaw"]
    with pytest.raises(BusyError, match="thawed before"):
        await take_in_group(stages)
    assert "create_snap" not in stages


async def test_step_is_reported_after_the_thaw(kernel: Mock) -> None:
    kernel.state.return_value = fill(80)
    dm, steps = InlineDm(), []
    dm.status = AsyncMock(return_value=PoolStatus("", frozenset(), PoolCondition.WRITABLE, 2))
    pools = thin_pools.LinuxThinPools(dm)

    async def note_step(*_: object) -> None:
        steps.append((await pools.pool_status(NAME)).step)

    kernel.freeze.thaw.side_effect = note_step
    await pools.take_step(NAME, STEP, "volume")
    await note_step()
    assert steps == [1, 2]


async def test_late_status_is_kept_for_the_next_caller() -> None:
    status = PoolStatus("", frozenset(), PoolCondition.WRITABLE, 2)
    answers: asyncio.Queue[PoolStatus] = asyncio.Queue()
    pools = thin_pools.LinuxThinPools(Mock(status=lambda *_: answers.get()))
    with pytest.raises(LateError):
        await pools.pool_status(NAME, 0.01)
    answers.put_nowait(status)
    assert await pools.pool_status(NAME, 0.01) == status
    outdated = PoolStatus("", frozenset(), PoolCondition.WRITABLE, 2, outdated=True)
    assert [await pools.pool_status(NAME, 0.01) for _ in range(2)] == [outdated] * 2
    answers.put_nowait(status)
    await pools.pool_status(NAME)


def test_suspend_never_freezes(kernel: Mock) -> None:
    pool_steps.suspend_in_time("volume")
    assert kernel.call.call_args.kwargs["flags"] == Flag.SUSPEND | Flag.SKIP_LOCKFS


async def test_deletion_restores_the_reserve(kernel: Mock, stages: list[str]) -> None:
    kernel.reserve.ensure.side_effect = lambda _: stages.append("reserve")
    await thin_pools.LinuxThinPools(InlineDm()).take_step(NAME, PoolStep(2, StepKind.DELETE, 1), "")
    assert stages == ["delete", "set_transaction_id", "reserve"]


@pytest.mark.parametrize("is_full", [True, False])
def test_table_is_reloaded_for_a_deletion_only_if_metadata_is_full(
    kernel: Mock, is_full: bool
) -> None:
    kernel.state.return_value = fill(80, PoolCondition.FULL, mib=64 if is_full else 8)
    pool_steps.delete(NAME, 1)
    assert kernel.swap.called is is_full
    assert kernel.call.call_args.kwargs == {"message": "delete 1"}


async def test_mappings_of_a_clone_source_are_read_once() -> None:
    dm = AsyncMock()
    pools = thin_pools.LinuxThinPools(dm)
    assert await pools.mapped_ranges(NAME, 1) is await pools.mapped_ranges(NAME, 1)
    assert dm.ask.await_count == 1
    dm.change.return_value = None
    await pools.take_step(NAME, PoolStep(5, StepKind.DELETE, 1), "")
    await pools.mapped_ranges(NAME, 1)
    assert dm.ask.await_count == 2


async def test_removal_does_not_wait_for_a_long_restore(monkeypatch: pytest.MonkeyPatch) -> None:
    dm, started, done = AsyncMock(), asyncio.Event(), asyncio.Event()

    async def restore(*_: object) -> None:
        started.set()
        await done.wait()

    dm.change.side_effect = restore
    pools = thin_pools.LinuxThinPools(dm)
    writing = asyncio.create_task(pools.write_metadata(NAME, PoolTable((), ()), GIB))
    monkeypatch.setattr(pool_steps, "WRITES_TIMEOUT_S", 600)
    await started.wait()
    with pytest.raises(BusyError, match="still being written"):
        await pools.remove_pool(NAME)
    done.set()
    await writing
    await pools.remove_pool(NAME)


async def test_failing_a_pool_does_not_queue_behind_its_extension() -> None:
    """Changes under one name run in turn, and the extension may hang until the pool has failed."""
    dm = AsyncMock()
    pools = thin_pools.LinuxThinPools(dm)
    await pools.ensure_pool(NAME, PoolTable((), ()), new=False)
    await pools.fail_pool(NAME)
    extension, failure = (call.args[0] for call in dm.change.await_args_list)
    assert extension != failure


@pytest.fixture
def stages(kernel: Mock) -> list[str]:
    """Records freezes, suspends and the pool's messages in their order."""
    found: list[str] = []
    status = kernel.call.return_value

    def call(command: Command, _name: str, **options: Any) -> Mock:
        if command is Command.DEV_SUSPEND:
            status.flags = options.get("flags", Flag.NONE)
            found.append("suspend" if status.flags else "resume")
        elif command is Command.TARGET_MESSAGE and options["message"] != "set_transaction_id 1 1":
            verb = options["message"].split()[0]
            if verb in found:
                raise OSError(errno.EEXIST, "it exists")
            found.append(verb)
        return status

    kernel.state.return_value = fill(80)
    kernel.call.side_effect = call
    kernel.freeze.freeze.side_effect = lambda *_, **__: (
        found.append("freeze") or Mock(until_s=math.inf)
    )
    kernel.freeze.thaw.side_effect = lambda _: found.append("thaw")
    return found


async def take_in_group(stages: list[str], late: str = "") -> None:
    async def meet(stage: str) -> None:
        if stage == late:
            raise TimeoutError
        stages.append(stage.upper())

    pools = thin_pools.LinuxThinPools(InlineDm())
    await pools.write_back(NAME, STEP, "volume")
    await pools.take_in_group(NAME, STEP, "volume", meet)


@pytest.mark.parametrize(
    ("place", "order"),
    [
        ("/mnt", "READY freeze FROZEN suspend SUSPENDED create_snap resume thaw"),
        (None, "READY FROZEN suspend SUSPENDED create_snap resume"),
    ],
)
async def test_member_of_a_group_meets_the_others_at_each_stage(
    stages: list[str], place: str | None, order: str
) -> None:
    with patch.object(thin_pools.mounts, "find", return_value=place):
        await take_in_group(stages)
    assert " ".join(stages) == f"{order} COPIED set_transaction_id"


@pytest.mark.parametrize("late", ["frozen", "suspended", "copied"])
async def test_member_of_a_failed_group_resumes_without_completing_its_step(
    stages: list[str], late: str
) -> None:
    with pytest.raises(TimeoutError):
        await take_in_group(stages, late)
    assert stages[-2:] == ["freeze" if late == "frozen" else "resume", "thaw"]


async def test_member_of_a_group_refuses_an_earlier_snapshot(stages: list[str]) -> None:
    stages.append("create_snap")
    with pytest.raises(DeviceError, match="interrupted"):
        await take_in_group(stages)
    assert stages[-2:] == ["resume", "thaw"]
