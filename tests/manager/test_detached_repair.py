"""Tests when a detached volume is repaired, for how long, and that nobody can use it meanwhile."""

import dataclasses

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.head.stack_fixtures import Stack
from tests.manager.desired_states import desired_states
from tests.manager.reconcile_fixtures import (
    BEHIND,
    HEAD,
    IN,
    JOIN,
    OTHER,
    VOLUME,
    disconnect,
    extent_id,
    head_statuses,
    new_context,
    report,
    statuses_of,
    storage,
    two_heads,
)
from vastskyd.head.planning.actions import (
    AddMember,
    AssembleArray,
    Connect,
    MakeWritable,
    MapVolume,
    StopArray,
)
from vastskyd.head.planning.assembly import plan_volume
from vastskyd.manager.rules.attachment.attach import begin_attachment
from vastskyd.manager.rules.attachment.detached_repair import (
    DETACH_S,
    REPAIRS_MAX,
    REST_S,
    START_DELAY_S,
    attach_for_use,
)
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.model.cluster.disks import SERVING, DiskState
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Layout,
    LegState,
    Node,
    Role,
    Volume,
)
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.state.desired_state import ExtentPresence
from vastskyd.model.state.quorum import recovery_quorum
from vastskyd.model.state.reported_state import (
    ExtentCondition,
    ExtentStatus,
    HeadReportedState,
    StorageReportedState,
    VolumeCondition,
)

SPARE = NodeId("s9")
FENCING, ATTACHING = AttachmentState.FENCING, AttachmentState.ATTACHING
ATTACHED, DETACHING = AttachmentState.ATTACHED, AttachmentState.DETACHING
FAILED, REBUILDING = LegState.FAILED, LegState.REBUILDING


def detached(states: tuple[LegState, ...], *, copies: int = 0, space: bool = True) -> Transaction:
    """Returns a detached volume with legs in these states, two heads and a spare storage host."""
    transaction = two_heads(len(states))
    volume = transaction.volumes[VOLUME]
    segment = volume.segments[0]
    legs = tuple(
        msgspec.structs.replace(leg, state=state)
        for leg, state in zip(segment.legs, states, strict=True)
    )
    segment = msgspec.structs.replace(segment, legs=legs)
    transaction = Transaction(transaction)
    transaction.volumes[VOLUME] = msgspec.structs.replace(
        volume, segments=(segment,), attachment=None, copies=copies or len(states)
    )
    if space:
        node = Node(id=SPARE, roles=(Role.STORAGE,), addresses=("10.0.0.7",), port=1, export_port=2)
        transaction.put(node)
        transaction.put(
            msgspec.structs.replace(transaction.disks[DiskId("d0")], id=DiskId("d9"), node=SPARE)
        )
    return transaction


def reported(states: int) -> NodeStatuses:
    node_status = statuses_of(states)
    node_status[HEAD] = replace(node_status[HEAD], volumes={}, sent_revision=8)
    node_status[OTHER] = replace(node_status[HEAD])
    node_status[SPARE] = NodeStatus(online=True).with_report(
        report(StorageReportedState(), HeadReportedState(), 7)
    )
    return node_status


def set_disk(transaction: Transaction, number: int, state: DiskState = DiskState.MISSING) -> None:
    transaction.put(msgspec.structs.replace(transaction.disks[DiskId(f"d{number}")], state=state))


class Run:
    """Runs one reconciliation pass after another."""

    def __init__(self, transaction: Transaction, node_status: NodeStatuses) -> None:
        self.now = new_context(transaction, node_status)

    def pass_s(self, seconds: float) -> "Run":
        now = self.now
        self.now = replace(
            now, records=Transaction(now.records), monotonic_s=now.monotonic_s + seconds
        )
        reconcile(self.now)
        return self

    def wait(self) -> "Run":
        return self.pass_s(0).pass_s(START_DELAY_S)

    @property
    def volume(self) -> Volume:
        return self.now.records.volumes[VOLUME]

    @property
    def attachment(self) -> Attachment | None:
        return self.volume.attachment

    def with_state(self, state: AttachmentState) -> "Run":
        volume = self.volume
        assert volume.attachment is not None
        attachment = msgspec.structs.replace(volume.attachment, state=state)
        self.now.records.volumes[VOLUME] = msgspec.structs.replace(volume, attachment=attachment)
        return self

    def kinds(self) -> list[str]:
        return [event.kind for event in self.now.records.events.values()]


