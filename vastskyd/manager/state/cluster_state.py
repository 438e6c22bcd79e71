"""Holds the manager's records in memory, and collects a transaction's changes for the store."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, fields
from functools import cached_property
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any

import msgspec

from vastskyd.manager.state.tables.decoding import SharedIds, decode
from vastskyd.manager.state.tables.indexes import Indexes
from vastskyd.manager.state.tables.layered_table import LayeredTable
from vastskyd.model.clone_sources import source_disk, source_volume
from vastskyd.model.cluster.backups import BackupTarget, BackupTask
from vastskyd.model.cluster.disks import Disk, DiskState, Extent
from vastskyd.model.cluster.events import Event
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.manager_records import (
    Candidate,
    Generation,
    JoinSecret,
    KeptCa,
    MinimumLevel,
    Remembered,
    Retired,
)
from vastskyd.model.cluster.pairs import Pair
from vastskyd.model.cluster.records import AttachmentState, Cluster, Leg, Node, Segment, Volume
from vastskyd.model.cluster.transitions import check_transition
from vastskyd.model.cluster.volume_settings import with_settings_revision
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, NotFoundError
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, JobId, NodeId, VolumeId
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.record import Record

NO_CLUSTER = (
    "create a cluster with `vastskyctl cluster init --single`, or join one with `vastskyctl join "
    "TOKEN`; `vastskyctl cluster token` on one of its hosts prints a token"
)

_IN_USE = (AttachmentState.ATTACHING, AttachmentState.ATTACHED)

EVENTS_MAX = 1000
JOBS_MAX = 500


@dataclass
class ClusterState:
    """One table for each kind of record, by id. It is changed through a Transaction only."""

    cluster: dict[ClusterId, Cluster] = field(default_factory=dict)
    generation: dict[str, Generation] = field(default_factory=dict)
    nodes: dict[NodeId, Node] = field(default_factory=dict)
    disks: dict[DiskId, Disk] = field(default_factory=dict)
    extents: dict[ExtentId, Extent] = field(default_factory=dict)
    volumes: dict[VolumeId, Volume] = field(default_factory=dict)
    jobs: dict[JobId, Job] = field(default_factory=dict)
    secrets: dict[str, JoinSecret] = field(default_factory=dict)
    events: dict[int, Event] = field(default_factory=dict)
    remembered: dict[str, Remembered] = field(default_factory=dict)
    retired: dict[DiskId, Retired] = field(default_factory=dict)
    candidates: dict[str, Candidate] = field(default_factory=dict)
    authority: dict[str, KeptCa] = field(default_factory=dict)
    backup_targets: dict[str, BackupTarget] = field(default_factory=dict)
    backup_tasks: dict[JobId, BackupTask] = field(default_factory=dict)
    pair: dict[str, Pair] = field(default_factory=dict)
    minimum_level: dict[str, MinimumLevel] = field(default_factory=dict)

    @cached_property
    def indexes(self) -> Indexes:
        return Indexes(self.disks.values(), self.extents.values(), self.volumes.values())

    @property
    def term(self) -> int | None:
        """The generation of the manager that has last led with these records."""
        return next((each.number for each in self.generation.values()), None)

    def the_cluster(self) -> Cluster:
        for cluster in self.cluster.values():
            return cluster
        raise NotFoundError("this host belongs to no cluster", hint=NO_CLUSTER)

    def the_pair(self) -> Pair:
        """Returns the pair's record, or one without fence devices."""
        return self.pair.get("pair") or Pair()

    def node(self, name: str) -> Node:
        node = self.nodes.get(NodeId(name))
        if node is None:
            raise NotFoundError(
                f"there is no node {name}", hint="`vastskyctl node list` shows the cluster's nodes"
            )
        return node

    def volume(self, name_or_id: str) -> Volume:
        if (found := self.find_volume(name_or_id)) is None:
            raise NotFoundError(
                f"there is no volume {name_or_id}",
                hint="`vastskyctl volume list` shows the cluster's volumes",
            )
        return found

    def job(self, job_id: JobId) -> Job:
        if (job := self.jobs.get(job_id)) is None:
            hint = "`vastskyctl job list` shows the recent jobs"
            raise NotFoundError(f"there is no job {job_id}", hint=hint)
        return job

    def find_volume(self, name_or_id: str) -> Volume | None:
        return self.volumes.get(VolumeId(name_or_id)) or self.volume_named(name_or_id)

    def volume_named(self, name: str) -> Volume | None:
        volume = self.indexes.named.get(name)
        return None if volume is None else self.volumes.get(volume)

    def disks_of(self, node: NodeId) -> list[Disk]:
        """Returns the node's disks, in the order of their ids."""
        return [self.disks[disk] for disk in sorted(self.indexes.disks_of.get(node, ()))]

    def extents_on(self, disk: DiskId) -> list[Extent]:
        """Returns the extents on the disk, in the order of their ids."""
        return [self.extents[extent] for extent in self.indexes.on_disk.get(disk, ())]

    def legs_on(self, disk: DiskId) -> Iterator[tuple[Volume, Segment, Leg]]:
        found = (self.leg_of(extent) for extent in self.extents_on(disk))
        yield from (leg for leg in found if leg is not None)

    def partners(self, disk: DiskId) -> Counter[DiskId]:
        """Returns how many segments each other disk has in common with this one."""
        found: Counter[DiskId] = Counter()
        for _, segment, leg in self.legs_on(disk):
            others = (self.disk_of(each.extent) for each in segment.legs if each is not leg)
            found.update(other.id for other in others if other is not None)
        return found

    def leg_of(self, extent: Extent) -> tuple[Volume, Segment, Leg] | None:
        volume = self.volumes.get(extent.volume)
        if volume is None:
            return None
        segments = volume.all_segments() if volume.growing else volume.segments
        if extent.segment < len(segments):
            segment = segments[extent.segment]
        elif journal := next((s for s in volume.journals if s.index == extent.segment), None):
            segment = journal
        else:
            return None
        for leg in segment.all_legs():
            if leg.extent == extent.id:
                return volume, segment, leg
        return None

    def legs(self) -> Iterator[tuple[Volume, Segment, Leg]]:
        for volume in self.volumes.values():
            for segment in volume.active_segments():
                for leg in segment.legs:
                    yield volume, segment, leg

    def disk_of(self, extent: ExtentId) -> Disk | None:
        """Returns the disk that holds the extent, or None if either is no longer known."""
        if (record := self.extents.get(extent)) is None:
            return None
        return self.disks.get(record.disk) or self.disk_or_pool(record.disk)

    def disk_or_pool(self, disk: DiskId) -> Disk | None:
        """Returns the disk, or None if it is no longer known.

        While a clone is being copied, its source's thin pool acts as the disk of its extents
        (model/clone_sources.py). That pseudo disk is on the source's head; no host reports it while
        the source is detached.
        """
        source = source_volume(disk)
        if source is None:
            return self.disks.get(disk)
        volume = self.volumes.get(source)
        if volume is None:
            return None
        on = volume.attachment
        return Disk(
            id=disk,
            node=self.the_cluster().manager if on is None else on.head,
            path=volume_device(volume.name),
            serial="",
            size_bytes=0,
            area_start_bytes=0,
            area_end_bytes=0,
            state=DiskState.ONLINE,
            sector_bytes=volume.sector_bytes,
        )

    def pools_on(self, head: NodeId) -> list[Disk]:
        """Returns the pseudo disks of the clones that are being copied from this head's volumes."""
        found = [self.volumes[each] for each in sorted(self.indexes.attached_on.get(head, ()))]
        disks = [
            self.disk_or_pool(source_disk(volume.id, each.device))
            for volume in found
            if volume.pool is not None
            and volume.attachment is not None
            and volume.attachment.state in _IN_USE
            for each in volume.pool.clones
        ]
        return [disk for disk in disks if disk is not None]


