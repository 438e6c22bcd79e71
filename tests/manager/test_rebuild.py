"""Tests that rebuilt records claim nothing wrong, whatever is missing and however outdated the
disks are.

A segment goes through random commits, of which its disks learn late or never. Then the records are
rebuilt from some of the disks.
"""

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.manager.desired_states import desired_states
from tests.manager.rebuild_fixtures import (
    DATA,
    EPOCH,
    HOSTS,
    VOLUME,
    World,
    disk_id,
    extent_id,
    node_id,
    tokens,
)
from vastskyd.manager.rebuild.volumes import Rebuilt
from vastskyd.manager.rules.legs.redundancy import replace_lost_legs
from vastskyd.model.cluster.disks import DiskState, ExtentState
from vastskyd.model.cluster.records import Layout, LegState, Role, VolumeState
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecordState
from vastskyd.model.protocol.host_inventory import (
    ExportInventory,
    HostInventory,
    InventoriedHost,
    SegmentInventory,
    StackInventory,
)
from vastskyd.model.state.desired_state import ExtentPresence
from vastskyd.model.state.quorum import recovery_set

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


@pytest.mark.parametrize("epoch", [0, 1])
def test_a_linear_segment_shows_a_write_only_by_its_epoch(epoch: int) -> None:
    """An unused volume became linear. Its segment 1 took the space of an old leg of segment 0."""
    world, changed = incomplete_volume(2), msgspec.structs.replace
    (old,) = world.disks[1].extents
    leg = changed(old.legs[1], extent=extent_id(99))
    new = changed(old, id=leg.extent, segment=1, legs=(leg,), set_revision=9, epoch=epoch)
    new = changed(new, layout=Layout.LINEAR, copies=1, initialised=True)
    world.disks[1] = changed(world.disks[1], extents=(new,))
    assert bool(world.recover(set(range(HOSTS))).missing) == bool(epoch)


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


@pytest.mark.parametrize("is_written", [True, False])
def test_uncounted_segment_with_a_missing_extent_is_omitted_only_if_unwritten(
    is_written: bool,
) -> None:
    """The only disk that has counted the segment is absent, and one of its legs is not created."""
    world = World(2)
    records = world.context.records
    legs = (world.new_leg(LegState.IN_SYNC), world.new_leg(LegState.REBUILDING))
    for leg in legs:
        records.update(records.extents[leg.extent], segment=1)
    second = replace(world.segment, index=1, legs=legs, initialised=is_written)
    records.update(world.volume, segments=(world.segment, second), size_bytes=2 * DATA)
    world.describe(0)
    world.describe(2)
    rebuilt = world.recover({1, 2, 3}).records
    assert len(rebuilt.volumes[VOLUME].segments) == 1 + is_written
    assert rebuilt.volumes[VOLUME].size_bytes == (1 + is_written) * DATA
    assert (rebuilt.extents[extent_id(2)].state is ExtentState.READY) == is_written


@pytest.mark.parametrize(
    ("layout", "counted"), [(Layout.RAID1, 1), (Layout.RAID1, 2), (Layout.LINEAR, 2)]
)
def test_segments_that_a_written_one_counts_are_kept(layout: Layout, counted: int) -> None:
    """Segment 1 is written, and segment 2 lacks an extent. They are of one growth, or of two."""
    world = World(2)
    records, segments = world.context.records, [world.segment]
    records.update(world.volume, layout=layout)
    for index, states in {1: [LegState.IN_SYNC], 2: [LegState.IN_SYNC] * 2}.items():
        legs = tuple(map(world.new_leg, states))
        for leg in legs:
            records.update(records.extents[leg.extent], segment=index)
        segments.append(replace(segments[0], index=index, legs=legs, initialised=index == 1))
    for count, hosts in ((counted, (0, 1)), (3, (2, 3))):
        records.update(world.volume, segments=tuple(segments[:count]), size_bytes=count * DATA)
        for number in hosts:
            world.describe(number)
    volume = world.recover(set(range(HOSTS))).records.volumes[VOLUME]
    assert (len(volume.segments), volume.size_bytes) == (3, 3 * DATA)
