"""Selects the fields of a volume that its disks, clones, backups and view receive."""

from collections.abc import Iterable
from operator import attrgetter
from typing import Any, Final

import msgspec

from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.pools import SnapshotSchedule
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.uses import UseState
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.record import Record, SparseRecord
from vastskyd.model.volume_fields import VOLUME_FIELDS, Kept

STORED: Final = tuple(name for name, field in VOLUME_FIELDS.items() if field.stored)
INHERITED: Final = tuple(name for name, field in VOLUME_FIELDS.items() if field.inherited)
BACKED_UP: Final = tuple(name for name, field in VOLUME_FIELDS.items() if field.backed_up)
SHOWN: Final = tuple(name for name, field in VOLUME_FIELDS.items() if field.shown)
KEPT_BY_REPLACEMENT: Final = tuple(n for n, f in VOLUME_FIELDS.items() if f.kept is Kept.ALWAYS)
KEPT_BY_COMPACTION: Final = tuple(
    name for name, field in VOLUME_FIELDS.items() if field.kept in (Kept.COMPACTED, Kept.ALWAYS)
)

_StoredFields: Any = msgspec.defstruct(
    "_StoredFields",
    [(f.name, f.type, f.default) for f in msgspec.structs.fields(Volume) if f.name in STORED],
    bases=(SparseRecord,),
)


class VolumeSettings(_StoredFields):  # type: ignore[misc]
    """A copy of the stored fields of `Volume`, from which the manager's database can be rebuilt.

    The revision of segment 0 orders the copies; unlike a new counter, it is preserved by managers
    of older releases.
    """

    @property
    def grants_access(self) -> bool:
        """Whether they name clients or contain secrets."""
        return self.serving is not None or self.store is not None

    def marks(self) -> "VolumeSettings | None":
        """Returns the part that says that a restore or an import may be unfinished, if any."""
        labels = (INCOMPLETE_IMPORT,) if INCOMPLETE_IMPORT in self.labels else ()
        return VolumeSettings(origin=self.origin, labels=labels) if self.origin or labels else None


_stored_values: Final = attrgetter(*STORED)
_DEFAULTS: Final = VolumeSettings()
_DEFAULT_VALUES: Final = _stored_values(_DEFAULTS)


def values_of(record: Record, names: Iterable[str]) -> dict[str, Any]:
    return {name: getattr(record, name) for name in names}


_IS_PROTECTED = "is protected against deletion and overwriting"


def is_protection_error(error: VastskyError) -> bool:
    """Other conflicts have the same code, so only the message identifies it."""
    return error.message.endswith(_IS_PROTECTED)


def protection_error(name: str, kind: type[VastskyError] = ConflictError) -> VastskyError:
    hint = f"clear the flag first: `vastskyctl volume set {name} --no-protect`"
    return kind(f"volume {name} {_IS_PROTECTED}", hint=hint)


def settings_of(volume: Volume) -> VolumeSettings:
    """Returns the settings for the volume's disks. The failure of a schedule and the progress of a
    use are left out, so that they cause no writes."""
    if _stored_values(volume) == _DEFAULT_VALUES:
        return _DEFAULTS
    values = values_of(volume, STORED)
    if volume.schedule:
        values["schedule"] = SnapshotSchedule(
            every_s=volume.schedule.every_s, keep=volume.schedule.keep
        )
    if volume.origin:
        values["origin"] = msgspec.structs.replace(volume.origin, checked_s=0.0, error="")
    values["uses"] = tuple(
        msgspec.structs.replace(use, state=UseState.ATTACHED) if use.has_access else use
        for use in volume.uses
    )
    return VolumeSettings(**values)


def with_settings_revision(old: Volume, new: Volume) -> Volume:
    """Returns the record that replaces `old`. If its name or settings differ, or it has more
    segments, segment 0 gets a higher revision. The caller's copy may predate such an increase."""
    if not (old.segments and new.segments):
        return new
    has_changed = new.name != old.name or settings_of(new) != settings_of(old)
    revision = old.segments[0].revision + (has_changed or len(new.segments) > len(old.segments))
    if new.segments[0].revision >= revision:
        return new
    first = msgspec.structs.replace(new.segments[0], revision=revision)
    return msgspec.structs.replace(new, segments=(first, *new.segments[1:]))
