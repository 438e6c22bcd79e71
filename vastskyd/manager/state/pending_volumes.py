"""Tracks the volumes that the rules must examine: those that changed or are not at rest.

The duration of a pass then depends on the work to do, not on the number of volumes. The pending set
may be too large, which costs time, but is never too small.
"""

from collections.abc import Callable, Collection, Container, Iterable, Iterator
from itertools import chain, filterfalse, islice

from vastskyd.manager.state.cluster_state import Change, ClusterState, Transaction
from vastskyd.manager.state.groups.members import members_of
from vastskyd.manager.state.node_status import NodeStatus, is_exported_as_assumed, is_in_full_use
from vastskyd.manager.state.tables.layered_table import LayeredTable
from vastskyd.model.changes import changed_keys
from vastskyd.model.cluster.backups import BackupTask
from vastskyd.model.cluster.disks import Disk, Extent
from vastskyd.model.cluster.records import Cluster, Node, Volume
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import Record
from vastskyd.model.state.reported_state import ExtentCondition

# Requests wait during a pass. The rules take about 0.1 s for _VOLUMES_AT_ONCE volumes, and checking
# that _RESTING_AT_ONCE others are at rest takes half of that.
_VOLUMES_AT_ONCE = 500
_RESTING_AT_ONCE = 5000
_SPECS_AT_ONCE = 1000
_NODES_AT_ONCE = 20
_SHOWN_MAX = 1000


RestOf = Callable[[Volume], int | None]
"""Returns None if a volume needs attention.

Otherwise the volume is at rest as far as is known, and the result is the number of hosts whose
first report is still expected.
"""


class News:
    """The volumes and nodes that have changed.

    With `everything`, the rules examine all volumes in one pass, which suits only a small cluster.
    """

    def __init__(self) -> None:
        self.everything = True
        self.volumes: dict[VolumeId, None] = {}  # a dict, because it keeps the order
        self.nodes: set[NodeId] = set()

    def clear(self) -> None:
        self.everything = False
        self.volumes = {}
        self.nodes = set()


class Unsent:
    """Changes that desired states do not reflect yet: changed `records`, and the `volumes` and
    `nodes` whose reported state has changed.
    """

    def __init__(self, *, everything: bool = False) -> None:
        self.everything = everything
        self.records: list[Change] = []
        self.volumes: dict[VolumeId, None] = {}
        self.nodes: dict[NodeId, None] = {}


