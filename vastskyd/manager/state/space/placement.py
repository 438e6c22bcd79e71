"""Chooses the disks and offsets of a volume's extents.

The same free space and request always give the same answer. Extents are aligned to GRAIN_BYTES, lie
inside their disk's area and never overlap. The legs of a segment are on different hosts, or at
least on different disks, as the cluster's failure domain demands; two partitions of one drive never
hold two legs.

As far as space allows, legs are on different hosts, racks and drives anyway, and not on slow disks.
All disks of a volume have the same sector size: its device shows the largest one, and a file system
made for smaller sectors would no longer mount.

A segment with parity also gets a journal, which is mirrored and may share its disks.
"""

import dataclasses
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import chain, permutations
from operator import itemgetter

import msgspec

from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.parity import journal_copies, journal_length
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.ondisk.disk_metadata import EXTENTS_MAX
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.units import GRAIN_BYTES, SECTOR_BYTES

SEGMENTS_MAX = 256
POOL_SEGMENTS_MAX = 1024
"""The limit for a volume with a pool, which adds segments beyond SEGMENTS_MAX."""
# Disks count as equally empty if they differ by at most this many extents of the new length.
_SLACK_EXTENTS = 2


class Location(msgspec.Struct, frozen=True):
    """Where a disk is. `drive` is the drive that holds this partition or file; empty if the disk is
    a drive itself. Two files on one drive count as separate disks, because files are only meant for
    trials. `sector_bytes` is the size of the disk's logical sectors."""

    disk: DiskId
    node: NodeId
    rack: str = ""
    drive: str = ""
    is_file: bool = False
    sector_bytes: int = SECTOR_BYTES
    disk_class: str = ""

    def is_in(self, disk_class: str) -> bool:
        return disk_class in ("", self.disk_class)

    @property
    def hardware(self) -> tuple[NodeId, str]:
        return self.node, self.drive or self.disk

    def domain(self, domain: FailureDomain) -> str:
        """Returns the name of the host or drive, which holds at most one leg of a segment."""
        if domain is FailureDomain.HOST:
            return self.node
        return self.disk if self.is_file else " ".join(self.hardware)

    def is_separate_from(self, other: "Location", domain: FailureDomain) -> bool:
        if domain is FailureDomain.HOST:
            return self.node != other.node
        excused = self.is_file or other.is_file
        return self.disk != other.disk and (excused or self.hardware != other.hardware)


def separation(locations: Collection[Location]) -> tuple[int, int]:
    """Returns the number of different hosts and of different drives at these locations."""
    return len({each.node for each in locations}), len({each.hardware for each in locations})


def count_separate(locations: Iterable[Location], domain: FailureDomain) -> int:
    """Returns how many copies fit on these disks, of which a volume uses only one sector size."""
    found = {(each.sector_bytes, each.domain(domain)) for each in locations}
    return max(Counter(sector_bytes for sector_bytes, _ in found).values(), default=0)


