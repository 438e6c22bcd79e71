"""Decides whether a volume is at rest: no rule would change it until something happens to it."""

from collections.abc import Mapping

from vastskyd.manager.rules.attachment.move_state import recent_silence
from vastskyd.manager.rules.legs.scrub import is_scrub_due
from vastskyd.manager.rules.pools.snapshot_schedule import is_snapshot_due
from vastskyd.manager.state.caches import wants_cache
from vastskyd.manager.state.clones import has_clones
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import first_report_left_s
from vastskyd.manager.state.groups.heads import awaited_follower, is_apart
from vastskyd.manager.state.node_status import is_in_full_use
from vastskyd.manager.state.pools import is_settled
from vastskyd.manager.state.space.disk_classes import is_outside_class
from vastskyd.manager.state.space.racks import crowded_racks, has_racks
from vastskyd.manager.state.split_brains import split_brain
from vastskyd.manager.state.uses import is_working
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.cluster.layouts import LAYOUTS, has_unsafe_transport
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import (
    Attachment,
    AttachmentState,
    LegState,
    Segment,
    Volume,
    VolumeState,
)
from vastskyd.model.cluster.uses import UseState
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.reported_state import ExtentCondition, ExtentStatus


def _changes_cache(context: PlanningContext, volume: Volume) -> bool:
    if not volume.cached:
        return wants_cache(context, volume)
    return volume.attachment is not None and not wants_cache(context, volume)


class RestJudge:
    """Checks which volumes are at rest.

    Valid for one pass, during which node statuses do not change.
    """

    def __init__(self, context: PlanningContext) -> None:
        self._context = context
        self._has_racks = has_racks(context)
        self._work_checks = [each.has_work for each in context.extensions if each.has_work]
        self._extents: dict[NodeId, Mapping[ExtentId, ExtentStatus] | None] = {}
        self._awaited: set[NodeId] = set()

    def rest_of(self, volume: Volume) -> int | None:
        """Returns None if the volume needs attention, otherwise the number of its hosts whose first
        report is still expected.

        A volume is at rest if it has all its copies, on different hosts, and its head, if any, uses
        all of them. `status` reports nothing about such a volume.
        """
        if (
            volume.unclean
            or volume.moved_from
            or self.has_work(volume)
            or _changes_cache(self._context, volume)
            or (volume.attachment is not None and not self._is_in_use(volume, volume.attachment))
        ):
            return None
        sizes: list[int] = []
        nodes: list[NodeId] = [] if volume.attachment is None else [volume.attachment.head]
        for segment in volume.active_segments():
            if segment.change or (segment.layout and not is_journal(segment.index)):
                return None
            copies = volume.copies_of(segment)
            if segment.in_doubt or segment.undecided_bytes or len(segment.legs) != copies:
                return None
            disks = self._healthy_disks(volume, segment)
            there = [disk.node for disk in disks]
            if len(there) != copies or (
                len(set(there)) != copies and LAYOUTS[volume.layout].redundant
            ):
                return None
            nodes += there
            sizes += [disk.sector_bytes for disk in disks if disk.sector_bytes]
        if sizes and sizes.count(sizes[0]) != len(sizes):  # state/space/sector_sizes.py
            return None
        return len(self._awaited.intersection(nodes)) if self._awaited else 0

    def has_work(self, volume: Volume) -> bool:
        """Returns whether the volume needs attention, apart from its attachment and its legs."""
        return bool(
            volume.state is not VolumeState.AVAILABLE
            or volume.scrub is not None
            or volume.lost_ranges
            or ((volume.lacks_blocks or volume.holders) and volume.attachment is not None)
            or volume.id in self._context.records.indexes.kept
            or (volume.split_from and split_brain(self._context.records, volume))
            or (volume.follows and is_apart(self._context.records, volume))
            or volume.growing
            or volume.queued_bytes
            or (volume.pool is not None and volume.pool.group)
            or (volume.shared and not self._has_settled_uses(volume))
            or (volume.unformatted and volume.attachment is not None)
            or has_unsafe_transport(volume)
            or volume.outside_class != is_outside_class(self._context, volume)
            or volume.crowded_racks != (self._has_racks and crowded_racks(self._context, volume))
            or has_clones(volume)
            or is_scrub_due(self._context, volume)
            or is_snapshot_due(self._context, volume)
            or (volume.schedule is not None and volume.schedule.failure)
            or any(has_work(self._context, volume) for has_work in self._work_checks)
        )

    def _has_settled_uses(self, volume: Volume) -> bool:
        context = self._context
        if volume.move_to or bool(volume.uses) is (volume.attachment is None):
            return False
        return all(
            use.state is UseState.ATTACHED
            and use.node in context.records.nodes
            and (is_working(context, volume, use) or first_report_left_s(context, use.node) > 0)
            for use in volume.uses
        )

    def _statuses(self, node: NodeId) -> Mapping[ExtentId, ExtentStatus] | None:
        """Returns the extents that the node has reported in this session.

        Returns None if it is offline (its first report may still be expected) or is being emptied.
        """
        if node not in self._extents:
            status = self._context.node_status[node]
            plan = self._context.records.nodes[node].maintenance
            stays = plan is None or not plan.empty
            is_there = stays and status.online and status.fresh
            self._extents[node] = status.extents if is_there else None
            if stays and first_report_left_s(self._context, node) > 0:
                self._awaited.add(node)
        return self._extents[node]

    def _healthy_disks(self, volume: Volume, segment: Segment) -> list[Disk]:
        """Returns the disks of the in-sync legs whose hosts and disks are healthy, as far as is
        known.
        """
        extents, disks = self._context.records.extents, self._context.records.disks
        found = []
        for leg in segment.legs:
            extent = extents.get(leg.extent)
            disk = None if extent is None else disks.get(extent.disk)
            if (
                disk is None
                or extent is None
                or leg.state is not LegState.IN_SYNC
                or leg.moving_to is not None
                or leg.transport is not volume.transport
                or extent.state is not ExtentState.READY
                or extent.damaged
                or disk.state is not DiskState.ONLINE
                or disk.hung
            ):
                break
            statuses = self._statuses(disk.node)
            if statuses is None:
                if disk.node not in self._awaited:
                    break
            elif (
                status := statuses.get(leg.extent)
            ) is None or status.condition is not ExtentCondition.READY:
                break
            found.append(disk)
        return found

    def _is_in_use(self, volume: Volume, attachment: Attachment) -> bool:
        """Returns whether the volume's head uses all of its legs, as far as is known."""
        if (
            attachment.state is not AttachmentState.ATTACHED
            or attachment.mending
            or attachment.is_in_transit
        ):
            return False
        if volume.serving and volume.serving.digest() != attachment.history.working_settings:
            return False
        silence = recent_silence(self._context, attachment)
        if awaited_follower(self._context.records, volume):
            return False
        history = attachment.history
        if history.has_failures or history.companions or (silence and silence.false_alarms):
            return False
        if not all(segment.initialised for segment in volume.active_segments()):
            return False
        if self._statuses(attachment.head) is None:
            return attachment.head in self._awaited
        status = self._context.node_status[attachment.head].volumes.get(volume.id)
        if volume.pool is not None and not is_settled(
            volume, volume.pool, None if status is None else status.pool
        ):
            return False
        return is_in_full_use(volume, status) and not (status and status.has_bad_sectors)
