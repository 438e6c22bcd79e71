"""Lets the head of a volume that lacks blocks read its legs and kept legs from their disks."""

from collections.abc import Iterator

from vastskyd.manager.rules.attachment.forced_attaches import withheld_volumes
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.kept_legs import kept_extents
from vastskyd.model.cluster.disks import Disk, Extent
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import ExtentSource, ReadGrant


def readable_extents(
    records: ClusterState, volume: Volume, *segments: Segment
) -> Iterator[tuple[Extent, Disk]]:
    """Omits the extents of clones in their sources' pools, which are on no disk."""
    if not volume.needs_sources:
        return
    indexes = {segment.index for segment in segments}
    legs = (records.extents.get(leg.extent) for segment in segments for leg in segment.legs)
    for extent in (*legs, *kept_extents(records, volume.id)):
        if extent and extent.segment in indexes and (disk := records.disks.get(extent.disk)):
            yield extent, disk


def sources_of(records: ClusterState, volume: Volume, segment: Segment) -> tuple[ExtentSource, ...]:
    found = ((e, records.nodes[d.node]) for e, d in readable_extents(records, volume, segment))
    return tuple(
        ExtentSource(extent=extent.id, node=node.id, addresses=node.addresses, port=node.port)
        for extent, node in found
    )


def read_grants(records: ClusterState, node: NodeId) -> tuple[ReadGrant, ...]:
    return tuple(
        ReadGrant(
            extent=extent.id,
            disk=disk.id,
            head=on.head,
            epoch=on.epoch,
            may_rewrite=bool(volume.salvage)
            and volume.segment(extent.segment).in_sync() == (extent.id,),
        )
        for volume in (records.volumes[each] for each in sorted(records.indexes.needs_sources))
        if (on := volume.attachment) and on.state in HEAD_HAS_VOLUME
        for extent, disk in readable_extents(records, volume, *volume.active_segments())
        if disk.node == node and volume.id not in withheld_volumes(records, disk.id)
    )
