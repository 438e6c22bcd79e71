"""Provides the operations on a backup target."""

import os
import re
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from itertools import batched, zip_longest
from pathlib import Path
from threading import Event
from typing import Final

import msgspec

from vastskyd.backups import folder, groups
from vastskyd.backups.failures import NoRepositoryError, NotWritableError, may_be_full
from vastskyd.backups.image_file import new_image
from vastskyd.backups.listing import (
    CatalogEntry,
    Listing,
    backup_tags,
    catalog_tags,
    list_backups,
    list_catalog,
)
from vastskyd.backups.manifest_cache import (
    cache_manifest,
    cache_update,
    cached_manifest,
    take_update,
)
from vastskyd.backups.pieces import MANIFEST_MAX_BYTES, MANIFEST_NAME, Manifest, manifest_of, plan
from vastskyd.backups.process import Limits
from vastskyd.backups.restic import Repository, read_lines
from vastskyd.backups.restore import read_in_order, write_device
from vastskyd.backups.retention import expired
from vastskyd.backups.selection import select_backup
from vastskyd.backups.update import Patcher, fetch_pieces
from vastskyd.backups.values import (
    Backup,
    Name,
    Progress,
    Ranges,
    Retention,
    Source,
    Time,
    VolumeInfo,
)
from vastskyd.backups.view import View, open_view
from vastskyd.model.backup_access import BackupAccess, check_access
from vastskyd.model.cluster.backups import NAMESAKES_MAX, UnreadableVolume, ambiguous
from vastskyd.model.errors import (
    DECODE_ERRORS,
    TEXT_LENGTH_MAX,
    CancelledError,
    ConflictError,
    DamagedError,
    DeviceError,
    InvalidError,
    NotFoundError,
    UnreachableError,
    VastskyError,
)
from vastskyd.model.ids import is_volume_id, snapshot_name
from vastskyd.model.record import Record
from vastskyd.stream.direct_writer import DirectWriter

_IDS_PER_COMMAND: Final = 500
_FILES_NAMED_MAX: Final = 3
_INCOMPLETE_STATUS: Final = 3
_PATCH_SHARE_MAX: Final = 0.75


class _Message(Record):
    """A line of `restic backup --json` or `restic check --json`."""

    message_type: str = ""
    bytes_done: int = 0
    snapshot_id: str = ""
    broken_packs: tuple[str, ...] | None = None


def _ignore_progress(done: int, total: int) -> None:
    pass