_ID = attrgetter("id")
# The table and the key of each type of record. The tables' names are the kinds in the database,
# which are part of its format and never change.
_KINDS: dict[type[Record], tuple[str, Callable[[Any], str | int]]] = {
    Cluster: ("cluster", _ID),
    Generation: ("generation", lambda _: "manager"),
    Node: ("nodes", _ID),
    Disk: ("disks", _ID),
    Extent: ("extents", _ID),
    Volume: ("volumes", _ID),
    Job: ("jobs", _ID),
    JoinSecret: ("secrets", attrgetter("digest")),
    Event: ("events", attrgetter("number")),
    Remembered: ("remembered", attrgetter("key")),
    Retired: ("retired", attrgetter("disk")),
    Candidate: ("candidates", attrgetter("key")),
    KeptCa: ("authority", lambda _: "ca"),
    BackupTarget: ("backup_targets", attrgetter("name")),
    BackupTask: ("backup_tasks", _ID),
    Pair: ("pair", lambda _: "pair"),
    MinimumLevel: ("minimum_level", lambda _: "level"),
}
_BY_KIND = {kind: (record_type, key) for record_type, (kind, key) in _KINDS.items()}


Change = tuple[Record | None, Record | None]
"""A record before and after it was changed. One of them is None if it was added or deleted."""

