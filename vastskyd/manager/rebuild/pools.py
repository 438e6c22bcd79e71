"""Rebuilds the records of thin pools, which other disks store than their volumes' settings."""

from collections.abc import Iterator

from msgspec.structs import replace

from vastskyd.manager.rebuild.inventory_index import InventoryIndex, LocatedExtent
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.records import Segment
from vastskyd.model.revisions import generation_of

_STEPS_UNKNOWN = 1000


def newest_pool(found: tuple[LocatedExtent, ...], segments: tuple[Segment, ...]) -> Pool | None:
    """Returns the volume's thin pool according to the newest disk metadata.

    An operation that was in progress when the database was lost may not be recorded on any disk, so
    the next numbers are skipped. That must not make a stale record the newest in the next rebuild.
    """
    known = [(generation_of(f.record.set_revision), f.record.pool) for f in found if f.record.pool]
    if not known or not any(segment.map_bytes for segment in segments):
        return None
    _, newest = max(known, key=lambda each: (each[0], *_progress(each[1])))
    last = max(pool.last for _, pool in known) + _STEPS_UNKNOWN
    return replace(newest, last=last, skipped=last - newest.last + newest.skipped)


def _progress(pool: Pool) -> tuple[int, ...]:
    return pool.last - pool.skipped, pool.mapped, -len(pool.steps)


def keep_unproven(records: Transaction, inventories: InventoryIndex) -> Iterator[str]:
    """Keeps the deleted volumes that look unused only by a pool record from before the deletion,
    which has their former name."""
    for volume in [each for each in records.volumes.values() if each.deleting]:
        names = {f.record.volume_name for f in inventories.volumes[volume.id] if f.record.pool}
        if volume.pool is None or not (volume.name in names or volume.pool.clones):
            records.update(volume, deleting=False)
            yield f"volume {volume.name} is kept, because its latest snapshots were not recorded"
