"""Tests which volumes a head leaves out of its passes, and for how long."""

from collections.abc import Collection
from dataclasses import replace as changed
from unittest.mock import AsyncMock, Mock

import pytest
from msgspec.structs import replace

from tests.head.stack_fixtures import IN, VOLUME, Stack
from vastskyd.head.batch import Batch
from vastskyd.head.deferrals import DEFERRAL_MAX_S, Deferrals
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.device_names import CloneExtentName
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.ports.device_changes import DeviceChanges

IN_USE, UNEXPOSED = Stack((IN, IN)), Stack((IN, IN), exposed=False)
ATTACHED, DETACHED = IN_USE.spec(), replace(IN_USE.spec(), attached=False)
CLOSED = changed(
    IN_USE.observed(), volumes={VOLUME: replace(IN_USE.observed().volumes[VOLUME], open_count=0)}
)


def with_batch(deferrals: Deferrals, spec: VolumeSpec, observed: ObservedDevices) -> Mock:
    task = Mock(done=lambda: False)
    batch = Batch(task, 1, frozenset(), exposes=False, snapshots=frozenset())
    deferrals.follow(spec, observed, Plan((), None), batch, {}, {}, 0.0)
    return task


@pytest.mark.parametrize(
    ("spec", "observed", "is_deferred"),
    [
        pytest.param(ATTACHED, UNEXPOSED.observed(), True, id="assembling"),
        pytest.param(DETACHED, CLOSED, True, id="detaching"),
        pytest.param(ATTACHED, IN_USE.observed(), False, id="open"),
        pytest.param(ATTACHED, CLOSED, False, id="may-be-opened"),
        pytest.param(DETACHED, IN_USE.observed(), False, id="detaching-while-open"),
        pytest.param(DETACHED, changed(CLOSED, snapshots={VOLUME: {1: "s"}}), False, id="snapshot"),
        pytest.param(
            ATTACHED, changed(UNEXPOSED.observed(), pools={VOLUME: Mock()}), False, id="pool"
        ),
    ],
)
def test_only_an_unused_volume_is_deferred(
    spec: VolumeSpec, observed: ObservedDevices, is_deferred: bool
) -> None:
    with_batch(deferrals := Deferrals(), spec, observed)
    assert deferrals.volumes(0.1) == [VOLUME] * is_deferred


def test_a_deferral_ends_with_its_batch() -> None:
    task = with_batch(deferrals := Deferrals(), ATTACHED, UNEXPOSED.observed())
    task.done = lambda: True
    assert not deferrals.volumes(0.1)


@pytest.mark.parametrize(("volumes", "limit_s"), [(1, 0.5), (40, 2.0), (1000, DEFERRAL_MAX_S)])
def test_a_batch_that_hangs_defers_its_volume_only_briefly(volumes: int, limit_s: float) -> None:
    deferrals = Deferrals()
    for number in range(volumes):
        with_batch(deferrals, replace(ATTACHED, id=VolumeId(f"{number:024x}")), ObservedDevices())
    assert len(deferrals.volumes(limit_s - 0.01)) == volumes
    assert not deferrals.volumes(limit_s)


@pytest.mark.parametrize(
    ("observed", "legs", "is_deferred"),
    [(ObservedDevices(), 16, True), (ObservedDevices(), 15, False), (IN_USE.observed(), 16, False)],
)
def test_an_unused_volume_waits_briefly_for_many_connections(
    observed: ObservedDevices, legs: int, is_deferred: bool
) -> None:
    attempts = {ExtentId(f"{number:016x}"): Mock(done=lambda: False) for number in range(legs)}
    deferrals = Deferrals()
    deferrals.follow(ATTACHED, observed, Plan((), None), None, {}, attempts, 0.0)
    assert deferrals.volumes(0.1) == [VOLUME] * is_deferred
    assert set(map(deferrals.is_connecting, attempts)) == {is_deferred}
    assert not deferrals.volumes(0.5)
    assert not any(map(deferrals.is_connecting, attempts))


def test_a_resync_is_polled_until_it_ends() -> None:
    deferrals, idle = Deferrals(), IN_USE.observed()
    arrays = {key: replace(each, sync_action="resync") for key, each in idle.arrays.items()}
    deferrals.follow_resyncs(changed(idle, arrays=arrays), 0.0)
    deferrals.follow_resyncs(ObservedDevices(scope={"another volume"}), 0.1)
    assert (deferrals.to_poll(0.4), deferrals.to_poll(0.5)) == ([], [VOLUME])
    deferrals.follow_resyncs(changed(idle, scope={VOLUME}), 0.5)
    assert not deferrals.to_poll(100.0)


async def test_the_events_of_a_deferred_volume_wait_unless_it_is_marked() -> None:
    events: dict[str, int] = {}
    kernel = Mock(device_events=AsyncMock(side_effect=lambda: dict(events)))
    changes, leg = DeviceChanges(kernel, Mock(monotonic_s=lambda: 0.0)), f"LEG-{VOLUME}"

    async def taken() -> Collection[str] | None:
        scope = await changes.take()
        changes.finish()
        return scope

    assert await taken() is None
    changes.deferred, events[leg], events["other"] = [VOLUME], 1, 1
    assert await taken() == {"other"}
    assert await taken() == set()
    changes.marked.add(VOLUME)
    assert await taken() == {leg, VOLUME}
    events[leg] = 2
    assert await taken() == set()
    changes.deferred = []
    assert await taken() == {leg, VOLUME}


@pytest.mark.parametrize("is_on_this_head", [True, False])
async def test_a_volume_that_is_related_to_another_is_not_deferred(is_on_this_head: bool) -> None:
    """The unused volume is a clone, and reads its extent from a source that may be in use."""
    source, extent = VolumeId("5" * 24), ExtentId("e" * 24)
    events = {CloneExtentName(source, extent, 1).dm_uuid(): 1}
    kernel = Mock(device_events=AsyncMock(side_effect=lambda: dict(events)))
    changes = DeviceChanges(kernel, Mock(monotonic_s=lambda: 0.0))
    assert await changes.take() is None
    changes.finish()
    changes.relate(VOLUME, extent)
    changes.deferred = [VOLUME]
    changes.volumes = {VOLUME, source} if is_on_this_head else {VOLUME}
    events[f"LEG-{source}"] = 1
    assert (source in await changes.take()) is is_on_this_head


async def test_the_kernel_is_asked_only_if_the_scope_has_a_mapped_device() -> None:
    uuid = CloneExtentName(VOLUME, ExtentId("e" * 24), 1).dm_uuid()
    kernel = Mock(device_events=AsyncMock(return_value={uuid: 1}))
    kernel.dm.devices = AsyncMock(return_value=())
    changes = DeviceChanges(kernel, Mock(monotonic_s=lambda: 0.0))
    await changes.take()
    for scope in (set(), {VOLUME}, {VOLUME, uuid}, None):
        await changes.devices(scope)
    assert [call.args for call in kernel.dm.devices.await_args_list] == [({uuid},), (None,)]
