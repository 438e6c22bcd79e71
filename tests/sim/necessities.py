"""Determines from the simulated hardware what a waiting write lacks."""

from collections.abc import Iterator

from tests.sim.cluster import SimCluster, Write
from tools.cluster.pauses import Missing
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.leg_status import required_segments
from vastskyd.model.clone_sources import source_volume
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import (
    AttachmentState,
    CacheMode,
    Layout,
    LegState,
    Segment,
    Volume,
)
from vastskyd.model.device_names import LegName
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.state.quorum import may_acknowledge
from vastskyd.model.units import GRAIN_BYTES, MD_DATA_OFFSET_BYTES, MIB
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock
from vastskyd.simulator.kernel.devicemapper.pool import FakePool, Mode
from vastskyd.simulator.kernel.devicemapper.tables import MultipathTable
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.simulator.kernel.nbd import NbdBlock

# With this much free on a disk, a pool can grow.
FREE_MIN_BYTES = 64 * MIB
# A pool's extension counts as available if its disks wipe it in this time.
WIPE_MAX_S = 15.0
# A write can consist of ten requests in a row, so a slower disk alone may exceed the limit.
SLOW_S = 1.0


def managers(state: ClusterState) -> tuple[NodeId, ...]:
    cluster = state.the_cluster()
    return cluster.managers or (cluster.manager,)


def needed_legs(segment: Segment) -> int:
    """Returns how many in-sync legs hold all data of a segment."""
    return segment.parity.data_legs if segment.parity else 1


def missing_for(cluster: SimCluster, write: Write) -> Missing | None:
    """Returns None if only vastskyd is to blame for the wait."""
    volume = cluster.state().volume_named(write.volume)
    if volume is None or volume.attachment is None:
        return Missing.HEAD
    if volume.attachment.head != write.head:
        return Missing.HEAD
    return next(_Situation(cluster, volume).missing(), None)


def has_erratic_parity_leg(cluster: SimCluster, write: Write) -> bool:
    """A write with parity consists of many requests in a row. A disk that delays only some of them
    is not dropped, and docs/reference/failures.md promises no limit then."""
    state = cluster.state()
    volume = state.volume_named(write.volume)
    if volume is None or not volume.journals:
        return False
    disks = (state.disk_of(leg.extent) for each in volume.active_segments() for leg in each.legs)
    return any(disk and cluster.world.hosts[disk.node].late for disk in disks)


