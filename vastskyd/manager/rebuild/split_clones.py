"""Handles clones that are being copied when their source gets a split brain.

Writes to an uncopied segment are stored in the source's pool, so each side of the source has its
own version of that segment, under the same extent id.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.model.clone_sources import source_disk, source_volume
from vastskyd.model.cluster.histories import split_id
from vastskyd.model.ids import DiskId, ExtentId, VolumeId
from vastskyd.model.ondisk.disk_metadata import ExtentRecord
from vastskyd.model.state.desired_state import LegLocation


def move_clones(records: Transaction) -> None:
    """Lets their unfinished clones continue from the second volume."""
    for volume in (each for each in records.volumes.values() if each.split_from):
        for source in volume.pool.clones if volume.pool else ():
            for extent in list(records.extents_on(source_disk(volume.split_from, source.device))):
                if extent.volume == source.clone:
                    records.delete(extent)
                    records.put(replace(extent, disk=source_disk(volume.id, source.device)))


def uncopied(records: Iterable[ExtentRecord]) -> dict[int, VolumeId]:
    """Returns the source of each segment whose newest record has its leg there."""
    newest = {each.segment: each for each in sorted(records, key=lambda each: each.set_revision)}
    legs = ((index, leg) for index, each in newest.items() for leg in each.legs)
    return {index: source for index, leg in legs if (source := source_volume(leg.disk))}


def known_sources(records: ClusterState, clone: VolumeId) -> dict[int, VolumeId]:
    """Returns the same as `uncopied`, but from the manager's records."""
    segments = records.volumes[clone].segments if clone in records.volumes else ()
    extents = (records.extents.get(leg.extent) for each in segments for leg in each.legs)
    return {e.segment: source for e in extents if e and (source := source_volume(e.disk))}


def on_split_source(leg: LegLocation, history: int) -> LegLocation:
    """Returns the leg for the second volume of a clone."""
    if (source := source_volume(leg.disk)) is None:
        return leg
    disk = DiskId(split_id(source, history) + leg.disk.removeprefix(source))
    return replace(leg, extent=ExtentId(split_id(VolumeId(leg.extent), history)), disk=disk)