def repair_of(run: Run) -> Attachment:
    assert run.attachment is not None
    assert run.attachment.mending
    return run.attachment


# --- when it begins -----------------------------------------------------------------------------


def test_healthy_volume_is_not_repaired() -> None:
    assert Run(detached((IN, IN)), reported(2)).wait().attachment is None


@pytest.mark.parametrize("state", [DiskState.MISSING, DiskState.FAILED, DiskState.FAILING])
def test_leg_on_a_lost_or_failing_disk(state: DiskState) -> None:
    transaction = detached((IN, IN))
    set_disk(transaction, 1, state)
    run = Run(transaction, reported(2)).pass_s(0).pass_s(START_DELAY_S - 1)
    assert run.attachment is None, "it may be on its way to another host"
    attachment = repair_of(run.pass_s(1))
    assert (attachment.state, attachment.epoch, run.volume.epoch) == (FENCING, 4, 4)
    assert run.volume.user_attachment() is None
    assert not run.now.running_jobs(JobKind.ATTACH, subject=VOLUME)


@pytest.mark.parametrize("state", [BEHIND, REBUILDING, JOIN])
def test_leg_that_can_be_resynced(state: LegState) -> None:
    node_status = reported(2)
    run = Run(detached((IN, state)), node_status).wait()
    repair_of(run)
    disconnect(node_status, storage(1))
    node_status[storage(1)] = replace(node_status[storage(1)], since_s=0.0)
    assert Run(detached((IN, state)), node_status).wait().attachment is None, (
        "its host may come back"
    )


def test_legs_are_replaced_after_the_rebuild_delay() -> None:
    node_status = reported(2)
    node_status[storage(1)] = replace(node_status[storage(1)], online=False, since_s=0.0)
    run = Run(detached((IN, IN)), node_status).wait()
    assert run.attachment is None
    repair_of(run.pass_s(run.now.policy.rebuild_delay_s).wait())


@pytest.mark.parametrize("state", [DiskState.MISSING, DiskState.FAILED, DiskState.FAILING])
def test_no_repair_without_space(state: DiskState) -> None:
    transaction = detached((IN, IN), space=False)
    set_disk(transaction, 1, state)
    assert Run(transaction, reported(2)).wait().attachment is None


def test_no_repair_without_an_online_head() -> None:
    transaction, node_status = detached((IN, IN)), reported(2)
    set_disk(transaction, 1)
    disconnect(node_status, HEAD, OTHER)
    assert Run(transaction, node_status).wait().attachment is None


def test_no_repair_while_a_leg_is_briefly_unreachable() -> None:
    transaction, node_status = detached((IN,) * 5), reported(5)
    set_disk(transaction, 0)
    node_status[storage(1)] = replace(node_status[storage(1)], online=False, since_s=0.0)
    assert Run(transaction, node_status).wait().attachment is None


def test_single_copy_volume_is_not_repaired() -> None:
    transaction = detached((IN,), copies=1)
    volume = transaction.volumes[VOLUME]
    transaction.volumes[VOLUME] = msgspec.structs.replace(volume, layout=Layout.LINEAR)
    set_disk(transaction, 0, DiskState.FAILING)
    assert Run(transaction, reported(1)).wait().attachment is None


def test_the_head_with_the_fewest_volumes_gets_it() -> None:
    transaction = detached((IN, BEHIND))
    volume = transaction.volumes[VOLUME]
    busy = Attachment(head=HEAD, epoch=1, state=ATTACHED, export_key="k")
    other = msgspec.structs.replace(volume, id="b" * 24, name="w", segments=(), attachment=busy)
    transaction.put(msgspec.structs.replace(other, epoch=1))
    assert repair_of(Run(transaction, reported(2)).wait()).head == OTHER


