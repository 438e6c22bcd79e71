"""Provides secondary indexes over the manager's records."""

from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable
from copy import copy
from operator import attrgetter
from typing import Any, Final

from vastskyd.manager.state.tables.layered_table import LayeredTable
from vastskyd.model.ages import reversions
from vastskyd.model.cluster.disks import Disk, DiskState, Extent, ExtentState
from vastskyd.model.cluster.labels import selectors
from vastskyd.model.cluster.records import Layout, Transport, Volume
from vastskyd.model.id_numbers import number_of
from vastskyd.model.ids import DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.record import Record
from vastskyd.model.state.needs import Requirements, requirements_of

GROWN_POOL = "grown pool"
"""The tag of volumes without snapshots whose pool has been extended or added."""


def identity_tag(identity: str) -> str:
    return f"identity {identity}"


def _tags(volume: Volume) -> Collection[str]:
    if not (volume.pool or volume.labels or volume.identity):
        return ()
    snapshots = volume.pool.snapshots if volume.pool else ()
    tags = selectors(volume.labels) | {f"@{each.name}" for each in snapshots if not each.automatic}
    tags |= {identity_tag(volume.identity)} if volume.identity else set()
    return tags | {GROWN_POOL} if volume.pool and volume.segments[1:] and not snapshots else tags


def standby_legs(volume: Volume) -> Collection[ExtentId]:
    """Returns the NBD legs of a served volume that has standby heads."""
    if not (volume.serving and volume.standby and volume.attachment):
        return ()
    legs = (leg for segment in volume.active_segments() for leg in segment.legs)
    return [leg.extent for leg in legs if leg.transport is Transport.NBD]


# Both the constructor and `follow` fill the attributes that these two tables name.
_SETS: Final[dict[type, dict[str, Callable[[Any], object]]]] = {
    Disk: {
        "online": lambda disk: disk.state is DiskState.ONLINE,
        "hung": attrgetter("hung"),
        "reverted": lambda disk: reversions(disk.generation) > 0,
        "slow_flush": attrgetter("flush.slow"),
    },
    Volume: {
        "scheduled": attrgetter("is_scheduled"),
        "auto_legs": attrgetter("auto_legs"),
        "outside_class": attrgetter("outside_class"),
        "lost_standby": attrgetter("lost_standby"),
        "missing_followers": attrgetter("missing_followers"),
        "needs_sources": attrgetter("needs_sources"),
        "served": attrgetter("serving"),
        "failback": attrgetter("failback"),
        "away": lambda v: v.attachment and v.attachment.history.home,
    },
}
"""The sets of IDs, each with the condition for its members."""
_GROUPS: Final[dict[type, dict[str, Callable[[Any], Collection[Any]]]]] = {
    Disk: {"disks_of": lambda disk: (disk.node,)},
    Volume: {
        "attached_on": lambda v: (v.attachment.head,) if v.attachment else (),
        "standby_for": attrgetter("standby"),
        "standby_legs": standby_legs,
        "service_paths": lambda v: (
            (v.serving.mount_point(v.name),)
            if v.serving and (v.serving.units or v.serving.path)
            else ()
        ),
        "requiring": lambda v: (requirements_of(v),) if v.standby or v.uses else (),
        "used_on": lambda v: v.uses and [use.node for use in v.uses],
        "store_parts": lambda v: (v.serving.store.store,) if v.serving and v.serving.store else (),
        "followers": lambda v: (v.follows,) if v.follows and not v.is_spare else (),
        "splits": lambda v: (v.split_from,) if v.split_from else (),
        "tagged": _tags,
        "crowded": lambda v: [(n, v.disk_class, v.sector_bytes)] if (n := v.crowded_racks) else (),
    },
}
"""The sets of IDs by key, each with the keys of a record. Unused keys are removed."""
_COPIED: Final = {
    "on_disk",
    "used_bytes",
    "kept",
    "shapes",
    "transports",
    *_GROUPS[Disk],
    *_GROUPS[Volume],
} - {"tagged"}