class Target:
    """A catalog and one restic repository for each volume.

    Operations block. They end with CancelledError when `cancel` is set, and with UnreachableError
    when the target has failed or been silent for `patience_s`.
    """

    def __init__(
        self,
        access: BackupAccess,
        cache_dir: Path | None = None,
        cancel: Event | None = None,
        patience_s: float = 60,
        confined: bool = False,
        rate_max_kib_s: int = 0,
    ) -> None:
        check_access(access)
        self._access = access
        self._cache_dir = cache_dir
        self._limits = Limits(cancel or Event(), patience_s, confined, rate_max_kib_s)
        # The cache hides damaged files, but spares a server one request for each snapshot.
        self._lists_cached = not access.url.startswith("/")
        catalog_cache = cache_dir if self._lists_cached else None
        self._catalog = Repository(access, folder.CATALOG, self._limits, catalog_cache)
        self._unreadable_entries: list[str] = []

    def initialize(self) -> bool:
        """Creates the catalog unless it exists, and returns whether it did. Nothing else creates
        one, so that backups never fill the mount point of an unmounted file system."""
        with suppress(NoRepositoryError):
            self.check()
            return False
        folder.on_folder(self._access, self._limits, folder.create)
        self._catalog.run("init")
        self.check()
        return True

    def location(self) -> str | None:
        """Describes the file system of a folder."""
        return folder.on_folder(self._access, self._limits, folder.location)

    def check(self) -> None:
        """Raises an error unless the catalog can be read."""
        self.entries()

    def entries(self) -> list[CatalogEntry]:
        snapshots, self._unreadable_entries = self._catalog.snapshots()
        return list_catalog(snapshots)

    def volumes(self) -> dict[str, str]:
        """Returns the latest name of each volume in the catalog, by id."""
        return {each.volume_id: each.name for each in self.entries()}

    def names(self) -> dict[str, list[str]]:
        """Returns all names that each volume has had, the latest last."""
        names: dict[str, list[str]] = {}
        for each in self.entries():
            names.setdefault(each.volume_id, []).append(each.name)
        return names

    def catalog_damage(self, target: str) -> list[UnreadableVolume]:
        """Returns an error if the last call of `volumes` may have missed one."""
        try:
            self._require_readable(self._unreadable_entries)
        except DamagedError as error:
            return [_unreadable(target, "an unknown volume", folder.CATALOG, error)]
        return []

    def backups(self, volume_id: str) -> list[Backup]:
        """Returns a volume's complete backups, oldest first."""
        return self._listing(volume_id).complete

    def readable_backups(
        self, volume_id: str, name: str, target: str
    ) -> tuple[list[Backup], list[UnreadableVolume]]:
        """Like `backups`, but returns an error that may concern only this volume's repository."""
        listing = Listing()
        try:
            listing = self._listing(volume_id)
            self._require_readable(listing.unreadable)
        except (CancelledError, UnreachableError):
            raise
        except VastskyError as error:
            return listing.complete, [_unreadable(target, name, volume_id, error)]
        return listing.complete, []

    def find(self, name: str, applied_id: str = "") -> Backup:
        """Returns the backup VOLUME@LABEL, or the newest of VOLUME, which is a name or an id.
        Raises ConflictError if that applies to several volumes.
        With `applied_id`, it prepares an `update` from that backup."""
        volume, _, label = name.removesuffix("@latest").partition("@")
        by_id = [CatalogEntry(volume_id=volume, name=volume, number=1)]
        entries = by_id if is_volume_id(volume) else self.entries()
        ids = sorted({each.volume_id for each in entries if volume in (each.name, each.volume_id)})
        if len(ids) > NAMESAKES_MAX:
            raise ambiguous(volume, ids)
        listings = [self._listing(each) for each in ids]
        backups = [b for each in listings for b in each.complete if label in ("", b.label)]
        if not (label and backups):  # the wanted one may be unreadable
            self._require_readable([path for each in listings for path in each.unreadable])
            self._require_readable([] if entries is by_id else self._unreadable_entries)
        found = select_backup(name, entries, backups, self._access.url)
        applied = next((each for each in backups if each.id == applied_id), found)
        if self._cache_dir and applied != found:
            cache_update(self._cache_dir, applied, found)
        return found

    def instant(self, name: str, found: Backup) -> list[Backup]:
        """Returns the backup to restore where `find` has returned `found`, and then those of its
        followers. Raises an error unless all members of its group have that time."""
        listings: dict[str, Listing] = {}

        def backups_of(volume_id: str) -> list[Backup]:
            if volume_id not in listings:
                listings[volume_id] = self._listing(volume_id)
            return listings[volume_id].complete

        try:
            chosen = groups.select_instant(name, found, backups_of)
            if chosen[:1] != [found]:  # the missing one may only be unreadable
                self._require_readable([p for each in listings.values() for p in each.unreadable])
        except CancelledError:
            raise
        except VastskyError as error:
            raise groups.unreadable(error) from error
        if not chosen:
            raise groups.incomplete(found)
        return chosen

    def describe(self, backup: Backup) -> VolumeInfo:
        return self._manifest(backup).volume

    def back_up(self, source: Source, progress: Progress | None = None) -> Backup:
        """Stores a snapshot, unless the target has it already. Only changed pieces are read if the
        target has a backup of the source's base."""
        _check_source(source)
        volume = source.volume
        repository = self._repository(volume.id)
        folder.on_folder(self._access, self._limits, folder.check_mounted)
        with open_view(source.device, volume.size_bytes, self._limits) as view:
            self._register(volume, source.made_s)  # every time: no backup is found without it
            try:
                listing = self._read_listing(volume.id, cached=self._lists_cached)
            except NoRepositoryError:
                listing = Listing()
                repository.run("init")
            for each in listing.complete:
                if (each.content, each.made_s) == (source.content, source.made_s):
                    return each
            return self._store(source, listing, view, progress or _ignore_progress)

    def apply_retention(self, volume_id: str, keep: Retention) -> list[Backup]:
        """Removes expired and incomplete backups, and returns the former. These include the
        backups of followers whose instants the volume no longer has."""
        listing = self._listing(volume_id)
        removed = expired(listing.complete, keep)
        self._forget(volume_id, [*listing.incomplete, *removed])
        if listing.unreadable or keep == Retention(lag_s=keep.lag_s):
            return removed
        kept = [each for each in listing.complete if each not in removed]
        orphans = groups.orphans(kept, removed, self.backups)
        for follower in dict.fromkeys(each.volume_id for each in orphans):
            self._forget(follower, [each for each in orphans if each.volume_id == follower])
        return [*removed, *orphans]

    def delete(self, backup: Backup) -> None:
        """Removes a backup. `prune` frees its space."""
        self._forget(backup.volume_id, [backup])

    def prune(self, volume_id: str) -> None:
        """Frees the space that no complete backup uses."""
        listing = self._listing(volume_id)
        self._require_readable(listing.unreadable)
        self._forget(volume_id, listing.incomplete)
        repository = self._repository(volume_id)
        try:
            repository.locking(lambda: repository.run("prune", "--quiet"))
        except NoRepositoryError:
            self.check()
        except VastskyError as error:
            if not may_be_full(error):
                raise
            # This deletes only the packs that need no copying.
            repository.locking(lambda: repository.run("prune", "--quiet", "--max-repack-size=0"))

    def verify(
        self, volume_id: str, part: int = 1, parts: int = 1, progress: Progress | None = None
    ) -> None:
        """Checks the structure of a volume's backups, and reads one of `parts` parts of their data.
        Raises DamagedError. Progress is counted in restic's pack files."""
        if not 1 <= part <= parts <= 256:
            raise InvalidError(f"cannot verify part {part} of {parts}; at most 256 are possible")
        repository = self._repository(volume_id)

        def check(options: Sequence[str]) -> None:
            command = ("check", f"--read-data-subset={part}/{parts}", *options)
            with repository.start(*command, lock_is_optional=True) as run:
                is_intact = False
                for line in read_lines(run):
                    is_intact |= b"no errors were found" in line
                    if progress and (found := re.search(rb"(\d{1,12}) / (\d{1,12}) packs", line)):
                        progress(int(found[1]), int(found[2]))
                run.finish()
            if not is_intact:
                raise DeviceError("restic did not complete the verification", hint="try again")

        try:
            repository.reading(check)
        except DamagedError:
            self._require_readable(self._read_listing(volume_id).unreadable)
            raise
        except NoRepositoryError:
            self.check()
            raise NotFoundError(
                f"backup target {self._access.url} has no backups of volume {volume_id}"
            ) from None

    def repair(self, volume_id: str) -> list[Backup]:
        """Removes damaged data, and returns the backups that lack data as a result. The next backup
        stores again what the volume still has, which also completes older backups."""
        listing = self._read_listing(volume_id)
        self._require_readable(listing.unreadable)
        self._forget(volume_id, listing.incomplete)
        with tempfile.TemporaryDirectory(prefix="vastsky-repair-") as empty_cache:
            repository = Repository(self._access, volume_id, self._limits, Path(empty_cache))
            was_intact = _remove_damaged_packs(repository)
            damaged = _snapshots_without_data(repository)
        lacking = [each for each in listing.complete if each.id[:8] in damaged]
        if not (was_intact or lacking):
            self.verify(volume_id)
        return lacking

    def restore(
        self, backup: Backup, write: Callable[[int, bytes], None], progress: Progress | None = None
    ) -> None:
        """Passes the backup's data to `write` with its offsets, in ascending order. Zeros are
        skipped, so the destination must read as zeros beforehand. After a failure of the lock,
        the same data is passed again from the beginning."""
        repository = self._repository(backup.volume_id)
        read_in_order(repository, backup, write, progress or _ignore_progress)

    def restore_to(self, backup: Backup, fd: int, progress: Progress | None = None) -> None:
        """Restores to a device or file that reads as zeros, and flushes it. Raises OSError if it
        cannot be written."""
        repository = self._repository(backup.volume_id)
        write_device(repository, backup, fd, self._limits, progress or _ignore_progress)

    def update(
        self, name: str, applied_id: str, fd: int, progress: Progress, mapped: Ranges | None = None
    ) -> Backup:
        """Makes a thin device or file that holds the backup `applied_id` equal to VOLUME_ID@LABEL.
        Versions are comparable only if both are listed together, because numbers are reused."""
        volume_id, _, label = name.partition("@")
        found = take_update(self._cache_dir, applied_id, label) if self._cache_dir else []
        listed = found or self.backups(volume_id)
        backup = next((each for each in listed if each.label == label), None) or self.find(name)
        if (size_bytes := os.lseek(fd, 0, os.SEEK_END)) < backup.size_bytes:
            raise ConflictError(f"the volume is smaller than backup {backup.name}")
        applied = next((each for each in listed if each.id == applied_id), None)
        with DirectWriter(fd) as writer:
            patcher = Patcher(fd, writer, self._limits, mapped)
            if not (applied and self._patch(applied, backup, patcher, progress)):
                self.restore(backup, patcher.append, progress)
                patcher.clear(patcher.position, size_bytes)
            writer.sync()
        return backup

    def _patch(self, applied: Backup, backup: Backup, patcher: Patcher, progress: Progress) -> bool:
        """Writes the changed pieces, unless reading all of them is necessary or faster."""
        try:
            old, new = self._manifest(applied), self._manifest(backup)
        except (DamagedError, NotFoundError):
            return False
        pairs = enumerate(zip_longest(old.versions(), new.versions(), fillvalue=0))
        changed = {index: after for index, (before, after) in pairs if before != after}
        wanted = [index for index, version in changed.items() if version]
        done_bytes, total_bytes = 0, sum(map(new.length_bytes, wanted))
        is_comparable = (
            old.piece_bytes == new.piece_bytes and applied.size_bytes <= backup.size_bytes
        )
        is_comparable &= applied.content.partition(".")[0] == backup.content.partition(".")[0]
        if not is_comparable or total_bytes > backup.data_bytes * _PATCH_SHARE_MAX:
            return False
        for index in sorted(changed.keys() - wanted):
            patcher.clear(begin := index * new.piece_bytes, begin + new.length_bytes(index))
        repository = self._repository(backup.volume_id)
        for offset, content in fetch_pieces(repository, backup.id, new, wanted):
            patcher.put(offset, content)
            progress(done_bytes := done_bytes + len(content), total_bytes)
        return True

    def extract(self, backup: Backup, path: Path, progress: Progress | None = None) -> None:
        """Restores into a new sparse file, which gets its name only when it is complete."""
        with new_image(path, backup.size_bytes) as fd:
            self.restore_to(backup, fd, progress)

    def _repository(self, volume_id: str, cached: bool = True) -> Repository:
        if not is_volume_id(volume_id):
            raise InvalidError(f"{volume_id[:100]!r} is not a volume id")
        return Repository(
            self._access, volume_id, self._limits, self._cache_dir if cached else None
        )

    def _require_readable(self, damaged: Sequence[str]) -> None:
        """Raises DamagedError for damaged snapshot files, which restic up to 0.19 cannot remove."""
        if not damaged:
            return
        hint = (
            "check its permissions, or restore another backup as VOLUME@TIME; to give up this one,"
            " delete the file there"
        )
        if damaged[0].startswith(folder.CATALOG):
            hint = (
                "select volumes by id, the name of their folder there; then delete the file, which"
                " the volume's next backup replaces"
            )
        paths = ", ".join(damaged[:_FILES_NAMED_MAX])
        raise DamagedError(f"cannot read {paths} in backup target {self._access.url}", hint=hint)

    def _read_listing(self, volume_id: str, *ids: str, cached: bool = False) -> Listing:
        snapshots, unreadable = self._repository(volume_id, cached).snapshots(*ids)
        listing = list_backups(snapshots, volume_id)
        listing.unreadable = unreadable
        return listing

    def _listing(self, volume_id: str) -> Listing:
        try:
            return self._read_listing(volume_id, cached=self._lists_cached)
        except NoRepositoryError:
            self.check()
            return Listing()

    def _register(self, volume: VolumeInfo, since_s: float) -> None:
        """Records the volume's name in the catalog."""
        entries = [each for each in self.entries() if each.volume_id == volume.id]
        if entries and entries[-1].name == volume.name:
            return
        tags = catalog_tags(volume.name, entries[-1].number + 1 if entries else 1, since_s)
        command = ("backup", "--quiet", f"--host={volume.id}", f"--tag={','.join(tags)}")
        # restic refuses an empty file.
        content = ("--stdin-filename=name", "--stdin-from-command", "--", "echo", volume.name)
        self._catalog.locking(lambda: self._catalog.run(*command, *content))
        if self.volumes().get(volume.id) != volume.name:
            raise self._not_stored("catalog entry")

    def _not_stored(self, what: str) -> DeviceError:
        return DeviceError(
            f"backup target {self._access.url} did not store the new {what}",
            hint="check the target, then try again",
        )

    def _manifest(self, backup: Backup) -> Manifest:
        if self._cache_dir and (cached := cached_manifest(self._cache_dir, backup)):
            return cached
        encoded = self._repository(backup.volume_id).run(
            "dump",
            "--no-lock",
            "--",
            backup.id,
            f"/{MANIFEST_NAME}",
            limit_bytes=MANIFEST_MAX_BYTES,
        )
        manifest = manifest_of(backup, encoded)
        if self._cache_dir:
            cache_manifest(self._cache_dir, backup, encoded)
        return manifest

    def _parent(self, source: Source, listing: Listing) -> tuple[str, Manifest | None]:
        """Returns restic's option for the backup of the source's base, and its manifest."""
        bases = [each for each in listing.complete if each.content == source.base_content]
        if bases:
            with suppress(DamagedError, NotFoundError):
                return f"--parent={bases[-1].id}", self._manifest(bases[-1])
        return "--force", None

    def _store(self, source: Source, listing: Listing, view: View, progress: Progress) -> Backup:
        number = listing.next_number()
        label = source.label
        if any(each.label == label for each in listing.complete):  # the clock was set back
            label = f"{label[:29]}-{number}"
        parent_option, parent = self._parent(source, listing)
        manifest = plan(source, number, parent)
        encoded = msgspec.json.encode(manifest) + b"\n"
        data_bytes = manifest.data_bytes()
        tags = backup_tags(source, label, number, data_bytes, data_bytes + len(encoded))
        command = ["backup", "--json", "--no-scan", "--ignore-inode", parent_option]
        command += [f"--host={source.volume.id}", f"--tag={','.join(tags)}", "."]
        repository = self._repository(source.volume.id)
        path = view.mount(encoded)

        def store() -> _Message:
            summary = _Message()
            with repository.start(*command, cwd=path, waits_for_source=view.is_blocked) as run:
                for message in map(_message, read_lines(run)):
                    view.check()
                    if message.message_type == "summary":
                        summary = message
                    elif message.message_type == "status":
                        progress(min(message.bytes_done, data_bytes), data_bytes)
                view.check()
                # restic also exits with this status after storing missing data again.
                run.finish(_INCOMPLETE_STATUS)
            return summary

        snapshot_id = repository.locking(store).snapshot_id
        stored = self._read_listing(source.volume.id, snapshot_id) if snapshot_id else Listing()
        if not (stored.complete or stored.incomplete):
            raise self._not_stored("backup")
        for backup in stored.complete:
            if self._cache_dir:
                cache_manifest(self._cache_dir, backup, encoded)
            progress(data_bytes, data_bytes)
            return backup
        raise DeviceError(f"restic did not read all of {source.device}", hint="try again")

    def _forget(self, volume_id: str, backups: Sequence[Backup]) -> None:
        repository = self._repository(volume_id)
        for ids in batched((each.id for each in backups), _IDS_PER_COMMAND):
            repository.locking(partial(repository.run, "forget", "--quiet", "--", *ids))
        if backups and repository.ids("snapshots") & {each.id for each in backups}:
            raise NotWritableError(
                f"backup target {self._access.url} did not delete the backup",
                hint="check if it is append-only",
            )


