"""Tests that the data of a volume keeps its distance from the ends of the devices below it, where
other programs would find it a second time."""

from hypothesis import given
from hypothesis import strategies as st

from vastskyd.head.planning.actions import Action, CreateArray, MapVolume, SetUpMultipath
from vastskyd.head.planning.assembly import plan_volume
from vastskyd.head.planning.observed import (
    ObservedDevices,
    ObservedLeg,
)
from vastskyd.manager.state.space.capacity import place_volume
from vastskyd.manager.state.space.placement import (
    FreeSpace,
    Location,
    PlacedSegment,
    PlacementPolicy,
)
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Encryption, Layout, LegState
from vastskyd.model.device_names import LegName, PathName, array_uuid
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.state.desired_state import Endpoint, LegSpec, SegmentSpec, VolumeSpec
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB, align_up
from vastskyd.ports.md import MdArray, MemberState
from vastskyd.ports.transport import LegPath

VOLUME = VolumeId("a" * 24)
# Enough for all that is looked for at a device's ends; two labels of ZFS are the most.
SEEN_BYTES = 512 * 1024


def leg_name(index: int, copy: int) -> LegName:
    return LegName(VOLUME, index, ExtentId(f"{index:08x}{copy:08x}"), 1)


def spec(placed: tuple[PlacedSegment, ...], size: int, copies: int, made: bool) -> VolumeSpec:
    return VolumeSpec(
        id=VOLUME, name="v", size_bytes=size, copies=copies, epoch=1, attached=True,
        layout=Layout.LINEAR if copies == 1 else Layout.RAID1, encryption=Encryption.NONE,
        segments=tuple(
            SegmentSpec(index=index, length_bytes=place.length_bytes, initialised=made, legs=tuple(
                LegSpec(extent=leg_name(index, copy).extent, node=NodeId("s"),
                        state=LegState.IN_SYNC, local=False, export_name="x",
                        endpoints=(Endpoint(network=0, address="10.0.0.1", port=1),),
                        length_bytes=extent.length_bytes)
                for copy, extent in enumerate(place.extents)
            ))
            for index, place in enumerate(placed)
        ),
    )  # fmt: skip


def actions(wanted: VolumeSpec, *, legs: bool, arrays: bool) -> tuple[Action, ...]:
    """Returns what a head plans that has these parts of the volume."""
    names = [
        leg_name(segment.index, copy)
        for segment in wanted.segments
        for copy in range(wanted.copies)
    ]
    seen = {
        name.extent: ObservedLeg(
            name, f"/dev/leg-{name.extent}", (f"nbd-{name.extent}",), frozenset(), queues_io=True
        )
        for name in names
    }
    built = {
        (VOLUME, segment.index): MdArray(
            f"/dev/md{segment.index}", array_uuid(VOLUME, segment.index),
            {f"leg-{leg.extent}": MemberState.IN_SYNC for leg in segment.legs},
            True, wanted.copies, False, "idle", 0, 0,
        )
        for segment in wanted.segments
    }  # fmt: skip
    paths = tuple(
        LegPath(f"/dev/nbd-{name.extent}", PathName(name.extent, 1, 0, 1), True) for name in names
    )
    observed = ObservedDevices(seen if legs else {}, built if arrays else {}, {}, paths)
    return plan_volume(wanted, observed, {}, ()).actions


@given(st.integers(MIB, 90 * MIB), st.integers(1, 3))
def test_volume_signatures_are_not_visible_on_lower_devices(size: int, copies: int) -> None:
    spaces = [
        FreeSpace(Location(DiskId(str(number)), NodeId(str(number))), [(4 * MIB, 200 * MIB)])
        for number in range(copies)
    ]
    placed = place_volume(
        size, spaces, PlacementPolicy(copies, 20 * MIB, FailureDomain.HOST, with_array=copies > 1)
    )
    new, made = (spec(placed, align_up(size), copies, made) for made in (False, True))

    ends: dict[str, int] = {}  # by device
    for action in actions(made, legs=False, arrays=False):
        if isinstance(action, SetUpMultipath):
            ends[f"/dev/leg-{action.name.extent}"] = action.size_bytes
    if copies > 1:
        for create in actions(new, legs=True, arrays=False):
            assert isinstance(create, CreateArray)
            ends[f"/dev/md{create.segment}"] = create.size_bytes
            assert {ends[leg] - create.size_bytes for leg in create.legs} == {MD_DATA_OFFSET_BYTES}

    (volume,) = actions(made, legs=True, arrays=copies > 1)
    assert isinstance(volume, MapVolume)
    assert len(volume.parts) == len(placed)
    assert sum(part.length_bytes for part in volume.parts) == align_up(size)
    for part in volume.parts:
        assert part.offset_bytes >= SEEN_BYTES
        assert part.offset_bytes + part.length_bytes <= ends[part.device] - SEEN_BYTES
