"""Compares this host's disks with the manager's database, and advances their generations while
volumes write to them (docs/internals/safety.md)."""

import asyncio
import logging
import math
from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from vastskyd.model.ages import (
    DATA_STEP,
    Stamp,
    Terms,
    after_reversion,
    is_older,
    lacks,
    reversions,
)
from vastskyd.model.cluster.histories import has_diverged
from vastskyd.model.ids import DiskId, ExtentId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.state.desired_state import (
    DiskSpec,
    ExtentPresence,
    ExtentSpec,
    StorageDesiredState,
)
from vastskyd.model.state.reported_state import DiskStatus, ExtentStatus, StorageReportedState
from vastskyd.ports.disks import Activity, Disks
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.enrolled_disks import EnrolledDisk, EnrolledDisks
from vastskyd.storage.extent_metadata import with_outdated
from vastskyd.storage.extents import outdated_status

log = logging.getLogger(__name__)

# The manager must have recorded an advance before md's bitmap forgets the writes that caused it.
ADVANCE_S = 20.0
# After the last write. The later ones store what the manager has recorded about the first.
_ADVANCES = 4


@dataclass
class _Age:
    """`generation` is durable, and is the one to report. It ignores the progress of background
    zeroing, which would cause commits in an idle cluster. `extents` are those of its metadata."""

    generation: int = 0
    extents: tuple[ExtentRecord, ...] | None = None
    written_bytes: int | None = None
    sampled_generation: int = 0
    has_new_data: bool = False
    advances_left: int = 0
    due_s: float = -math.inf
    copy_generation: int = 0
    task: asyncio.Task[None] | None = None

    def sample(self, written_bytes: int, disk: EnrolledDisk) -> None:
        if written_bytes != self.written_bytes:
            self.advances_left = _ADVANCES
            may_be_metadata = disk.unsure or disk.current.generation != self.sampled_generation
            self.has_new_data |= not may_be_metadata
        self.written_bytes, self.sampled_generation = written_bytes, disk.current.generation

    def advance_now(self) -> None:
        self.advances_left, self.due_s = max(1, self.advances_left), -math.inf