class Indexes:
    """Indexes of disks, extents and volumes. The values are immutable, so a copy is cheap.

    `on_disk` holds the sorted extents of each disk and `used_bytes` their total length. `in_work`
    holds the extents that are being prepared or deleted, `disks_of` the disks of each node, and
    `online`, `hung`, `reverted` and `slow_flush` the disks with these properties. `kept` holds each
    volume's released extents that are not being deleted yet.

    `attached_on` holds the volumes of each head, `standby_for` the volumes for which each head is a
    standby, `named` the volumes by name, and `scheduled` those with a snapshot schedule or backups.
    `used_on` holds the shared volumes that each host uses, and `splits` the volumes by
    `split_from`. `standby_legs` holds the volumes by the result of that function.
    `requiring` groups the volumes that can fail over, and `followers` the volumes by `follows`.
    `service_paths` has the mount points of the volumes with units or a path of their own.
    `store_parts` holds the volumes of each object store, and `auto_legs` those with that setting.
    `outside_class` holds the volumes with legs on disks of another class, and `crowded` those with
    `crowded_racks`, by that number, class and sector size.
    `lost_standby`, `missing_followers`, `needs_sources` and `failback` hold the volumes with that
    attribute, `served` those with services, and `away` those that have left their home.
    `tagged` holds the volumes by label, label key, identity, and `@NAME` of each manual snapshot.
    `single` counts the volumes with one copy, and `deletions` the deleted extents. `shapes` counts
    the volumes by layout and number of legs, and `volume_bytes` adds up their sizes.
    """

    online: frozenset[DiskId]
    hung: frozenset[DiskId]
    reverted: frozenset[DiskId]
    slow_flush: frozenset[DiskId]
    scheduled: frozenset[VolumeId]
    auto_legs: frozenset[VolumeId]
    outside_class: frozenset[VolumeId]
    lost_standby: frozenset[VolumeId]
    missing_followers: frozenset[VolumeId]
    needs_sources: frozenset[VolumeId]
    served: frozenset[VolumeId]
    away: frozenset[VolumeId]
    failback: frozenset[VolumeId]
    crowded: dict[tuple[int, str, int], frozenset[VolumeId]]
    disks_of: dict[NodeId, frozenset[DiskId]]
    attached_on: dict[NodeId, frozenset[VolumeId]]
    standby_for: dict[NodeId, frozenset[VolumeId]]
    standby_legs: dict[ExtentId, frozenset[VolumeId]]
    service_paths: dict[str, frozenset[VolumeId]]
    requiring: dict[Requirements, frozenset[VolumeId]]
    used_on: dict[NodeId, frozenset[VolumeId]]
    store_parts: dict[VolumeId, frozenset[VolumeId]]
    followers: dict[VolumeId, frozenset[VolumeId]]
    splits: dict[VolumeId, frozenset[VolumeId]]
    tagged: dict[str, frozenset[VolumeId]]

    def __init__(
        self,
        disks: Collection[Disk] = (),
        extents: Iterable[Extent] = (),
        volumes: Collection[Volume] = (),
    ) -> None:
        self._index_extents(extents)
        self._index(Disk, disks)
        self._index(Volume, volumes)
        self.named = {volume.name: volume.id for volume in volumes}
        self.single = self.without_backup = self.volume_bytes = self.deletions = 0
        self.transports: Counter[Transport] = Counter()
        self.shapes: Counter[tuple[Layout, int]] = Counter()
        for volume in volumes:
            self._count(volume, 1)
        self._names: list[str] | None = None
        self._numbers: set[int] = set()

    def _index_extents(self, extents: Iterable[Extent]) -> None:
        on_disk: dict[DiskId, list[ExtentId]] = defaultdict(list)
        used_bytes: dict[DiskId, int] = defaultdict(int)
        in_work = set()
        self.kept: dict[VolumeId, frozenset[ExtentId]] = {}
        ready = ExtentState.READY
        for extent in extents:
            disk = extent.disk
            on_disk[disk].append(extent.id)
            used_bytes[disk] += extent.length_bytes
            if extent.kept_at:
                _toggle(self.kept, [extent.volume], extent.id)
            elif extent.state is not ready:
                in_work.add(extent.id)
        self.on_disk = {disk: tuple(sorted(found)) for disk, found in on_disk.items()}
        self.used_bytes, self.in_work = dict(used_bytes), frozenset(in_work)

    def _index(self, kind: type, records: Collection[Disk | Volume]) -> None:
        for name, is_member in _SETS[kind].items():
            setattr(self, name, frozenset(each.id for each in filter(is_member, records)))
        for name, keys_of in _GROUPS[kind].items():
            groups = defaultdict(list)
            for record in records:
                for key in keys_of(record):
                    groups[key].append(record.id)
            setattr(self, name, {key: frozenset(ids) for key, ids in groups.items()})

    def copy(self) -> "Indexes":
        """Returns a copy that can be changed with `follow`."""
        made = copy(self)
        for name in _COPIED:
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
        record = old or new
        if isinstance(record, Extent):
            self._follow_extent(record, new)
            for each in (old, new):
                if isinstance(each, Extent) and each.kept_at:
                    _toggle(self.kept, [each.volume], each.id)
        elif isinstance(record, Disk | Volume):
            for name, is_member in _SETS[type(record)].items():
                setattr(self, name, _with(getattr(self, name), record.id, new and is_member(new)))
            for name, keys_of in _GROUPS[type(record)].items():
                before, after = keys_of(old) if old else (), keys_of(new) if new else ()
                if before != after:
                    _toggle(getattr(self, name), set(before) ^ set(after), record.id)
            self._follow_name(old, new)
            self._count(new, 1)
            self._count(old, -1)

    def _count(self, volume: Record | None, sign: int) -> None:
        if isinstance(volume, Volume):
            self.single += sign * (volume.copies == 1)
            if not (volume.origin or volume.deleting or volume.replaces):
                self.without_backup += sign * (not any(p.last_backup for p in volume.backups))
            self.volume_bytes += sign * volume.usable_bytes
            self.transports[volume.transport] += sign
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
            if not self.on_disk[extent.disk]:  # each clone has a pseudo disk of its own
                del self.on_disk[extent.disk], self.used_bytes[extent.disk]
        elif not is_there:
            self.on_disk[extent.disk] = (*there[:place], extent.id, *there[place:])
            self._use(extent, extent.length_bytes)
        if isinstance(new, Extent) and new.state is not ExtentState.READY and not new.kept_at:
            self.in_work |= {extent.id}
        elif extent.id in self.in_work:
            self.in_work -= {extent.id}


def _with[T](members: frozenset[T], member: T, is_wanted: object) -> frozenset[T]:
    return members if bool(is_wanted) == (member in members) else _toggled(members, member)


def _toggled[T](members: frozenset[T], member: T) -> frozenset[T]:
    """Faster than `^`, which may insert the members one by one."""
    return members - {member} if member in members else members | {member}


def _toggle[K, T](index: dict[K, frozenset[T]], keys: Iterable[K], member: T) -> None:
    """Adds the member to the groups that lack it, and removes it from the others."""
    for key in keys:
        index[key] = _toggled(index.get(key, frozenset()), member)
        if not index[key]:
            del index[key]
