"""Places single legs of existing volumes, and explains why too few hosts can take them."""

from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping, Sequence
from zlib import crc32

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.placement import FreeSpace, Location, PlacedExtent, place_leg
from vastskyd.manager.state.space.sector_sizes import allowed_sizes
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.layouts import leg_length
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import Leg, Role, Segment, Volume
from vastskyd.model.ids import DiskId, ExtentId, VolumeId

_COMPARED_DISKS = 100
_TRIED_DISKS = 10


def place_matching_leg(
    context: PlanningContext,
    volume: Volume,
    length_bytes: int,
    spaces: Sequence[FreeSpace],
    others: Collection[Location],
    failure_domain: FailureDomain,
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    """Returns space for one more leg of the volume on a disk of the same sector size.

    A volume that already uses several sector sizes may get any of them, except over NVMe, where the
    head sees the disk's own size. In a large cluster, a sample of the disks, chosen per volume, is
    tried first.
    """

    def place(some: Iterable[FreeSpace]) -> PlacedExtent | None:
        return _place_on(context, volume, length_bytes, some, others, failure_domain, rebuilds)

    if length_bytes > context.free_bytes_most():
        return None
    step = len(spaces) // _COMPARED_DISKS
    if step > 1 and (placed := place(spaces[crc32(volume.id.encode()) % step :: step])):
        return placed
    return place(spaces)


def _place_on(
    context: PlanningContext,
    volume: Volume,
    length_bytes: int,
    spaces: Iterable[FreeSpace],
    others: Collection[Location],
    failure_domain: FailureDomain,
    rebuilds: Mapping[DiskId, int] | None,
) -> PlacedExtent | None:
    known = [space for space in spaces if can_hold(context, space, volume)]
    for size_bytes in allowed_sizes(context, volume):
        alike = [space for space in known if space.location.sector_bytes == size_bytes]
        placed = place_leg(length_bytes, alike, others, failure_domain, rebuilds)
        if placed is not None:
            return placed
    return None


def can_replace(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    spaces: Sequence[FreeSpace],
) -> bool:
    """Returns whether `place_replacement` would find space, without choosing the best place."""
    others = context.locations(leg.extent for leg in segment.legs if leg.extent != lost)
    length_bytes = leg_length(volume, segment)
    sizes, domain = allowed_sizes(context, volume), context.failure_domain
    step = max(1, len(spaces) // _TRIED_DISKS)
    return (
        any(
            space.largest_bytes >= length_bytes
            and space.location.sector_bytes in sizes
            and all(space.location.is_separate_from(other, domain) for other in others)
            and can_hold(context, space, volume)
            for space in spaces[crc32(volume.id.encode()) % step :: step]
        )
        or place_replacement(context, volume, segment, lost, spaces) is not None
    )


def can_hold(context: PlanningContext, space: FreeSpace, volume: Volume) -> bool:
    """Returns whether the disk is in the volume's class, on a host that supports the volume."""
    if not space.location.is_in(volume.disk_class):
        return False
    return not context.node_status[space.location.node].lacks_for(volume, Role.STORAGE)


class LegNeeds:
    """Groups legs that can move to the same disks, so that thousands need only a few searches."""

    def __init__(self, context: PlanningContext) -> None:
        self._context = context
        lacks = {each for node in context.records.nodes for each in context.node_status[node].lacks}
        self._rows = [each.row for each in lacks if Role.STORAGE in each.row.roles]
        self._volumes: dict[VolumeId, Hashable] = {}

    def of(self, volume: Volume, beside: Iterable[Leg]) -> Hashable:
        """Returns everything except its length that limits the disks of a new leg."""
        context = self._context
        if volume.id not in self._volumes:
            features = tuple(bool(row.volumes(volume)) for row in self._rows)
            self._volumes[volume.id] = volume.disk_class, features, *allowed_sizes(context, volume)
        taken, domain = context.locations(leg.extent for leg in beside), context.failure_domain
        return self._volumes[volume.id], frozenset(each.domain(domain) for each in taken)


def class_choices(volume: Volume) -> tuple[Volume, ...]:
    """Returns the volume and, if it has a class, the volume without one. Redundancy and writes
    matter more than the class, so repairs and pools try both."""
    if not volume.disk_class:
        return (volume,)
    return volume, msgspec.structs.replace(volume, disk_class="")


def _choices(
    context: PlanningContext, volume: Volume, old: ExtentId, spaces: Sequence[FreeSpace]
) -> Iterator[tuple[Volume, Sequence[FreeSpace]]]:
    """Yields where to try placing a leg instead of `old`: first on the successor of its host."""
    node = context.node_of(old)
    if node and (plan := context.records.nodes[node].maintenance) and plan.successor:
        yield volume, [space for space in spaces if space.node == plan.successor]
    yield from ((each, spaces) for each in class_choices(volume))


def place_replacement(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    spaces: Sequence[FreeSpace],
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    """Returns space for a leg that replaces the lost one, in another class if need be, or None."""
    found = (
        place_in_class(context, each, segment, lost, some, rebuilds)
        for each, some in _choices(context, volume, lost, spaces)
    )
    return next(filter(None, found), None)


def place_in_class(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    lost: ExtentId,
    spaces: Sequence[FreeSpace],
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    others = context.locations(leg.extent for leg in segment.legs if leg.extent != lost)
    length_bytes = leg_length(volume, segment)
    if is_journal(segment.index) and (ssds := [space for space in spaces if space.is_ssd]):
        apart = FailureDomain.HOST
        if placed := place_matching_leg(context, volume, length_bytes, ssds, others, apart):
            return placed
    return place_matching_leg(
        context, volume, length_bytes, spaces, others, context.failure_domain, rebuilds
    )


def place_elsewhere(
    context: PlanningContext,
    volume: Volume,
    segment: Segment,
    failing: ExtentId,
    spaces: Sequence[FreeSpace],
) -> PlacedExtent | None:
    """Returns space for a leg that replaces the `failing` one: on a host without a leg of the
    segment unless that costs a rack, else wherever the failure domain allows, and lastly in another
    class."""
    staying = context.locations(leg.extent for leg in segment.legs if leg.extent != failing)
    taken, host = {each.rack for each in staying} - {""}, context.node_of(failing)
    length_bytes, apart = leg_length(volume, segment), FailureDomain.HOST

    def place(each: Volume, some: Sequence[FreeSpace]) -> PlacedExtent | None:
        free_racks = [space for space in some if space.location.rack not in taken]
        for candidates in (
            [space for space in free_racks if space.node != host],
            free_racks if taken else [],
            [space for space in some if space.node != host] if taken else [],
        ):
            if placed := place_matching_leg(
                context, each, length_bytes, candidates, staying, apart
            ):
                return placed
        return place_in_class(context, each, segment, failing, some)

    found = (place(each, some) for each, some in _choices(context, volume, failing, spaces))
    return next(filter(None, found), None)


def host_shortage(
    context: PlanningContext,
    volume: Volume,
    count: int,
    beside: Iterable[Leg] = (),
    domain: FailureDomain | None = None,
) -> str:
    """Returns why `count` new legs would not fit `beside` these even on empty disks, or ""."""
    domain = domain or context.failure_domain
    taken = {each.domain(domain) for each in context.locations(leg.extent for leg in beside)}
    sizes = allowed_sizes(context, volume)
    needs: dict[str, Callable[[FreeSpace], bool]] = {
        "": lambda space: space.location.domain(domain) not in taken,
        f" with disk class {volume.disk_class}": lambda s: s.location.is_in(volume.disk_class),
        f" with sectors of {sizes[0]} bytes": lambda s: s.location.sector_bytes in sizes,
        " with support for the volume's features": lambda s: can_hold(context, s, volume),
    }
    what = "other " * bool(taken) + ("storage host" if domain is FailureDomain.HOST else "drive")
    checks = []
    for need, check in needs.items():
        checks.append(check)
        found = set()
        for space in context.free_spaces():
            if all(each(space) for each in checks):
                found.add(space.location.domain(domain))
            if len(found) >= count:
                break
        else:
            if not found:
                return f"no {what}{need} is available"
            verb = "is" if len(found) == 1 else "are"
            return f"{count} {what}s{need} are needed, and only {len(found)} {verb} available"
    return ""


def replacement_shortage(context: PlanningContext, volume: Volume, kept: Iterable[Leg]) -> str:
    """Like `host_shortage` for a leg that replaces another. It may leave the volume's class."""
    return host_shortage(context, class_choices(volume)[-1], 1, kept)
