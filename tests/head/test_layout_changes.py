"""Tests which actions a head plans while a segment is copied to a leg of another layout."""

from dataclasses import replace

import msgspec

from tests.head.stack_fixtures import EPOCH, IN, JOIN, SIZE, VOLUME, Stack, device, extent
from vastskyd.head.planning.actions import (
    Action,
    Connect,
    CopySegment,
    MoveVolume,
    RemoveCopy,
    StopQueueing,
)
from vastskyd.head.planning.assembly import Plan, plan_volume
from vastskyd.head.planning.observed import LegFailure, ObservedCopy
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.device_names import ChangeName
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import LayoutChangeSpec
from vastskyd.model.state.reported_state import LegCondition
from vastskyd.ports.devicemapper import CopyStatus

NAME = ChangeName(VOLUME, 0, EPOCH)
LENGTH = guarded_length(SIZE)
COPY, ARRAY, NEW = "/dev/dm-50", "/dev/md9", device(2)
FILLED = CopyStatus(COPY, "md9", "dm-2", equal_bytes=LENGTH, size_bytes=LENGTH)


def plan(state: LegState | None, copy: CopyStatus | None = None, below: str = "dm-50") -> Plan:
    """The segment has an array of the legs 0 and 1. Leg 2 is to be its only one, if it has a state.
    The volume's device stands on `below`."""
    there = (0, 1, 2) if state else (0, 1)
    stack = Stack((IN, IN, state or IN), there=there, used=(0, 1), copies=2)
    spec, observed = stack.spec(), stack.observed()
    (segment,) = spec.segments
    change = LayoutChangeSpec(layout=Layout.LINEAR, legs=segment.legs[2:]) if state else None
    segment = msgspec.structs.replace(segment, legs=segment.legs[:2], change=change)
    volume = msgspec.structs.replace(observed.volumes[VOLUME], below=(below,))
    copies = {} if copy is None else {(VOLUME, 0): ObservedCopy(NAME, copy)}
    observed = replace(observed, volumes={VOLUME: volume}, copies=copies)
    spec = msgspec.structs.replace(spec, segments=(segment,))
    return plan_volume(spec, observed, {}, ())


def actions(
    state: LegState | None, copy: CopyStatus | None = None, below: str = "dm-50"
) -> list[Action]:
    found = plan(state, copy, below).actions
    return [action for action in found if not isinstance(action, Connect | StopQueueing)]


def test_volume_uses_the_copy_device_before_copying_starts() -> None:
    """A write past it would be missing in the copy."""
    shown = CopyStatus(COPY, "md9", size_bytes=LENGTH)
    assert actions(LegState.REBUILDING, below="md9") == [CopySegment(NAME, ARRAY, "", LENGTH)]
    (move,) = actions(LegState.REBUILDING, shown, below="md9")
    assert isinstance(move, MoveVolume)
    assert move.parts[0].device == COPY
    assert actions(LegState.REBUILDING, shown) == [CopySegment(NAME, ARRAY, NEW, LENGTH)]
    assert actions(LegState.REBUILDING, FILLED) == []


def test_new_leg_is_dropped_only_while_the_manager_does_not_count_it() -> None:
    failed = msgspec.structs.replace(FILLED, failed=frozenset({"dm-2"}))
    assert actions(LegState.REBUILDING, failed) == [CopySegment(NAME, ARRAY, "", LENGTH)]
    assert actions(JOIN, failed) == []
    assert condition(JOIN, failed) is LegCondition.OUT
    assert condition(JOIN, FILLED) is LegCondition.ACTIVE


def condition(state: LegState, copy: CopyStatus) -> LegCondition:
    status = plan(state, copy).status
    assert status is not None
    (leg,) = status.segments[0].change
    return leg.condition


def test_the_former_legs_get_all_writes_until_the_manager_drops_them() -> None:
    assert actions(LegState.BEHIND, FILLED) == []


def test_volume_finally_uses_the_segment_directly() -> None:
    assert CopySegment(NAME, ARRAY, "", LENGTH) in actions(None, FILLED)
    shown = CopyStatus(COPY, "md9", size_bytes=LENGTH)
    moves = [action for action in actions(None, shown) if isinstance(action, MoveVolume)]
    assert [move.parts[0].device for move in moves] == [ARRAY]
    assert RemoveCopy(NAME) in actions(None, shown, below="md9")


def test_a_new_leg_that_fails_before_it_is_used_is_reported() -> None:
    """Otherwise the manager would wait for it for ever."""
    stack = Stack((IN, IN, LegState.REBUILDING), used=(0, 1), copies=2)
    spec, observed = stack.spec(), stack.observed()
    (segment,) = spec.segments
    change = LayoutChangeSpec(layout=Layout.MIRROR, legs=segment.legs[2:])
    segment = msgspec.structs.replace(segment, legs=segment.legs[:2], change=change)
    spec = msgspec.structs.replace(spec, segments=(segment,))
    failures = {extent(2): LegFailure(broken=True, message="its disk is lost")}
    status = plan_volume(spec, observed, failures, ()).status
    assert status is not None
    assert [leg.broken for leg in status.segments[0].change] == [True]
