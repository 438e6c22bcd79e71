"""Handles the volumes of which a rebuild finds too little to use them."""

from collections.abc import Collection, Iterator

from msgspec.structs import replace

from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.inventory_index import InventoryIndex
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.records import Segment, Volume, VolumeState
from vastskyd.model.ids import VolumeId
from vastskyd.model.revisions import epoch_after_rebuild
from vastskyd.model.state.quorum import recovery_set
from vastskyd.model.units import align_up


def without_attachments(source: RebuildInput, volumes: Collection[VolumeId]) -> RebuildInput:
    """Returns inventories in which the volumes are detached. Their heads then fail their I/O."""
    found = InventoryIndex.of(source.hosts)
    extents = {each.record.id for volume in volumes for each in found.volumes.get(volume, ())}
    hosts = {}
    for node, host in source.hosts.items():
        stacks = tuple(
            replace(each, exposed=False) if each.volume in volumes else each
            for each in host.inventory.stacks
        )
        exports = tuple(each for each in host.inventory.exports if each.extent not in extents)
        inventory = replace(host.inventory, stacks=stacks, exports=exports)
        hosts[node] = replace(host, inventory=inventory)
    return replace(source, hosts=hosts)


def vanished_volumes(before: ClusterState, found: InventoryIndex) -> Iterator[Volume]:
    """Yields a record without legs for each known volume that is stored only on missing disks. It
    reserves the name and keeps the settings until the disks return."""
    for volume in before.volumes.values():
        if volume.id in found.volumes or volume.id in found.deleted or volume.deleting:
            continue
        disks = (before.disk_of(leg) for each in volume.segments for leg in recovery_set(each))
        was_used = volume.epoch > 0 or volume.state is VolumeState.AVAILABLE
        if was_used and not any(disk and disk.id in found.disks for disk in disks):
            yield Volume(
                id=volume.id,
                name=volume.name,
                size_bytes=volume.size_bytes,
                copies=volume.copies,
                layout=volume.layout,
                state=VolumeState.AVAILABLE,
                segments=tuple(map(_without_legs, volume.segments)),
                journals=tuple(map(_without_legs, volume.journals)),
                epoch=epoch_after_rebuild(volume.epoch),
                created_s=volume.created_s,
                transport=volume.transport,
                key_id=volume.key_id,
            )


def missing_segment(before: Volume | None, index: int) -> Segment:
    """The first segment keeps its revision, which orders the volume's names and settings."""
    revision = before.segments[0].revision if before and index == 0 else 0
    return Segment(
        index=index, length_bytes=0, legs=(), initialised=True, in_doubt=True, revision=revision
    )


def with_lengths(segments: tuple[Segment, ...], size_bytes: int) -> tuple[Segment, ...]:
    """Divides the rest of the volume's size among the segments that were not found."""
    blank = [segment.index for segment in segments if not segment.legs]
    left_bytes = align_up(size_bytes) - sum(segment.length_bytes for segment in segments)
    return tuple(
        replace(segment, length_bytes=max(0, left_bytes) // len(blank))
        if segment.index in blank
        else segment
        for segment in segments
    )


def _without_legs(segment: Segment) -> Segment:
    return replace(segment, legs=(), change=None, map_bytes=0, initialised=True, in_doubt=True)
