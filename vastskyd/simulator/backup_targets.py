"""Simulates backup targets and the units that work on them. Targets belong to the world, so they
outlive hosts and clusters. A backup holds the numbers of the grains that are not zero."""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

import msgspec

from vastskyd.backups import groups
from vastskyd.backups.listing import CatalogEntry
from vastskyd.backups.selection import rivals, select_backup, successors
from vastskyd.model.cluster.backups import BackedUpVolume, Keep, Operation, UnreadableVolume, Work
from vastskyd.model.device_names import SnapshotDeviceName, VolumeDeviceName
from vastskyd.model.errors import (
    DamagedError,
    DeniedError,
    DeviceError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.state.backup_state import (
    FoundBackup,
    FoundFollower,
    RepositoryStatus,
    RunInput,
    RunStatus,
)
from vastskyd.model.units import GRAIN_BYTES, align_up
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.blocks import Bio, Block, IoError, KernelState, Op
from vastskyd.simulator.kernel.devicemapper.device import DmBlock

_LABEL = "opened by vastskyd --backup-job (pid 4712)"
_OPEN_S = 0.3
_STOP_S = 0.5
_PERIODS_S = {
    "hourly": 3600, "daily": 86400, "weekly": 604800, "monthly": 2629800, "yearly": 31557600,
}  # fmt: skip


@dataclass
class StoredBackup:
    found: FoundBackup
    volume: BackedUpVolume
    content: tuple[str, int]
    """The volume and the thin device that it was read from."""
    number: int
    grains: dict[int, int]
    read_grains: int


@dataclass
class FakeTarget:
    """Every operation fails with `error`. Only `hosts` reach the target, if any are named.
    Removing backups and freeing space fail with the message `prune_error`, if there is one.
    `damaged` and `unreadable` hold volume ids, and `log` the operations that have completed."""

    password: str
    backups: list[StoredBackup] = field(default_factory=list)
    catalog: list[CatalogEntry] = field(default_factory=list)
    error: VastskyError | None = None
    hosts: tuple[str, ...] = ()
    damaged: set[str] = field(default_factory=set)
    unreadable: set[str] = field(default_factory=set)
    prune_error: str = ""
    grain_s: float = 0.01
    log: list[Work] = field(default_factory=list)

    def repository(self, volume_id: str) -> list[StoredBackup]:
        return [each for each in self.backups if each.volume.id == volume_id]

    def found(self, volume_id: str) -> list[FoundBackup]:
        return [each.found for each in self.repository(volume_id)]

    def stored(self, found: FoundBackup) -> StoredBackup:
        return next(each for each in self.backups if each.found == found)

    def last_made_s(self, volume_id: str) -> float:
        return max((each.found.made_s for each in self.repository(volume_id)), default=0.0)

    def register(self, volume_id: str, name: str, since_s: float) -> None:
        names = [each.name for each in self.catalog if each.volume_id == volume_id]
        if names[-1:] != [name]:
            self.catalog.append(
                CatalogEntry(volume_id=volume_id, name=name, number=len(names) + 1, since_s=since_s)
            )


class FakeRun:
    """The process of a run, which ends with the host's power."""

    def __init__(
        self, run: str, given: RunInput, kernel: KernelState, targets: dict[str, FakeTarget]
    ) -> None:
        self.status = RunStatus(id=run)
        self.work = given.work
        self._given = given
        self._kernel = kernel
        self._targets = targets
        self.task = kernel.spawn(self._run())

    def kill(self, error: VastskyError | None = None) -> None:
        self.task.cancel()
        self._fail(error or DeviceError("the backup program ended without a result (signal KILL)"))

    def _set(self, **members: object) -> None:
        self.status = msgspec.structs.replace(self.status, **members)

    def _fail(self, error: VastskyError) -> None:
        self._set(ended=True, error_code=error.code, message=error.message, hint=error.hint)

    async def _run(self) -> None:
        try:
            await asyncio.sleep(_OPEN_S)
            await self._perform(self._open())
        except IoError as error:
            self._fail(DeviceError(f"I/O error: {error}"))
        except VastskyError as error:
            self._fail(error)
        else:
            self._set(ended=True)

    def _open(self) -> FakeTarget:
        access = self.work.access
        if self.work.operation is Operation.OPEN:
            is_new = access.url not in self._targets
            self._set(message="created a new catalog" if is_new else "opened the existing catalog")
            if not self.work.existing:
                self._targets.setdefault(access.url, FakeTarget(access.password))
        target = self._targets.get(access.url)
        if target is None or (target.hosts and self._kernel.host not in target.hosts):
            raise NotFoundError(f"{access.url} has no catalog", hint="mount its file system")
        if target.error is not None:
            raise target.error.with_traceback(None)
        if target.password != access.password:
            raise DeniedError(f"the password of {access.url} is wrong")
        return target

    async def _perform(self, target: FakeTarget) -> None:
        match self.work.operation:
            case Operation.OPEN:
                self._describe(target, {each.volume.id for each in target.backups})
            case Operation.BACK_UP:
                await self._back_up(target)
            case Operation.RESTORE:
                await self._restore(target, self._find(target))
            case Operation.FIND:
                self._search(target)
            case Operation.DELETE:
                self._delete(target)
            case Operation.LIST:
                self._list(target)
            case Operation.VERIFY | Operation.MAINTAIN | Operation.REPAIR:
                await self._verify(target)
        target.log.append(self.work)

    def _selected(self, target: FakeTarget) -> list[StoredBackup]:
        text, latest = self.work.selector, {each.volume_id: each.name for each in target.catalog}
        ids = {each for each, name in latest.items() if text in ("", each, name)}
        ids |= {
            self.work.repository,
            *(b.volume.id for b in target.backups if b.volume.name == text),
        }
        return [each for each in target.backups if each.volume.id in ids]

    def _find(self, target: FakeTarget) -> StoredBackup:
        work, stored = self.work, {each.found: each for each in target.backups}
        found = select_backup(work.selector, target.catalog, list(stored), work.access.url)
        self._set(backups=(found,))
        return stored[found]

    def _search(self, target: FakeTarget) -> None:
        work, latest = self.work, self._find(target).found
        chosen = [latest]
        if not (
            work.alone or (chosen := groups.select_instant(work.selector, latest, target.found))
        ):
            raise groups.incomplete(latest)
        main, *followers = (
            FoundFollower(backup=each, volume=None if work.update else target.stored(each).volume)
            for each in chosen
        )
        self._set(backups=(main.backup,), volume=main.volume, followers=tuple(followers))
        self._set(message=groups.skipped_note(latest, main.backup))
        if work.update:
            self._set(rivals=successors(target.catalog, latest))
        else:
            self._set(
                rivals=rivals(target.catalog, work.name, latest.volume_id, target.last_made_s)
            )

    def _delete(self, target: FakeTarget) -> None:
        backup = self._find(target).found
        followers = [] if self.work.alone else groups.followers_of(backup, target.found)
        for each in (backup, *followers):
            target.backups.remove(target.stored(each))
        self._describe(target, {each.volume_id for each in (backup, *followers)})
        self._set(followers=tuple(FoundFollower(backup=each) for each in followers))
        self._set(message=target.prune_error)

    def _list(self, target: FakeTarget) -> None:
        selected = self._selected(target)
        readable = [each for each in selected if each.volume.id not in target.unreadable]
        keys = {f"{b.volume.name} {b.volume.id} {b.number:010}": b.found for b in readable}
        later = sorted(key for key in keys if key > self.work.after)
        page = later[: self.work.limit]
        self._set(backups=tuple(keys[key] for key in page), next=page[-1] if page != later else "")
        names = {b.volume.id: b.volume.name for b in selected if b.volume.id in target.unreadable}
        unreadable = (
            UnreadableVolume(
                target=self.work.target, volume=name, volume_id=volume_id,
                error_code=DamagedError.code, message="its repository is damaged", hint="",
            )
            for volume_id, name in names.items()
        )  # fmt: skip
        self._set(unreadable=() if self.work.after else tuple(unreadable))

    def _describe(self, target: FakeTarget, volumes: set[str], *, checked: bool = False) -> None:
        found = []
        for volume in sorted(volumes):
            status = RepositoryStatus.of(volume, [b.found for b in target.repository(volume)])
            if checked and volume in target.damaged:
                status = msgspec.structs.replace(
                    status, damage=f"a pack file of volume {volume} is damaged"
                )
            found.append(msgspec.structs.replace(status, verified=checked and not status.damage))
        self._set(repositories=tuple(found))

    async def _verify(self, target: FakeTarget) -> None:
        work, selected = self.work, self._selected(target)
        grains = {item for each in selected for item in each.grains.items()}
        await asyncio.sleep(len(grains) * target.grain_s)
        volumes = {work.repository, *(each.volume.id for each in selected)} - {""}
        if work.operation is Operation.REPAIR:
            target.damaged -= volumes
        self._describe(target, volumes, checked=True)
        if not selected:
            raise NotFoundError(f"target {work.target} has no backups of volume {work.selector}")
        for each in self.status.repositories or ():
            if each.damage:
                raise DamagedError(each.damage)
        if work.operation is Operation.MAINTAIN:
            self._set(message=target.prune_error)
        for backup in selected:
            if work.volume and backup.content == (work.volume.id, work.device):
                snapshot = await self._read(target, backup.volume, None)
                self._set(compared=backup.found.name)
                if snapshot.grains != backup.grains:
                    raise DamagedError(f"backup {backup.found.name} differs from its snapshot")
        own = (each.found for each in target.repository(work.repository))
        self._set(backups=tuple(each for each in own if each.made_s < work.suspect_s))

    @contextmanager
    def _device(self) -> Iterator[Block]:
        for block in self._kernel.blocks.values():
            if isinstance(block, DmBlock) and self._is_mine(block.uuid):
                block.open(_LABEL)
                block.programs[_LABEL] = self.kill
                try:
                    yield block
                finally:
                    block.programs.pop(_LABEL, None)
                    block.close(_LABEL)
                return
        raise DeviceError("udev has not created the device")

    def _is_mine(self, uuid: str) -> bool:
        volume = None if self.work.volume is None else self.work.volume.id
        if self.work.operation is Operation.RESTORE:
            return (name := VolumeDeviceName.parse(uuid)) is not None and name.volume == volume
        found = SnapshotDeviceName.parse(uuid)
        return found is not None and (found.volume, found.device) == (volume, self.work.device)

    async def _io(self, block: Block, bio: Bio) -> int:
        """Like the kernel, completes I/O that is in flight before the process can end."""
        block.open(_LABEL)
        task = self._kernel.spawn(block.submit(bio))
        task.add_done_callback(lambda _: block.users.remove(_LABEL))
        task.add_done_callback(lambda _: task.cancelled() or task.exception())
        value = await asyncio.shield(task)
        return value if isinstance(value, int) else 0

    async def _back_up(self, target: FakeTarget) -> None:
        work = self.work
        assert work.volume is not None
        volume = msgspec.structs.replace(work.volume, id=work.repository)
        target.register(volume.id, volume.name, work.made_s)
        own = {each.content: each for each in target.repository(volume.id)}
        if (content := (work.volume.id, work.device)) not in own:
            own[content] = await self._read(target, volume, own.get((work.volume.id, work.base)))
            target.backups.append(own[content])
        self._set(backups=(own[content].found,), message="")
        if (work.keep or Keep()) != Keep():
            self._expire(target, work.keep or Keep())

    def _expire(self, target: FakeTarget, keep: Keep) -> None:
        own = target.repository(self.work.repository)
        removed = [each.found for each in _expired(own, keep, self.work.lag_s)]
        kept = [each.found for each in own if each.found not in removed]
        orphans = groups.orphans(kept, removed, target.found)
        if target.prune_error:
            self._set(message=target.prune_error if removed or orphans else "")
            return
        for each in (*removed, *orphans):
            target.backups.remove(target.stored(each))
        newest = {each.volume_id: FoundFollower(backup=each) for each in orphans}
        self._set(followers=tuple(newest.values()))

    async def _read(
        self, target: FakeTarget, volume: BackedUpVolume, parent: StoredBackup | None
    ) -> StoredBackup:
        work, given = self.work, self._given
        grains, read = {} if parent is None else dict(parent.grains), 0
        ranges = given.mapped if parent is None else given.changed
        total_bytes = sum(length for _, length in ranges)
        self._set(total_bytes=total_bytes, message=f"copying to {work.target}")
        with self._device() as block:
            for offset, length in ranges:
                grain = offset // GRAIN_BYTES
                end = align_up(min(offset + length, volume.size_bytes)) // GRAIN_BYTES
                grains = {at: value for at, value in grains.items() if not grain <= at < end}
                while grain < end:
                    count = await self._io(block, Bio(Op.HOLE, grain, end - grain))
                    if not count and (value := await self._io(block, Bio(Op.READ, grain))):
                        grains[grain], read = value, read + 1
                        await asyncio.sleep(target.grain_s)
                        self._open()
                    grain += count or 1
                    self._set(done_bytes=self.status.done_bytes + (count or 1) * GRAIN_BYTES)
        assert work.volume is not None
        own = target.repository(volume.id)
        is_taken = any(each.found.label == work.label for each in own)
        number = 1 + max((each.number for each in own), default=0)
        found = FoundBackup(
            id=f"{work.volume.id}{work.device:040x}",
            volume_id=volume.id,
            volume=volume.name,
            label=f"{work.label}-{number}" if is_taken else work.label,
            size_bytes=volume.size_bytes,
            data_bytes=len(grains) * GRAIN_BYTES,
            added_bytes=read * GRAIN_BYTES,
            made_s=work.made_s,
            scheduled=work.keep is not None,
            labels=volume.labels,
            follows=work.follows,
            followers=work.followers,
        )
        return StoredBackup(found, volume, (work.volume.id, work.device), number, grains, read)

    async def _restore(self, target: FakeTarget, backup: StoredBackup) -> None:
        own = target.repository(backup.volume.id)
        old = next((each.grains for each in own if each.found.id == self.work.applied), {})
        self._set(total_bytes=backup.found.data_bytes, message=f"copying from {self.work.target}")
        with self._device() as block:
            stale, grain = dict.fromkeys(old, 0), 0
            end = align_up(backup.volume.size_bytes) // GRAIN_BYTES
            while self.work.update and not old and grain < end:
                if not (count := await self._io(block, Bio(Op.HOLE, grain, end - grain))):
                    stale[grain] = 0
                grain += count or 1
            for grain, value in sorted((stale | backup.grains).items() - old.items()):
                await asyncio.sleep(target.grain_s)
                if backup.volume.id in self._open().damaged:
                    raise DamagedError(f"a pack file of backup {backup.found.name} is damaged")
                await self._io(block, Bio(Op.WRITE, grain, value))
                self._set(done_bytes=self.status.done_bytes + GRAIN_BYTES)
            await self._io(block, Bio(Op.FLUSH, 0))


def _expired(backups: list[StoredBackup], keep: Keep, lag_s: float) -> list[StoredBackup]:
    """Applies the retention, with periods of equal length in place of calendar periods."""
    own = (each for each in backups if each.found.scheduled and not each.found.follows)
    scheduled = sorted(own, key=lambda each: -each.number)
    kept = {each.number for each in scheduled[: max(1, keep.last)]}
    for name, period_s in _PERIODS_S.items():
        latest: dict[float, int] = {}
        for each in scheduled:
            latest.setdefault((each.found.made_s - lag_s) // period_s, each.number)
        kept.update(list(latest.values())[: getattr(keep, name)])
    return [each for each in scheduled if each.number not in kept]


@dataclass(eq=False)
class FakeBackupRunner:
    """Implements ports.BackupRunner for one daemon. `runs` belong to the host's current boot."""

    runs: dict[str, FakeRun]
    kernel: KernelState
    targets: dict[str, FakeTarget]
    door: Door

    async def statuses(self) -> tuple[RunStatus, ...]:
        self.door.check()
        return tuple(run.status for run in self.runs.values())

    async def start(self, run: str, given: RunInput) -> None:
        async with self.door.step("backups.start"):
            await self.kernel.latency()
            if run not in self.runs:
                self.runs[run] = FakeRun(run, given, self.kernel, self.targets)

    async def remove(self, run: str) -> None:
        async with self.door.step("backups.remove"):
            if (found := self.runs.get(run)) is not None and not found.task.done():
                await asyncio.sleep(_STOP_S)
                found.task.cancel()
                await asyncio.wait((found.task,))
            self.runs.pop(run, None)
