"""Chooses the layout and the number of legs of new segments."""

from collections.abc import Callable, Iterator

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.capacity import check_size, wanted_copies
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import AUTO_COPIES, DEFAULT_LAYOUT, Layout, Segment, Volume
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import NodeId

_DEFAULT_COPIES = 2
_LEGS_MAX = max(legs for traits in LAYOUTS.values() for legs in traits.legs)


def wanted_geometry(
    context: PlanningContext,
    size_bytes: int,
    copies: int,
    layout: Layout,
    legs: int = 0,
    *,
    auto_legs: bool = False,
    disk_class: str = "",
    sector_bytes: int = 0,
) -> tuple[int, Layout]:
    """Returns the number of legs and the layout of a new volume, or raises InvalidError."""
    # A request cannot tell the default number of copies from one that was specified.
    check_options(layout, 0 if copies == _DEFAULT_COPIES else copies, legs, auto_legs=auto_legs)
    if not LAYOUTS[layout].parity_legs:
        copies = copies or default_copies(context, disk_class, sector_bytes)
        return wanted_copies(size_bytes, copies, layout)
    check_size(size_bytes)
    return legs or legs_for(context, layout, now=auto_legs), layout


def default_copies(context: PlanningContext, disk_class: str = "", sector_bytes: int = 0) -> int:
    """Returns the number of copies of a new volume that needs such disks."""
    cluster = context.records.the_cluster()
    if not cluster.auto_copies:
        return cluster.copies
    hosts = count_enrolled(context, FailureDomain.HOST, AUTO_COPIES, disk_class, sector_bytes)
    return max(cluster.copies, hosts)


def count_enrolled(
    context: PlanningContext,
    domain: FailureDomain,
    most: int,
    disk_class: str = "",
    sector_bytes: int = 0,
) -> int:
    """Returns the number of hosts or drives with such disks, up to `most`. Disks count in any
    state, so that an outage does not decide on a volume's lasting redundancy."""
    by_sectors: dict[int, set[str]] = {}
    for place in map(context.location, context.records.disks.values()):
        if place.is_in(disk_class) and sector_bytes in (0, place.sector_bytes):
            found = by_sectors.setdefault(place.sector_bytes, set())
            found.add(place.domain(domain))
            if len(found) >= most:
                break
    return max(map(len, by_sectors.values()), default=0)


def check_options(layout: Layout, copies: int, legs: int, *, auto_legs: bool) -> None:
    """Raises InvalidError unless the layout allows these options; 0 means not specified."""
    allowed = LAYOUTS[layout].legs
    if not allowed:
        if legs or auto_legs:
            raise InvalidError(
                f"--legs is for layouts with parity, and layout {layout} has complete copies",
                hint="use --copies, or --layout raid5 or raid6",
            )
        return
    some = f"{allowed[0]} to {allowed[-1]}"
    if copies:
        raise InvalidError(
            f"layout {layout} stores parity instead of copies",
            hint=f"use --legs with {some} in place of --copies, or --layout {DEFAULT_LAYOUT}",
        )
    if legs and auto_legs:
        raise InvalidError(
            "the number of legs cannot be both fixed and automatic", hint="specify only one of them"
        )
    if legs and legs not in allowed:
        raise InvalidError(f"layout {layout} cannot have {legs} legs", hint=f"ask for {some}")


def legs_for(context: PlanningContext, layout: Layout, *, now: bool) -> int:
    """Returns as many legs as there are storage hosts, within the layout's limits."""
    allowed = LAYOUTS[layout].legs
    return max(allowed[0], min(allowed[-1], count_domains(context, allowed[0], now=now)))


def count_domains(context: PlanningContext, wanted: int, *, now: bool) -> int:
    """Returns the number of hosts with usable disks, up to the most legs of any layout. Drives
    count instead if the failure domain allows that and there are fewer than `wanted` hosts.

    With `now`, hosts that are unreachable or in maintenance do not count.
    """

    def counts(node: NodeId) -> bool:
        known = context.records.nodes[node]
        is_leaving = known.lost or (known.maintenance is not None and known.maintenance.empty)
        return context.takes_extents(node) if now else not is_leaving

    def most(domain_of: Callable[[Disk], str]) -> int:
        by_sectors: dict[int, set[str]] = {}  # a volume's disks have one sector size
        for disk in context.records.disks.values():
            if disk.state is DiskState.ONLINE and counts(disk.node):
                domains = by_sectors.setdefault(context.location(disk).sector_bytes, set())
                domains.add(domain_of(disk))
                if len(domains) == _LEGS_MAX:
                    break
        return max(map(len, by_sectors.values()), default=0)

    hosts = most(lambda disk: disk.node)
    if hosts >= wanted or context.failure_domain is FailureDomain.HOST:
        return hosts
    return most(lambda disk: context.location(disk).domain(FailureDomain.DISK))


def full_copies(layout: Layout, legs: int) -> int:
    """Returns the number of copies of a mirror that survives as many failures."""
    parity_legs = LAYOUTS[layout].parity_legs
    return parity_legs + 1 if parity_legs else legs


def substitutes(layout: Layout, legs: int, copies_min: int) -> Iterator[tuple[int, Layout]]:
    """Yields this geometry, and then ones for ever fewer hosts, down to `copies_min` copies."""
    allowed = LAYOUTS[layout].legs
    yield from ((each, layout) for each in reversed(allowed) if each <= legs)
    mirror = DEFAULT_LAYOUT if allowed else layout
    yield from ((each, mirror) for each in range(full_copies(layout, legs), copies_min - 1, -1))


def has_geometry(volume: Volume, layout: Layout, legs: int) -> bool:
    """Returns whether a segment with these legs needs no conversion. Mirrors change their number of
    copies in place."""
    return layout is volume.layout and (legs == volume.copies or not LAYOUTS[layout].parity_legs)


def with_own_layout(volume: Volume, segment: Segment, layout: Layout, legs: int) -> Segment:
    """Returns the segment of this volume with a record of how its geometry differs."""
    has_own_copies = LAYOUTS[volume.layout].parity_legs and not LAYOUTS[layout].parity_legs
    return msgspec.structs.replace(
        segment,
        layout=None if has_geometry(volume, layout, legs) else layout,
        copies=legs if has_own_copies else 0,
    )
