"""Separates the histories in the inventories, so that a rebuild never chooses between two.

Revisions and epochs order the records of one history only. Each disk names the history that has
last used it, so the disks of each earlier history ("theirs") are compared with those of all later
ones ("ours"). A side can have acknowledged writes alone only if its in-sync set has no leg on the
other side's disks. If that is true of both, the volume has a split brain, and their extents become
a second volume. So do the legs on which a head has continued beside a forced attach.
"""

import hashlib
from collections.abc import Callable, Iterable

from msgspec.structs import replace

from vastskyd.manager.rebuild.access import unsealed
from vastskyd.manager.rebuild.attached_segments import CURRENT, is_wiping
from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedExtent, deletions_on
from vastskyd.manager.rebuild.split_clones import known_sources, on_split_source, uncopied
from vastskyd.manager.rebuild.unfenced_legs import has_continued, omitted_records
from vastskyd.manager.rules.attachment.forced_attaches import forced_attaches
from vastskyd.manager.state.leg_status import may_be_outdated
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.histories import ForcedAttach, split_id, split_suffix
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.records import LegState
from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord
from vastskyd.model.protocol.host_inventory import InventoriedHost, StackInventory
from vastskyd.model.state.desired_state import LegLocation

_NAME_LENGTH_MAX = 64

_Legs = dict[ExtentId, DiskId]


def separate_histories(source: RebuildInput) -> RebuildInput:
    """Returns the inventories with at most one history of each volume."""
    disks = (disk for host in source.hosts.values() for disk in host.descriptions.values())
    histories = {disk.disk: disk.history for disk in disks}
    # The cluster prevails over a recovery on a host that it has removed, even a later one.
    own = max((each.history.number for each in source.before.cluster.values()), default=0)
    strays = {n for disk, n in histories.items() if disk in source.before.retired and n > own}

    def rank(history: int) -> tuple[bool, int]:
        return history not in strays, history

    for history in sorted({*histories.values()}, key=rank, reverse=True)[1:]:
        source = _Comparison(source, history, rank).run()
    found = InventoryIndex.of(source.hosts) if forced_attaches(source.before) else None
    for forced in forced_attaches(source.before):
        if found and omitted_records(found, forced):
            source = _Comparison(source, forced.history, rank).run_for(forced)
    return source


def fork_of(
    source: RebuildInput, volume: VolumeId, found: tuple[LocatedExtent, ...]
) -> tuple[tuple[int, int], ...]:
    """Returns `Volume.forked`. If the volume was waiting before, only returned disks advance it."""
    forked = _forked(source, volume)

    def is_comparable(each: LocatedExtent) -> bool:
        disk = source.before.disks.get(each.disk)
        return each.record.segment not in forked or not disk or disk.state is DiskState.UNSEEN

    for index, revision in _forks(f.record for f in found if is_comparable(f)).items():
        forked[index] = max(revision, forked.get(index, 0))
    return tuple(sorted(forked.items()))


def _forked(source: RebuildInput, volume: VolumeId) -> dict[int, int]:
    known = source.before.volumes.get(volume)
    return dict(known.forked) if known and may_be_outdated(source.before, known) else {}


def _revisions(records: Iterable[ExtentRecord]) -> dict[int, int]:
    return dict(sorted((each.segment, each.set_revision) for each in records))


def _forks(records: Iterable[ExtentRecord]) -> dict[int, int]:
    """Returns each segment's last revision, not counting those that were issued while it waited."""
    return dict(sorted((r.segment, r.set_revision if r.fork is None else r.fork) for r in records))


def vacancy(extent: ExtentId) -> ExtentId:
    """Returns an id for the failed leg that remains when another volume takes the extent."""
    return ExtentId(hashlib.sha256(extent.encode()).hexdigest()[: len(extent)])


