"""Converts between backups or catalog entries and the tags of restic's snapshots."""

from dataclasses import dataclass, field
from datetime import datetime
from urllib.parse import quote, unquote

import msgspec

from vastskyd.backups.pieces import check_format
from vastskyd.backups.values import FORMAT, Backup, Name, Number, Source, VolumeIdText
from vastskyd.model.cluster.labels import changed_labels
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, InvalidError
from vastskyd.model.record import Record


class Summary(Record):
    total_bytes_processed: int = -1
    data_added_packed: int = 0


class Snapshot(Record):
    """An element of `restic snapshots --json`."""

    id: str
    hostname: str = ""
    time: datetime | None = None
    tags: tuple[str, ...] = ()
    summary: Summary = Summary()


class CatalogEntry(Record):
    volume_id: VolumeIdText
    name: Name
    number: Number
    """The highest number marks the volume's latest name."""
    since_s: float = 0.0
    """The time of the first backup under this name."""


@dataclass
class Listing:
    """The contents of a volume's repository."""

    complete: list[Backup] = field(default_factory=list)
    incomplete: list[Backup] = field(default_factory=list)
    unreadable: list[str] = field(default_factory=list)
    """The paths of damaged snapshot files, each of which may have been a backup."""

    def next_number(self) -> int:
        return 1 + max((each.number for each in (*self.complete, *self.incomplete)), default=0)


def backup_tags(
    source: Source, label: str, number: int, data_bytes: int, total_bytes: int
) -> tuple[str, ...]:
    """Returns restic's tags. `total_bytes` is the size of all files. After a read error, restic
    saves a snapshot without the file; the difference to its summary identifies such a snapshot."""
    group = {"follows": source.follows, "followers": ".".join(source.followers)}
    return _tags(
        volume=source.volume.name,
        label=label,
        number=number,
        content=source.content,
        made_s=float(source.made_s),
        size_bytes=source.volume.size_bytes,
        data_bytes=data_bytes,
        total_bytes=total_bytes,
        scheduled=int(source.scheduled),
        labels=quote(" ".join(source.labels), safe="=/"),  # restic splits tags at commas
        **{key: value for key, value in group.items() if value},
    )


def catalog_tags(name: str, number: int, since_s: float) -> tuple[str, ...]:
    return _tags(name=name, number=number, since_s=float(since_s))


def decode_snapshots(encoded: bytes) -> list[Snapshot]:
    try:
        return msgspec.json.decode(encoded, type=list[Snapshot])
    except DECODE_ERRORS:
        raise DamagedError("restic returned an invalid list of snapshots") from None


def list_backups(snapshots: list[Snapshot], volume_id: str) -> Listing:
    """Snapshots without valid tags are not backups, and are neither listed nor removed."""
    listing = Listing()
    for snapshot in snapshots:
        tags = _members(snapshot)
        known = {"id": snapshot.id, "volume_id": snapshot.hostname, "labels": _labels(tags)}
        added = {"added_bytes": snapshot.summary.data_added_packed}
        group = {"followers": [each for each in tags.get("followers", "").split(".") if each]}
        try:
            backup = msgspec.convert(tags | known | added | group, Backup, strict=False)
        except msgspec.ValidationError:
            continue
        if backup.volume_id == volume_id:
            complete = tags.get("total_bytes") == str(snapshot.summary.total_bytes_processed)
            (listing.complete if complete else listing.incomplete).append(backup)
    listing.complete.sort(key=lambda each: (each.number, each.made_s))
    return listing


def _labels(tags: dict[str, str]) -> tuple[str, ...]:
    """Invalid labels must not hide a backup."""
    try:
        return changed_labels((), tuple(unquote(tags.get("labels", "")).split()))
    except InvalidError:
        return ()


def list_catalog(snapshots: list[Snapshot]) -> list[CatalogEntry]:
    """Returns the entries in ascending order of their numbers."""
    entries = []
    for snapshot in snapshots:
        members = _members(snapshot) | {"volume_id": snapshot.hostname}
        if snapshot.time is not None:  # releases before 0.6.0 wrote no such tag
            members.setdefault("since_s", str(snapshot.time.timestamp()))
        try:
            entries.append(msgspec.convert(members, CatalogEntry, strict=False))
        except msgspec.ValidationError:
            continue
    return sorted(entries, key=lambda each: each.number)


def _tags(**members: object) -> tuple[str, ...]:
    return (f"vastsky={FORMAT}", *(f"{key}={value}" for key, value in members.items()))


def _members(snapshot: Snapshot) -> dict[str, str]:
    members = dict(tag.partition("=")[::2] for tag in snapshot.tags)
    if "vastsky" not in members:
        return {}
    check_format(members["vastsky"])
    return members