@dataclass
class FreeSpace:
    """The free space of a disk. `free` and `clean` are sorted (start, end) ranges that do not
    touch; clean ones read as zeros. `extents_left` is how many more extents the disk's metadata can
    describe. A `slow` disk delays every write to its volumes. `is_ssd` is set only if that is
    known. Free space below `zeroed_end_bytes` was zeroed according to the host's last report."""

    location: Location
    free: list[tuple[int, int]]
    clean: tuple[tuple[int, int], ...] = ()
    extents_left: int = EXTENTS_MAX
    slow: bool = False
    is_ssd: bool = False
    zeroed_end_bytes: int = 0
    # Calculated once, because they are compared far more often than they change.
    free_bytes: int = field(init=False)
    largest_bytes: int = field(init=False)

    def __post_init__(self) -> None:
        self._measure()

    def _measure(self) -> None:
        lengths = [end - start for start, end in self.free]
        self.free_bytes = sum(lengths)
        self.largest_bytes = max(lengths, default=0) if self.extents_left > 0 else 0

    @property
    def disk(self) -> DiskId:
        return self.location.disk

    @property
    def node(self) -> NodeId:
        return self.location.node

    def copy(self) -> "FreeSpace":
        return dataclasses.replace(self, free=list(self.free))

    def take(self, length_bytes: int) -> "PlacedExtent":
        """Takes an extent where the least has to be wiped, and then from the smallest range."""
        fitting = [(start, end) for start, end in self.free if end - start >= length_bytes]
        start, end = min(
            fitting, key=lambda r: (self._dirty_bytes(r[0], length_bytes), r[1] - r[0], r[0])
        )
        placed = self.free.index((start, end))
        rest = [(start + length_bytes, end)] if end - start > length_bytes else []
        self.free[placed : placed + 1] = rest
        self.extents_left -= 1
        self._measure()
        return PlacedExtent(self.disk, start, length_bytes, not self._is_clean(start, length_bytes))

    def _dirty_bytes(self, start: int, length_bytes: int) -> int:
        if self._is_clean(start, length_bytes):
            return 0
        return min(length_bytes, max(0, start + length_bytes - self.zeroed_end_bytes))

    def _is_clean(self, start: int, length_bytes: int) -> bool:
        return any(begin <= start and start + length_bytes <= end for begin, end in self.clean)


class PlacedExtent(msgspec.Struct, frozen=True):
    disk: DiskId
    offset_bytes: int
    length_bytes: int
    wipe_first: bool


class PlacedSegment(msgspec.Struct, frozen=True):
    length_bytes: int
    extents: tuple[PlacedExtent, ...]
    journal: "PlacedSegment | None" = None

    def all_extents(self) -> tuple[PlacedExtent, ...]:
        """Returns the extents, including the journal's."""
        return self.extents if self.journal is None else (*self.extents, *self.journal.extents)


def describe_legs(legs: int, parity_legs: int = 0) -> str:
    """Describes the legs of a segment.

    >>> describe_legs(1), describe_legs(2), describe_legs(4, 1)
    ('1 copy', '2 copies', '3+1 legs')
    """
    if parity_legs:
        return f"{legs - parity_legs}+{parity_legs} legs"
    return "1 copy" if legs == 1 else f"{legs} copies"


class PlacementPolicy(msgspec.Struct, frozen=True):
    """The placement constraints of a volume, other than its size. `copies` counts all legs."""

    copies: int
    segment_max_bytes: int
    failure_domain: FailureDomain
    with_array: bool
    partners: Callable[[DiskId], Mapping[DiskId, int]] | None = None
    """Returns how many segments each other disk has in common with this one. Disks with few are
    preferred, so that a lost disk can be copied from many others at once."""
    parity_legs: int = 0
    sector_bytes: int = 0
    """The sector size that a new volume needs; 0 for any."""
    disk_class: str = ""
    """Callers offer only disks of this class."""
    near: NodeId | None = None
    """The node that should get one leg of each segment."""

    def in_class(self, spaces: Iterable[FreeSpace]) -> list[FreeSpace]:
        if not self.disk_class:
            return list(spaces)
        return [space for space in spaces if space.location.is_in(self.disk_class)]

    def allows(self, location: Location) -> bool:
        return location.is_in(self.disk_class) and self.sector_bytes in (0, location.sector_bytes)

    def eligible(self, spaces: Iterable[FreeSpace]) -> list[FreeSpace]:
        return [space for space in spaces if self.allows(space.location)]

    @property
    def data_legs(self) -> int:
        return self.copies - self.parity_legs if self.parity_legs else 1

    @property
    def journal_copies(self) -> int:
        return journal_copies(self.parity_legs)

    @property
    def described(self) -> str:
        return describe_legs(self.copies, self.parity_legs)

    def narrower(self) -> Iterator["PlacementPolicy"]:
        """Yields the policies with the same parity and fewer legs, widest first."""
        for legs in range(self.copies - 1, 2 * self.parity_legs, -1) if self.parity_legs else ():
            yield msgspec.structs.replace(self, copies=legs)

    def leg_bytes(self, data_bytes: int) -> int:
        """Returns the length of the extents of a segment with this much data."""
        return extent_length(data_bytes, with_array=self.with_array, data_legs=self.data_legs)

    def journal_bytes(self, data_bytes: int) -> int:
        """Returns the length of the extents of that segment's journal."""
        return extent_length(journal_length(data_bytes), with_array=True)

    @property
    def size_max_bytes(self) -> int:
        """The maximum size of a volume, however many disks there are."""
        return SEGMENTS_MAX * self.segment_max_bytes

    @property
    def overhead_bytes(self) -> int:
        """The bytes that each extent needs in addition to its data."""
        return self.leg_bytes(0)