def test_repairs_per_head_are_limited() -> None:
    transaction = detached((IN, BEHIND))
    volume = transaction.volumes[VOLUME]
    for number in range(3 * REPAIRS_MAX):
        name = f"w{number}"
        transaction.put(msgspec.structs.replace(volume, id=f"{number:024x}", name=name))
    run = Run(transaction, reported(2)).wait()
    heads = [v.attachment.head for v in run.now.records.volumes.values() if v.attachment]
    assert sorted(heads) == sorted([HEAD, OTHER] * REPAIRS_MAX)


def test_repair_exposes_no_device() -> None:
    run = Run(detached((IN, BEHIND)), reported(2)).wait().with_state(ATTACHING)
    told = desired_states(run.now)[repair_of(run).head].head.volumes
    assert [spec.exposed for spec in told] == [False]


conditions_of = st.tuples(*[st.sampled_from(list(ExtentCondition))] * 3)
states_of = st.tuples(*[st.sampled_from(list(LegState))] * 3)
disks_of = st.tuples(*[st.sampled_from([s for s in DiskState if s is not DiskState.ENROLLING])] * 3)
online_of = st.tuples(*[st.booleans()] * 3)
ALL_READY = (ExtentCondition.READY,) * 3
SECOND_FAILED = (DiskState.ONLINE, DiskState.FAILED, DiskState.ONLINE)


@given(states_of, conditions_of, disks_of, online_of, st.booleans(), st.booleans())
@example((IN, IN, BEHIND), ALL_READY, SECOND_FAILED, (True,) * 3, True, True)
def test_started_repairs_are_safe_and_useful(
    states: tuple[LegState, ...],
    conditions: tuple[ExtentCondition, ...],
    disks: tuple[DiskState, ...],
    online: tuple[bool, ...],
    space: bool,
    in_doubt: bool,
) -> None:
    """A recovery quorum is ready, a redundant volume is left alone, and no head gets a device."""
    transaction, node_status = detached(states, copies=3, space=space), reported(3)
    volume = transaction.volumes[VOLUME]
    segment = msgspec.structs.replace(volume.segments[0], in_doubt=in_doubt)
    transaction.volumes[VOLUME] = msgspec.structs.replace(volume, segments=(segment,))
    for number in range(3):
        transaction.disks[DiskId(f"d{number}")] = msgspec.structs.replace(
            transaction.disks[DiskId(f"d{number}")], state=disks[number]
        )
        status = ExtentStatus(id=extent_id(number), condition=conditions[number], epoch=3)
        node_status[storage(number)] = NodeStatus(online=online[number]).with_report(
            report(StorageReportedState(extents=(status,)), HeadReportedState(), 7)
        )
    run = Run(transaction, node_status).wait()
    if run.attachment is None:
        return
    attachment, after = repair_of(run), run.volume
    before = segment.in_sync()
    near = [
        number
        for number in range(3)
        if states[number] is IN
        and online[number]
        and disks[number] in SERVING
        and conditions[number] is ExtentCondition.READY
    ]
    assert len(near) >= recovery_quorum(len(before))
    if in_doubt:
        assert len(near) == len(before)
    whole = all(s is IN for s in states) and all(d is DiskState.ONLINE for d in disks)
    assert not (whole and all(online) and ExtentCondition.FAILED not in conditions)
    assert after.epoch == attachment.epoch == 4
    run.with_state(ATTACHING)
    told = desired_states(run.now)[attachment.head].head.volumes
    assert [spec.exposed for spec in told] == [False]
    kept = [
        spec
        for spec in desired_states(run.now)[storage(0)].storage.extents
        if spec.presence is ExtentPresence.PRESENT  # a leg that was lost is replaced at once
    ]
    assert all(spec.recovery.mending for spec in kept)


