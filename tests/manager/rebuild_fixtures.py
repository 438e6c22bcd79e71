"""Builds the disk metadata from which records are recovered."""

import itertools
from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec

from tests.manager.desired_states import desired_states
from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.volumes import Rebuilt, rebuild
from vastskyd.manager.rules.legs.redundancy import _allowed_by_disks
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.records import (
    Cluster,
    Encryption,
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
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecordState
from vastskyd.model.protocol.host_inventory import DiskInventory, HostInventory, InventoriedHost
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.state.reported_state import ExtentCondition, ExtentStatus
from vastskyd.model.units import MIB
from vastskyd.storage.extent_metadata import with_specs

CLUSTER = ClusterId("c" * 16)
VOLUME = VolumeId("a" * 24)
HOSTS = 7
EPOCH = 3
DATA = 16 * MIB
LENGTH = extent_length(DATA, with_array=True)


def disk_id(number: int) -> DiskId:
    return DiskId(f"d{number:015x}")


def node_id(number: int) -> NodeId:
    return NodeId(f"s{number}")


def extent_id(number: int) -> ExtentId:
    return ExtentId(f"{number:016x}")


@dataclass
class World:
    """The true records, and the metadata on each disk. Leg n is on disk n of host n."""

    copies: int
    context: PlanningContext = field(init=False)
    disks: dict[int, DiskDescription] = field(default_factory=dict)
    next_host: int = 0

    def __post_init__(self) -> None:
        transaction = Transaction(ClusterState())
        transaction.put(Cluster(id=CLUSTER, name="t", manager=NodeId("m"), created_s=0.0))
        for number in range(HOSTS):
            transaction.put(
                Node(id=node_id(number), roles=(Role.STORAGE,), addresses=("10.0.0.1",), port=1,
                     export_port=2)
            )  # fmt: skip
            transaction.put(
                Disk(id=disk_id(number), node=node_id(number), path="p", serial="s",
                     size_bytes=64 * MIB, area_start_bytes=4 * MIB, area_end_bytes=63 * MIB,
                     state=DiskState.ONLINE)
            )  # fmt: skip
            self.disks[number] = DiskDescription(
                cluster=CLUSTER,
                disk=disk_id(number),
                area_start_bytes=4 * MIB,
                area_end_bytes=63 * MIB,
            )
        self.context = PlanningContext(
            transaction,
            NodeStatuses(),
            policy=Policy(),
            wall_s=0.0,
            monotonic_s=0.0,
            new_token=lambda digits: "0" * digits,
        )
        legs = tuple(self.new_leg(LegState.IN_SYNC) for _ in range(self.copies))
        segment = Segment(index=0, length_bytes=DATA, legs=legs, initialised=True)
        transaction.put(
            Volume(
                id=VOLUME, name="v", size_bytes=DATA, copies=self.copies,
                layout=Layout.RAID1, state=VolumeState.AVAILABLE, segments=(segment,), epoch=EPOCH,
                sector_bytes=4096,
            )
        )  # fmt: skip
        for number in range(self.copies):
            self.describe(number)

    def new_leg(self, state: LegState) -> Leg:
        number = self.next_host
        self.next_host += 1
        self.context.records.put(
            Extent(id=extent_id(number), disk=disk_id(number), offset_bytes=4 * MIB,
                   length_bytes=LENGTH, volume=VOLUME, segment=0, state=ExtentState.READY,
                   wipe_first=False)
        )  # fmt: skip
        return Leg(extent=extent_id(number), state=state)

    @property
    def volume(self) -> Volume:
        return self.context.records.volumes[VOLUME]

    @property
    def segment(self) -> Segment:
        return self.volume.segments[0]

    def commit(self, changes: dict[ExtentId, LegState], *, fresh: Leg | None = None) -> None:
        legs = tuple(
            msgspec.structs.replace(leg, state=changes[leg.extent])
            if leg.extent in changes
            else leg
            for leg in self.segment.legs
        )
        if fresh is not None:
            lost = next(leg for leg in legs if leg.state is LegState.BEHIND)
            legs = tuple(fresh if leg is lost else leg for leg in legs)
            self.context.release_extent(lost.extent)
        self.context.put_segment(self.volume, msgspec.structs.replace(self.segment, legs=legs))

    def give_up(self, extent: ExtentId) -> None:
        """Removes one of two legs, because the volume gets a single copy."""
        legs = tuple(leg for leg in self.segment.legs if leg.extent != extent)
        self.context.release_extent(extent)
        self.context.put_segment(self.volume, msgspec.structs.replace(self.segment, legs=legs))

    def describe(self, number: int) -> None:
        """Sends the disk's host its desired state, which updates the metadata."""
        document = desired_states(self.context)[node_id(number)].storage
        now = with_specs(self.disks[number], list(document.extents))
        records = tuple(
            msgspec.structs.replace(record, state=ExtentRecordState.READY)
            if record.state is ExtentRecordState.PREPARING
            else record
            for record in now.extents
        )
        self.disks[number] = msgspec.structs.replace(now, extents=records)
        self.context.node_status[node_id(number)] = NodeStatus(
            online=True,
            extents={
                record.id: ExtentStatus(
                    id=record.id,
                    condition=ExtentCondition.READY,
                    epoch=record.epoch,
                    set_revision=record.set_revision,
                )
                for record in records
            },
        )

    def describe_first(self, number: int) -> None:
        if extent_id(number) not in {record.id for record in self.disks[number].extents}:
            self.describe(number)

    def wiped(self, number: int) -> None:
        """Removes the extents that were being wiped."""
        kept = tuple(
            record
            for record in self.disks[number].extents
            if record.state is not ExtentRecordState.WIPING
        )
        self.disks[number] = msgspec.structs.replace(self.disks[number], extents=kept)

    def step(self, choose: int) -> None:
        """Makes one change that the rules allow."""
        segment = self.segment
        in_sync = segment.in_sync()
        may: list[tuple[str, ExtentId | None]] = []
        if len(in_sync) > 1:
            may += [("lose", extent) for extent in in_sync]
        if len(in_sync) == 2 and not segment.in_state(LegState.JOINING):
            may += [("give up", extent) for extent in in_sync]
        may += [("rejoin", e) for e in segment.in_state(LegState.BEHIND, LegState.REBUILDING)]
        for extent in segment.in_state(LegState.JOINING):
            may.append(("lose", extent))
            if _allowed_by_disks(self.context, segment, {extent: LegState.IN_SYNC}):
                may.append(("enter", extent))
        if segment.in_state(LegState.BEHIND) and self.next_host < HOSTS:
            may.append(("replace", None))
        for number in range(self.next_host):
            may += [(f"describe {number}", None), (f"wiped {number}", None)]
        what, of = may[choose % len(may)]
        if what == "give up" and of is not None:
            self.give_up(of)
            return
        state = {"lose": LegState.BEHIND, "rejoin": LegState.JOINING, "enter": LegState.IN_SYNC}
        if of is not None:
            if what == "rejoin":  # to be filled it was exported, and for that described
                self.describe_first(int(of, 16))
            self.commit({of: state[what]})
        elif what == "replace":
            self.commit({}, fresh=self.new_leg(LegState.REBUILDING))
        elif what.startswith("describe"):
            self.describe(int(what.split()[1]))
        else:
            self.wiped(int(what.split()[1]))

    def host(self, number: int) -> InventoriedHost:
        disk = self.disks[number]
        inventory = HostInventory(
            node=node_id(number), roles=(Role.STORAGE,), addresses=("10.0.0.1",), port=1, rack="",
            revision=5,
            disks=(DiskInventory(id=disk.disk, path="p", serial="s", size_bytes=64 * MIB,
                                generation=1),),
        )  # fmt: skip
        return InventoriedHost(inventory, {disk.disk: disk})

    def recover(self, numbers: set[int], *others: InventoriedHost) -> Rebuilt:
        seen = {node_id(number): self.host(number) for number in numbers}
        return rebuild(source({**seen, **{other.inventory.node: other for other in others}}))


def source(hosts: dict[NodeId, InventoriedHost]) -> RebuildInput:
    return RebuildInput(
        cluster=CLUSTER,
        cluster_name="t",
        manager=NodeId("m"),
        encryption=Encryption.TLS,
        hosts=hosts,
        now_s=1.0,
        new_token=tokens("f"),
    )


def tokens(first: str) -> Callable[[int], str]:
    """Returns a function that never gives the same token twice."""
    numbers = itertools.count()
    return lambda digits: first + f"{next(numbers):0{digits - 1}x}"
