"""Builds the records and host reports for a reconcile pass."""

import itertools
from collections.abc import Iterator

import msgspec
from msgspec.structs import replace

from vastskyd.manager.job_table import JOB_TYPES
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    Cluster,
    Layout,
    Leg,
    LegState,
    Node,
    Role,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.state.reported_state import (
    ExtentCondition,
    ExtentStatus,
    HeadReportedState,
    LegCondition,
    LegStatus,
    NodeReportedState,
    SegmentStatus,
    StorageReportedState,
    VolumeCondition,
    VolumeStatus,
)
from vastskyd.model.units import MIB

HEAD = NodeId("h")
VOLUME = VolumeId("a" * 24)
IN, JOIN, BEHIND = LegState.IN_SYNC, LegState.JOINING, LegState.BEHIND
ACTIVE, HELD, OUT = LegCondition.ACTIVE, LegCondition.HELD, LegCondition.OUT
OTHER = NodeId("h2")
AWAY_S = 1000.0


def extent_id(number: int) -> ExtentId:
    return ExtentId(f"{number:016x}")


def cluster(
    legs: tuple[LegState, ...], attachment: AttachmentState | None = AttachmentState.ATTACHED
) -> ClusterState:
    """One volume of one segment, leg i on storage node s{i}, attached on h at epoch 3."""
    transaction = Transaction(ClusterState())
    transaction.put(Cluster(id=ClusterId("c" * 16), name="c", manager=HEAD, created_s=0.0))
    addresses = ("10.0.0.9", "10.0.1.9")
    transaction.put(
        Node(id=HEAD, roles=(Role.HEAD,), addresses=addresses, port=8884, export_port=10810)
    )
    for number in range(len(legs)):
        node = NodeId(f"s{number}")
        addresses = (f"10.0.0.{number}", f"10.0.1.{number}")
        port = 10811 + number
        transaction.put(
            Node(id=node, roles=(Role.STORAGE,), addresses=addresses, port=8884, export_port=port)
        )
        transaction.put(
            Disk(
                id=DiskId(f"d{number}"), node=node, path="/dev/sda", serial="", size_bytes=64 * MIB,
                area_start_bytes=4 * MIB, area_end_bytes=63 * MIB, state=DiskState.ONLINE,
            )
        )  # fmt: skip
        transaction.put(
            Extent(
                id=extent_id(number), disk=DiskId(f"d{number}"), offset_bytes=4 * MIB,
                length_bytes=22 * MIB, volume=VOLUME, segment=0, state=ExtentState.READY,
                wipe_first=False,
            )
        )  # fmt: skip
    segment = Segment(
        index=0,
        length_bytes=16 * MIB,
        legs=tuple(Leg(extent=extent_id(i), state=state) for i, state in enumerate(legs)),
        initialised=True,
    )
    on = None
    if attachment is not None:
        on = Attachment(head=HEAD, epoch=3, state=attachment, export_key="k")
    transaction.put(
        Volume(
            id=VOLUME, name="v", size_bytes=16 * MIB, copies=len(legs), layout=Layout.RAID1,
            state=VolumeState.AVAILABLE, segments=(segment,), epoch=3, attachment=on,
        )
    )  # fmt: skip
    return transaction


def head_statuses(
    conditions: tuple[LegCondition, ...],
    *,
    revision: int = 7,
    sent: int = 7,
    session: int = 1,
    recorded: int = 0,
) -> NodeStatuses:
    """Returns the statuses of all nodes. `recorded` is the set's revision that the disks know."""
    legs = tuple(LegStatus(extent=extent_id(i), condition=c) for i, c in enumerate(conditions))
    seen = VolumeStatus(
        id=VOLUME,
        epoch=3,
        condition=VolumeCondition.ACTIVE,
        segments=(SegmentStatus(index=0, created=True, legs=legs),),
    )
    node_status = NodeStatuses()
    for number in range(len(conditions)):
        ready = ExtentStatus(
            id=extent_id(number), condition=ExtentCondition.READY, epoch=3, exported_to=HEAD,
            set_revision=recorded,
        )  # fmt: skip
        storage = StorageReportedState(extents=(ready,))
        node_status[NodeId(f"s{number}")] = NodeStatus(online=True).with_report(
            report(storage, HeadReportedState(), revision)
        )
    node_status[HEAD] = NodeStatus(
        online=True, sent_revision=sent, session_revision=session
    ).with_report(report(StorageReportedState(), HeadReportedState(volumes=(seen,)), revision))
    return node_status


def report(
    storage: StorageReportedState, head: HeadReportedState, revision: int
) -> NodeReportedState:
    return NodeReportedState(
        boot_id="b", life="l", sequence=1, revision=revision, storage=storage, head=head
    )


def new_context(state: ClusterState, node_status: NodeStatuses) -> PlanningContext:
    """Returns the context for a pass. All nodes that are online have just answered a ping."""
    tokens: Iterator[int] = itertools.count(1000)
    return PlanningContext(
        Transaction(state), node_status, policy=Policy(), wall_s=0.0, monotonic_s=0.0,
        new_token=lambda digits: f"{next(tokens):0{digits}x}",
        answered={node: 0.0 for node, known in node_status.items() if known.online},
        job_types=JOB_TYPES,
    )  # fmt: skip


def storage(number: int) -> NodeId:
    return NodeId(f"s{number}")


def on_extent(node_status: NodeStatuses, number: int, *, epoch: int) -> None:
    """Makes the storage host of a leg report this epoch."""
    (status,) = node_status[storage(number)].extents.values()
    after: ExtentStatus = msgspec.structs.replace(status, epoch=epoch)
    node_status[storage(number)] = replace(node_status[storage(number)], extents={after.id: after})


def disconnect(node_status: NodeStatuses, *nodes: NodeId, reached_by: NodeId | None = None) -> None:
    for node in nodes:
        node_status[node] = replace(
            node_status[node], online=False, reached_by=reached_by, since_s=-AWAY_S
        )


def two_heads(legs: int, attachment: AttachmentState = AttachmentState.ATTACHED) -> Transaction:
    transaction = Transaction(cluster((IN,) * legs, attachment))
    addresses = ("10.0.0.8", "10.0.1.8")
    transaction.put(
        Node(id=OTHER, roles=(Role.HEAD,), addresses=addresses, port=8884, export_port=10810)
    )
    return transaction


def statuses_of(legs: int) -> NodeStatuses:
    node_status = head_statuses((ACTIVE,) * legs)
    node_status[OTHER] = replace(node_status[OTHER], online=True)
    return node_status


def volume_of(context: PlanningContext) -> Volume:
    return context.records.volumes[VOLUME]


def attachment(context: PlanningContext) -> Attachment:
    found = volume_of(context).attachment
    assert found is not None
    return found