class _Comparison:
    def __init__(
        self, source: RebuildInput, history: int, rank: Callable[[int], tuple[bool, int]]
    ) -> None:
        self._source = source
        self._history = history
        self._found = InventoryIndex.of(source.hosts)
        unseen = [each for each in source.before.disks.values() if each.state is DiskState.UNSEEN]
        histories = {disk.id: disk.history for disk in unseen}
        histories |= {disk: each.description.history for disk, each in self._found.disks.items()}
        self._our_disks = {disk for disk, each in histories.items() if rank(each) > rank(history)}
        self._their_disks = {disk for disk in self._found.disks if histories[disk] == history}
        self._obsolete = {e for disk in unseen if disk.history == history for e in disk.obsolete}
        self._records = {extent: each.record for extent, each in self._found.extents.items()}
        # The volume that owns each leg of a volume with a split brain.
        self._owners: dict[ExtentId, VolumeId] = {}
        self._split: set[VolumeId] = set()
        self._fenced: set[VolumeId] = set()
        self._outdated: set[ExtentId] = set()
        self._overtaken = set(source.overtaken)
        # The volumes whose deletion by them, or by us, does not count, because the other side may
        # have written to them since.
        self._kept: set[VolumeId] = set()
        self._revived: set[VolumeId] = set()
        ours = [
            each.description for disk, each in self._found.disks.items() if disk in self._our_disks
        ]
        self._our_deletions = {volume for disk in ours for volume in deletions_on(disk)}

    def run(self) -> RebuildInput:
        volumes = self._found.volumes
        for volume in sorted(volumes, key=lambda each: (self._is_clone(each), each)):
            self._compare(volume, volumes[volume])
        self._split_off_successors()
        return self._result()

    def run_for(self, forced: ForcedAttach) -> RebuildInput:
        """Compares one volume, for which the unfenced disks are theirs and all others ours."""
        volume, known = forced.volume, self._source.before.volumes
        self._their_disks, self._obsolete = set(forced.disks), set()
        named = (leg.disk for f in self._found.volumes.get(volume, ()) for leg in f.record.legs)
        self._our_disks = {*named, *self._found.disks} - self._their_disks
        ours = (f.record for f in self._on(self._our_disks, volume))
        # Records from a backup may list disks that have been used again since.
        used = _in_sync_sets([each for each in ours if each.epoch >= forced.epoch])
        omitted = omitted_records(self._found, forced)
        theirs = [each for each in omitted if each.id not in used.get(each.segment, ())]
        hosts = self._source.hosts.values()
        members = {leg: each for host in hosts for leg, each in host.members.items()}
        if theirs and (self._is_split(volume, theirs) or has_continued(forced, theirs, members)):
            self._split_off(volume, theirs, self._their_sets(volume, theirs).values())
            heirs = (each.id for each in known.values() if each.repository == forced.repository)
            first = next(heirs, volume)
            for record in (self._records[each.id] for each in theirs):
                settings = replace(record.settings or VolumeSettings(), split_from=first)
                self._records[record.id] = replace(record, settings=settings)
        return self._result()

    def _result(self) -> RebuildInput:
        hosts = {node: self._host(host) for node, host in self._source.hosts.items()}
        return replace(self._source, hosts=hosts, overtaken=frozenset(self._overtaken))

    def _compare(self, volume: VolumeId, found: tuple[LocatedExtent, ...]) -> None:
        usable = [f for f in found if not is_wiping(f) and f.record.id not in self._obsolete]
        ours = [f.record for f in usable if f.disk in self._our_disks]
        theirs = [f.record for f in usable if f.disk in self._their_disks]
        our_sets, their_sets = _in_sync_sets(ours), self._their_sets(volume, theirs)
        # The segments that they, or we, can have written alone.
        without_us = {
            each.segment
            for each in theirs
            if each.initialised
            and each.id in their_sets[each.segment]
            and self._our_disks.isdisjoint(their_sets[each.segment].values())
        }
        without_them = {
            index
            for index, legs in our_sets.items()
            if self._their_disks.isdisjoint(legs.values())
            and legs.keys().isdisjoint(their_sets.get(index, ()))
        }
        sources = self._our_sources(volume)
        idle = {index for index, source in sources.items() if not self._has_served(source, volume)}
        without_them = (without_them | (sources.keys() & without_us)) - idle
        if without_them or self._has_parity_quorums(ours, our_sets):
            self._kept.add(volume)
        if not theirs:
            return
        diverged = without_us & without_them
        is_split = self._is_split(volume, theirs)
        if is_split or _can_both_write(ours, theirs, diverged) or self._has_grown(ours, without_us):
            self._split_off(volume, theirs, their_sets.values())
            return
        if volume in self._our_deletions and without_us.issuperset(their_sets):
            self._revived.add(volume)
        # The side without the parity quorums may have dropped legs, but acknowledged no write.
        self._outdate(theirs if self._has_parity_quorums(ours, our_sets) else ours, diverged)
        self._outdate(ours, idle & without_us)
        self._order(volume, ours, theirs, without_us, without_them)

    def _order(
        self,
        volume: VolumeId,
        ours: list[ExtentRecord],
        theirs: list[ExtentRecord],
        without_us: set[int],
        without_them: set[int],
    ) -> None:
        """Outdates the records of a side that has only waited for the other's later ones."""
        our_forks, their_forks = _forks(ours) | _forked(self._source, volume), _forks(theirs)
        # They have recovered too, and only waited with an older set.
        waited = {each.segment for each in theirs if each.fork == their_forks[each.segment]}
        behind = {index for index in waited if their_forks[index] < our_forks.get(index, 0)}
        self._outdate(theirs, behind - (without_us & without_them))
        if ours and _epoch(theirs) > _epoch(ours):
            # Our recovery raised the revisions of a volume that was still waiting for their legs.
            self._outdate(ours, without_us - without_them - behind)
        passed = _passed(our_forks, ours, theirs) - without_them
        self._outdate(ours, passed & without_us if volume in self._kept else passed)

    def _is_clone(self, volume: VolumeId) -> bool:
        legs = (leg for each in self._found.volumes[volume] for leg in each.record.legs)
        return any(source_volume(leg.disk) for leg in legs) or bool(self._our_sources(volume))

    def _our_sources(self, clone: VolumeId) -> dict[int, VolumeId]:
        """Returns the source of each uncopied segment. No disk records one that lacks space."""
        ours = [f.record for f in self._on(self._our_disks, clone)]
        recorded, known = _revisions(ours), known_sources(self._source.before, clone)
        return {index: known[index] for index in known.keys() - recorded} | uncopied(ours)

    def _our_clones(self, source: VolumeId) -> set[VolumeId]:
        pools = (f.record.pool for f in self._on(self._our_disks, source))
        return {each.clone for pool in pools if pool for each in pool.clones}

    def _has_served(self, source: VolumeId, clone: VolumeId) -> bool:
        """Returns whether our side of the source may have taken writes for the clone."""
        is_waiting = any(f.record.fork is not None for f in self._on(self._our_disks, source))
        return clone in self._our_clones(source) and (source in self._kept or not is_waiting)

    def _is_split(self, volume: VolumeId, theirs: list[ExtentRecord]) -> bool:
        """Returns whether its second volume exists, or is listed by that of its source."""
        other = split_id(volume, self._history)
        pools = (each.pool for each in self._records.values()) if uncopied(theirs) else ()
        clones = (each.clone for pool in pools if pool for each in pool.clones)
        return other in self._found.volumes or other in clones

    def _has_grown(self, ours: list[ExtentRecord], without_us: set[int]) -> bool:
        """Returns whether they have added a segment to a volume that we run alone. The disks that
        show the split brain in its other segments may return later."""
        count, sets = max((each.segments for each in ours), default=0), _in_sync_sets(ours)
        if any(each.volume_layout for each in ours):  # they cannot have the parity quorums too
            return False
        is_ours = all(self._our_disks.issuperset(legs.values()) for legs in sets.values())
        return is_ours and 0 < count == len(sets) and any(index >= count for index in without_us)

    def _has_parity_quorums(self, ours: list[ExtentRecord], sets: dict[int, _Legs]) -> bool:
        needed = {each.segment: each.parity.data_legs for each in ours if each.parity}
        return bool(needed) and all(
            sum(disk in self._our_disks for disk in sets[index].values()) >= legs
            for index, legs in needed.items()
        )

    def _outdate(self, records: list[ExtentRecord], segments: set[int]) -> None:
        """Lets the other side's records of these segments prevail."""
        for each in (each for each in records if each.segment in segments):
            self._records[each.id] = replace(
                each, set_revision=0, fork=None, settings=None, sealed=b""
            )
            if each.segment == 0 and self._found.extents[each.id].disk in self._our_disks:
                self._overtaken.add(each.volume)
            if each.parity is None:
                self._outdated.add(each.id)

    def _their_sets(self, volume: VolumeId, theirs: list[ExtentRecord]) -> dict[int, _Legs]:
        """Returns their in-sync sets, without legs that a head has dropped without a manager."""
        sets = _in_sync_sets(theirs)
        stacks = (stack for _, stack in self._found.stacks.get(volume, ()) if stack.exposed)
        for segment in (each for stack in stacks for each in stack.segments):
            legs = sets.get(segment.index, {})
            used = {extent: legs[extent] for extent in segment.in_sync if extent in legs}
            if used and self._our_disks.isdisjoint(used.values()):
                sets[segment.index] = used
        return sets

    def _split_off(
        self, volume: VolumeId, theirs: list[ExtentRecord], sets: Iterable[_Legs]
    ) -> None:
        other = split_id(volume, self._history)
        self._split.add(volume)
        self._owners |= {leg.extent: volume for each in theirs for leg in each.legs}
        for legs in sets:
            real = (leg for leg, disk in legs.items() if not source_volume(disk))
            self._owners |= {leg: other for leg in real if legs[leg] not in self._our_disks}
        for each in theirs:
            self._owners[each.id] = other
            split = _as_split(each, other, volume)
            moved = tuple(on_split_source(leg, self._history) for leg in each.legs)
            self._records[each.id] = replace(split, legs=moved, pool=self._their_pool(each))

    def _their_pool(self, record: ExtentRecord) -> Pool | None:
        """Returns the pool, in which second volumes replace the clones that both sides have."""
        if (pool := record.pool) is None:
            return None

        def their_id(clone: VolumeId) -> VolumeId:
            is_common = bool(self._on(self._our_disks, clone))
            if self._our_sources(clone):
                is_common = clone in self._our_clones(record.volume)
            return split_id(clone, self._history) if is_common else clone

        clones = tuple(replace(each, clone=their_id(each.clone)) for each in pool.clones)
        return replace(pool, clones=clones, group=())

    def _on(self, disks: set[DiskId], volume: VolumeId) -> list[LocatedExtent]:
        found = (f for f in self._found.volumes.get(volume, ()) if f.disk in disks)
        return [f for f in found if not is_wiping(f) and f.record.id not in self._obsolete]

    def _split_off_successors(self) -> None:
        """Finds the volumes with which they have replaced one that we have continued, as a
        compaction does. Only the records show that it was not the other way round."""
        known, access = self._source.before.volumes, self._source.access
        kept = {known[each].repository: each for each in sorted(self._kept) if each in known}
        for volume in sorted(self._found.volumes.keys() - self._our_deletions - self._split):
            theirs = self._on(self._their_disks, volume)
            opened = (unsealed(access.sealing_key if access else "", f).record for f in theirs)
            claims = (each.settings.identity for each in opened if each.settings)
            first = next((kept[each] for each in claims if each in kept), None)
            if first is None or (volume in known and known[volume].split_from != first):
                continue
            self._fenced.add(volume)
            for each in theirs:
                named = replace(each.record, volume_name=known[first].name)
                self._records[named.id] = _as_split(named, volume, first)

    # --- rewriting the inventories ----------------------------------------------------------

    def _host(self, host: InventoriedHost) -> InventoriedHost:
        """Omits their attachments of split volumes, so that those heads are fenced."""
        moved = {extent for extent, owner in self._owners.items() if owner not in self._split}
        fenced = (f for each in self._fenced for f in self._found.volumes.get(each, ()))
        moved |= {f.record.id for f in fenced}

        def is_ours(stack: StackInventory) -> bool:
            if stack.volume in self._fenced:
                return False
            if stack.volume in self._split and self._is_clone(stack.volume):
                # Its legs in the source do not show the side.
                epochs = {f.record.epoch for f in self._on(self._our_disks, stack.volume)}
                if stack.epoch not in epochs or self._their_disks & host.descriptions.keys():
                    return False
            legs = {extent for segment in stack.segments for extent in segment.in_sync}
            return stack.volume not in self._split or (bool(legs) and moved.isdisjoint(legs))

        inventory = replace(
            host.inventory,
            exports=tuple(each for each in host.inventory.exports if each.extent not in moved),
            stacks=tuple(filter(is_ours, host.inventory.stacks)),
        )
        disks = {disk: self._disk(each) for disk, each in host.descriptions.items()}
        return replace(host, inventory=inventory, descriptions=disks)

    def _disk(self, disk: DiskDescription) -> DiskDescription:
        kept = self._kept if disk.disk in self._their_disks else self._revived
        extents = []
        for each in (self._records.get(each.id, each) for each in disk.extents):
            legs = tuple(self._leg(each.volume, leg) for leg in each.legs)
            is_deleted = each.deleted and each.volume not in kept
            extents.append(replace(each, legs=legs, deleted=is_deleted))
        deleted = tuple(volume for volume in disk.deleted if volume not in kept)
        return replace(disk, extents=tuple(extents), deleted=deleted)

    def _leg(self, volume: VolumeId, leg: LegLocation) -> LegLocation:
        if leg.extent in self._outdated and leg.state not in CURRENT:
            return replace(leg, state=LegState.FAILED)  # no bitmap covers its own writes
        record = self._records.get(leg.extent)
        if (record.volume if record else self._owners.get(leg.extent, volume)) == volume:
            return leg
        return replace(leg, extent=vacancy(leg.extent), disk=DiskId(""), state=LegState.FAILED)


