"""Tests which actions a head plans: which legs it goes on with, and in what order it takes a fenced
volume down."""

from dataclasses import replace

import msgspec
import pytest

from tests.head.stack_fixtures import (
    AWAY,
    BEHIND,
    EPOCH,
    IN,
    JOIN,
    VOLUME,
    Stack,
    device,
    dropped,
    extent,
)
from vastskyd.head.planning.actions import (
    AddMember,
    AssembleArray,
    CloseGates,
    CreateArray,
    DisconnectInitiators,
    EndWriters,
    FailLegIo,
    FailMember,
    HoldLegIo,
    MakeWritable,
    MapVolume,
    RemoveMember,
    RemoveStaleDevice,
    RenewBitmap,
    SetUpMultipath,
    SetWriteMostly,
    StopArray,
    StopQueueing,
    UnmapVolume,
)
from vastskyd.head.planning.assembly import plan_volume
from vastskyd.head.planning.observed import (
    ObservedDevices,
    ObservedVolume,
)
from vastskyd.head.planning.teardown import plan_stale_devices, plan_teardown
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import LegName, PathName, volume_dm_name
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.reported_state import LegCondition, VolumeCondition
from vastskyd.ports.transport import LegPath

# --- the quorum rule --------------------------------------------------------------------------


def test_head_drops_a_leg_on_its_own_only_with_a_write_quorum_left() -> None:
    assert dropped(Stack((IN, IN), dead=(1,))) == []
    assert dropped(Stack((IN, IN, IN), dead=(1,))) == [device(1)]
    assert dropped(Stack((IN, IN, IN), used=(0, 1), dead=(1,))) == []
    assert dropped(Stack((IN, IN, IN, IN), used=(0, 1, 2), dead=(2,))) == []


def test_queued_io_is_not_failed_below_the_write_quorum() -> None:
    """md would drop the leg as soon as its I/O fails."""
    released = [s for s in Stack((IN, IN), dead=(1,)).actions() if isinstance(s, StopQueueing)]
    assert released == []


def test_a_slow_bitmap_is_replaced_while_all_legs_are_in_sync() -> None:
    """Without a bitmap, for a moment, a leg that is lost has to be copied whole."""
    renew = [RenewBitmap("/dev/md9")]
    assert Stack((IN, IN), slow_bitmap=True).actions() == renew
    assert Stack((IN, IN)).actions() == []
    for changes in ({"filling": (1,)}, {"read_only": True}, {"dead": (1,)}, {"places": 3}):
        assert renew[0] not in Stack((IN, IN), slow_bitmap=True, **changes).actions(), changes


def test_a_head_reads_from_its_own_disk_if_that_does_not_rotate() -> None:
    def changed(**changes: object) -> dict[str, bool]:
        actions = Stack((IN, IN, IN), **changes).actions()
        return {each.leg: each.on for each in actions if isinstance(each, SetWriteMostly)}

    assert changed(local=1) == {device(0): True, device(2): True}
    assert changed(local=1, write_mostly=(0, 2)) == {}
    assert changed(local=1, write_mostly=(1, 2)) == {device(0): True, device(1): False}
    assert changed(local=1, rotating=True) == changed() == {}
    assert changed(write_mostly=(0, 2)) == {device(0): False, device(2): False}
    for busy in ({"filling": (2,)}, {"read_only": True}, {"dead": (2,)}, {"exposed": False}):
        assert changed(local=1, **busy) == {}, busy


def test_a_head_drops_the_leg_once_the_smaller_set_is_committed() -> None:
    assert dropped(Stack((IN, BEHIND), dead=(1,))) == [device(1)]


def test_queued_io_is_failed_before_md_removes_a_leg() -> None:
    """md removes a faulty member only after all I/O under way on the array. While another leg
    queues I/O, md is not asked."""
    states = (IN, BEHIND, BEHIND)
    actions = Stack(states, dead=(1, 2), faulty=(1,)).actions()
    assert actions[:2] == [
        StopQueueing(LegName(VOLUME, 0, extent(2), EPOCH), "/dev/md9", device(2), stale=True),
        FailMember("/dev/md9", device(2)),
    ]
    waiting = Stack((IN, IN, BEHIND), dead=(1, 2), faulty=(2,)).actions()
    assert not [action for action in waiting if isinstance(action, RemoveMember)]
    alone = Stack((IN, IN, BEHIND), dead=(2,), faulty=(2,)).actions()
    assert RemoveMember("/dev/md9", device(2), device(0)) in alone


@pytest.mark.parametrize("state", [IN, JOIN, BEHIND])
def test_only_a_leg_outside_the_set_is_failed_before_its_release(state: LegState) -> None:
    """md would acknowledge the held writes while nothing records that the leg lacks them."""
    (release,) = Stack((IN, IN, state), dead=(2,)).plan().releases
    assert (release.leg, release.stale) == (device(2), state is BEHIND)