def find_places(
    size_bytes: int, spaces: Iterable[FreeSpace], policy: PlacementPolicy
) -> tuple[PlacedSegment, ...] | None:
    """Returns the segments of a volume, as few as possible and nearly equal in length, or None if
    they do not fit. `size_bytes` must be aligned to the grain."""
    return place_in_groups(size_bytes, group_by_sector_size(spaces, policy))


def place_in_groups(
    size_bytes: int, groups: Iterable["DiskGroup"]
) -> tuple[PlacedSegment, ...] | None:
    return next((placed for group in groups if (placed := group.place(size_bytes))), None)


def group_by_sector_size(spaces: Iterable[FreeSpace], policy: PlacementPolicy) -> list["DiskGroup"]:
    """Returns the disks grouped by sector size. Disks with 512 bytes come first, because disk
    images of any kind work with these; then the group with the most free space."""
    groups: dict[int, list[FreeSpace]] = {}
    for space in spaces:
        groups.setdefault(space.location.sector_bytes, []).append(space)
    made = [
        DiskGroup(sector_bytes, group, policy) for sector_bytes, group in sorted(groups.items())
    ]
    return sorted(made, key=lambda group: (group.sector_bytes != SECTOR_BYTES, -group.free_bytes))


class DiskGroup:
    """Disks of one sector size, for volumes with the same placement policy."""

    def __init__(self, sector_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy) -> None:
        self.sector_bytes = sector_bytes
        self.spaces = spaces
        self.free_bytes = sum(space.free_bytes for space in spaces)
        self._policy = policy
        # Disks by failure domain: each segment has at most one leg in each.
        self._by_domain: dict[str, list[FreeSpace]] = {}
        for space in spaces:
            if space.largest_bytes:
                domain = space.node if policy.failure_domain is FailureDomain.HOST else space.disk
                self._by_domain.setdefault(domain, []).append(space)
        self._free = [sum(space.free_bytes for space in some) for some in self._by_domain.values()]

    def place(self, size_bytes: int) -> tuple[PlacedSegment, ...] | None:
        """Returns the segments of a volume of this size, or None if they do not fit."""
        for count in _counts(size_bytes, self._policy.segment_max_bytes):
            lengths = _cut(size_bytes, count)
            if not self.may_hold(lengths):
                continue
            # Avoiding slow disks fills the others unevenly, which may leave too little space. Then
            # all disks are treated alike.
            for spaces in chain([self.spaces], _ignoring_slowness(self.spaces)):
                placed = _place_segments(lengths, spaces, self._policy)
                if placed is None and self._policy.near is not None:
                    anywhere = msgspec.structs.replace(self._policy, near=None)
                    placed = _place_segments(lengths, spaces, anywhere)
                if placed is not None:
                    return placed
        return None

    def may_hold(self, lengths: list[int]) -> bool:
        """Returns False if the segments cannot fit. This only counts free bytes and extents, which
        takes far less time than trying to place them."""
        policy, copies, count = self._policy, self._policy.copies, len(lengths)
        counted = Counter(lengths).items()
        copy_bytes = sum(number * policy.leg_bytes(each) for each, number in counted)
        journal_bytes = sum(number * policy.journal_bytes(each) for each, number in counted)
        if sum(self._free) < copies * copy_bytes + policy.journal_copies * journal_bytes:
            return False
        if sum(min(free, copy_bytes) for free in self._free) < copies * copy_bytes:
            return False
        least_bytes = policy.leg_bytes(min(lengths))
        missing = copies * count
        for spaces in self._by_domain.values():
            missing -= min(count, sum(_extents(space, least_bytes) for space in spaces))
            if missing <= 0:
                return True
        return False