def _in_sync_sets(records: list[ExtentRecord]) -> dict[int, _Legs]:
    """Returns the legs that the newest record of each segment calls in sync or joining."""
    return {
        each.segment: {leg.extent: leg.disk for leg in each.legs if leg.state in CURRENT}
        for each in sorted(records, key=lambda each: each.set_revision)
    }


def _passed(
    our_forks: dict[int, int], ours: list[ExtentRecord], theirs: list[ExtentRecord]
) -> set[int]:
    """Returns the segments that they have changed since the fork, and whose revisions we have
    raised at least as far while the volume was waiting."""
    our_last = _revisions(ours)
    return {
        index
        for index, revision in _forks(theirs).items()
        if our_forks.get(index, revision) < revision <= our_last.get(index, 0)
    }


def _can_both_write(
    ours: list[ExtentRecord], theirs: list[ExtentRecord], diverged: set[int]
) -> bool:
    """Returns whether data has diverged, and no common parity array has kept one side from using
    the volume. Any two quorums of such an array intersect."""
    arrays = [{each.segment for each in side if each.parity} for side in (ours, theirs)]
    return not all(map(is_journal, diverged)) and arrays[0] & arrays[1] <= diverged


def _epoch(records: list[ExtentRecord]) -> int:
    return max(each.epoch for each in records)


def _as_split(record: ExtentRecord, other: VolumeId, first: VolumeId) -> ExtentRecord:
    """Returns the record for the second volume, which has no services or schedules."""
    suffix, old = split_suffix(other), record.settings or VolumeSettings()
    settings = VolumeSettings(
        split_from=first,
        deleting=old.deleting,
        for_guest=old.for_guest,
        exported=old.exported or (old.serving is not None and old.serving.mount is None),
        cached=old.cached,
        protected=old.protected,
    )
    return replace(
        record,
        volume=other,
        volume_name=record.volume_name[: _NAME_LENGTH_MAX - len(suffix)] + suffix,
        settings=settings,
        sealed=b"",
    )