# --- while it goes on, and when it ends ---------------------------------------------------------


def mending_on(head: NodeId, state: AttachmentState = ATTACHED) -> tuple[Run, NodeStatuses]:
    """Returns a volume with a leg that is behind, which this head is repairing."""
    transaction, node_status = detached((IN, BEHIND)), reported(2)
    run = Run(transaction, node_status)
    begin_attachment(run.now, transaction.volumes[VOLUME], head, mending=True)
    return run.with_state(state), node_status


def heal(run: Run) -> None:
    volume = run.volume
    legs = tuple(msgspec.structs.replace(leg, state=IN) for leg in volume.segments[0].legs)
    segment = msgspec.structs.replace(volume.segments[0], legs=legs)
    run.now.records.volumes[VOLUME] = msgspec.structs.replace(volume, segments=(segment,))


def test_repair_ends_when_all_legs_are_in_sync() -> None:
    run, node_status = mending_on(HEAD)
    assert repair_of(run.pass_s(0)).state is ATTACHED
    heal(run)
    assert repair_of(run.pass_s(0)).state is DETACHING
    assert "volume-mended" in run.kinds()
    node_status[HEAD] = replace(node_status[HEAD], sent_revision=7)
    assert run.pass_s(0).attachment is None
    assert run.pass_s(REST_S).pass_s(START_DELAY_S).attachment is None
    assert not {"volume-detached", "head-fenced"} & set(run.kinds())


def test_repair_ends_and_does_not_restart_without_space() -> None:
    run, node_status = mending_on(HEAD)
    run.now.records.delete(run.now.records.disks[DiskId("d9")])
    set_disk(run.now.records, 1)
    assert repair_of(run.pass_s(0)).state is DETACHING
    assert "mending-ended" in run.kinds()
    node_status[HEAD] = replace(node_status[HEAD], sent_revision=7)
    assert run.pass_s(0).attachment is None
    for _ in range(5):
        assert run.pass_s(REST_S).attachment is None


def test_unreachable_repair_head_is_replaced() -> None:
    run, node_status = mending_on(HEAD)
    node_status[HEAD] = replace(node_status[HEAD], online=False, since_s=run.now.monotonic_s)
    assert repair_of(run.pass_s(1)).head == HEAD
    attachment = repair_of(run.pass_s(run.now.policy.failover_delay_s))
    assert (attachment.head, attachment.epoch, attachment.state) == (OTHER, 5, FENCING)
    assert "head-fenced" not in run.kinds(), "it had nobody to fence off"


def test_repair_does_not_fail_over_to_a_standby() -> None:
    run, node_status = mending_on(HEAD)
    volume = run.volume
    run.now.records.volumes[VOLUME] = msgspec.structs.replace(volume, standby=(OTHER,))
    disconnect(node_status, HEAD)
    repair_of(run.pass_s(0))
    assert run.volume.user_attachment() is None


@pytest.mark.parametrize("state", [FENCING, ATTACHING, ATTACHED])
def test_stalled_repair_pauses_and_retries_on_another_head(
    state: AttachmentState,
) -> None:
    run, node_status = mending_on(HEAD, state)
    for number in range(2):  # the legs are not served yet, nor will be
        (status,) = node_status[storage(number)].extents.values()
        waits = msgspec.structs.replace(status, epoch=4 if state is ATTACHED else 3)
        node_status[storage(number)] = replace(
            node_status[storage(number)], extents={waits.id: waits}
        )
    assert repair_of(run.pass_s(0)).state is state
    assert repair_of(run.pass_s(run.now.policy.attach_timeout_s)).state is DETACHING
    assert run.kinds().count("mending-failed") == 1
    node_status[HEAD] = replace(node_status[HEAD], sent_revision=7)
    assert run.pass_s(0).attachment is None
    assert run.pass_s(REST_S - 1).attachment is None
    assert repair_of(run.pass_s(START_DELAY_S)).head == OTHER