def _extents(space: FreeSpace, length_bytes: int) -> int:
    """Returns how many extents of this length fit into the free space."""
    if space.largest_bytes < length_bytes:
        return 0
    return min(space.extents_left, sum((end - start) // length_bytes for start, end in space.free))


def _ignoring_slowness(spaces: list[FreeSpace]) -> Iterator[list[FreeSpace]]:
    """Yields the disks with none marked as slow; nothing if none is."""
    if any(space.slow for space in spaces):
        yield [dataclasses.replace(space, slow=False) for space in spaces]


def place_leg(
    length_bytes: int,
    spaces: list[FreeSpace],
    others: Collection[Location],
    domain: FailureDomain,
    rebuilds: Mapping[DiskId, int] | None = None,
) -> PlacedExtent | None:
    """Returns space for one more leg, separate from the `others` of its segment, or None. `spaces`
    are not modified.

    `rebuilds` is the number of rebuilds queued on each disk. Among the disks with at least half the
    free space of the emptiest, the least busy one is chosen.
    """
    half_bytes = max((space.free_bytes for space in spaces), default=0) // 2
    space = _choose(length_bytes, spaces, others, domain, rebuilds or {}, half_bytes)
    return None if space is None else space.copy().take(length_bytes)


def _counts(size_bytes: int, segment_max_bytes: int) -> Iterator[int]:
    """Yields the numbers of segments to try, in rising order."""
    count = -(-size_bytes // segment_max_bytes)
    while count <= min(SEGMENTS_MAX, size_bytes // GRAIN_BYTES):
        yield count
        count += max(1, count // 8)


def smallest_extent(size_bytes: int, policy: PlacementPolicy) -> int:
    """Returns the length of an extent if the volume is cut into as many segments as allowed."""
    most = max(_counts(size_bytes, policy.segment_max_bytes), default=1)
    return policy.leg_bytes(min(_cut(size_bytes, most)))


def _cut(size_bytes: int, count: int) -> list[int]:
    grains = size_bytes // GRAIN_BYTES
    small, longer = divmod(grains, count)
    return [(small + (index < longer)) * GRAIN_BYTES for index in range(count)]


def place_segment(
    length_bytes: int, spaces: list[FreeSpace], policy: PlacementPolicy, journals: Iterable[DiskId]
) -> PlacedSegment | None:
    """Returns space for one segment, or None. `journals` are the disks of the volume's journals."""
    placed = _place_segments([length_bytes], spaces, policy, journals)
    return None if placed is None else placed[0]


def _place_segments(
    lengths: list[int],
    spaces: list[FreeSpace],
    policy: PlacementPolicy,
    journals: Iterable[DiskId] = (),
) -> tuple[PlacedSegment, ...] | None:
    placer = _Placer(spaces, policy)
    placed, hosts = [], []
    for length_bytes in lengths:
        locations: list[Location] = []
        extents, need_bytes = [], policy.leg_bytes(length_bytes)
        for _ in range(policy.copies):
            space = placer.choose(need_bytes, locations)
            if space is None:
                return None
            locations.append(space.location)
            extents.append(placer.take(space, need_bytes))
        placer.add_segment(locations)
        placed.append(PlacedSegment(length_bytes, tuple(extents)))
        hosts.append([location.node for location in locations])
    # Journals come last, so that they fill the gaps instead of splitting large ranges.
    load = Counter(journals)
    for index, near in enumerate(hosts if policy.parity_legs else ()):
        journal = placer.place_journal(lengths[index], near, load)
        if journal is None:
            return None
        placed[index] = msgspec.structs.replace(placed[index], journal=journal)
    return tuple(placed)


# A node's best disk, preceded by its sort key.
_Best = tuple[tuple[bool, int, int, DiskId], FreeSpace]


class _Placer:
    """Places one leg after another, with the same results as `_choose`, and leaves the given free
    space as it is. It remembers the best disk of each node, so that not every disk is compared for
    each leg."""

    def __init__(self, spaces: Iterable[FreeSpace], policy: PlacementPolicy) -> None:
        self._policy = policy
        self._spaces: dict[NodeId, list[FreeSpace]] = {}
        for space in spaces:
            self._spaces.setdefault(space.node, []).append(space)
        self._with_ssd = [n for n, some in self._spaces.items() if any(s.is_ssd for s in some)]
        self._length_bytes = 0
        self._best: dict[NodeId, _Best | None] = {}
        self._partners: dict[DiskId, Counter[DiskId]] = {}

    def choose(self, length_bytes: int, others: list[Location]) -> FreeSpace | None:
        if length_bytes != self._length_bytes:
            self._length_bytes = length_bytes
            self._best = {node: self._best_of(node) for node in self._spaces}
        near = self._policy.near and self._best.get(self._policy.near)
        if near and not others and not near[1].slow:
            return near[1]
        nodes = {location.node for location in others}
        racks = {location.rack for location in others} - {""}
        load = self._segments_with(others)
        slack_bytes = _SLACK_EXTENTS * length_bytes
        elsewhere = [best for node, best in self._best.items() if best and node not in nodes]
        if elsewhere:
            new = (
                [best for best in elsewhere if best[1].location.rack not in racks] if racks else []
            )
            best = _least_loaded(new or elsewhere, load, slack_bytes)
            return self._least_loaded_beside(best, load, slack_bytes)
        here = [space for node in nodes for space in self._spaces[node]]
        domain = self._policy.failure_domain
        return _choose(length_bytes, here, others, domain, load, slack_bytes)

    def place_journal(
        self, data_bytes: int, near: list[NodeId], load: Counter[DiskId]
    ) -> PlacedSegment | None:
        """Takes space for the journal of a segment on the nodes `near`, and adds it to `load`."""
        need_bytes = self._policy.journal_bytes(data_bytes)
        locations: list[Location] = []
        extents = []
        for _ in range(self._policy.journal_copies):
            space = self._choose_for_journal(need_bytes, locations, near, load)
            if space is None:
                return None
            load[space.disk] += 1
            locations.append(space.location)
            extents.append(self.take(space, need_bytes))
        return PlacedSegment(journal_length(data_bytes), tuple(extents))

    def _choose_for_journal(
        self, length_bytes: int, others: list[Location], near: list[NodeId], load: Counter[DiskId]
    ) -> FreeSpace | None:
        """Chooses a journal's disk. Every write passes through it, so this prefers SSDs, then the
        segment's own nodes, on which it depends anyway, then the disk with the fewest journals."""
        taken, domain = {location.node for location in others}, self._policy.failure_domain
        for nodes, only_ssd in ((near, True), (self._with_ssd, True), (near, False)):
            some = [
                space
                for node in dict.fromkeys(nodes)
                for space in self._spaces[node]
                if node not in taken and not space.slow and (space.is_ssd or not only_ssd)
            ]
            any_bytes = max((space.free_bytes for space in some), default=0)
            if space := _choose(length_bytes, some, others, domain, load, any_bytes):
                return space
        return self.choose(length_bytes, others)

    def _least_loaded_beside(
        self, best: FreeSpace, load: Mapping[DiskId, int], slack_bytes: int
    ) -> FreeSpace:
        """Returns the least loaded disk on the node of `best`, among the disks with nearly as much
        free space.
        """
        return max(
            (
                space
                for space in self._spaces[best.node]
                if space.largest_bytes >= self._length_bytes
                and space.slow == best.slow
                and space.free_bytes >= best.free_bytes - slack_bytes
            ),
            key=lambda space: (-load.get(space.disk, 0), space.free_bytes, space.disk),
        )

    def _segments_with(self, others: list[Location]) -> Counter[DiskId]:
        """Returns how many segments each disk has in common with these."""
        found: Counter[DiskId] = Counter()
        if self._policy.partners is not None:
            for other in others:
                if other.disk not in self._partners:
                    self._partners[other.disk] = Counter(self._policy.partners(other.disk))
                found.update(self._partners[other.disk])
        return found

    def add_segment(self, locations: list[Location]) -> None:
        for one, other in permutations([location.disk for location in locations], 2):
            if one in self._partners:
                self._partners[one][other] += 1

    def take(self, space: FreeSpace, length_bytes: int) -> PlacedExtent:
        left = space.copy()
        extent = left.take(length_bytes)
        here = self._spaces[space.node]
        self._spaces[space.node] = [left if each is space else each for each in here]
        self._best[space.node] = self._best_of(space.node)
        return extent

    def _best_of(self, node: NodeId) -> _Best | None:
        spaces = self._spaces[node]
        free_bytes = sum(space.free_bytes for space in spaces)
        fitting = (
            ((not space.slow, free_bytes, space.free_bytes, space.disk), space)
            for space in spaces
            if space.largest_bytes >= self._length_bytes
        )
        return max(fitting, key=itemgetter(0), default=None)


def _least_loaded(best: list[_Best], load: Mapping[DiskId, int], slack_bytes: int) -> FreeSpace:
    """Returns the disk with the lowest load on a node that has nearly as much free space as the
    emptiest."""
    (is_quick, most_bytes, *_), emptiest = max(best, key=itemgetter(0))
    if not load:
        return emptiest
    close = [
        (-load.get(space.disk, 0), key, space)
        for key, space in best
        if key[0] == is_quick and key[1] >= most_bytes - slack_bytes
    ]
    return max(close, key=itemgetter(0, 1))[2]


def _choose(
    length_bytes: int,
    spaces: list[FreeSpace],
    others: Collection[Location],
    domain: FailureDomain,
    load: Mapping[DiskId, int],
    slack_bytes: int,
) -> FreeSpace | None:
    """Returns the disk for a leg, or None. It prefers another node, rack and drive than those of
    `others`, then a disk that is not slow, then the node with the most free space.

    Filling the emptiest node first keeps all of three nodes usable for two copies until the cluster
    is full. But of disks whose free space differs by `slack_bytes` at most, the one with the lowest
    `load` is taken.
    """
    fitting = [
        space
        for space in spaces
        if space.largest_bytes >= length_bytes
        and all(space.location.is_separate_from(other, domain) for other in others)
    ]
    if not fitting:
        return None
    nodes = {location.node for location in others}
    racks = {location.rack for location in others} - {""}
    drives = {location.hardware for location in others}
    by_node: dict[NodeId, int] = {}
    for space in spaces:
        by_node[space.node] = by_node.get(space.node, 0) + space.free_bytes
    enough_bytes = max(space.free_bytes for space in fitting) - slack_bytes if load else 0
    return max(
        fitting,
        key=lambda space: (
            space.node not in nodes,
            space.location.rack not in racks,
            space.location.hardware not in drives,
            not space.slow,
            space.free_bytes >= enough_bytes,
            -load.get(space.disk, 0),
            by_node[space.node],
            space.free_bytes,
            space.disk,
        ),
    )
