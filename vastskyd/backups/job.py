"""The program of vastsky-backup-job@.service: performs one operation on a target.

It reads its work from the run's directory and its secrets from a credential, and reports progress
and the result in a file there. Only its devices connect it to the cluster.
"""

import math
import os
import signal
import stat
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from threading import Event
from typing import Final

import msgspec

from vastskyd.backups import groups
from vastskyd.backups.comparison import Comparison
from vastskyd.backups.selection import rivals, successors
from vastskyd.backups.target import Target
from vastskyd.backups.values import Backup, Retention, Source, VolumeInfo
from vastskyd.model.backup_access import BackupAccess
from vastskyd.model.cluster.backups import (
    REPOSITORIES_MAX,
    BackedUpVolume,
    Operation,
    Work,
    bounded_commands,
)
from vastskyd.model.cluster.keys import is_key_id
from vastskyd.model.device_names import SnapshotDeviceName, VolumeDeviceName
from vastskyd.model.errors import (
    TEXT_LENGTH_MAX,
    CancelledError,
    ConflictError,
    DamagedError,
    DeniedError,
    DeviceError,
    InvalidError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import BY_ID, VolumeId
from vastskyd.model.state.backup_state import (
    ACCESS_FILE,
    INPUT_FILE,
    STATUS_FILE,
    FoundBackup,
    FoundFollower,
    RepositoryStatus,
    RunInput,
    RunStatus,
)
from vastskyd.stream.device_writer import open_exclusive

DEVICES: Final = Path("/dev/vastsky") / BY_ID
BLOCK_DEVICES: Final = Path("/sys/dev/block")
_REPORT_EVERY_S: Final = 1.0
_UDEV_TIMEOUT_S: Final = 60.0
_UDEV_POLL_S: Final = 0.1
# Each volume has its own repository, which takes half a second to open.
_VOLUMES_PER_PAGE: Final = 16
_NAMED_MAX: Final = 10
# Adding a target lists repositories for this long, and only names the remaining ones.
_SURVEY_S: Final = 20.0


def main(directory: Path) -> int:
    """Runs the work. An error of the work is a result, and no failure of the unit."""
    cancel = Event()
    signal.signal(signal.SIGTERM, lambda *_: cancel.set())
    credential = Path(os.environ.get("CREDENTIALS_DIRECTORY", directory)) / ACCESS_FILE
    try:
        access = msgspec.json.decode(credential.read_bytes(), type=BackupAccess)
        given = msgspec.json.decode((directory / INPUT_FILE).read_bytes(), type=RunInput)
    except OSError as error:
        sys.stderr.write(f"cannot read {error.filename}: {error.strerror}\n")
        return 1
    cache = os.environ.get("CACHE_DIRECTORY")
    target = Target(
        access,
        Path(cache) if cache else None,
        cancel,
        confined=True,
        rate_max_kib_s=given.rate_max_kib_s,
    )
    status = BackupJob(directory, given, target, cancel).run()
    if status.error_code:
        sys.stderr.write(f"{given.work.operation} on {given.work.target}: {status.message}\n")
    return 0


class BackupJob:
    def __init__(
        self,
        directory: Path,
        given: RunInput,
        target: Target,
        cancel: Event,
        devices: Path = DEVICES,
    ) -> None:
        self._directory = directory
        self._given = given
        self._work = given.work
        self._target = target
        self._cancel = cancel
        self._devices = devices
        self._status = RunStatus(id=directory.name)
        self._reported_s = 0.0

    def run(self) -> RunStatus:
        operations: dict[Operation, Callable[[], None]] = {
            Operation.OPEN: self._open,
            Operation.LIST: self._list,
            Operation.BACK_UP: self._back_up,
            Operation.FIND: self._find,
            Operation.RESTORE: self._update if self._work.update else self._restore,
            Operation.VERIFY: self._verify,
            Operation.REPAIR: self._repair,
            Operation.DELETE: self._delete,
            Operation.MAINTAIN: self._maintain,
        }
        try:
            operations[self._work.operation]()
        except VastskyError as error:
            self._fail(error)
        self._report(ended=True)
        return self._status

    def _fail(self, error: VastskyError) -> None:
        message, hint = error.message[:TEXT_LENGTH_MAX], error.hint[:TEXT_LENGTH_MAX]
        self._set(error_code=error.code, message=message, hint=hint)

    def _set(self, **members: object) -> None:
        self._status = msgspec.structs.replace(self._status, **members)

    def _report(self, **members: object) -> None:
        self._set(**members)
        self._reported_s = time.monotonic()
        new = self._directory / f"{STATUS_FILE}.new"
        new.write_bytes(msgspec.json.encode(self._status))
        new.replace(self._directory / STATUS_FILE)

    def _progress(self, done_bytes: int, total_bytes: int) -> None:
        self._set(done_bytes=done_bytes, total_bytes=total_bytes)
        if time.monotonic() - self._reported_s >= _REPORT_EVERY_S:
            self._report()

    def _device(self, name: str) -> str:
        """Waits for udev to create the device's link. An older link may still lead to a device
        number that another volume has by now."""
        path, deadline_s = self._devices / name, time.monotonic() + _UDEV_TIMEOUT_S
        while not path.exists() or _link_name(path) not in (None, name):
            if self._cancel.wait(_UDEV_POLL_S):
                raise CancelledError("it was cancelled")
            if time.monotonic() > deadline_s:
                raise DeviceError(f"udev has not created {path}", hint="see `udevadm settle`")
        return str(path)

    # --- operations -----------------------------------------------------------------------

    def _open(self) -> None:
        if self._work.existing:
            self._target.check()
        created = not self._work.existing and self._target.initialize()
        message = "created a new catalog" if created else "opened the existing catalog"
        location = self._target.location()
        self._set(message=f"{message} ({location})" if location else message)
        deadline_s, found = time.monotonic() + _SURVEY_S, []
        volumes = {} if created else self._target.volumes()
        for volume_id, name in list(volumes.items())[:REPOSITORIES_MAX]:
            unlisted = RepositoryStatus(volume_id=volume_id, names=(name,))
            found.append(
                self._survey(volume_id, name)[0] if time.monotonic() < deadline_s else unlisted
            )
        self._set(repositories=tuple(found))

    def _survey(self, volume_id: str, name: str) -> tuple[RepositoryStatus, list[Backup]]:
        backups, unreadable = self._target.readable_backups(volume_id, name, self._work.target)
        if unreadable:
            return RepositoryStatus(volume_id=volume_id, names=(name,)), backups
        return RepositoryStatus.of(volume_id, [*map(_found, backups)]), backups

    def _add(self, repository: RepositoryStatus, **members: object) -> None:
        repository = msgspec.structs.replace(repository, **members)
        self._set(repositories=(*(self._status.repositories or ()), repository))

    def _back_up(self) -> None:
        work, volume = self._work, _volume(self._work)
        source = Source(
            device=self._device(f"{volume.id}@{work.device}"),
            volume=_info(volume, work.identity),
            label=work.label,
            content=f"{volume.id}.{work.device}",
            made_s=work.made_s,
            mapped=self._given.mapped,
            changed=self._given.changed,
            base_content=f"{volume.id}.{work.base}" if work.base else "",
            scheduled=work.keep is not None,
            labels=volume.labels,
            follows=work.follows,
            followers=work.followers,
        )
        self._report(message=f"copying to {work.target}")
        backup = self._target.back_up(source, self._progress)
        self._set(backups=(_found(backup),), message="")
        if work.keep is not None:
            keep = Retention(**msgspec.structs.asdict(work.keep), lag_s=work.lag_s)
            self._tidy("removing old backups", partial(self._expire, keep))

    def _expire(self, keep: Retention) -> None:
        removed = self._target.apply_retention(self._work.repository, keep)
        newest = {each.volume_id: each for each in removed if each.follows}
        self._set(followers=tuple(FoundFollower(backup=_found(each)) for each in newest.values()))

    def _tidy(self, activity: str, act: Callable[[], object], *fatal: type[VastskyError]) -> None:
        """Performs a step whose failure becomes a remark, unless it is one of the `fatal` ones."""
        self._report(message=activity)
        try:
            act()
        except fatal:
            raise
        except VastskyError as error:
            self._set(message=error.message[:TEXT_LENGTH_MAX])
        else:
            self._set(message="")

    def _find(self) -> None:
        work = self._work
        latest = self._target.find(work.selector, work.applied)
        chosen = [latest] if work.alone else self._target.instant(work.selector, latest)
        backup, (main, *followers) = chosen[0], map(self._with_volume, chosen)
        self._set(backups=(main.backup,), volume=main.volume, followers=tuple(followers))
        self._set(message=groups.skipped_note(latest, backup))
        with suppress(DamagedError, DeniedError, NotFoundError):  # an id needs no catalog
            if self._work.update:
                self._set(rivals=successors(self._target.entries(), latest))
            elif name := self._work.name:
                entries = self._target.entries()
                self._set(rivals=rivals(entries, name, backup.volume_id, self._last_made_s))

    def _with_volume(self, backup: Backup) -> FoundFollower:
        volume = None if self._work.update else _described(self._target.describe(backup))
        return FoundFollower(backup=_found(backup), volume=volume)

    def _last_made_s(self, volume_id: str) -> float:
        backups, unreadable = self._target.readable_backups(volume_id, "", self._work.target)
        return math.inf if unreadable else max((each.made_s for each in backups), default=0.0)

    def _update(self) -> None:
        work, volume = self._work, _volume(self._work)
        self._report(message=f"copying from {work.target}")
        with open_exclusive(self._device(volume.id), volume.name) as fd:
            mapped = self._given.mapped if work.device else None
            backup = self._target.update(work.selector, work.applied, fd, self._progress, mapped)
        self._set(backups=(_found(backup),), message="")

    def _restore(self) -> None:
        """Writes only the backup's pieces. The new volume reads as zeros, and an earlier attempt
        has written only the same data."""
        volume, backup = _volume(self._work), self._target.find(self._work.selector)
        self._report(message=f"copying from {self._work.target}", total_bytes=backup.data_bytes)
        with open_exclusive(self._device(volume.id), volume.name) as fd:
            if os.lseek(fd, 0, os.SEEK_END) < backup.size_bytes:
                raise ConflictError(f"volume {volume.name} is smaller than backup {backup.name}")
            self._target.restore_to(backup, fd, self._progress)
        self._set(backups=(_found(backup),), message="")

    def _delete(self) -> None:
        backup = self._target.find(self._work.selector)
        followers = [] if self._work.alone else groups.followers_of(backup, self._target.backups)
        deleted = [backup, *followers]
        for each in deleted:
            self._target.delete(each)
        self._set(backups=(_found(backup),))
        self._set(followers=tuple(FoundFollower(backup=_found(each)) for each in followers))
        for each in deleted:
            with suppress(VastskyError):  # the backup is deleted all the same
                self._add(self._survey(each.volume_id, each.volume)[0])
        self._tidy("freeing space", partial(self._prune, deleted))

    def _prune(self, deleted: list[Backup]) -> None:
        for each in deleted:
            self._target.prune(each.volume_id)

    def _selected(self) -> dict[str, str]:
        """Returns the latest names of the volumes that the work selects, by id. A former name
        selects a volume while one of its backups may have that name."""
        text = self._work.selector
        return {
            volume_id: names[-1]
            for volume_id, names in self._target.names().items()
            if text in ("", volume_id, names[-1])
            or volume_id == self._work.repository
            or (text in names and self._has_name(volume_id, text))
        }

    def _has_name(self, volume_id: str, name: str) -> bool:
        backups, unreadable = self._target.readable_backups(volume_id, name, self._work.target)
        return bool(unreadable) or any(each.volume == name for each in backups)

    def _repositories(self) -> dict[RepositoryStatus, list[Backup]]:
        """Returns the selected repositories that have backups, and reports the others."""
        self._set(repositories=())
        selected, known = self._selected(), self._work.volume
        if known is not None:  # its catalog entry may be lost
            selected.setdefault(self._work.repository, known.name)
        found = dict(self._survey(*each) for each in sorted(selected.items()))
        self._set(repositories=tuple(each for each in found if not each.names))
        if found := {each: backups for each, backups in found.items() if each.names}:
            return found
        for damage in self._target.catalog_damage(self._work.target):
            raise DamagedError(damage.message, hint=damage.hint)
        raise NotFoundError(
            f"target {self._work.target} has no backups of volume {self._work.selector}",
            hint="`vastskyctl backup list` shows the backups",
        )

    def _verify(self) -> None:
        """Continues after a damaged repository. restic counts pack files, which are converted to
        an estimate in bytes."""
        work, done_bytes, found = self._work, 0, self._repositories()
        sizes = {each: sum(b.added_bytes for b in found[each]) // work.parts for each in found}
        self._report(message=f"reading from {work.target}", total_bytes=sum(sizes.values()))

        def show(start_bytes: int, size_bytes: int, done: int, total: int) -> None:
            self._progress(start_bytes + size_bytes * done // max(total, 1), sum(sizes.values()))

        errors = []
        for each, size_bytes in sizes.items():
            progress = partial(show, done_bytes, size_bytes)
            try:
                self._target.verify(each.volume_id, work.part, work.parts, progress)
            except (DamagedError, DeniedError) as error:  # the catalog has accepted the password
                self._add(each, damage=error.message[:TEXT_LENGTH_MAX])
                errors.append(error)
            else:
                self._add(each, verified=True)
            done_bytes += size_bytes
        if errors:
            raise errors[0]
        own = [b for each in found.values() for b in each if b.volume_id == work.repository]
        if work.compare:
            self._compare(own)
        suspects = [_found(each) for each in own if each.made_s < work.suspect_s]
        self._set(message="", backups=tuple(suspects[-_NAMED_MAX:]))

    def _compare(self, backups: list[Backup]) -> None:
        work, volume = self._work, _volume(self._work)
        hint = f"create a new one: `vastskyctl backup create {volume.name} --to {work.target}`"
        backup = next(
            (b for b in reversed(backups) if b.content == f"{volume.id}.{work.device}"), None
        )
        if backup is None:
            raise NotFoundError(f"{work.target} has no backup of the volume's snapshot", hint=hint)
        self._report(message=f"comparing {backup.name} with its snapshot")
        try:
            with open(self._device(f"{volume.id}@{work.device}"), "rb") as device:
                comparison = Comparison(device.fileno(), self._given.mapped, self._cancel)
                self._target.restore(backup, comparison.expect, self._progress)
                comparison.expect_zeros(backup.size_bytes)
        except OSError as error:
            raise DeviceError(f"cannot read the snapshot: {error.strerror}") from None
        self._set(compared=backup.name)
        if (offset := comparison.first_difference) is not None:
            message = f"backup {backup.name} differs from its snapshot, first at byte {offset}"
            raise DamagedError(message, hint=f"scrub the volume, delete this backup, and {hint}")

    def _repair(self) -> None:
        self._report(message=f"searching for damaged data on {self._work.target}")
        lacking = []
        for each in self._repositories():
            lacking += [backup.name for backup in self._target.repair(each.volume_id)]
            self._add(each)
        names = ", ".join(lacking[:_NAMED_MAX]) + (", …" if lacking[_NAMED_MAX:] else "")
        self._set(message=f"these backups lack data: {names}" if lacking else "")

    def _maintain(self) -> None:
        """Verifies even if the target cannot be pruned, as when it is append-only."""
        self._verify()
        prune = partial(self._target.prune, self._work.selector)
        self._tidy("freeing space", prune, CancelledError, DamagedError)

    def _list(self) -> None:
        """Reports one page of backups. A page token is a volume's name and id, and the number of
        the last backup on the page."""
        after, limit = self._work.after, self._work.limit
        volumes = sorted(f"{name} {volume_id}" for volume_id, name in self._selected().items())
        if not after:
            self._set(unreadable=tuple(self._target.catalog_damage(self._work.target)))
        later = [each for each in volumes if f"{each} ~" > after]
        page: list[tuple[str, Backup]] = []
        more = ""
        for volume in later[:_VOLUMES_PER_PAGE]:
            name, volume_id = volume.split()
            backups, unreadable = self._target.readable_backups(volume_id, name, self._work.target)
            self._set(unreadable=(*self._status.unreadable, *unreadable))
            keys = ((f"{volume} {each.number:010} {each.id}", each) for each in backups)
            page += [(key, backup) for key, backup in keys if key > after]
            more = "" if volume == later[-1] else f"{volume} ~"
            if len(page) >= limit:
                break
        page.sort(key=lambda each: each[0])
        more = page[limit - 1][0] if len(page) > limit else more
        self._set(backups=tuple(_found(backup) for _, backup in page[:limit]), next=more)


def _link_name(path: Path) -> str | None:
    """Returns the name below by-id/ that belongs to a device; None if it is an ordinary file."""
    try:
        found = path.stat()
        if stat.S_ISREG(found.st_mode):
            return None
        number = f"{os.major(found.st_rdev)}:{os.minor(found.st_rdev)}"
        uuid = (BLOCK_DEVICES / number / "dm/uuid").read_text().strip()
    except OSError:
        return ""
    if (snapshot := SnapshotDeviceName.parse(uuid)) is not None:
        return f"{snapshot.volume}@{snapshot.device}"
    volume = VolumeDeviceName.parse(uuid)
    return "" if volume is None else volume.volume


def _volume(work: Work) -> BackedUpVolume:
    if work.volume is None:
        raise InvalidError(f"{work.operation} needs a volume")
    return work.volume


def _info(volume: BackedUpVolume, identity: str = "") -> VolumeInfo:
    thin = "yes" if volume.thin else "no"
    settings = {"copies": str(volume.copies), "layout": volume.layout, "thin": thin}
    settings |= {"for_guest": "yes"} if volume.for_guest else {}
    settings |= {"exported": "yes"} if volume.exported else {}
    settings |= {"serial": volume.serial, "cluster": volume.cluster} if volume.serial else {}
    settings |= {} if volume.lun is None else {"lun": str(volume.lun)}
    return VolumeInfo(
        id=identity or volume.id,
        name=volume.name,
        size_bytes=volume.size_bytes,
        sector_bytes=volume.sector_bytes,
        settings=settings | ({"key_id": volume.key_id} if volume.key_id else {}),
        commands=volume.commands,
    )


def _described(info: VolumeInfo) -> BackedUpVolume:
    copies, lun = 0, None
    with suppress(ValueError):
        copies = int(info.settings.get("copies", "")[:3])
    with suppress(ValueError):
        lun = int(info.settings.get("lun", "")[:4])
    key_id = info.settings.get("key_id", "")
    if key_id and not is_key_id(key_id):
        raise DamagedError(f"the backup of {info.name} has an invalid key id")
    return BackedUpVolume(
        id=VolumeId(info.id),
        name=info.name,
        size_bytes=info.size_bytes,
        sector_bytes=info.sector_bytes,
        copies=copies,
        layout=info.settings.get("layout", ""),
        thin=info.settings.get("thin") == "yes",
        for_guest=info.settings.get("for_guest") == "yes",
        exported=info.settings.get("exported") == "yes",
        key_id=key_id,
        commands=bounded_commands(info.commands),
        lun=lun,
        serial=info.settings.get("serial", ""),
        cluster=info.settings.get("cluster", ""),
    )


def _found(backup: Backup) -> FoundBackup:
    return msgspec.convert(backup, FoundBackup, from_attributes=True)