class DiskAges:
    def __init__(
        self, enrolled: EnrolledDisks, disks: Disks, clock: Clock, changed: Callable[[], None]
    ) -> None:
        self._outdated: tuple[ExtentStatus, ...] = ()
        self._enrolled = enrolled
        self._disks = disks
        self._clock = clock
        self._changed = changed
        self._ages: dict[DiskId, _Age] = {}
        self._newer: dict[DiskId, Stamp] = {}
        self._in_use: dict[ExtentId, DiskId] = {}
        self._advancing = 0

    async def stop(self) -> None:
        await cancel_all(*(each.task for each in self._ages.values()))

    # --- comparing --------------------------------------------------------------------------

    def newer_than(self, terms: Terms, specs: Iterable[DiskSpec]) -> dict[DiskId, Stamp]:
        """Returns the disks that have recorded a commit which the database lacks. A reverted disk
        proves nothing: a manager that was reverted with it may have written to it."""
        return {
            spec.id: stamp
            for spec, disk in self._present(specs)
            if (stamp := disk.description.stamp) and lacks(terms, stamp.number)
            if stamp.number != spec.stamp and not _has_diverged(spec, disk)
            if disk.current.generation >= spec.generation
        }

    def usable_part(self, desired: StorageDesiredState) -> StorageDesiredState:
        """Omits outdated extents, and the disks that a later database or another history has used.
        They are neither changed nor exported."""
        lineage = self._enrolled.lineage
        self._newer = self.newer_than(lineage.terms if lineage else (), desired.disks)
        omitted, reverted, before, self._ages = set(self._newer), {}, self._ages, {}
        for spec in desired.disks:
            self._ages[spec.id] = before.get(spec.id) or _Age()
        for spec, disk in self._present(desired.disks):
            if spec.id in omitted or _has_diverged(spec, disk):
                omitted.add(spec.id)
                del self._ages[spec.id]
                continue
            self._compare(spec, disk, desired.extents)
            if reversions(disk.current.generation):
                reverted[spec.id] = disk
        self._outdated = ()
        if omitted:
            disks = tuple(each for each in desired.disks if each.id not in omitted)
            extents = tuple(each for each in desired.extents if each.disk not in omitted)
            desired = replace(desired, disks=disks, extents=extents)
        return self._without_outdated(desired, reverted) if reverted else desired

    def _present(self, specs: Iterable[DiskSpec]) -> Iterator[tuple[DiskSpec, EnrolledDisk]]:
        present = self._enrolled.all()
        return ((spec, present[spec.id]) for spec in specs if spec.id in present)

    def _compare(self, spec: DiskSpec, disk: EnrolledDisk, extents: Iterable[ExtentSpec]) -> None:
        age, found = self._ages[spec.id], disk.current
        known = max(spec.generation, age.generation)
        if is_older(found.generation, known, has_lost_slot=found.is_alone):
            log.error("disk %s has returned with older contents: its legs are outdated", disk.path)
            marked = with_outdated(found.description, (e for e in extents if e.disk == spec.id))
            # The marks apply at once, and no later write can omit them.
            disk.current = replace(found, description=marked, generation=after_reversion(known))
            disk.unsure = True
            age.advance_now()
        elif found.generation < known:  # its newest slot is lost
            disk.current, disk.unsure = replace(found, generation=known), True
            age.advance_now()
        if age.copy_generation < spec.copy_generation >= age.generation:
            age.copy_generation = spec.copy_generation
            age.advance_now()

    def _without_outdated(
        self, desired: StorageDesiredState, reverted: Mapping[DiskId, EnrolledDisk]
    ) -> StorageDesiredState:
        marked = {extent for disk in reverted.values() for extent in disk.description.outdated}
        usable, outdated = [], []
        for spec in desired.extents:
            disk = reverted.get(spec.disk)
            if disk is None or spec.presence is ExtentPresence.ABSENT:
                usable.append(spec)
            elif spec.id in marked and spec.accepted != reversions(disk.current.generation):
                outdated.append(outdated_status(spec, disk))
            else:  # the manager may count on wipes that the reversion has undone
                usable.append(replace(spec, wipe_first=True))
        self._outdated = tuple(outdated)
        readers = tuple(each for each in desired.readers if each.extent not in marked)
        return replace(desired, extents=tuple(usable), readers=readers)

    def with_outdated(self, report: StorageReportedState) -> StorageReportedState:
        """Adds the extents that `usable_part` has found to be outdated."""
        return (
            replace(report, extents=report.extents + self._outdated) if self._outdated else report
        )

    def with_age(self, status: DiskStatus) -> DiskStatus:
        disk, age = self._enrolled.all().get(status.id), self._ages.get(status.id) or _Age()
        if disk and not disk.unsure and disk.description.extents != age.extents:
            age.generation = max(age.generation, disk.current.generation)
            age.extents = disk.description.extents
        return replace(
            status,
            generation=age.generation,
            has_lost_slot=disk is not None and disk.current.is_alone,
            unknown_stamp=self._newer.get(status.id),
        )

    # --- advancing --------------------------------------------------------------------------

    def note_use(self, specs: Iterable[ExtentSpec], used: Container[ExtentId]) -> None:
        """Takes the extents that heads can write to. The end of a use is recorded at once."""
        in_use = {each.id: each.disk for each in specs if each.id in used}
        for disk in {self._in_use[each] for each in self._in_use.keys() - in_use.keys()}:
            if (age := self._ages.get(disk)) and age.advances_left:
                age.advance_now()
                self._start_if_due(disk, age)
        self._in_use = in_use

    def follow_writes(self, activities: Mapping[str, Activity]) -> None:
        """Starts the advances that are due. A disk that nobody writes to stays idle."""
        self._store_witnessed()
        in_use = set(self._in_use.values())
        for disk, age in self._ages.items():
            enrolled = self._enrolled.get(disk)
            activity = activities.get(enrolled.block.kernel_name) if enrolled else None
            is_watched = disk in in_use and (age.task is None or age.task.done())
            if is_watched and enrolled and activity:
                age.sample(activity.written_bytes, enrolled)
            self._start_if_due(disk, age)

    def _store_witnessed(self) -> None:
        """Has one disk record that the managers' disks were written to, even if it is idle."""
        witnessed = dict(self._enrolled.lineage.witnessed) if self._enrolled.lineage else {}
        disk = next(filter(None, map(self._enrolled.get, self._ages)), None)
        if disk is None or disk.unsure or not witnessed.keys().isdisjoint(self._ages):
            return
        age, stored = self._ages[disk.description.disk], dict(disk.description.witnessed)
        if any(now >= stored.get(each, 0) + DATA_STEP for each, now in witnessed.items()):
            age.advances_left = max(1, age.advances_left)

    def _start_if_due(self, disk: DiskId, age: _Age) -> None:
        now_s, enrolled = self._clock.monotonic_s(), self._enrolled.get(disk)
        is_idle = age.task is None or age.task.done()
        if enrolled and is_idle and age.advances_left and now_s >= age.due_s:
            # A host's disks advance together, so that the manager gets one report for all.
            age.due_s = (now_s // ADVANCE_S + 1) * ADVANCE_S
            age.advances_left -= 1
            self._advancing += 1
            age.task = asyncio.create_task(self._advance(enrolled, age), name=f"advance {disk}")

    async def _advance(self, enrolled: EnrolledDisk, age: _Age) -> None:
        disk = enrolled.description.disk
        try:
            await self._enrolled.verify(enrolled)
            if self._enrolled.get(disk) is enrolled and self._ages.get(disk) is age:
                if enrolled.unsure:  # else a slot that stays damaged would get every advance
                    await self._enrolled.describe(disk, lambda unchanged: unchanged)
                step = DATA_STEP if age.has_new_data else 1
                await self._enrolled.describe(disk, lambda unchanged: unchanged, step=step)
                age.extents, age.has_new_data = None, False
                if own := (await self._disks.activity()).get(enrolled.block.kernel_name):
                    age.written_bytes = own.written_bytes
                    age.sampled_generation = enrolled.current.generation
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"update the metadata of {enrolled.path}"
            log.warning("cannot %s: %s", what, as_vastsky_error(what, raised).message)
            age.advances_left = max(1, age.advances_left)
        self._advancing -= 1
        if not self._advancing:  # otherwise the next periodic pass reports it at the latest
            self._changed()


def _has_diverged(spec: DiskSpec, disk: EnrolledDisk) -> bool:
    return has_diverged(disk.description.history, spec.histories)
