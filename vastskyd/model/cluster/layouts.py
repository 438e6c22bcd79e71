"""Defines the properties of each layout that the manager needs.

head/planning/layouts/ implements the layouts. The quorum rules (quorum.py) apply to all of them.
"""

from typing import Final

import msgspec

from vastskyd.model.cluster.records import Layout, Segment, Transport, Volume
from vastskyd.model.segment_layout import extent_length


class LayoutTraits(msgspec.Struct, frozen=True):
    """The properties of a layout.

    `redundant`: a lost leg can be rebuilt online. `parity_legs`: how many legs' worth of parity a
    segment has. `legs`: the numbers of legs that a layout with parity allows.

    `has_array`: a head creates an array on the legs before the first write, and the array stores
    its own metadata on each leg. `comparable`: a scrub can check the legs. `drops_legs`: a head
    continues without a lost leg on its own, as long as it has a write quorum.

    `needs_export`: a head reaches even its own disks through NBD, which turns every error into one
    that dm-multipath queues. After one failed flush, dm-mirror forgets the failure and sends later
    writes to a single leg (drivers/md/dm-raid1.c: do_failures, do_recovery).
    """

    redundant: bool
    has_array: bool
    comparable: bool = False
    drops_legs: bool = False
    needs_export: bool = False
    parity_legs: int = 0
    legs: tuple[int, ...] = ()

    @property
    def mirrored(self) -> bool:
        """Whether each leg holds all data, so that legs can be added and removed online."""
        return self.redundant and not self.parity_legs

    def data_legs(self, legs: int) -> int:
        """Returns over how many of a segment's legs its data is spread."""
        return legs - self.parity_legs if self.parity_legs else 1

    def extent_length(self, data_bytes: int, legs: int) -> int:
        return extent_length(data_bytes, with_array=self.has_array, data_legs=self.data_legs(legs))


def _with_parity(parity_legs: int, legs: range) -> LayoutTraits:
    """Returns the traits. Data legs must outnumber parity legs, so that quorums intersect."""
    return LayoutTraits(
        redundant=True,
        has_array=True,
        comparable=True,
        drops_legs=True,
        parity_legs=parity_legs,
        legs=tuple(legs),
    )


LAYOUTS: Final = {
    Layout.RAID1: LayoutTraits(redundant=True, has_array=True, comparable=True, drops_legs=True),
    Layout.MIRROR: LayoutTraits(redundant=True, has_array=True, needs_export=True),
    Layout.LINEAR: LayoutTraits(redundant=False, has_array=False),
    Layout.RAID5: _with_parity(1, range(3, 9)),
    Layout.RAID6: _with_parity(2, range(5, 11)),
}

BASIC_LAYOUTS: Final = (Layout.RAID1, Layout.LINEAR)
"""The layouts that a host can get before it has reported."""

SINGLE_COPY: Final = Layout.LINEAR
"""The layout of every volume with one copy."""


UNSAFE_TRANSPORT: Final = "with layout mirror over nvme, a failed flush silently leaves one copy"


def uses_parity(volume: Volume) -> bool:
    """Returns whether some of the volume's segments have parity, or are to get it."""
    return bool(volume.journals or LAYOUTS[volume.layout].parity_legs)


def needs_alignment_check(volume: Volume) -> bool:
    """Returns whether its I/O reaches dm-multipath or dm-mirror before md, as a clone's does."""
    layouts = {volume.layout, *(segment.layout for segment in volume.segments)}
    return volume.shared or Layout.LINEAR in layouts or Layout.MIRROR in layouts


def has_unsafe_transport(volume: Volume) -> bool:
    """Returns whether dm-mirror could see a failed flush, which only NVMe passes on from a disk."""
    return volume.transport is Transport.NVME and any(
        LAYOUTS[layout].needs_export
        for layout in (volume.layout, *map(volume.layout_of, volume.segments))
    )


def leg_length(volume: Volume, segment: Segment) -> int:
    traits = LAYOUTS[volume.layout_of(segment)]
    return traits.extent_length(segment.length_bytes, volume.copies_of(segment))


def write_back_obstacle(layout: Layout, copies: int, transport: Transport) -> str:
    """Returns why a volume with these settings cannot use write-back; empty if it can."""
    if layout is not Layout.RAID1:
        return f"its layout is {layout}, not raid1"
    if copies < 2:
        return "it has only one copy"
    if transport is not Transport.NBD:
        return f"its transport is {transport}, not nbd"
    return ""
