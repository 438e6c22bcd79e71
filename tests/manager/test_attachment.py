"""Tests how volumes move between heads: the epoch, fencing, and failover."""

import msgspec
import pytest
from msgspec.structs import replace

from tests.manager.desired_states import desired_states
from tests.manager.reconcile_fixtures import (
    ACTIVE,
    BEHIND,
    HEAD,
    IN,
    OTHER,
    OUT,
    VOLUME,
    attachment,
    cluster,
    disconnect,
    extent_id,
    head_statuses,
    new_context,
    on_extent,
    statuses_of,
    storage,
    two_heads,
    volume_of,
)
from vastskyd.manager.rules.attachment.attach import attach_on, begin_detach
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.records import AttachmentState, Leg, LegState, Node, Role
from vastskyd.model.ids import DiskId, NodeId

FENCING, ATTACHING = AttachmentState.FENCING, AttachmentState.ATTACHING


def move_to_other(legs: int, node_status: NodeStatuses, *, forced: bool = False) -> PlanningContext:
    """Starts to move the volume from HEAD, which had it at epoch 3, to OTHER."""
    context = new_context(two_heads(legs), node_status)
    attach_on(context, context.records.volumes[VOLUME], OTHER, "because", forced=forced)
    return context


def legs_of(context: PlanningContext) -> tuple[Leg, ...]:
    return volume_of(context).segments[0].legs


# --- the epoch --------------------------------------------------------------------------------


def test_a_move_raises_the_epoch_and_fences_first() -> None:
    context = move_to_other(2, statuses_of(2))
    on = attachment(context)
    assert (volume_of(context).epoch, on.epoch, on.head, on.state) == (4, 4, OTHER, FENCING)
    assert on.export_key != "k", "the old head knows the old one"


def test_each_attachment_has_an_epoch_of_its_own() -> None:
    """Even a detached volume may still have devices on a head that is away."""
    context = new_context(Transaction(cluster((IN, IN), None)), statuses_of(2))
    attach_on(context, volume_of(context), HEAD)
    assert (volume_of(context).epoch, attachment(context).epoch) == (4, 4)


def test_while_the_old_head_is_being_fenced_no_head_has_the_volume() -> None:
    context = move_to_other(2, statuses_of(2))
    reconcile(context)
    assert attachment(context).state is FENCING
    told = desired_states(context)
    assert told[HEAD].head.volumes == told[OTHER].head.volumes == ()
    for number in range(2):
        (spec,) = told[storage(number)].storage.extents
        assert (spec.epoch, spec.head) == (4, OTHER)


@pytest.mark.parametrize(("legs", "fenced", "enough"), [(2, 1, True), (3, 1, False), (3, 2, True)])
def test_a_move_waits_until_a_recovery_quorum_is_fenced(
    legs: int, fenced: int, enough: bool
) -> None:
    """The others are no write quorum, so the old head can acknowledge nothing with them."""
    node_status = statuses_of(legs)
    for number in range(legs):
        if number < fenced:
            on_extent(node_status, number, epoch=4)
        else:
            disconnect(node_status, storage(number))
    context = move_to_other(legs, node_status)
    reconcile(context)
    assert attachment(context).state is (ATTACHING if enough else FENCING)


def test_a_leg_that_can_be_fenced_is_waited_for() -> None:
    node_status = statuses_of(2)
    on_extent(node_status, 0, epoch=4)
    context = move_to_other(2, node_status)
    reconcile(context)
    assert attachment(context).state is FENCING
    on_extent(node_status, 1, epoch=4)
    reconcile(context)
    assert attachment(context).state is ATTACHING


def test_forced_move_fails_the_legs_that_it_did_not_fence() -> None:
    """They may hold newer writes and must not return with them."""
    node_status = statuses_of(3)
    on_extent(node_status, 0, epoch=4)
    disconnect(node_status, storage(1), storage(2))
    context = move_to_other(3, node_status, forced=True)
    reconcile(context)
    assert attachment(context).state is ATTACHING
    kept = {leg.extent for leg in legs_of(context) if leg.state is LegState.IN_SYNC}
    assert kept == {extent_id(0)}


