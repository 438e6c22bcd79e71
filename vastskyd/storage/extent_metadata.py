"""Updates a disk's metadata to match the desired extents, and its zeroed ranges."""

from collections.abc import Iterable
from operator import attrgetter

import msgspec

from vastskyd.model.ages import Lineage
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.disk_metadata import (
    ENCRYPTION_FEATURE,
    MIRROR_FEATURE,
    PARITY_FEATURE,
    POOL_FEATURE,
    UNZEROED_POOL_FEATURE,
    ZEROED_MAX,
    DiskDescription,
    ExtentRecord,
    ExtentRecordState,
)
from vastskyd.model.ranges import Range, difference, free_ranges
from vastskyd.model.state.desired_state import ExtentPresence, ExtentSpec


def find(description: DiskDescription, extent: ExtentId) -> ExtentRecord | None:
    return next((record for record in description.extents if record.id == extent), None)


def with_specs(description: DiskDescription, specs: list[ExtentSpec]) -> DiskDescription:
    """Returns the metadata with these extents added, updated or marked for wiping.

    An epoch never decreases, even if the desired state is outdated. Extents that are not in `specs`
    stay: the manager may have lost its records of them.
    """
    if description.outdated:
        description = _without_marks(description, specs)
    records = {record.id: record for record in description.extents}
    for spec in specs:
        record = records.get(spec.id)
        if spec.presence is ExtentPresence.PRESENT:
            records[spec.id] = _updated(spec, record)
        elif record is not None:
            records[spec.id] = msgspec.structs.replace(
                record,
                state=ExtentRecordState.WIPING,
                deleted=record.deleted or spec.recovery.deleted,
            )
    return with_extents(description, records.values())


def with_outdated(description: DiskDescription, specs: Iterable[ExtentSpec]) -> DiskDescription:
    """Marks the extents of a reverted disk and those that it lacks, unless they have no data."""
    has_data = dict.fromkeys((each.id for each in description.extents), True)
    has_data |= {each.id: each.recovery.initialised for each in specs}
    outdated = tuple(filter(has_data.get, has_data))
    stamp = description.stamp.number if description.stamp else 0
    return msgspec.structs.replace(description, outdated=outdated, stamp=None, reverted_to=stamp)


def _without_marks(description: DiskDescription, specs: list[ExtentSpec]) -> DiskDescription:
    """Unmarks the extents that were accepted or released. Drops those that the reversion has
    brought back once their space is needed: the manager had released them."""
    marked = set(description.outdated) - {each.id for each in specs}
    known = {each.id for each in description.extents}
    new = (s for s in specs if s.id not in known and s.presence is ExtentPresence.PRESENT)
    dropped = marked.intersection(
        each.id
        for spec in new
        for each in description.extents
        if each.offset_bytes - spec.length_bytes < spec.offset_bytes < each.end_bytes
    )
    return msgspec.structs.replace(
        description,
        extents=tuple(each for each in description.extents if each.id not in dropped),
        outdated=tuple(sorted(marked - dropped)),
    )


def with_lineage(description: DiskDescription, lineage: Lineage | None) -> DiskDescription:
    stamp, witnessed = (lineage.stamp, lineage.witnessed) if lineage else (None, ())
    return msgspec.structs.replace(description, stamp=stamp, witnessed=witnessed)


def with_extents(description: DiskDescription, extents: Iterable[ExtentRecord]) -> DiskDescription:
    """Returns the metadata with exactly these extents.

    A disk requires a feature for as long as it has an extent that needs it.
    """
    ordered = tuple(sorted(extents, key=attrgetter("offset_bytes")))
    features = set(description.required_features) - {MIRROR_FEATURE, PARITY_FEATURE, POOL_FEATURE}
    features.discard(UNZEROED_POOL_FEATURE)
    features.discard(ENCRYPTION_FEATURE)
    for record in ordered:
        if record.key_id:
            features.add(ENCRYPTION_FEATURE)
        if record.pool and record.pool.unzeroed:
            features.add(UNZEROED_POOL_FEATURE)
        if record.layout is Layout.MIRROR:
            features.add(MIRROR_FEATURE)
        if record.volume_layout or record.segment_copies:
            features.add(PARITY_FEATURE)
        if record.map_bytes:
            features.add(POOL_FEATURE)
    changed = msgspec.structs.replace(
        description, extents=ordered, required_features=tuple(sorted(features))
    )
    return with_zeroed(changed, ()) if changed.zeroed else changed


def with_zeroed(description: DiskDescription, more: Iterable[Range]) -> DiskDescription:
    """Returns the metadata with these zeroed ranges added, and without those that may hold data.

    Only the first ZEROED_MAX ranges are kept, because zeroing proceeds from the start.
    """
    ranges = (*description.zeroed, *more)
    zeroed = difference(description.area, ranges, description.written_ranges())
    return msgspec.structs.replace(description, zeroed=zeroed[:ZEROED_MAX])


def free_space(description: DiskDescription) -> list[Range]:
    return free_ranges(description.area, (each.span for each in description.extents))


def _updated(spec: ExtentSpec, record: ExtentRecord | None) -> ExtentRecord:
    state = ExtentRecordState.PREPARING if record is None else record.state
    epoch = spec.epoch if record is None else max(record.epoch, spec.epoch)
    return ExtentRecord(
        id=spec.id,
        offset_bytes=spec.offset_bytes,
        length_bytes=spec.length_bytes,
        volume=spec.volume,
        segment=spec.segment,
        state=state,
        epoch=epoch,
        **msgspec.structs.asdict(spec.recovery),
    )