def released(stack: Stack) -> list[str]:
    return [action.name.extent for action in stack.actions() if isinstance(action, StopQueueing)]


def conditions(stack: Stack) -> list[LegCondition]:
    status = stack.plan().status
    assert status is not None
    return [leg.condition for leg in status.segments[0].legs]


OUT, HELD, ACTIVE = LegCondition.OUT, LegCondition.HELD, LegCondition.ACTIVE


def test_md_does_not_fail_a_leg_while_it_waits_for_another() -> None:
    """md keeps its lock while it waits for a superblock. The leg is out as soon as its queueing
    stops, and md is told when no leg queues I/O any more."""
    two = Stack((IN, IN, IN), dead=(1, 2))
    assert (released(two), dropped(two)) == ([extent(1)], [])
    one_cut = replace(two, released=(1,))
    assert (released(one_cut), dropped(one_cut)) == ([], [])
    assert conditions(one_cut) == [ACTIVE, OUT, HELD]
    committed = replace(one_cut, states=(IN, BEHIND, BEHIND))
    assert (released(committed), dropped(committed)) == ([extent(2)], [device(2)])
    both_cut = replace(committed, released=(1, 2))
    assert (released(both_cut), dropped(both_cut)) == ([], [device(1)])


def test_working_leg_gets_errors_if_md_cannot_fail_it() -> None:
    """Otherwise md would go on writing to a leg that the volume no longer has."""
    stack = Stack((IN, IN, BEHIND), dead=(0,))
    spec = stack.spec()
    (segment,) = spec.segments
    spec = msgspec.structs.replace(
        spec, copies=2, segments=(msgspec.structs.replace(segment, legs=segment.legs[:2]),)
    )
    failures = {extent(0): AWAY}
    actions = plan_volume(spec, stack.observed(), failures, ()).actions
    assert FailLegIo(LegName(VOLUME, 0, extent(2), EPOCH)) in actions
    assert not any(isinstance(action, FailMember) for action in actions)


def test_dropped_leg_gets_no_path_before_md_has_failed_it() -> None:
    """Otherwise md would use it again, although the manager has recorded a set without it."""
    stack = Stack((IN, BEHIND, IN), dead=(1,), released=(1,))
    live = LegPath("/dev/nbd77", PathName(extent(1), EPOCH, 0, turn=1), alive=True)

    def mapped(stack: Stack) -> list[ExtentId]:
        observed = replace(stack.observed(), paths=(*stack.observed().paths, live))
        actions = plan_volume(stack.spec(), observed, {}, ()).actions
        return [action.name.extent for action in actions if isinstance(action, SetUpMultipath)]

    assert mapped(stack) == []
    assert mapped(replace(stack, used=(0, 2))) == [extent(1)]


def test_last_leg_of_an_array_is_not_cut_off() -> None:
    assert conditions(Stack((IN, IN), used=(0,), dead=(0,), released=(0,)))[0] is HELD
    assert conditions(Stack((IN, IN), dead=(0, 1), released=(0, 1))) == [HELD, HELD]


def test_a_leg_that_joins_counts_for_writes() -> None:
    assert dropped(Stack((IN, JOIN), dead=(1,))) == []
    assert dropped(Stack((IN, IN, JOIN), dead=(2,))) == [device(2)]
    assert dropped(Stack((IN, IN, IN, JOIN), used=(0, 1, 3), dead=(3,))) == []


@pytest.mark.parametrize(
    ("states", "there", "assembled"),
    [
        ((IN, IN, IN), (0,), False),
        ((IN, IN, IN), (0, 2), True),
        ((IN, IN), (1,), True),
        ((IN, IN, IN, IN, IN), (0, 1), False),
        ((IN, BEHIND, IN), (1, 2), True),
        ((IN, BEHIND, BEHIND), (1, 2), False),
    ],
)
def test_an_array_is_assembled_from_a_recovery_quorum(
    states: tuple[LegState, ...], there: tuple[int, ...], assembled: bool
) -> None:
    stack = Stack(states, there=there, array=False, exposed=False)
    found = [
        action for action in stack.actions() if isinstance(action, AssembleArray | CreateArray)
    ]
    committed = tuple(device(n) for n in there if states[n] is IN)
    assert found == ([AssembleArray(VOLUME, 0, committed)] if assembled else [])


def test_legs_that_may_still_come_are_waited_for() -> None:
    stack = Stack((IN, IN), there=(1,), array=False, exposed=False, waited=False)
    assert not any(isinstance(action, AssembleArray) for action in stack.actions())


