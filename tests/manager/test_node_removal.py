"""Tests what happens to the legs, disks and volumes of a dead host that is removed."""

import msgspec
import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import (
    ACTIVE,
    BEHIND,
    HEAD,
    IN,
    JOIN,
    VOLUME,
    cluster,
    head_statuses,
    new_context,
)
from vastskyd.manager.rules.hosts.nodes import remove
from vastskyd.manager.state.context import DEAD_S, PlanningContext
from vastskyd.model.cluster.records import AttachmentState, LegState
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId

FIRST = NodeId("s0")


def context_without(
    legs: tuple[LegState, ...], node: NodeId, attachment: AttachmentState | None, away_s: float
) -> PlanningContext:
    node_status = head_statuses((ACTIVE,) * len(legs))
    node_status[node] = replace(node_status[node], online=False, since_s=-away_s)
    return new_context(cluster(legs, attachment), node_status)


def removed(
    legs: tuple[LegState, ...], attachment: AttachmentState | None = None
) -> PlanningContext:
    context = context_without(legs, FIRST, attachment, DEAD_S)
    remove(context, context.records.nodes[FIRST])
    return context


@pytest.mark.parametrize("legs", [(IN, IN), (IN, IN, IN)])
def test_losing_an_in_sync_leg_requires_all_other_legs(legs: tuple[LegState, ...]) -> None:
    """With three copies, a write may be on the lost leg and only one other."""
    context = removed(legs)
    (segment,) = context.records.volumes[VOLUME].segments
    assert [leg.state for leg in segment.legs] == [LegState.FAILED, *legs[1:]]
    assert segment.in_doubt
    assert FIRST not in context.records.nodes
    assert {disk.node for disk in context.records.disks.values()} == {
        f"s{number}" for number in range(1, len(legs))
    }


def test_losing_an_out_of_sync_leg_leaves_no_doubt() -> None:
    context = removed((BEHIND, IN), AttachmentState.ATTACHED)
    (segment,) = context.records.volumes[VOLUME].segments
    assert [leg.state for leg in segment.legs] == [LegState.FAILED, IN]
    assert not segment.in_doubt


@pytest.mark.parametrize("legs", [(IN, BEHIND), (IN, JOIN)])
def test_host_with_the_only_in_sync_copy_is_not_removed(legs: tuple[LegState, ...]) -> None:
    with pytest.raises(ConflictError, match="the only copy of v"):
        removed(legs)


def test_host_with_a_leg_in_use_is_not_removed() -> None:
    with pytest.raises(ConflictError, match="still being removed from v"):
        removed((IN, IN), AttachmentState.ATTACHED)


def test_briefly_unreachable_host_is_not_removed() -> None:
    context = context_without((IN, IN), FIRST, None, DEAD_S - 1)
    with pytest.raises(ConflictError, match="still has disks") as caught:
        remove(context, context.records.nodes[FIRST])
    assert "unreachable for 29 s" in caught.value.hint


def test_a_host_that_others_reach_is_not_dead() -> None:
    context = context_without((IN, IN), FIRST, None, 1000)
    context.node_status[FIRST] = replace(context.node_status[FIRST], reached_by=HEAD)
    with pytest.raises(ConflictError, match="still has disks"):
        remove(context, context.records.nodes[FIRST])


@pytest.mark.parametrize(
    "state", [AttachmentState.ATTACHING, AttachmentState.ATTACHED, AttachmentState.DETACHING]
)
def test_volumes_of_a_dead_head_are_fenced_and_detached(state: AttachmentState) -> None:
    context = context_without((IN, IN), HEAD, state, DEAD_S)
    remove(context, context.records.nodes[HEAD])
    volume = context.records.volumes[VOLUME]
    assert volume.attachment is not None
    assert (volume.attachment.state, volume.attachment.epoch) == (AttachmentState.UNFENCED, 4)
    assert (volume.epoch, volume.unclean) == (4, True)


def test_removed_head_is_dropped_from_standby_lists() -> None:
    context = context_without((IN, IN), HEAD, None, DEAD_S)
    volume = context.records.volumes[VOLUME]
    context.records.put(msgspec.structs.replace(volume, standby=(HEAD,)))
    remove(context, context.records.nodes[HEAD])
    assert context.records.volumes[VOLUME].standby == ()
