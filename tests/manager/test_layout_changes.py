"""Tests when a segment takes the legs to which it was copied, and when the former ones go."""

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import (
    ACTIVE,
    BEHIND,
    HEAD,
    IN,
    JOIN,
    OUT,
    VOLUME,
    cluster,
    extent_id,
    head_statuses,
    new_context,
    report,
)
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.cluster.records import Layout, LayoutChange, LegState, Segment
from vastskyd.model.state.reported_state import (
    HeadReportedState,
    LegCondition,
    StorageReportedState,
)

REBUILDING = LegState.REBUILDING
RECOVERING = LegCondition.RECOVERING
OLD, NEW = (extent_id(0), extent_id(1)), (extent_id(2), extent_id(3))


def changing(state: LegState) -> ClusterState:
    """The volume has legs 0 and 1 of layout raid1, and is copied to 2 and 3, as a mirror. If the
    state is `behind`, these are its legs already."""
    transaction = Transaction(cluster((IN,) * 4))
    volume = transaction.volumes[VOLUME]
    (segment,) = volume.segments
    one, other = segment.legs[:2], segment.legs[2:]
    if state is BEHIND:
        one, other = other, one
    change = LayoutChange(
        layout=Layout.RAID1 if state is BEHIND else Layout.MIRROR,
        legs=tuple(replace(leg, state=state) for leg in other),
    )
    layout = None if state is BEHIND else Layout.RAID1
    segment = replace(segment, legs=one, layout=layout, change=change, revision=5)
    transaction.put(replace(volume, copies=2, layout=Layout.MIRROR, segments=(segment,)))
    return transaction


def statuses(
    *new: LegCondition, revision: int = 7, recorded: int = 0, broken: bool = False
) -> NodeStatuses:
    """The head reports the first legs as active, and the new ones so."""
    node_status = head_statuses((ACTIVE,) * 4, revision=revision, recorded=recorded)
    (seen,) = node_status[HEAD].volumes.values()
    (segment,) = seen.segments
    change = tuple(
        replace(leg, condition=condition, broken=broken)
        for leg, condition in zip(segment.legs[2:], new, strict=True)
    )
    segment = replace(segment, legs=segment.legs[:2], change=change)
    head = HeadReportedState(volumes=(replace(seen, segments=(segment,)),))
    node_status[HEAD] = node_status[HEAD].with_report(
        report(StorageReportedState(), head, revision)
    )
    return node_status


def after(state: LegState, node_status: NodeStatuses) -> Segment:
    context = new_context(changing(state), node_status)
    reconcile(context)
    return context.records.volumes[VOLUME].segments[0]


def state_of(segment: Segment) -> set[LegState]:
    return set() if segment.change is None else {leg.state for leg in segment.change.legs}


def test_switch_waits_until_the_head_has_seen_the_legs_join() -> None:
    joining = after(REBUILDING, statuses(ACTIVE, ACTIVE, recorded=5))
    assert (joining.in_sync(), state_of(joining)) == (OLD, {JOIN})
    taken = after(JOIN, statuses(ACTIVE, ACTIVE, recorded=5))
    assert (taken.in_sync(), taken.layout, state_of(taken)) == (NEW, None, {BEHIND})
    assert taken.revision > 5
    older = after(JOIN, statuses(ACTIVE, ACTIVE, revision=6, recorded=5))
    assert (older.in_sync(), state_of(older)) == (OLD, {JOIN})


def test_switch_waits_until_the_new_disks_are_written_after_the_copy() -> None:
    assert after(REBUILDING, statuses(ACTIVE, ACTIVE, recorded=5)).revision == 6
    untested = after(JOIN, statuses(ACTIVE, ACTIVE, recorded=4))
    assert (untested.in_sync(), state_of(untested)) == (OLD, {JOIN})


@pytest.mark.parametrize("condition", [RECOVERING, OUT, LegCondition.HELD, LegCondition.ABSENT])
def test_all_new_legs_must_be_in_sync(condition: LegCondition) -> None:
    for state in (REBUILDING, JOIN):
        segment = after(state, statuses(ACTIVE, condition))
        assert (segment.in_sync(), state_of(segment)) == (OLD, {REBUILDING})


def test_new_leg_on_a_failed_disk_is_dropped() -> None:
    segment = after(REBUILDING, statuses(ACTIVE, OUT, broken=True))
    assert segment.in_sync() == OLD
    assert segment.change is None or {leg.extent for leg in segment.change.legs}.isdisjoint(NEW)


def test_former_legs_are_released_once_the_disks_record_the_new_ones() -> None:
    assert state_of(after(BEHIND, statuses(ACTIVE, ACTIVE, recorded=4))) == {BEHIND}
    segment = after(BEHIND, statuses(ACTIVE, ACTIVE, recorded=5))
    assert (segment.in_sync(), segment.change) == (NEW, None)