def test_a_report_of_the_epoch_before_changes_nothing() -> None:
    """The head had the volume before, and has not taken those devices down yet."""
    node_status = statuses_of(2)
    context = move_to_other(2, node_status)
    on = msgspec.structs.replace(attachment(context), state=ATTACHING)
    context.records.put(msgspec.structs.replace(volume_of(context), attachment=on))
    seen = node_status[HEAD].volumes[VOLUME]
    first, second = seen.segments[0].legs
    out = msgspec.structs.replace(second, condition=OUT)
    segment = msgspec.structs.replace(seen.segments[0], legs=(first, out))
    old = msgspec.structs.replace(seen, segments=(segment,))
    node_status[OTHER] = replace(node_status[HEAD], volumes={VOLUME: old})
    reconcile(context)
    assert attachment(context).state is ATTACHING
    assert volume_of(context).segments[0].in_sync() == (extent_id(0), extent_id(1))


# --- heads that could not be fenced -----------------------------------------------------------


def abandoned_move(node_status: NodeStatuses, legs: int = 3) -> PlanningContext:
    """Starts to move the volume from HEAD to OTHER, and then gives up."""
    context = move_to_other(legs, node_status)
    begin_detach(context, volume_of(context), attachment(context))
    return context


def test_unfenced_volume_stays_with_its_last_head_and_is_not_exported() -> None:
    node_status = statuses_of(3)
    disconnect(node_status, HEAD, storage(1), storage(2))
    context = abandoned_move(node_status)
    reconcile(context)
    on = attachment(context)
    assert (on.head, on.state, on.epoch) == (HEAD, AttachmentState.UNFENCED, 4)
    told = desired_states(context)
    assert told[HEAD].head.volumes == told[OTHER].head.volumes == ()
    for number in range(3):
        (spec,) = told[storage(number)].storage.extents
        assert (spec.epoch, spec.head, spec.export_key) == (4, None, "")


@pytest.mark.parametrize(("fenced", "enough"), [(1, False), (2, True)])
def test_volume_is_detached_once_a_recovery_quorum_is_fenced(fenced: int, enough: bool) -> None:
    node_status = statuses_of(3)
    disconnect(node_status, HEAD)
    for number in range(fenced):
        on_extent(node_status, number, epoch=4)
    context = abandoned_move(node_status)
    reconcile(context)
    assert (volume_of(context).attachment is None) == enough


def test_a_move_that_follows_one_that_was_not_fenced_fences_the_first_head() -> None:
    node_status = statuses_of(3)
    context = move_to_other(3, node_status)
    attach_on(context, volume_of(context), HEAD, "because")
    attach_on(context, volume_of(context), OTHER, "because")
    assert attachment(context).fences == HEAD
    begin_detach(context, volume_of(context), attachment(context))
    attach_on(context, volume_of(context), OTHER, "because")
    assert (attachment(context).fences, attachment(context).epoch) == (HEAD, 7)


def test_volume_that_no_head_used_is_detached_without_fencing() -> None:
    context = new_context(Transaction(cluster((IN, IN), None)), statuses_of(2))
    attach_on(context, volume_of(context), HEAD)
    begin_detach(context, volume_of(context), attachment(context))
    assert attachment(context).state is AttachmentState.DETACHING


# --- moving by itself -------------------------------------------------------------------------


def with_standby(legs: int = 2) -> Transaction:
    transaction = two_heads(legs)
    volume = transaction.volumes[VOLUME]
    transaction.put(msgspec.structs.replace(volume, standby=(HEAD, OTHER)))
    return transaction


def owner_after(node_status: NodeStatuses) -> NodeId:
    context = new_context(with_standby(), node_status)
    reconcile(context)
    return attachment(context).head


