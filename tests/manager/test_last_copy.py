"""Tests that the in-sync set only shrinks to legs that are certainly alive."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.manager.desired_states import desired_states
from tests.manager.reconcile_fixtures import (
    ACTIVE,
    BEHIND,
    HEAD,
    HELD,
    IN,
    OUT,
    VOLUME,
    cluster,
    head_statuses,
    new_context,
)
from vastskyd.manager.rules.legs.redundancy import follow_head, is_lost
from vastskyd.manager.rules.reconcile import next_timeout_s, reconcile
from vastskyd.manager.state.context import SILENT_S, PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.parity import JOURNAL_INDEXES, Parity
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import NodeId
from vastskyd.model.state.quorum import recovery_quorum
from vastskyd.model.state.reported_state import LegCondition


def without_path(node_status: NodeStatuses, away: tuple[bool, ...]) -> NodeStatuses:
    """Returns the statuses with legs that have no connection at the moment."""
    (head,) = [node for node, known in node_status.items() if known.volumes]
    status = node_status[head].volumes[VOLUME]
    (segment,) = status.segments
    legs = tuple(
        msgspec.structs.replace(leg, away=is_away)
        for leg, is_away in zip(segment.legs, away, strict=True)
    )
    segment = msgspec.structs.replace(segment, legs=legs)
    status = msgspec.structs.replace(status, segments=(segment,))
    node_status[head] = replace(node_status[head], volumes={VOLUME: status})
    return node_status


def after(context: PlanningContext) -> tuple[LegState, ...]:
    reconcile(context)
    return tuple(leg.state for leg in context.records.volumes[VOLUME].segments[0].legs)


@given(
    st.integers(2, 5).flatmap(
        lambda n: st.tuples(
            st.tuples(*[st.sampled_from([ACTIVE, HELD, OUT])] * n),
            st.tuples(*[st.booleans()] * n),
            st.tuples(*[st.booleans()] * n),
        )
    )
)
def test_remaining_legs_must_have_just_answered(
    drawn: tuple[tuple[LegCondition, ...], tuple[bool, ...], tuple[bool, ...]],
) -> None:
    conditions, answered, away = drawn
    context = new_context(
        cluster((IN,) * len(conditions)), without_path(head_statuses(conditions), away)
    )
    context = replace(
        context, answered={NodeId(f"s{i}"): 0.0 for i, so in enumerate(answered) if so}
    )
    states = after(context)
    left = [i for i, state in enumerate(states) if state is IN]
    alive = [i for i in left if conditions[i] is ACTIVE and answered[i] and not away[i]]
    assert len(left) == len(states) or len(alive) >= recovery_quorum(len(left))


def test_hosts_of_the_remaining_legs_are_pinged() -> None:
    context = replace(new_context(cluster((IN, IN)), head_statuses((ACTIVE, HELD))), answered={})
    assert after(context) == (IN, IN)
    assert context.to_ping == {NodeId("s0")}


def test_reply_must_be_newer_than_the_ping() -> None:
    first = NodeId("s0")
    made = new_context(cluster((IN, IN)), head_statuses((ACTIVE, HELD)))
    context = replace(made, monotonic_s=100.0, answered={first: 98.5})
    assert after(context) == (IN, IN)
    context = replace(made, monotonic_s=103.0, answered={first: 98.5}, unanswered={first: 100.0})
    assert after(context) == (IN, IN)
    context = replace(made, monotonic_s=103.0, answered={first: 100.1}, unanswered={first: 100.0})
    assert after(context) == (IN, BEHIND)


def test_host_with_only_its_daemon_down_can_keep_the_last_copy() -> None:
    """Otherwise its head would have lost the connection by now."""
    made = new_context(cluster((IN, IN)), head_statuses((ACTIVE, HELD)))
    unanswered = replace(made, answered={}, unanswered={NodeId("s0"): 0.0})
    assert after(replace(unanswered, monotonic_s=SILENT_S - 0.1)) == (IN, IN)
    assert 0 < next_timeout_s(replace(unanswered, monotonic_s=SILENT_S - 0.1)) <= 0.2
    assert after(replace(unanswered, monotonic_s=SILENT_S)) == (IN, BEHIND)


def with_parity(
    states: tuple[LegState, ...], conditions: tuple[LegCondition, ...]
) -> PlanningContext:
    """Returns a raid6 segment of 3+2 legs."""
    context = new_context(cluster(states), head_statuses(conditions))
    volume = context.records.volumes[VOLUME]
    parity = Parity(data_legs=3, parity_legs=2, journal=JOURNAL_INDEXES[0])
    segments = (replace(volume.segments[0], parity=parity),)
    context.records.put(replace(volume, layout=Layout.RAID6, segments=segments))
    return context


def test_rebuilt_leg_with_parity_enters_while_another_cannot_leave() -> None:
    context = with_parity((IN, IN, IN, IN, BEHIND), (OUT, HELD, ACTIVE, ACTIVE, ACTIVE))
    follow_head(context)
    states = tuple(leg.state for leg in context.records.volumes[VOLUME].segments[0].legs)
    assert states == (IN, IN, IN, IN, LegState.JOINING)


@pytest.mark.parametrize("condition", [OUT, HELD])
def test_leg_with_parity_is_replaced_only_after_md_has_dropped_it(condition: LegCondition) -> None:
    context = with_parity((IN, IN, IN, IN, BEHIND), (ACTIVE, ACTIVE, ACTIVE, ACTIVE, condition))
    volume = context.records.volumes[VOLUME]
    leg = volume.segments[0].legs[-1]
    disk = context.records.disks[context.records.extents[leg.extent].disk]
    context.records.put(replace(disk, state=DiskState.MISSING))
    assert is_lost(context, volume, volume.segments[0], leg) is (condition is OUT)


def test_leg_without_a_path_cannot_be_the_last_copy() -> None:
    node_status = without_path(head_statuses((ACTIVE, HELD)), (True, False))
    assert after(new_context(cluster((IN, IN)), node_status)) == (IN, IN)


def test_head_is_told_the_same_until_a_connecting_host_has_reported() -> None:
    """The manager does not send desired states again for a connection alone."""

    def told(*, online: bool) -> object:
        context = with_parity((IN, IN, IN, BEHIND, BEHIND), (ACTIVE, ACTIVE, ACTIVE, OUT, OUT))
        context = replace(context, policy=replace(context.policy, rebuilds_per_disk=1))
        context.node_status[NodeId("s0")] = NodeStatus(online=online)
        return desired_states(context)[HEAD].head

    assert told(online=True) == told(online=False)
