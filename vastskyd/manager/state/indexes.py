"""Provides secondary indexes over the manager's records."""

from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from copy import copy
from typing import TypeVar

from vastskyd.manager.state.layered_table import LayeredTable
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.labels import selectors
from vastskyd.model.cluster.records import Layout, Volume
from vastskyd.model.id_numbers import number_of
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.record import Record

K = TypeVar("K")
T = TypeVar("T")

GROWN_POOL = "grown pool"
"""The tag of volumes without snapshots whose pool has been extended or added."""
_GROUPS = ("attached_on", "standby_for", "used_on", "store_parts")


class Indexes:
    """Indexes of disks, extents and volumes. The values are immutable, so a copy is cheap.

    `on_disk` holds the sorted extents of each disk and `used_bytes` their total length. `in_work`
    holds the extents that are being prepared or deleted, `disks_of` the disks of each node, and
    `online` the disks in that state.

    `attached_on` holds the volumes of each head, `standby_for` the volumes for which each head is a
    standby, `named` the volumes by name, and `scheduled` those with a snapshot schedule or backups.
    `used_on` holds the shared volumes that each host uses.
    `store_parts` holds the volumes of each object store, and `auto_legs` those with that setting.
    `outside_class` holds the volumes with legs on disks of another class.
    `tagged` holds the volumes by label, by label key, and by `@NAME` of each manual snapshot.
    `single` counts the volumes with one copy, and `deletions` the deleted extents. `shapes` counts
    the volumes by layout and number of legs, and `volume_bytes` adds up their sizes.
    """

    def __init__(self) -> None:
        self.on_disk: dict[DiskId, tuple[ExtentId, ...]] = {}
        self.used_bytes: dict[DiskId, int] = {}
        self.in_work: frozenset[ExtentId] = frozenset()
        self.disks_of: dict[NodeId, frozenset[DiskId]] = {}
        self.attached_on: dict[NodeId, frozenset[VolumeId]] = {}
        self.standby_for: dict[NodeId, frozenset[VolumeId]] = {}
        self.used_on: dict[NodeId, frozenset[VolumeId]] = {}
        self.store_parts: dict[VolumeId, frozenset[VolumeId]] = {}
        self.tagged: dict[str, frozenset[VolumeId]] = {}
        self.single = 0
        self.shapes: Counter[tuple[Layout, int]] = Counter()
        self.volume_bytes = 0
        self.named: dict[str, VolumeId] = {}
        self.online: frozenset[DiskId] = frozenset()
        self.slow_flush: frozenset[DiskId] = frozenset()
        self.scheduled: frozenset[VolumeId] = frozenset()
        self.auto_legs: frozenset[VolumeId] = frozenset()
        self.outside_class: frozenset[VolumeId] = frozenset()
        self.deletions = 0
        self._names: list[str] | None = None
        self._numbers: set[int] = set()

    @classmethod
    def of(
        cls, disks: Iterable[Disk], extents: Iterable[Extent], volumes: Iterable[Volume]
    ) -> "Indexes":
        made = cls()
        on_disk: dict[DiskId, list[ExtentId]] = defaultdict(list)
        used_bytes: dict[DiskId, int] = defaultdict(int)
        disks_of: dict[NodeId, set[DiskId]] = defaultdict(set)
        attached_on: dict[NodeId, set[VolumeId]] = defaultdict(set)
        in_work = set()
        ready = ExtentState.READY
        for extent in extents:
            disk = extent.disk
            on_disk[disk].append(extent.id)
            used_bytes[disk] += extent.length_bytes
            if extent.state is not ready:
                in_work.add(extent.id)
        online = set()
        for each in disks:
            disks_of[each.node].add(each.id)
            if each.state is DiskState.ONLINE:
                online.add(each.id)
        scheduled, auto_legs, outside_class = set(), set(), set()
        standby_for: dict[NodeId, set[VolumeId]] = defaultdict(set)
        used_on: dict[NodeId, set[VolumeId]] = defaultdict(set)
        tagged: dict[str, set[VolumeId]] = defaultdict(set)
        for volume in volumes:
            for tag in _tags(volume) if volume.labels or volume.pool else ():
                tagged[tag].add(volume.id)
            for use in volume.uses:
                used_on[use.node].add(volume.id)
            made._count(volume, 1)
            for head in volume.standby:
                standby_for[head].add(volume.id)
            if volume.is_scheduled:
                scheduled.add(volume.id)
            if volume.auto_legs:
                auto_legs.add(volume.id)
            if volume.outside_class:
                outside_class.add(volume.id)
            if volume.serving is not None:
                _regroup(made.store_parts, _stores, None, volume)
            made.named[volume.name] = volume.id
            if volume.attachment is not None:
                attached_on[volume.attachment.head].add(volume.id)
        made.on_disk = {disk: tuple(sorted(found)) for disk, found in on_disk.items()}
        made.used_bytes = dict(used_bytes)
        made.disks_of = {node: frozenset(found) for node, found in disks_of.items()}
        made.attached_on = {head: frozenset(found) for head, found in attached_on.items()}
        made.standby_for = {head: frozenset(found) for head, found in standby_for.items()}
        made.used_on = {node: frozenset(found) for node, found in used_on.items()}
        made.tagged = {tag: frozenset(found) for tag, found in tagged.items()}
        made.in_work = frozenset(in_work)
        made.online = frozenset(online)
        made.scheduled = frozenset(scheduled)
        made.auto_legs = frozenset(auto_legs)
        made.outside_class = frozenset(outside_class)
        return made

    def copy(self) -> "Indexes":
        """Returns a copy that can be changed with `follow`."""
        made = copy(self)
        for name in ("on_disk", "used_bytes", "disks_of", "shapes", *_GROUPS):
            setattr(made, name, getattr(self, name).copy())
        made.named, made.tagged = LayeredTable(self.named), LayeredTable(self.tagged)
        return made

    def mark_committed(self) -> None:
        """Merges the changes of a copy. The indexes that it was copied from become invalid."""
        if isinstance(self.named, LayeredTable):
            self.named = self.named.merge()
        if isinstance(self.tagged, LayeredTable):
            self.tagged = self.tagged.merge()

    def names(self) -> list[str]:
        """Returns the names of all volumes in order."""
        if self._names is None:
            self._names = sorted(self.named)
        return self._names

    def volume_numbers(self) -> set[int]:
        """Returns a superset of the volumes' XML-RPC numbers.

        It is built on first use, and again when it has doubled. Copies of the indexes share it,
        which is safe because `follow` only adds to it.
        """
        if not self._numbers or len(self._numbers) > 2 * len(self.named):
            self._numbers = set(map(number_of, self.named.values()))
        return self._numbers

    def follow(self, old: Record | None, new: Record | None) -> None:
        """Updates the indexes for a record that was replaced, added (no `old`) or deleted (no
        `new`).
        """
        match old or new:
            case Extent() as extent:
                self._follow_extent(extent, new)
            case Disk() as disk:
                _move(self.disks_of, _disk_at(old), _disk_at(new))
                is_online = isinstance(new, Disk) and new.state is DiskState.ONLINE
                self.online = _with(self.online, disk.id, is_online)
                is_slow = isinstance(new, Disk) and new.flush.slow
                self.slow_flush = _with(self.slow_flush, disk.id, is_slow)
            case Volume() as volume:
                before, after = (each if isinstance(each, Volume) else None for each in (old, new))
                self._follow_volume(volume.id, before, after)

    def _follow_volume(self, key: VolumeId, old: Volume | None, new: Volume | None) -> None:
        self.auto_legs = _with(self.auto_legs, key, new and new.auto_legs)
        self.outside_class = _with(self.outside_class, key, new and new.outside_class)
        self.scheduled = _with(self.scheduled, key, new and new.is_scheduled)
        _move(self.attached_on, _volume_at(old), _volume_at(new))
        _regroup(self.standby_for, lambda each: each.standby, old, new)
        _regroup(self.used_on, lambda each: (use.node for use in each.uses), old, new)
        _regroup(self.tagged, _tags, old, new)
        _regroup(self.store_parts, _stores, old, new)
        self._follow_name(old, new)
        self._count(new, 1)
        self._count(old, -1)

    def _count(self, volume: Volume | None, sign: int) -> None:
        if volume is not None:
            self.single += sign * (volume.copies == 1)
            self.volume_bytes += sign * volume.usable_bytes
            shape = volume.layout, volume.copies
            self.shapes[shape] += sign
            if not self.shapes[shape]:
                del self.shapes[shape]

    def _follow_name(self, old: Record | None, new: Record | None) -> None:
        before = old.name if isinstance(old, Volume) else None
        after = new.name if isinstance(new, Volume) else None
        if before == after:
            return
        names = None if self._names is None else list(self._names)
        if before is not None:
            del self.named[before]
            if names is not None:
                del names[bisect_left(names, before)]
        if after is not None and isinstance(new, Volume):
            self.named[after] = new.id
            if self._numbers:
                self._numbers.add(number_of(new.id))
            if names is not None:
                insort(names, after)
        self._names = names

    def _use(self, extent: Extent, length_bytes: int) -> None:
        self.used_bytes[extent.disk] = self.used_bytes.get(extent.disk, 0) + length_bytes

    def _follow_extent(self, extent: Extent, new: Record | None) -> None:
        there = self.on_disk.get(extent.disk, ())
        place = bisect_left(there, extent.id)
        is_there = there[place : place + 1] == (extent.id,)
        if new is None:
            self.deletions += 1
            self.on_disk[extent.disk] = there[:place] + there[place + is_there :]
            self._use(extent, -extent.length_bytes)
        elif not is_there:
            self.on_disk[extent.disk] = (*there[:place], extent.id, *there[place:])
            self._use(extent, extent.length_bytes)
        if isinstance(new, Extent) and new.state is not ExtentState.READY:
            self.in_work |= {extent.id}
        elif extent.id in self.in_work:
            self.in_work -= {extent.id}