class _Situation:
    """The hardware as the head of an attached volume can use it at this moment."""

    def __init__(self, cluster: SimCluster, volume: Volume) -> None:
        assert volume.attachment is not None
        self._cluster = cluster
        self._world = cluster.world
        self._state = cluster.state()
        self._volume = volume
        self._head = volume.attachment.head
        self._is_attached = volume.attachment.state is AttachmentState.ATTACHED
        blocks = self._world.hosts[self._head].kernel.blocks.values()
        self._connected = {
            b.path_name.extent for b in blocks if isinstance(b, NbdBlock) and b.alive
        }
        self._not_dropped = {
            name.extent
            for block in blocks
            if isinstance(block, DmBlock) and (name := LegName.parse(block.uuid))
            if isinstance(block.table, MultipathTable) and block.table.queues_io
        }
        # A leg that has returned I/O errors stays failed, even if its disk is plugged in again.
        self._failed = {
            path.path_name.extent
            for block in blocks
            if isinstance(block, DmBlock) and isinstance(block.table, MultipathTable)
            for path in block.table.paths
            if isinstance(path, NbdBlock) and path.name in block.table.failed
            if (host := self._world.hosts.get(self._host(path.path_name.extent)))
            if host.kernel.pulled
        }
        self._has_full_pool = any(
            isinstance(block, DmBlock)
            and isinstance(block.table, FakePool)
            and block.table.mode is not Mode.WRITE
            for block in blocks
        )

    def missing(self) -> Iterator[Missing]:
        segments = required_segments(self._volume)
        if not (self._is_attached and self._runs(self._head)) or self._has_slow_local_leg():
            yield Missing.HEAD
        if any(len(self._working(segment)) < needed_legs(segment) for segment in segments):
            yield Missing.QUORUM
        if self._has_full_pool and not self._has_free_space():
            yield Missing.SPACE
        needs_commit = self._has_full_pool or not all(map(self._continues_alone, segments))
        if needs_commit and not self._has_manager(self._head):
            yield Missing.MANAGER
        for segment in segments:
            ready = [
                e for e in self._working(segment) if self._is_served(e) or self._gets_served(e)
            ]
            if len(ready) < needed_legs(segment):
                yield Missing.MANAGER

    def _runs(self, host: str) -> bool:
        return host in self._world.daemons and host not in self._world.network.frozen

    def _host(self, extent: ExtentId) -> NodeId:
        disk = self._state.disk_of(extent)
        return NodeId("") if disk is None else disk.node

    def _media(self, extent: ExtentId) -> FakeMedia | None:
        """Returns the extent's disk, if it is in the host on record."""
        disk = self._state.disk_of(extent)
        media = () if disk is None else self._world.hosts[disk.node].media
        return next((each for each in media if disk and each.serial == disk.serial), None)

    def _has_slow_local_leg(self) -> bool:
        """Requests to the head's own disks have no timeout."""
        legs = (leg for segment in self._volume.active_segments() for leg in segment.all_legs())
        local = (self._media(leg.extent) for leg in legs if self._host(leg.extent) == self._head)
        return any(media is not None and media.slow_s >= SLOW_S for media in local)

    def _working(self, segment: Segment) -> list[ExtentId]:
        return list(filter(self._works, segment.in_sync()))

    def _works(self, extent: ExtentId) -> bool:
        """A leg that the head has dropped is stale, even before the manager has recorded that."""
        return (
            extent in self._not_dropped and self._disk_works(extent) and self._is_reachable(extent)
        )

    def _disk_works(self, extent: ExtentId) -> bool:
        record, media = self._state.extents[extent], self._media(extent)
        if record.disk not in self._state.disks:
            return self._source_works(extent)
        if media is None or media.failed or media.unseen or media.slow_s >= SLOW_S:
            return False
        first = record.offset_bytes // GRAIN_BYTES
        grains = range(first, first + record.length_bytes // GRAIN_BYTES)
        return (
            self._state.disks[record.disk].state is not DiskState.FAILED
            and self._world.hosts[self._host(extent)].late is None
            and not any(bad in grains for bad in (*media.bad, *media.unwritable))
            and all(
                self._is_maskable(extent, bad - first) for bad in media.unreadable if bad in grains
            )
        )

    def _is_maskable(self, extent: ExtentId, grain: int) -> bool:
        """Returns whether an unreadable grain of the leg may cost no more than itself."""
        volume = self._volume
        return (
            volume.layout in (Layout.RAID1, Layout.LINEAR)
            and not (volume.cached or any(s.change or s.layout for s in volume.segments))
            and grain >= MD_DATA_OFFSET_BYTES // GRAIN_BYTES
            and self._runs(self._host(extent))
        )

    def _source_works(self, extent: ExtentId) -> bool:
        """The leg of an unfinished clone is stored in its source's pool."""
        source = self._state.volumes.get(
            source_volume(self._state.extents[extent].disk) or VolumeId("")
        )
        if source is None or source.attachment is None:
            return False
        return next(_Situation(self._cluster, source).missing(), None) is None

    def _is_reachable(self, extent: ExtentId) -> bool:
        """A new connection needs the storage host's vastskyd."""
        host, network = self._world.hosts[self._host(extent)], self._world.network
        return (
            host.powered
            and any(network.data_ok(self._head, host.name, n) for n in range(len(host.addresses)))
            and (extent in self._connected or self._runs(host.name))
        )

    def _is_served(self, extent: ExtentId) -> bool:
        server = self._world.hosts[self._host(extent)].servers.get(self._head)
        return self._host(extent) == self._head or (server is not None and extent in server.exports)

    def _gets_served(self, extent: ExtentId) -> bool:
        return self._has_manager(self._host(extent)) and self._has_manager(self._head)

    def _continues_alone(self, segment: Segment) -> bool:
        """Returns whether the head may continue with the working legs without a commit."""
        in_sync, joining = segment.in_sync(), segment.in_state(LegState.JOINING)
        used = [e for e in (*in_sync, *joining) if self._works(e) and self._is_served(e)]
        volume = self._volume
        if (
            volume.cache is CacheMode.WRITE_BACK
            or not LAYOUTS[volume.layout_of(segment)].drops_legs
        ):
            return len(self._connected.intersection(used) - self._failed) == len(in_sync) + len(
                joining
            )
        return may_acknowledge(in_sync, joining, used, segment.parity)

    def _has_manager(self, host: str) -> bool:
        """Returns whether a manager that reaches the host can commit."""
        world, names = self._world, managers(self._state)
        return any(
            self._runs(name)
            and name not in world.full_stores
            and (name == host or world.network.control_ok(name, host))
            and (len(names) == 1 or world.shared.answers(name))
            for name in names
        )

    def _has_free_space(self) -> bool:
        """Returns whether every working disk has space, and none is still being wiped for this
        volume, which takes as long as the disk needs."""
        state, hosts = self._state, self._world.hosts
        for disk in state.disks.values():
            used = sum(e.length_bytes for e in state.extents.values() if e.disk == disk.id)
            free_bytes = disk.area_end_bytes - disk.area_start_bytes - used
            works = disk.state is DiskState.ONLINE and hosts[disk.node].powered
            if works and free_bytes < FREE_MIN_BYTES:
                return False
        growing_bytes = sum(segment.length_bytes for segment in self._volume.growing)
        return growing_bytes < self._world.hardware.zero_bytes_s * WIPE_MAX_S