def test_a_volume_leaves_a_head_that_nobody_reaches() -> None:
    node_status = statuses_of(2)
    disconnect(node_status, HEAD)
    assert owner_after(node_status) == OTHER


def test_a_head_that_others_reach_keeps_its_volume() -> None:
    node_status = statuses_of(2)
    disconnect(node_status, HEAD, reached_by=storage(0))
    assert owner_after(node_status) == HEAD


def test_failover_waits_for_its_delay() -> None:
    node_status = statuses_of(2)
    node_status[HEAD] = replace(node_status[HEAD], online=False, since_s=-1.0)
    assert owner_after(node_status) == HEAD


def test_new_manager_waits_for_hosts_before_a_failover() -> None:
    node_status = statuses_of(2)
    node_status[HEAD] = replace(node_status[HEAD], online=False, seen=False, since_s=-10.0)
    assert owner_after(node_status) == HEAD


def test_failover_chooses_an_online_head() -> None:
    node_status = statuses_of(2)
    disconnect(node_status, HEAD, OTHER)
    context = new_context(with_standby(), node_status)
    reconcile(context)
    assert (attachment(context).head, volume_of(context).epoch) == (HEAD, 3)


# --- legs that are given up -------------------------------------------------------------------


def test_detached_volume_keeps_its_legs_while_their_hosts_are_offline() -> None:
    """They have the only copies."""
    transaction = Transaction(cluster((IN, IN), None))
    node_status = head_statuses((ACTIVE, ACTIVE))
    node_status[storage(2)] = node_status[storage(3)] = replace(
        node_status[storage(0)], extents={}, disks={}
    )
    disconnect(node_status, storage(0), storage(1))
    spare = transaction.disks[DiskId("d0")]
    for number in (2, 3):
        addresses = (f"10.0.0.{number}", f"10.0.1.{number}")
        node = storage(number)
        transaction.put(
            Node(id=node, roles=(Role.STORAGE,), addresses=addresses, port=1, export_port=2)
        )
        transaction.put(msgspec.structs.replace(spare, id=DiskId(f"d{number}"), node=node))
    context = new_context(transaction, node_status)
    reconcile(context)
    assert volume_of(context).segments[0].in_sync() == (extent_id(0), extent_id(1))


def test_a_leg_of_the_set_is_replaced_only_after_its_head_has_dropped_it() -> None:
    """Until then the head may acknowledge writes by it."""
    transaction = Transaction(cluster((IN, IN, IN)))
    volume = transaction.volumes[VOLUME]
    legs = volume.segments[0].legs[:2]
    segment = msgspec.structs.replace(volume.segments[0], legs=legs)
    transaction.put(msgspec.structs.replace(volume, copies=2, segments=(segment,)))
    transaction.delete(transaction.extents[extent_id(2)])
    failed = msgspec.structs.replace(transaction.disks[DiskId("d1")], state=DiskState.FAILED)
    transaction.put(failed)
    node_status = head_statuses((ACTIVE, ACTIVE, ACTIVE))
    disconnect(node_status, HEAD)
    context = new_context(transaction, node_status)
    reconcile(context)
    assert [leg.extent for leg in legs_of(context)] == [extent_id(0), extent_id(1)]


def test_lost_leg_is_replaced_by_an_empty_one() -> None:
    transaction = Transaction(cluster((IN, BEHIND, IN)))
    volume = transaction.volumes[VOLUME]
    legs = volume.segments[0].legs[:2]
    segment = msgspec.structs.replace(volume.segments[0], legs=legs)
    transaction.put(msgspec.structs.replace(volume, copies=2, segments=(segment,)))
    transaction.delete(transaction.extents[extent_id(2)])
    node_status = head_statuses((ACTIVE, OUT, ACTIVE))
    disconnect(node_status, storage(1))
    context = new_context(transaction, node_status)
    reconcile(context)
    states = [leg.state for leg in legs_of(context)]
    assert states == [IN, LegState.REBUILDING]
    assert context.node_of(legs_of(context)[1].extent) == storage(2)