# The records on which the desired states of nodes depend.
_TOUCHED = (Cluster, Node, Disk, Extent, Volume, Candidate, Retired, BackupTask)

_TABLES_OF = attrgetter(*(table.name for table in fields(ClusterState)))
_LARGE = frozenset({"extents", "volumes"})


class Transaction(ClusterState):
    """A mutable view of a state that leaves its base unchanged. `puts` and `deletes` return the
    changes to commit.

    Tables are shared with the base and copied on first write. Changes to large tables are kept in
    an overlay, which is merged into the base on commit.
    """

    def __init__(self, base: ClusterState) -> None:
        super().__init__(*_TABLES_OF(base))
        self.indexes = base.indexes
        self._copied: set[str] = set()
        self._changes: dict[tuple[str, str], Record | None] = {}
        self._originals: dict[tuple[str, str], Record | None] = {}
        self.touched: list[Change] = []

    def put(self, record: Record) -> None:
        kind, key = _place(record)
        old = getattr(self, kind).get(key)
        if isinstance(record, Volume) and old is not None:
            record = with_settings_revision(old, record)
        if old == record:
            return
        if old is not None:
            _check_change(old, record)
        self._table(kind)[key] = record
        self._changes[kind, str(key)] = record
        self._originals.setdefault((kind, str(key)), old)
        self._follow(old, record)

    def update[R: Record](self, record: R, **changes: object) -> R:
        """Stores and returns the record with these changes."""
        self.put(changed := msgspec.structs.replace(record, **changes))
        return changed

    def delete(self, record: Record) -> None:
        kind, key = _place(record)
        old = getattr(self, kind).get(key)
        if old is not None:
            del self._table(kind)[key]
            self._changes[kind, str(key)] = None
            self._follow(old, None)

    def _table(self, name: str) -> dict[str | int, Record]:
        """Returns the table for writing."""
        if name not in self._copied:
            self._copied.add(name)
            kind = LayeredTable if name in _LARGE else dict
            setattr(self, name, kind(getattr(self, name)))
        table: dict[str | int, Record] = getattr(self, name)
        return table

    def _follow(self, old: Record | None, new: Record | None) -> None:
        changed = new or old
        if isinstance(changed, Disk | Extent | Volume):
            if "indexes" not in self._copied:
                self._copied.add("indexes")
                self.indexes = self.indexes.copy()
            self.indexes.follow(old, new)
        if isinstance(changed, _TOUCHED):
            self.touched.append((old, new))

    def take_touched(self) -> list[Change]:
        """Returns the changes since the last call to records that affect desired states."""
        touched, self.touched = self.touched, []
        return touched

    @property
    def changed(self) -> bool:
        return bool(self._changes)

    def updates(self) -> list[tuple[Record, Record]]:
        """Returns the original and the present version of each record that was modified."""
        pairs = ((old, self._changes[where]) for where, old in self._originals.items())
        return [(old, new) for old, new in pairs if old is not None and new is not None]

    def changed_kinds(self) -> set[str]:
        return {kind for kind, _ in self._changes}

    def changed_keys(self, kind: str) -> list[str]:
        return [key for each, key in self._changes if each == kind]

    def puts(self) -> tuple[tuple[str, str, bytes], ...]:
        return tuple(
            (kind, key, msgspec.msgpack.encode(record))
            for (kind, key), record in self._changes.items()
            if record is not None
        )

    def deletes(self) -> tuple[tuple[str, str], ...]:
        return tuple(where for where, record in self._changes.items() if record is None)

    def mark_committed(self) -> None:
        """Clears the changes, which are now durable.

        Later transactions may share the same tables.
        """
        for name in _LARGE & self._copied:
            table: LayeredTable[Any, Any] = getattr(self, name)
            setattr(self, name, table.merge())
        self.indexes.mark_committed()
        self._changes.clear()
        self._originals.clear()
        self._copied.clear()


