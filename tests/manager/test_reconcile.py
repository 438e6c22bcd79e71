"""Tests single reconciliation passes: what a report may change, and what the nodes are sent."""

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.manager.desired_states import desired_states
from tests.manager.reconcile_fixtures import (
    ACTIVE,
    BEHIND,
    HEAD,
    HELD,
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
from vastskyd.manager.state.cluster_state import ClusterState, Transaction, load
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import AttachmentState, LegState
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.errors import DamagedError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.state.desired_state import ExtentPresence
from vastskyd.model.state.reported_state import (
    ExtentCondition,
    ExtentStatus,
    HeadReportedState,
    LegCondition,
    StorageReportedState,
)
from vastskyd.simulator.store import MemoryStore


def legs_after(state: ClusterState, node_status: NodeStatuses) -> tuple[LegState, ...]:
    context = new_context(state, node_status)
    reconcile(context)
    return tuple(leg.state for leg in context.records.volumes[VOLUME].segments[0].legs)


def test_one_report_advances_a_leg_by_one_state() -> None:
    """The head could drop a leg that it does not know as joining yet."""
    node_status = head_statuses((ACTIVE, ACTIVE), recorded=9)
    assert legs_after(cluster((IN, BEHIND)), node_status) == (IN, JOIN)
    assert legs_after(cluster((IN, JOIN)), node_status) == (IN, IN)


def test_outdated_report_adds_no_leg_to_the_set() -> None:
    node_status = head_statuses((ACTIVE, ACTIVE), revision=6)
    assert legs_after(cluster((IN, JOIN)), node_status) == (IN, JOIN)


@pytest.mark.parametrize("conditions", [(ACTIVE, ACTIVE), (ACTIVE, OUT), (ACTIVE, HELD)])
def test_a_report_of_an_earlier_session_changes_nothing(
    conditions: tuple[LegCondition, ...],
) -> None:
    node_status = head_statuses(conditions, session=8)
    for states in ((IN, IN), (IN, JOIN), (IN, BEHIND)):
        assert legs_after(cluster(states), node_status) == states


def test_a_held_leg_leaves_when_there_is_no_other_choice() -> None:
    assert legs_after(cluster((IN, IN)), head_statuses((ACTIVE, HELD))) == (IN, BEHIND)
    assert legs_after(cluster((IN, IN, IN)), head_statuses((ACTIVE, ACTIVE, HELD))) == (IN, IN, IN)
    after = legs_after(cluster((IN, IN, IN)), head_statuses((ACTIVE, OUT, HELD)))
    assert after == (IN, BEHIND, BEHIND)


# --- orders -----------------------------------------------------------------------------------

conditions_of = st.tuples(*[st.sampled_from(list(ExtentCondition))] * 3)
states_of = st.tuples(*[st.sampled_from(list(LegState))] * 3)


@given(states_of, st.sampled_from([*AttachmentState, None]), conditions_of, st.integers(0, 4))
def test_desired_states_of_nodes(
    states: tuple[LegState, ...],
    attachment: AttachmentState | None,
    conditions: tuple[ExtentCondition, ...],
    epoch: int,
) -> None:
    node_status = head_statuses((ACTIVE,) * 3)
    for number, condition in enumerate(conditions):
        status = ExtentStatus(
            id=extent_id(number), condition=condition, epoch=epoch, exported_to=HEAD
        )
        old = node_status[NodeId(f"s{number}")]
        node_status[NodeId(f"s{number}")] = old.with_report(
            report(StorageReportedState(extents=(status,)), HeadReportedState(), 7)
        )
    told = desired_states(new_context(cluster(states, attachment), node_status))
    volumes = told[HEAD].head.volumes
    assert bool(volumes) == (attachment in HEAD_HAS_VOLUME)
    for number, state in enumerate(states):
        (spec,) = told[NodeId(f"s{number}")].storage.extents
        assert spec.presence is ExtentPresence.PRESENT
        assert spec.epoch == 3
        given = attachment not in (None, AttachmentState.UNFENCED)
        served = given and state is not LegState.FAILED
        assert spec.head == (HEAD if served else None)
        assert bool(spec.export_key) == served
    for volume in volumes:
        assert volume.attached == (attachment is not AttachmentState.DETACHING)
        named = {leg.extent: leg for leg in volume.segments[0].legs}
        for number, state in enumerate(states):
            leg = named.get(extent_id(number))
            assert (leg is None) == (state is LegState.FAILED)
            if leg is not None and leg.endpoints:
                assert conditions[number] is ExtentCondition.READY
                assert epoch == 3
                assert [endpoint.network for endpoint in leg.endpoints] == [0, 1]


# --- the store --------------------------------------------------------------------------------


@given(states_of, st.sampled_from([*AttachmentState, None]))
def test_records_survive_the_store(
    states: tuple[LegState, ...], attachment: AttachmentState | None
) -> None:
    made = cluster(states, attachment)
    assert isinstance(made, Transaction)
    store = MemoryStore()
    store.commit(made.puts(), made.deletes())
    back = load(store.load())
    assert (back.nodes, back.disks, back.extents, back.volumes, back.cluster) == (
        made.nodes, made.disks, made.extents, made.volumes, made.cluster
    )  # fmt: skip
    after = Transaction(back)
    assert not after.changed
    after.delete(back.volumes[VOLUME])
    store.commit(after.puts(), after.deletes())
    assert not load(store.load()).volumes


def test_a_record_that_cannot_be_read_is_named() -> None:
    for content in (b"", b"\xc1", b"\x81\xa1\xff\x00"):
        with pytest.raises(DamagedError, match="nodes/x"):
            load({"nodes": {"x": content}})
    with pytest.raises(DamagedError, match="teapots"):
        load({"teapots": {}})


@pytest.mark.parametrize("message", ["wipe", "it matches auto_enroll", ""])
def test_a_disk_that_release_0_2_0_was_enrolling_is_enrolled_likewise(message: str) -> None:
    before = Transaction(cluster((IN,)))
    disk = msgspec.structs.replace(before.disks[DiskId("d0")], id=DiskId("e"))
    before.put(msgspec.structs.replace(disk, state=DiskState.ENROLLING))
    job = new_context(before, NodeStatuses()).start_job(JobKind.ENROL, "e", "s0:/dev/sda")
    before.put(msgspec.structs.replace(job, message=message))
    store = MemoryStore()
    store.commit(before.puts(), before.deletes())
    after = load(store.load())
    enrolled = after.disks[DiskId("e")]
    assert (enrolled.wipe, enrolled.automatic) == (message == "wipe", message.startswith("it"))
    assert after.jobs[job.id].message == ""