def test_initialised_array_is_never_created_again() -> None:
    """mdadm would assume that the legs are equal."""
    stack = Stack((IN, IN), array=False, exposed=False)
    assert any(isinstance(action, AssembleArray) for action in stack.actions())
    assert not any(isinstance(action, CreateArray) for action in stack.actions())
    new = replace(stack, initialised=False)
    assert any(isinstance(action, CreateArray) for action in new.actions())


def test_no_writes_until_the_set_matches_the_array() -> None:
    """A leg that was missing may have other writes."""
    stack = Stack((IN, IN, IN), there=(0, 1), exposed=False, read_only=True)
    plan = stack.plan()
    assert not any(isinstance(action, MakeWritable | MapVolume) for action in plan.actions)
    assert plan.status is not None
    assert plan.status.condition is VolumeCondition.ASSEMBLING
    assert "waiting for the manager" in plan.status.message
    smaller = replace(stack, states=(IN, IN, BEHIND))
    assert any(isinstance(action, MakeWritable) for action in smaller.actions())


def test_no_writes_until_the_creation_is_recorded() -> None:
    stack = Stack((IN, IN), exposed=False, initialised=False)
    assert not any(isinstance(action, MakeWritable | MapVolume) for action in stack.actions())


def test_returning_leg_is_added_only_after_it_left_the_set() -> None:
    back = Stack((IN, IN), used=(0,))
    assert not any(isinstance(action, AddMember) for action in back.actions())
    behind = replace(back, states=(IN, BEHIND))
    (added,) = [action for action in behind.actions() if isinstance(action, AddMember)]
    assert added.leg == device(1)


# --- epochs and fencing -----------------------------------------------------------------------


def test_a_stack_of_an_older_epoch_is_taken_down_before_anything_else() -> None:
    stack = Stack((IN, IN), epoch=EPOCH - 1)
    plan = stack.plan()
    assert [type(action) for action in plan.actions] == [
        DisconnectInitiators,
        HoldLegIo,
        HoldLegIo,
        EndWriters,
        CloseGates,
        FailLegIo,
        FailLegIo,
        UnmapVolume,
    ]
    assert plan.status is not None
    assert plan.status.condition is VolumeCondition.ASSEMBLING


def test_writers_are_killed_before_queued_io_fails() -> None:
    """All legs are held first, so that md cannot continue with some of them. When queued I/O fails,
    md reports these writes as done, and no program may learn of that."""
    stack = Stack((IN, IN), dead=(0,))
    actions = plan_teardown(VOLUME, stack.observed(), {}, force=True)
    assert [type(action) for action in actions] == [
        DisconnectInitiators, HoldLegIo, HoldLegIo, EndWriters, CloseGates, FailLegIo, FailLegIo,
        UnmapVolume,
    ]  # fmt: skip
    assert actions[-1] == UnmapVolume(volume_dm_name("v"), True)


def test_detach_kills_no_process_and_fails_no_io() -> None:
    observed = Stack((IN, IN)).observed()
    assert plan_teardown(VOLUME, observed, {}, force=False) == (
        UnmapVolume(volume_dm_name("v"), False),
    )


def test_devices_below_an_abandoned_volume_are_removed() -> None:
    observed = Stack((IN, IN)).observed()
    off = {VOLUME: msgspec.structs.replace(observed.volumes[VOLUME], broken_off=True)}
    actions = plan_teardown(VOLUME, replace(observed, volumes=off), {}, force=True)
    assert isinstance(actions[-1], StopArray)


def test_abandoned_device_is_removed_after_its_last_user() -> None:
    stale = ObservedVolume("vastsky-stale", "/dev/dm-7", VOLUME, 2, 0, broken_off=True)
    assert plan_stale_devices(ObservedDevices(stale_devices=(stale,))) == {
        VOLUME: (RemoveStaleDevice("vastsky-stale"),)
    }
    assert (
        plan_stale_devices(
            ObservedDevices(stale_devices=(msgspec.structs.replace(stale, open_count=1),))
        )
        == {}
    )


def test_faulty_leg_does_not_queue_again_before_md_removes_it() -> None:
    """md cannot remove the leg while another one queues I/O. Queueing would be turned on and off
    without end."""
    held = Stack((IN, BEHIND), dead=(0,), faulty=(1,))
    assert held.actions() == [StopQueueing(held.observed().legs[extent(1)].name)]
    assert replace(held, released=(1,)).actions() == []
    mended = replace(held, dead=(), released=(1,))
    assert mended.actions() == [RemoveMember("/dev/md9", device(1), device(0))]


def test_an_open_device_that_should_be_detached_still_reports_its_name() -> None:
    """The manager must not give that name to another volume on this head."""
    stack = Stack((IN, IN))
    spec = msgspec.structs.replace(stack.spec(), attached=False, name="renamed")
    assert plan_volume(spec, stack.observed(), {}, ("postgres",)).status.name == stack.spec().name