def _with(members: frozenset[T], member: T, is_wanted: object) -> frozenset[T]:
    return members if bool(is_wanted) == (member in members) else members ^ {member}


def _tags(volume: Volume) -> set[str]:
    snapshots = () if volume.pool is None else volume.pool.snapshots
    tags = selectors(volume.labels) | {f"@{each.name}" for each in snapshots if not each.automatic}
    return tags | {GROWN_POOL} if volume.pool and volume.segments[1:] and not snapshots else tags


def _disk_at(record: Record | None) -> tuple[NodeId, DiskId] | None:
    return (record.node, record.id) if isinstance(record, Disk) else None


def _volume_at(record: Record | None) -> tuple[NodeId, VolumeId] | None:
    if not isinstance(record, Volume) or record.attachment is None:
        return None
    return record.attachment.head, record.id


def _stores(volume: Volume) -> tuple[VolumeId, ...]:
    return (volume.serving.store.store,) if volume.serving and volume.serving.store else ()


def _regroup(
    index: dict[K, frozenset[VolumeId]],
    keys_of: Callable[[Volume], Iterable[K]],
    old: Volume | None,
    new: Volume | None,
) -> None:
    """Updates an index in which a volume can have several keys. Unused keys are removed."""
    before, after = ({(key, v.id) for key in keys_of(v)} if v else set() for v in (old, new))
    for key, volume in before ^ after:
        index[key] = index.get(key, frozenset()) ^ {volume}
        if not index[key]:
            del index[key]


def _move(index: dict[K, frozenset[T]], old: tuple[K, T] | None, new: tuple[K, T] | None) -> None:
    if old == new:
        return
    if old is not None:
        index[old[0]] = index[old[0]] - {old[1]}
    if new is not None:
        index[new[0]] = index.get(new[0], frozenset()) | {new[1]}
