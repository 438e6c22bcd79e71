"""When a head gives a mirror other legs, and who may write meanwhile."""

import dataclasses
from dataclasses import dataclass

import msgspec

from tests.head.stack_fixtures import AWAY, BEHIND, EPOCH, IN, JOIN, VOLUME, Stack, device, extent
from vastskyd.head.observer import stacks_in
from vastskyd.head.planning.actions import (
    Connect,
    DeviceAction,
    FailLegIo,
    FailMirrorIo,
    FillMirror,
    FindMirror,
    MapVolume,
    RemoveMirror,
    SetUpMirror,
    StopQueueing,
    UnmapVolume,
)
from vastskyd.head.planning.assembly import Plan, plan_volume
from vastskyd.head.planning.layouts.dm_mirror import Mirror
from vastskyd.head.planning.observed import ObservedDevices, ObservedMirror
from vastskyd.head.planning.teardown import plan_teardown
from vastskyd.model.cluster.records import Layout
from vastskyd.model.device_names import MirrorName
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import MirrorStatus

NAME = MirrorName(VOLUME, 0, EPOCH)
SIZE_MIB = 18


@dataclass(frozen=True)
class Mirrored:
    """A stack with a mirror over the legs `used`; None: without a mirror."""

    stack: Stack
    used: tuple[int, ...] | None = (0, 1)
    filled: int | None = None
    failed: tuple[int, ...] = ()
    equal_mib: int = SIZE_MIB
    writable: bool = True
    unfinished: bool = False
    in_doubt: bool = False

    def spec(self) -> VolumeSpec:
        spec = self.stack.spec()
        (segment,) = spec.segments
        segment = msgspec.structs.replace(segment, in_doubt=self.in_doubt)
        return msgspec.structs.replace(spec, layout=Layout.MIRROR, segments=(segment,))

    def observed(self) -> ObservedDevices:
        observed = dataclasses.replace(self.stack.observed(), arrays={})
        if self.used is None:
            return observed
        status = MirrorStatus(
            device="/dev/dm-9" if self.writable else "",
            legs=tuple(f"dm-{n}" for n in self.used),
            filled="" if self.filled is None else f"dm-{self.filled}",
            failed=frozenset(f"dm-{n}" for n in self.failed),
            equal_bytes=self.equal_mib * MIB,
            size_bytes=SIZE_MIB * MIB,
            unfinished=self.unfinished,
        )
        mirrors = {(VOLUME, 0): ObservedMirror(NAME, status)}
        return dataclasses.replace(observed, mirrors=mirrors)

    def plan(self) -> Plan:
        failures = {extent(number): AWAY for number in self.stack.dead}
        return plan_volume(self.spec(), self.observed(), failures, (), awaited=self.stack.awaited())

    def actions(self) -> list[DeviceAction]:
        return [action for action in self.plan().actions if not isinstance(action, Connect)]

    def legs(self) -> tuple[LegStatus, ...]:
        status = self.plan().status
        assert status is not None
        return status.segments[0].legs

    def conditions(self) -> list[LegCondition]:
        return [leg.condition for leg in self.legs()]


def change(actions: list[DeviceAction]) -> tuple[tuple[str, ...], str]:
    """Returns the legs that the mirror gets, and the one that it fills."""
    (found,) = [action.table for action in actions if isinstance(action, SetUpMirror)]
    return found.legs, found.filled


def test_a_leg_of_the_set_is_never_dropped_by_the_head() -> None:
    for states in ((IN, IN), (IN, JOIN), (IN, IN, IN)):
        used = tuple(range(len(states)))
        lost = Mirrored(Stack(states, dead=(1,)), used=used)
        assert lost.actions() == []
        assert lost.conditions()[1] is LegCondition.HELD


def test_a_leg_is_dropped_once_the_smaller_set_is_committed() -> None:
    actions = Mirrored(Stack((IN, BEHIND), dead=(1,))).actions()
    assert isinstance(actions[0], StopQueueing)
    assert actions[0].name.extent == extent(1)
    assert change(actions) == ((device(0),), "")


def test_the_mirror_drops_no_leg_while_all_legs_are_unreachable() -> None:
    assert Mirrored(Stack((IN, BEHIND), dead=(0, 1))).actions() == []


def test_a_mirror_is_not_used_while_a_failed_leg_interrupts_its_resync() -> None:
    """Once it is open, the change that drops the leg would end the resync."""
    stack = Stack((IN, IN, BEHIND), dead=(2,), exposed=False)
    for equal_mib, is_usable in ((5, False), (SIZE_MIB, True)):
        mirrored = Mirrored(stack, used=(0, 1, 2), failed=(2,), equal_mib=equal_mib)
        spec, observed = mirrored.spec(), mirrored.observed()
        segment = Mirror().observe(spec, spec.segments[0], observed, {})
        assert (Mirror().device(segment, observed) is not None) is is_usable


def test_a_leg_whose_disk_refuses_writes_is_broken() -> None:
    first, second = Mirrored(Stack((IN, IN)), failed=(1,), equal_mib=17).legs()
    assert first.condition is LegCondition.ACTIVE
    assert second.condition is LegCondition.OUT
    assert second.broken