def _place(record: Record) -> tuple[str, str | int]:
    kind, key_of = _KINDS[type(record)]
    return kind, key_of(record)


def _check_change(old: Record, new: Record) -> None:
    match old, new:
        case Disk(), Disk():
            check_transition(f"disk {new.id}", old.state, new.state)
        case Extent(), Extent() if not old.kept_at:  # a forced attach can take a kept leg back
            check_transition(f"extent {new.id}", old.state, new.state)
        case Job(), Job():
            check_transition(f"job {new.id}", old.state, new.state)
        case Volume(), Volume():
            _check_volume(old, new)


def _check_volume(old: Volume, new: Volume) -> None:
    if old.attachment and new.attachment and old.epoch == new.epoch:
        check_transition(f"volume {new.name}", old.attachment.state, new.attachment.state)
    before = {leg.extent: leg.state for s in old.active_segments() for leg in s.legs}
    is_forcing = new.attachment is not None and new.attachment.is_forcing
    for segment in new.active_segments():
        for leg in segment.legs:
            is_accepted = is_forcing and segment.in_sync() == (leg.extent,)
            if leg.extent in before and not is_accepted:
                check_transition(f"leg {leg.extent}", before[leg.extent], leg.state)


def load(raw: Mapping[str, Mapping[str, bytes]]) -> ClusterState:
    """Decodes records given by kind and key. Raises DamagedError for an unreadable record."""
    for kind in raw:
        _check_kind(kind)
    return read(
        (kind, key, content) for kind, entries in raw.items() for key, content in entries.items()
    )


def read(rows: Iterable[tuple[str, str, bytes]]) -> ClusterState:
    """Decodes (kind, key, content) rows, which must be sorted by kind."""
    state = ClusterState()
    shared = SharedIds(state.disks, state.extents)
    for kind, some in groupby(rows, itemgetter(0)):
        _check_kind(kind)
        table, (record_type, key) = getattr(state, kind), _BY_KIND[kind]
        for records in decode(record_type, some):
            shared.use_in(records)
            table.update(zip(map(key, records), records, strict=True))
    _check_level(state)
    _read_enrol_jobs(state)
    return state


def salvage(rows: Iterable[tuple[str, str, bytes]]) -> ClusterState:
    """Decodes the records that can be read. They need not be consistent with each other."""
    state = ClusterState()
    for kind, _, content in rows:
        with suppress(KeyError, *DECODE_ERRORS):
            record_type, key = _BY_KIND[kind]
            record = msgspec.msgpack.decode(content, type=record_type)
            getattr(state, kind)[key(record)] = record
    return state


def _check_kind(kind: str) -> None:
    if kind not in _BY_KIND:
        raise DamagedError(f"the store holds records of an unknown kind, {kind}")


def _check_level(state: ClusterState) -> None:
    for each in state.minimum_level.values():
        if each.level > LEVEL:
            raise DamagedError(
                f"the cluster uses features of a later release, with protocol level {each.level}",
                hint="upgrade vastskyd on this host to the release of the other hosts",
            )


def _read_enrol_jobs(state: ClusterState) -> None:
    """Converts records of release 0.2.0, which stored enrolment options in the job's message."""
    for job in state.jobs.values():
        disk = state.disks.get(DiskId(job.subject))
        if job.kind is JobKind.ENROL and job.state is JobState.RUNNING and job.message and disk:
            wipe = job.message == "wipe"
            state.disks[disk.id] = msgspec.structs.replace(disk, wipe=wipe, automatic=not wipe)
            state.jobs[job.id] = msgspec.structs.replace(job, message="")