def _remove_damaged_packs(repository: Repository) -> bool:
    """Returns whether the repository was intact after rebuilding its index."""
    repository.locking(lambda: repository.run("repair", "index", "--quiet"))
    with repository.start("check", "--read-data", "--json") as run:
        packs = [pack for line in read_lines(run) for pack in _message(line).broken_packs or ()]
        status = run.finish(1)
    for ids in batched(packs, _IDS_PER_COMMAND):
        # restic saves copies of the packs in its working directory.
        with tempfile.TemporaryDirectory(prefix="vastsky-repair-") as scratch:
            repository.run("repair", "packs", "--quiet", "--", *ids, cwd=scratch)
    return status == 0


def _snapshots_without_data(repository: Repository) -> set[str]:
    """Returns short ids."""
    damaged, current = set(), b""
    with repository.start("repair", "snapshots", "--dry-run", "--no-lock") as run:
        for line in read_lines(run):
            if found := re.match(rb"snapshot ([0-9a-f]{8}) of ", line):
                current = found[1]
            elif line.startswith((b"would save new snapshot", b"would delete empty")):
                damaged.add(current.decode())
        run.finish()
    return damaged


def _unreadable(target: str, name: str, volume_id: str, error: VastskyError) -> UnreadableVolume:
    return UnreadableVolume(
        target=target,
        volume=name,
        volume_id=volume_id,
        error_code=error.code,
        message=error.message[:TEXT_LENGTH_MAX],
        hint=error.hint[:TEXT_LENGTH_MAX],
    )


def _message(line: bytes) -> _Message:
    try:
        return msgspec.json.decode(line, type=_Message)
    except DECODE_ERRORS:
        return _Message()


def _check_source(source: Source) -> None:
    """Applies the checks of a later listing and restore, so that every backup can be read."""
    snapshot_name(source.label)
    try:
        msgspec.convert(msgspec.to_builtins(source.volume), VolumeInfo)
        msgspec.convert(source.content, Name)
        msgspec.convert(source.made_s, Time)
    except msgspec.ValidationError as error:
        raise InvalidError(f"cannot back up this snapshot: {error}") from None