def test_no_scrub_starts_during_a_repair() -> None:
    run, _ = mending_on(HEAD)
    run.now = replace(run.now, wall_s=1e9)
    assert run.pass_s(0).now.records.volumes[VOLUME].scrub is None


# --- who asks for it ----------------------------------------------------------------------------


def test_attach_on_the_repairing_head_only_adds_the_device() -> None:
    run, node_status = mending_on(HEAD)
    before = repair_of(run)
    attach_for_use(run.now, run.volume, before, HEAD, forced=False)
    attachment = run.attachment
    assert attachment == msgspec.structs.replace(before, mending=False, state=ATTACHING)
    (seen,) = head_statuses((LegState,) * 2)[HEAD].volumes.values()  # type: ignore[arg-type]
    for exposed in (False, True):
        status = msgspec.structs.replace(
            seen,
            epoch=attachment.epoch,
            exposed=exposed,
            segments=(),
            condition=VolumeCondition.ACTIVE,
        )
        node_status[HEAD] = replace(node_status[HEAD], volumes={VOLUME: status})
        run.pass_s(0)
        assert run.attachment is not None
        assert run.attachment.state is (ATTACHED if exposed else ATTACHING), (
            "its device is not there yet"
        )


def test_attach_on_another_head_detaches_or_fences_first() -> None:
    run, node_status = mending_on(HEAD)
    volume = run.volume
    job = attach_for_use(run.now, volume, repair_of(run), OTHER, forced=False)
    (seen,) = head_statuses((LegState,) * 2)[HEAD].volumes.values()  # type: ignore[arg-type]
    status = msgspec.structs.replace(
        seen, epoch=4, condition=VolumeCondition.DETACHING, segments=()
    )
    node_status[HEAD] = replace(node_status[HEAD], volumes={VOLUME: status}, sent_revision=7)
    run.pass_s(0).pass_s(DETACH_S - 1)
    assert repair_of(run).state is DETACHING
    shown = run.volume.user_attachment()
    assert shown is not None
    assert (shown.head, shown.state) == (OTHER, FENCING)
    run.pass_s(1)
    assert run.attachment is not None
    assert (run.attachment.head, run.attachment.epoch, run.attachment.mending) == (OTHER, 5, False)
    assert [j.id for j in run.now.running_jobs(JobKind.ATTACH, subject=VOLUME)] == [job.id]


# --- on the head --------------------------------------------------------------------------------


def steps(stack: Stack, **changes: object) -> list[type]:
    spec = msgspec.structs.replace(stack.spec(), exposed=False, **changes)
    plan = plan_volume(spec, stack.observed(), {}, ())
    return [type(step) for step in plan.actions if not isinstance(step, Connect)]


def test_repaired_volume_runs_without_a_device() -> None:
    bare = Stack((IN, IN), array=False, exposed=False)
    assert steps(bare) == [AssembleArray]
    whole = Stack((IN, BEHIND), used=(0,), exposed=False)
    assert steps(dataclasses.replace(whole, read_only=True)) == [MakeWritable]
    assert steps(whole) == [AddMember]
    filling = dataclasses.replace(whole, used=(0, 1), filling=(1,))
    assert steps(filling) == []
    for stack, condition in (
        (dataclasses.replace(whole, read_only=True), VolumeCondition.ASSEMBLING),
        (bare, VolumeCondition.ASSEMBLING),
        (whole, VolumeCondition.ACTIVE),
        (filling, VolumeCondition.ACTIVE),
    ):
        spec = msgspec.structs.replace(stack.spec(), exposed=False)
        status = plan_volume(spec, stack.observed(), {}, ()).status
        assert status is not None
        assert (status.condition, status.exposed) == (condition, False)
    assert steps(filling, attached=False) == [StopArray]


def test_repaired_volume_gets_its_device_on_attach() -> None:
    filling = Stack((IN, BEHIND), used=(0, 1), filling=(1,), exposed=False)
    assert [type(step) for step in filling.actions()] == [MapVolume]