class PendingVolumes:
    """The volumes that need attention. `news` holds the changes since the last pass.

    If very many volumes have changed, each pass examines a batch and the rest stay in `waiting`.
    `unreported` maps volumes that lack only hosts' first reports to the number of missing reports:
    no rule has to examine them, but `status` shows them. Neither do the rules examine `parked`
    volumes, which are not at rest but wait for a report (rules/scope.py).
    """

    def __init__(self) -> None:
        self.news = News()
        self.waiting: dict[VolumeId, None] = {}
        self.unreported: dict[VolumeId, int] = {}
        self._unsent = Unsent(everything=True)
        self._not_at_rest: dict[VolumeId, None] = {}
        self._unparked: dict[VolumeId, None] = {}
        self.parked: set[VolumeId] = set()

    def park(self, volume: VolumeId) -> None:
        """Its desired state is compared once more, because patches omit it from now on."""
        self._unsent.volumes[volume] = None
        self.parked.add(volume)
        del self._unparked[volume]

    def unpark(self, volumes: Collection[VolumeId]) -> None:
        if not self.parked.isdisjoint(volumes):
            self.parked = self.parked.difference(volumes)
            self._list_unparked()

    def unpark_all(self) -> None:
        """Their desired states are compared as well, because those depend on the same facts."""
        self.add_unsent(filter(self.parked.__contains__, self._not_at_rest))
        self.unpark(self.parked)

    def _list_unparked(self) -> None:
        self._unparked = dict.fromkeys(filterfalse(self.parked.__contains__, self._not_at_rest))

    def in_progress(self) -> Collection[VolumeId]:
        """Returns the volumes that the last pass has left neither at rest nor parked."""
        return self._unparked

    def skipped(self) -> set[VolumeId]:
        """Returns the parked volumes that have not changed since the pass began."""
        return self.parked.difference(self.news.volumes)

    def begin_pass(
        self,
        records: ClusterState,
        rest_of: RestOf,
        in_work: Container[VolumeId] = (),
    ) -> None:
        """Chooses the changed volumes that this pass examines.

        Volumes that are still at rest are skipped, unless they are in `in_work`.
        """
        self.waiting |= self.news.volumes
        self.unpark(self.waiting)
        chosen: dict[VolumeId, None] = {}
        self.news.volumes = chosen
        tested = list(islice(self.waiting, _RESTING_AT_ONCE))
        for volume_id in tested:
            if len(chosen) >= _VOLUMES_AT_ONCE:
                break
            del self.waiting[volume_id]
            volume = records.volumes.get(volume_id)
            missing = None
            if (
                volume is not None
                and volume_id not in self._not_at_rest
                and volume_id not in in_work
            ):
                missing = rest_of(volume)
            self.unreported.pop(volume_id, None)
            if missing is None:
                chosen[volume_id] = None
            elif missing:
                self.unreported[volume_id] = missing

    def add_all(self, records: ClusterState) -> None:
        """Queues all volumes and nodes, to be examined in batches."""
        self.news.everything = False
        self.news.nodes = set(records.nodes)
        self.waiting = dict.fromkeys(records.volumes)

    def resend_all(self) -> None:
        """Marks the desired states of all nodes for resending."""
        self._unsent.everything = True

    def add(self, volumes: Iterable[VolumeId], nodes: Iterable[NodeId] = ()) -> None:
        if not self.news.everything:
            self.news.volumes.update(dict.fromkeys(volumes))
            self.news.nodes.update(nodes)

    def add_node(self, records: ClusterState, node: NodeId) -> None:
        """Adds the node, and the volumes that have a leg there or are attached there."""
        if not self.news.everything:
            volumes = tuple(_volumes_of(records, node))
            self.add(volumes, [node])
            self.add_unsent(volumes)  # heads are told which legs to expect

    def add_session(self, records: ClusterState, node: NodeId, *, is_seen: bool) -> None:
        """Adds what a new or lost session affects. Volumes at rest wait for the first report."""
        if is_seen:
            self.add_node(records, node)
        else:
            self.add_unsent(self._not_at_rest)

    def add_report(
        self, records: ClusterState, node: NodeId, before: NodeStatus, after: NodeStatus
    ) -> None:
        """Adds the node, and the volumes whose reported state has changed."""
        if any(s.report is not None and s.report.storage.candidates for s in (before, after)):
            self._unsent.nodes[node] = None
        has_all = before.fresh is after.fresh
        changed = changed_keys(before.uses, after.uses) if has_all else after.uses
        self.add(volume for volume, _ in changed)
        if not before.seen:
            self.add(sorted(records.indexes.used_on.get(node, ())))
            self._add_first_report(records, node, after)
            return
        if after.fresh and not before.fresh:
            self.add_unsent(_volumes_of(records, node))  # its legs are no longer expected
        volumes = dict.fromkeys(changed_keys(before.volumes, after.volumes))
        # The desired state of a volume at rest does not depend on its head's report.
        self._unsent.volumes |= {volume: None for volume in volumes if volume in self._not_at_rest}
        extents = (records.extents.get(e) for e in changed_keys(before.extents, after.extents))
        on_disks = dict.fromkeys(extent.volume for extent in extents if extent is not None)
        self._unsent.volumes |= on_disks
        self.add(volumes | on_disks, [node])

    def _add_first_report(self, records: ClusterState, node: NodeId, status: NodeStatus) -> None:
        """Adds the volumes for which the host's first report contradicts what was assumed.

        A volume that lacked only this report is now at rest.
        """
        confirmed: dict[VolumeId, bool] = {}
        ready = ExtentCondition.READY
        statuses, volumes = status.extents, records.volumes
        for disk in records.indexes.disks_of.get(node, ()):
            for extent_id in records.indexes.on_disk.get(disk, ()):
                volume = records.extents[extent_id].volume
                if volume not in self.unreported or volume not in volumes:
                    confirmed[volume] = False
                    continue
                found = statuses.get(extent_id)
                is_ready = found is not None and found.condition is ready
                confirmed[volume] = is_ready and confirmed.get(volume, True)
                if not is_exported_as_assumed(volumes[volume], found):
                    self._unsent.volumes[volume] = None
        for volume in records.indexes.attached_on.get(node, ()):
            if volume in confirmed:
                self._unsent.volumes[volume] = None  # its leg on the head is no longer expected
            in_use = is_in_full_use(volumes[volume], status.volumes.get(volume))
            confirmed[volume] = in_use and volume in self.unreported and confirmed.get(volume, True)
            if volumes[volume].pool is not None or (
                in_use and status.volumes[volume].has_bad_sectors
            ):
                self.add([volume])  # nothing was assumed about its pool's steps and free space
            confirmed |= dict.fromkeys(_clones_of(volumes[volume]), False)
        for volume, is_confirmed in confirmed.items():
            if not is_confirmed:
                self.add([volume])
                self._unsent.volumes[volume] = None
            elif self.unreported[volume] > 1:
                self.unreported[volume] -= 1
            else:
                del self.unreported[volume]
        self.add(status.volumes.keys() - confirmed.keys(), [node])

    def postpone(self, volume: VolumeId) -> None:
        """Defers the volume's remaining work to the next pass, which follows immediately."""
        self.waiting[volume] = None

    def add_unsent(self, volumes: Iterable[VolumeId]) -> None:
        """Marks the desired states of the volumes' heads as possibly outdated."""
        self._unsent.volumes |= dict.fromkeys(volumes)

    def take_unsent(self) -> Unsent:
        """Removes and returns the unsent changes.

        Reported changes are returned in batches if they concern very many volumes or nodes.
        """
        taken, self._unsent = self._unsent, Unsent()
        if not taken.everything:
            self._unsent.volumes, self._unsent.nodes = taken.volumes, taken.nodes
            taken.volumes = _take_first(taken.volumes, _SPECS_AT_ONCE)
            taken.nodes = _take_first(taken.nodes, _NODES_AT_ONCE)
        return taken

    @property
    def has_unsent(self) -> bool:
        """Whether desired states do not yet reflect all reported changes."""
        return bool(self._unsent.volumes or self._unsent.nodes)

    def take(self, records: Transaction) -> list[Volume]:
        """Returns the volumes for this pass, including any changed by the transaction."""
        if records.touched:
            self.follow(records)
        return self._take(records, self._unparked | self.news.volumes)

    def take_all(self, records: Transaction) -> list[Volume]:
        """Returns the volumes that may not be at rest, including those outside this pass.

        If there are very many, as after a start, the list is truncated and `omitted_count` counts
        the rest.
        """
        self.follow(records)
        others = dict.fromkeys(islice(chain(self.waiting, self.unreported), _SHOWN_MAX))
        return self._take(records, self._not_at_rest | self.news.volumes | others)

    @property
    def omitted_count(self) -> int:
        """Returns how many possibly pending volumes `take_all` omits."""
        return max(0, len(self.waiting) + len(self.unreported) - _SHOWN_MAX)

    def _take(self, records: Transaction, pending: Iterable[VolumeId]) -> list[Volume]:
        if self.news.everything:
            return list(records.volumes.values())
        if isinstance(records.volumes, LayeredTable):
            return records.volumes.present(pending)
        return list(filter(None, map(records.volumes.get, pending)))

    def follow(self, records: Transaction) -> None:
        """Adds the volumes whose records, or disks, the transaction has changed."""
        changes = records.take_touched()
        self._unsent.records += changes
        for change in changes:
            if _may_concern_volumes(*change):
                for record in change:
                    if record is not None:
                        self._follow(records, record)

    def _follow(self, records: ClusterState, changed: Record) -> None:
        if self.parked and isinstance(changed, Disk | Node | Cluster):
            self.unpark_all()
        match changed:
            case Volume():
                self.add([changed.id, *(each.id for each in members_of(records, changed))])
            case BackupTask() if changed.volume:
                self.add([changed.volume])
            case Extent():
                self.add([changed.volume])
            case Disk():
                self.add((e.volume for e in records.extents_on(changed.id)), [changed.node])
            case Node():
                self.add_node(records, changed.id)
            case Cluster() if not self.news.everything:
                self.add_all(records)

    def settle(self, records: Transaction, rest_of: RestOf) -> list[Volume]:
        """Ends a pass: clears the changes and drops the volumes that are now at rest. Returns the
        other volumes that it has examined."""
        looked_at = self.take(records)
        self.parked = self.parked.difference(self.news.volumes)
        for volume_id in self.news.volumes:  # including deleted volumes
            self.unreported.pop(volume_id, None)
        restless = {}
        for volume in looked_at:
            missing = rest_of(volume)
            if missing is None:
                restless[volume.id] = volume
            elif missing:
                self.unreported[volume.id] = missing
        in_order, kept = chain(self._not_at_rest, restless), self.parked.union(restless)
        self._not_at_rest = dict.fromkeys(filter(kept.__contains__, in_order))
        self._list_unparked()
        self.news.clear()
        return list(restless.values())


def _may_concern_volumes(old: Record | None, new: Record | None) -> bool:
    """Returns False for a disk change that cannot affect a volume at rest."""
    if not isinstance(old, Disk) or not isinstance(new, Disk):
        return True
    before, after = ((d.state, d.node, d.sector_bytes, d.drive, d.file) for d in (old, new))
    return before != after or old.disk_class != new.disk_class or old.hung != new.hung


def _volumes_of(records: ClusterState, node: NodeId) -> Iterator[VolumeId]:
    for volume in sorted(records.indexes.attached_on.get(node, ())):
        yield volume
        yield from _clones_of(records.volumes[volume])
    yield from sorted(records.indexes.used_on.get(node, ()))
    for disk in records.disks_of(node):
        for extent in records.extents_on(disk.id):
            yield extent.volume


def _clones_of(volume: Volume) -> list[VolumeId]:
    """Returns the clones that are being copied. They have a leg on the volume's head."""
    return [each.clone for each in volume.pool.clones] if volume.pool else []


def _take_first[K](items: dict[K, None], number: int) -> dict[K, None]:
    taken = dict.fromkeys(islice(items, number))
    for item in taken:
        del items[item]
    return taken