def test_the_last_leg_is_kept_whatever_it_answers() -> None:
    refusing = Mirrored(Stack((IN, IN)), failed=(0, 1), equal_mib=17)
    assert refusing.conditions() == [LegCondition.ACTIVE, LegCondition.OUT]


def test_writes_do_not_wait_for_a_leg_whose_rebuild_failed() -> None:
    for failed in ((0,), (1,)):
        stuck = Mirrored(Stack((IN, BEHIND)), used=(0,), filled=1, failed=failed, equal_mib=5)
        assert change(stuck.actions()) == ((device(0),), "")


def test_rebuilding_leg_is_kept_while_the_others_hold_writes() -> None:
    """The change of the table would wait for these writes."""
    stack = Stack((IN, IN, BEHIND), dead=(2,))
    assert Mirrored(stack, used=(0, 1), filled=2, failed=(1,)).actions() == []


def test_returning_leg_counts_after_its_resync() -> None:
    for states, whole in (((IN, BEHIND), (0,)), ((IN, IN, BEHIND), (0, 1))):
        stack, new = Stack(states), len(whole)
        devices = tuple(device(number) for number in whole)
        (fill,) = Mirrored(stack, used=whole).actions()
        assert isinstance(fill, FillMirror)
        assert (fill.leg, fill.extent) == (device(new), extent(new))
        assert change([fill]) == (devices, device(new))
        running = Mirrored(stack, used=whole, filled=new, equal_mib=5)
        assert running.actions() == []
        done = Mirrored(stack, used=whole, filled=new)
        for mirror in (running, done):
            assert mirror.conditions()[new] is LegCondition.RECOVERING
        assert change(done.actions()) == ((*devices, device(new)), "")
        assert Mirrored(stack, used=(*whole, new)).conditions()[new] is LegCondition.ACTIVE


def test_an_interrupted_change_is_finished() -> None:
    assert change(Mirrored(Stack((IN, IN)), unfinished=True).actions()) == (
        (device(0), device(1)),
        "",
    )


def test_a_mirror_is_used_when_its_legs_are_equal() -> None:
    detached = Stack((IN, IN), exposed=False)
    (start,) = Mirrored(detached, used=None).actions()
    assert isinstance(start, SetUpMirror)
    assert (start.table.log, start.table.new) == (device(0), False)
    copying = Mirrored(detached, equal_mib=17)
    assert copying.actions() == []
    status = copying.plan().status
    assert status is not None
    assert "being resynced" in status.message
    (use,) = Mirrored(detached).actions()
    assert isinstance(use, MapVolume)


def test_only_a_new_mirror_skips_the_resync() -> None:
    new = Stack((IN, IN), exposed=False, initialised=False)
    (start,) = Mirrored(new, used=None).actions()
    assert isinstance(start, SetUpMirror)
    assert start.table.new
    (start,) = Mirrored(new, used=None, in_doubt=True).actions()
    assert isinstance(start, FindMirror)
    assert not start.table.new


def test_nobody_writes_before_the_manager_knows_that_a_leg_is_missing() -> None:
    part = Stack((IN, IN), there=(0,), exposed=False)
    (start,) = Mirrored(part, used=None).actions()
    assert isinstance(start, SetUpMirror)
    assert not start.table.writable
    assert Mirrored(part, used=(0,), writable=False).actions() == []
    known = Stack((IN, BEHIND), there=(0,), exposed=False)
    (use,) = Mirrored(known, used=(0,), writable=False).actions()
    assert isinstance(use, SetUpMirror)
    assert use.table.writable


def test_all_legs_are_waited_for() -> None:
    late = Stack((IN, IN), there=(0,), exposed=False, waited=False)
    assert Mirrored(late, used=None).actions() == []


def test_a_leg_that_is_connected_is_waited_for_as_long_as_its_device_takes() -> None:
    whole = Mirrored(Stack((IN, IN), exposed=False), used=None)
    observed = whole.observed()
    part = dataclasses.replace(observed, legs={extent(0): observed.legs[extent(0)]})
    for failures, starts in (({}, False), ({extent(1): AWAY}, True)):
        actions = plan_volume(whole.spec(), part, failures, ()).actions
        assert any(isinstance(action, SetUpMirror) for action in actions) is starts


def test_held_io_of_a_mirror_fails_after_its_legs() -> None:
    observed = Mirrored(Stack((IN, IN)), failed=(1,)).observed()
    kinds = [type(action) for action in plan_teardown(VOLUME, observed, {}, force=True)]
    assert kinds.index(FailMirrorIo) > max(n for n, kind in enumerate(kinds) if kind is FailLegIo)
    assert kinds[-1] is UnmapVolume
    below = dataclasses.replace(observed, volumes={})
    assert plan_teardown(VOLUME, below, {}, force=False) == (RemoveMirror(NAME),)


def test_rebuilding_leg_is_not_in_the_inventory() -> None:
    stack = Stack((IN, BEHIND))
    (seen,) = stacks_in(Mirrored(stack, used=(0,), filled=1).observed())
    assert seen.segments[0].in_sync == (extent(0),)
    (seen,) = stacks_in(Mirrored(stack).observed())
    assert seen.segments[0].in_sync == (extent(0), extent(1))
