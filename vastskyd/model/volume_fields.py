"""Says for each field of `Volume` where it is kept, copied and shown."""

from enum import Enum, auto
from typing import Final, NamedTuple


class Kept(Enum):
    """Whether a field survives when a volume gets a new id: by compaction, or by replacement."""

    NEVER = auto()  # the state of its extents, its attachment or a job
    CLONED = auto()  # describes the data, so a compaction's clone has it anyway
    COMPACTED = auto()  # a compaction copies it; a replacement has its own
    ALWAYS = auto()


class VolumeField(NamedTuple):
    """Says where a field of `Volume` is copied unchanged (model/cluster/volume_settings.py).

    Disks and backups also record a volume's identity and geometry, in members of their own.
    """

    level: int
    """The protocol level that added the field."""
    kept: Kept
    stored: bool = False
    """It is among the settings on the volume's disks, so it survives the loss of the database."""
    inherited: bool = False
    """A clone starts with its source's value."""
    backed_up: bool = False
    """`BackedUpVolume` has it, and a restored volume starts with that value."""
    shown: bool = False
    """`VolumeView` has it."""


VOLUME_FIELDS: Final = {
    "id": VolumeField(0, Kept.NEVER, shown=True),
    "name": VolumeField(0, Kept.ALWAYS, shown=True),
    "size_bytes": VolumeField(0, Kept.CLONED),
    "copies": VolumeField(0, Kept.CLONED, shown=True),
    "layout": VolumeField(0, Kept.CLONED, shown=True),
    "state": VolumeField(0, Kept.NEVER),
    "segments": VolumeField(0, Kept.NEVER),
    "epoch": VolumeField(0, Kept.NEVER),
    "attachment": VolumeField(0, Kept.NEVER),
    "standby": VolumeField(0, Kept.ALWAYS, stored=True, shown=True),
    "created_s": VolumeField(0, Kept.COMPACTED, shown=True),
    "scrub": VolumeField(0, Kept.NEVER),
    "scrubbed": VolumeField(0, Kept.COMPACTED, shown=True),
    "lost_ranges": VolumeField(5, Kept.NEVER, shown=True),
    "lacks_blocks": VolumeField(5, Kept.NEVER, stored=True),
    "holders": VolumeField(6, Kept.NEVER),
    "scrub_order": VolumeField(0, Kept.NEVER),
    "salvage": VolumeField(6, Kept.NEVER),
    "scrub_failed_s": VolumeField(0, Kept.COMPACTED),
    "scrub_covered_s": VolumeField(7, Kept.NEVER),
    "unclean": VolumeField(0, Kept.NEVER),
    "sector_bytes": VolumeField(1, Kept.CLONED),
    "transport": VolumeField(1, Kept.ALWAYS, inherited=True, shown=True),
    "serving": VolumeField(1, Kept.ALWAYS, stored=True),
    "growing": VolumeField(1, Kept.NEVER),
    "growing_to_bytes": VolumeField(1, Kept.NEVER),
    "pool": VolumeField(1, Kept.NEVER),
    "schedule": VolumeField(1, Kept.ALWAYS, stored=True),
    "unclean_heads": VolumeField(2, Kept.NEVER),
    "backups": VolumeField(2, Kept.ALWAYS),
    "backup_source": VolumeField(2, Kept.NEVER),
    "restoring": VolumeField(2, Kept.NEVER),
    "origin": VolumeField(3, Kept.NEVER, stored=True),
    "key_id": VolumeField(2, Kept.CLONED, inherited=True, backed_up=True, shown=True),
    "unformatted": VolumeField(2, Kept.NEVER),
    "store": VolumeField(2, Kept.NEVER, stored=True),
    "labels": VolumeField(2, Kept.ALWAYS, stored=True, shown=True),
    "for_guest": VolumeField(
        2, Kept.COMPACTED, stored=True, inherited=True, backed_up=True, shown=True
    ),
    "queued_bytes": VolumeField(2, Kept.NEVER),
    "journals": VolumeField(2, Kept.NEVER),
    "last_journal": VolumeField(2, Kept.NEVER),
    "auto_legs": VolumeField(2, Kept.COMPACTED, stored=True, inherited=True, shown=True),
    "disk_class": VolumeField(2, Kept.ALWAYS, stored=True, inherited=True, shown=True),
    "outside_class": VolumeField(2, Kept.NEVER, shown=True),
    "local_copy": VolumeField(2, Kept.ALWAYS, stored=True, inherited=True, shown=True),
    "home": VolumeField(2, Kept.COMPACTED, stored=True),
    "cache": VolumeField(2, Kept.ALWAYS, stored=True, inherited=True, shown=True),
    "cached": VolumeField(2, Kept.NEVER, stored=True),
    "shared": VolumeField(2, Kept.ALWAYS, stored=True, inherited=True, shown=True),
    "uses": VolumeField(2, Kept.NEVER, stored=True),
    "last_use": VolumeField(2, Kept.COMPACTED, stored=True),
    "move_to": VolumeField(2, Kept.NEVER),
    "moved_from": VolumeField(2, Kept.NEVER),
    "replaces": VolumeField(3, Kept.NEVER, stored=True),
    "deleting": VolumeField(3, Kept.NEVER, stored=True, shown=True),
    "identity": VolumeField(4, Kept.ALWAYS, stored=True),
    "crowded_racks": VolumeField(4, Kept.NEVER),
    "lost_standby": VolumeField(4, Kept.ALWAYS),
    "protected": VolumeField(4, Kept.COMPACTED, stored=True, shown=True),
    "applied": VolumeField(4, Kept.ALWAYS),
    "split_from": VolumeField(5, Kept.NEVER, stored=True),
    "forked": VolumeField(5, Kept.NEVER),
    "amended": VolumeField(5, Kept.NEVER),
    "remount": VolumeField(8, Kept.NEVER),
    "follows": VolumeField(8, Kept.ALWAYS, stored=True),
    "copy_of": VolumeField(8, Kept.COMPACTED, stored=True),
    "followed_by": VolumeField(8, Kept.ALWAYS, stored=True),
    "missing_followers": VolumeField(8, Kept.ALWAYS),
    "given_up": VolumeField(8, Kept.ALWAYS, stored=True),
    "foreign_epoch": VolumeField(8, Kept.NEVER),
}
