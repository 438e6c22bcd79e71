"""Checks that the managers support labels and guest disks."""

from collections.abc import Iterable

from vastskyd.manager.rules.releases import older_release
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.guest_disks import older_managers
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import NodeId


def check_managers(context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError if one of the managers would drop a setting of the volume."""
    if (volume.for_guest or volume.labels) and (older := older_managers(context)):
        raise older_release(older, "a guest disk" if volume.for_guest else "a label")


def check_new_managers(context: PlanningContext, nodes: Iterable[NodeId]) -> None:
    volumes = context.records.volumes.values()
    if (older := older_managers(context, nodes)) and any(
        each.needs_guest_support() or each.labels or each.queued_bytes for each in volumes
    ):
        raise older_release(older, "managing guest disks, labels and queued growth")
