"""Tests that rebuilt records claim nothing wrong, whatever is missing and however outdated the
disks are.

A segment goes through random commits, of which its disks learn late or never. Then the records are
rebuilt from some of the disks.
"""

import itertools
from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.manager.desired_states import desired_states
from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.volumes import Rebuilt, rebuild
from vastskyd.manager.rules.redundancy import _allowed_by_disks, replace_lost_legs
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext, Policy
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.model.cluster.records import (
    Cluster,
    Disk,
    DiskState,
    Encryption,
    Extent,
    ExtentState,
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
from vastskyd.model.protocol.host_inventory import (
    DiskInventory,
    ExportInventory,
    HostInventory,
    InventoriedHost,
    SegmentInventory,
    StackInventory,
)
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.state.desired_state import ExtentPresence
from vastskyd.model.state.quorum import recovery_set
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
            transaction, NodeStatuses(), Policy(), 0.0, 0.0, lambda digits: "0" * digits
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


STEPS = st.lists(st.integers(0, 10_000), max_size=25)
SEEN = st.sets(st.integers(0, HOSTS - 1))


def is_usable(rebuilt: Rebuilt, extent: ExtentId) -> bool:
    record = rebuilt.records.extents.get(extent)
    disk = rebuilt.records.disk_of(extent)
    return (
        record is not None
        and record.state is ExtentState.READY
        and disk is not None
        and disk.state is DiskState.ONLINE
    )


@settings(max_examples=400, deadline=None)
@given(copies=st.sampled_from([2, 3]), steps=STEPS, seen=SEEN)
def test_attachable_volume_has_its_whole_in_sync_set(
    copies: int, steps: list[int], seen: set[int]
) -> None:
    world = World(copies)
    for choose in steps:
        world.step(choose)
    rebuilt = world.recover(seen)
    committed = world.segment.in_sync()
    for extent in committed:
        record = rebuilt.records.extents.get(extent)
        assert record is None or record.state is not ExtentState.RELEASED
    volume = rebuilt.records.volumes.get(VOLUME)
    if volume is None:
        return
    segment = volume.segments[0]
    assert segment.initialised
    assert segment.in_doubt
    assert volume.epoch >= EPOCH
    needed = recovery_set(segment)
    if needed and all(is_usable(rebuilt, extent) for extent in needed):
        assert set(committed) <= set(needed), "md would be given a set without the newest leg"


@settings(max_examples=100, deadline=None)
@given(copies=st.sampled_from([2, 3]), steps=STEPS)
def test_rebuild_matches_what_all_disks_recorded(copies: int, steps: list[int]) -> None:
    world = World(copies)
    for choose in steps:
        world.step(choose)
    for number in range(HOSTS):
        world.describe(number)
    rebuilt = world.recover(set(range(HOSTS)))
    assert not rebuilt.missing
    assert not rebuilt.blocked
    truth, made = world.volume, rebuilt.records.volumes[VOLUME]
    assert [(leg.extent, leg.state) for leg in made.segments[0].legs] == [
        (leg.extent, leg.state) for leg in truth.segments[0].legs
    ]
    assert made.segments[0].revision == truth.segments[0].revision
    for name in (
        "name", "size_bytes", "copies", "layout", "state", "epoch", "attachment", "sector_bytes",
    ):  # fmt: skip
        assert getattr(made, name) == getattr(truth, name)
    live = {leg.extent for leg in truth.segments[0].legs}
    assert {e for e, x in rebuilt.records.extents.items() if x.state is ExtentState.READY} == live


@settings(max_examples=100, deadline=None)
@given(copies=st.sampled_from([2, 3]), steps=STEPS, seen=SEEN)
def test_head_report_determines_the_legs(copies: int, steps: list[int], seen: set[int]) -> None:
    world = World(copies)
    for choose in steps:
        world.step(choose)
    in_array = world.segment.in_state(LegState.IN_SYNC, LegState.JOINING)
    rebuilt = world.recover(seen, head(in_array))
    volume = rebuilt.records.volumes.get(VOLUME)
    if rebuilt.blocked:
        return
    assert volume is not None
    assert volume.attachment is not None
    assert (volume.attachment.head, volume.epoch) == ("h", EPOCH)
    segment = volume.segments[0]
    assert set(recovery_set(segment)) == set(in_array)
    assert segment.in_sync()
    assert segment.revision > world.segment.revision
    assert set(in_array) <= set(rebuilt.records.extents)


def head(in_array: tuple[ExtentId, ...], epoch: int = EPOCH) -> InventoriedHost:
    stack = StackInventory(
        volume=VOLUME,
        epoch=epoch,
        exposed=True,
        segments=(SegmentInventory(index=0, in_sync=in_array),),
    )
    inventory = HostInventory(
        node=NodeId("h"), roles=(Role.HEAD,), addresses=("10.0.0.9",), port=1, rack="r", revision=9,
        stacks=(stack,),
    )  # fmt: skip
    return InventoriedHost(inventory)


def test_a_volume_in_use_of_which_no_disk_is_seen_is_not_forgotten() -> None:
    """Its head would otherwise be told to take it down."""
    rebuilt = World(2).recover(set(), head((extent_id(0), extent_id(1))))
    assert "in use on h" in rebuilt.blocked[0]


def test_a_leg_in_use_on_an_unknown_disk_is_not_forgotten() -> None:
    rebuilt = World(2).recover({0, 1}, head((extent_id(0), extent_id(9))))
    assert extent_id(9) in rebuilt.blocked[0]


def test_a_head_that_was_fenced_does_not_have_the_volume() -> None:
    rebuilt = World(2).recover({0, 1}, head((extent_id(0), extent_id(1)), epoch=EPOCH - 1))
    assert rebuilt.records.volumes[VOLUME].attachment is None
    assert "moved away from h" in rebuilt.notes[0]


def test_export_reveals_an_unreachable_head() -> None:
    world = World(2)
    host = world.host(0)
    export = ExportInventory(head=NodeId("h"), extent=extent_id(0), epoch=EPOCH, export_key="k")
    telling = replace(host, inventory=msgspec.structs.replace(host.inventory, exports=(export,)))
    rebuilt = world.recover({1}, telling)
    attachment = rebuilt.records.volumes[VOLUME].attachment
    assert attachment is not None
    assert (attachment.head, attachment.epoch, attachment.export_key) == ("h", EPOCH, "k")
    assert rebuilt.records.nodes[NodeId("h")].unseen
    assert "node h" in rebuilt.missing


def test_epochs_are_skipped_when_disks_are_missing() -> None:
    rebuilt = World(2).recover({0})
    assert rebuilt.records.volumes[VOLUME].epoch > EPOCH + 100
    assert f"disk {disk_id(1)} of node s1" in rebuilt.missing[1]


def test_missing_disk_whose_host_name_was_omitted() -> None:
    world = World(3)

    def omit_names(number: int) -> None:
        (record,) = world.disks[number].extents
        legs = tuple(msgspec.structs.replace(leg, node=NodeId("")) for leg in record.legs)
        extents = (msgspec.structs.replace(record, legs=legs),)
        world.disks[number] = msgspec.structs.replace(world.disks[number], extents=extents)

    omit_names(0)
    assert world.recover({0, 1}).records.disks[disk_id(2)].node == node_id(2)
    omit_names(1)
    assert world.recover({0, 1}).records.disks[disk_id(2)].node == f"host-of-{disk_id(2)}"


def test_missing_segment_keeps_a_placeholder() -> None:
    world = World(2)
    for number, disk in world.disks.items():
        extents = tuple(
            msgspec.structs.replace(record, segments=3, segment=1, volume_size_bytes=3 * DATA)
            for record in disk.extents
        )
        world.disks[number] = msgspec.structs.replace(disk, extents=extents)
    rebuilt = world.recover({0, 1})
    first, second, third = rebuilt.records.volumes[VOLUME].segments
    assert (first.legs, third.legs) == ((), ())
    assert len(second.legs) == 2
    assert first.length_bytes == third.length_bytes > 0
    assert "volume v: no leg of segment 0" in rebuilt.missing


def test_a_deleted_volume_is_wiped_wherever_it_is_found() -> None:
    world = World(2)
    world.disks[2] = msgspec.structs.replace(world.disks[2], deleted=(VOLUME,))
    rebuilt = world.recover({0, 1, 2})
    assert not rebuilt.records.volumes
    assert {e.state for e in rebuilt.records.extents.values()} == {ExtentState.RELEASED}


def test_new_numbers_exceed_all_issued_ones() -> None:
    rebuilt = World(2).recover({0, 1})
    (generation,) = rebuilt.records.generation.values()
    assert generation.number << 32 > 5


def test_a_volume_of_which_only_a_replaced_leg_is_seen_is_not_taken_for_deleted() -> None:
    """The next rebuild would otherwise wipe the whole volume."""
    world = World(2)
    world.commit({extent_id(1): LegState.BEHIND})
    world.describe(1)
    world.commit({}, fresh=world.new_leg(LegState.REBUILDING))
    world.describe(1)
    (record,) = world.disks[1].extents
    assert record.state is ExtentRecordState.WIPING
    rebuilt = world.recover({1})
    assert rebuilt.records.extents[extent_id(1)].state is ExtentState.RELEASED
    assert rebuilt.records.extents[extent_id(0)].state is ExtentState.READY
    context = replace(world.context, records=rebuilt.records)
    (spec,) = desired_states(context)[node_id(1)].storage.extents
    assert (spec.presence, spec.recovery.deleted) == (ExtentPresence.ABSENT, False)


def test_volume_in_use_with_a_missing_segment_blocks_the_rebuild() -> None:
    world = World(2)
    for number, disk in world.disks.items():
        extents = tuple(msgspec.structs.replace(r, segments=2) for r in disk.extents)
        world.disks[number] = msgspec.structs.replace(disk, extents=extents)
    rebuilt = world.recover({0, 1}, head((extent_id(0), extent_id(1))))
    assert "no disk describes its segment 1" in rebuilt.blocked[0]


# --- records that were lost while a volume was being created ------------------------------------


def incomplete_volume(copies: int, *, epoch: int = 0) -> World:
    """Returns a volume of two segments of which only the first is on disks yet."""
    world = World(copies)
    for number, disk in world.disks.items():
        extents = tuple(
            msgspec.structs.replace(
                record, segments=2, epoch=epoch, initialised=False, volume_size_bytes=2 * DATA
            )
            for record in disk.extents
        )
        world.disks[number] = msgspec.structs.replace(disk, extents=extents)
    return world


def test_lost_leg_of_an_exported_volume_does_not_leave_it_creating() -> None:
    """The leg would never be replaced: that waits for an attach, which waits for the creation."""
    world = World(2)
    for number, disk in world.disks.items():
        extents = tuple(
            msgspec.structs.replace(record, epoch=1, initialised=False)
            for record in disk.extents
            if record.id != extent_id(1)
        )
        world.disks[number] = msgspec.structs.replace(disk, extents=extents)
    rebuilt = world.recover(set(range(HOSTS)))
    assert "is not on its disk any more" in rebuilt.missing[0]
    volume = rebuilt.records.volumes[VOLUME]
    assert (volume.state, volume.segments[0].in_doubt) == (VolumeState.AVAILABLE, True)


@pytest.mark.parametrize("copies", [1, 2])
def test_a_volume_that_was_being_created_is_completed(copies: int) -> None:
    world = incomplete_volume(copies)
    rebuilt = world.recover(set(range(HOSTS)))
    assert not rebuilt.missing
    assert "segment 1 was found, so the segment is created again" in rebuilt.notes[0]
    volume = rebuilt.records.volumes[VOLUME]
    assert (volume.state, volume.epoch) == (VolumeState.CREATING, 0)
    context = replace(world.context, records=rebuilt.records, new_token=tokens("e"))
    replace_lost_legs(context)
    first, second = context.records.volumes[VOLUME].segments
    assert {leg.extent for leg in first.legs} == {extent_id(number) for number in range(copies)}
    made = [context.records.extents[leg.extent] for leg in second.legs]
    assert len({extent.disk for extent in made}) == copies
    assert all(e.state is ExtentState.PREPARING and e.wipe_first for e in made)


def test_leg_not_yet_recorded_on_its_disk_is_not_waited_for() -> None:
    world = incomplete_volume(2)
    world.disks[1] = msgspec.structs.replace(world.disks[1], extents=())
    rebuilt = world.recover(set(range(HOSTS)))
    assert not rebuilt.missing
    first, second = rebuilt.records.volumes[VOLUME].segments
    assert len(first.legs) == len(second.legs) == 2


@pytest.mark.parametrize("doubt", ["", "fenced", "written", "disk missing"])
def test_wiped_leg_of_a_volume_that_was_never_assembled_is_not_missed(doubt: str) -> None:
    """The legs of segment 1 were replaced while disk 1 was offline, and an attach waited for it."""
    world = incomplete_volume(1, epoch=1)
    (first,) = world.disks[0].extents
    legs = tuple(
        replace(first.legs[0], extent=extent_id(leg), disk=disk_id(disk), node=node_id(disk))
        for leg, disk in ((1, 1), (2, 2 if doubt == "disk missing" else 0))
    )
    stale = replace(first, id=extent_id(1), segment=1, legs=legs, epoch=int(doubt == "fenced"))
    first = replace(first, initialised=doubt == "written")
    for number, record in enumerate((first, stale)):
        world.disks[number] = replace(world.disks[number], extents=(record,))
    rebuilt = world.recover({0, 1})
    volume = rebuilt.records.volumes[VOLUME]
    assert bool(rebuilt.missing) == volume.segments[1].in_doubt == bool(doubt)
    assert volume.epoch >= 1


def test_volume_that_was_ever_attached_is_not_completed() -> None:
    rebuilt = incomplete_volume(2, epoch=1).recover(set(range(HOSTS)))
    assert "volume v: no leg of segment 1" in rebuilt.missing
    assert rebuilt.records.volumes[VOLUME].segments[1].legs == ()


def test_a_volume_of_which_no_segment_is_seen_whole_is_not_completed() -> None:
    """The missing leg may have had an epoch."""
    rebuilt = incomplete_volume(2).recover({0})
    assert "volume v: no leg of segment 1" in rebuilt.missing


def test_removed_copy_is_not_waited_for() -> None:
    """The disk that has the other one was not told yet. What is wiped was taken out of the set."""
    world = World(2)
    world.give_up(extent_id(1))
    world.describe(1)
    rebuilt = world.recover({0, 1})
    (segment,) = rebuilt.records.volumes[VOLUME].segments
    assert [leg.extent for leg in segment.legs] == [extent_id(0)]
    assert rebuilt.records.extents[extent_id(1)].state is ExtentState.RELEASED
