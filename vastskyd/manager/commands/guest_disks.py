"""Handles the requests that label volumes, and that mark them as the disks of guests."""

from collections.abc import Iterable

import msgspec

from vastskyd.manager.rules.releases import older_release
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.guest_disks import older_managers
from vastskyd.manager.state.sector_sizes import differing_disks, sector_bytes
from vastskyd.model.api.requests import SetForGuest, SetLabels
from vastskyd.model.cluster.labels import changed_labels
from vastskyd.model.cluster.records import Severity, Volume
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import SECTOR_BYTES


def set_labels(context: PlanningContext, request: SetLabels) -> None:
    volume = context.records.volume(request.volume)
    labels = changed_labels(volume.labels, request.add, request.remove)
    if labels == volume.labels:
        return
    changed = msgspec.structs.replace(volume, labels=labels)
    check_managers(context, changed)
    context.records.put(changed)
    message = f"volume {volume.name}: labels: {' '.join(labels) or 'none'}"
    context.event(Severity.INFO, "labels-set", volume.id, message)


def set_for_guest(context: PlanningContext, request: SetForGuest) -> None:
    volume = context.records.volume(request.volume)
    if volume.for_guest == request.for_guest:
        return
    if (attachment := volume.user_attachment()) is not None:
        raise BusyError(
            f"volume {volume.name} is attached on {attachment.head}",
            hint=f"detach it first: `vastskyctl volume detach {volume.name}`",
        )
    changed = msgspec.structs.replace(volume, for_guest=request.for_guest)
    if request.for_guest:
        check_guest_sectors(context, volume)
    check_managers(context, changed)
    context.records.put(changed)
    message = f"volume {volume.name} is {'now' if request.for_guest else 'no longer'} a guest disk"
    context.event(Severity.INFO, "for-guest-set", volume.id, message)


def check_guest_sectors(context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError unless the volume has 512-byte sectors on every head."""
    if sector_bytes(context, volume) != SECTOR_BYTES or differing_disks(context, volume):
        raise ConflictError(
            f"volume {volume.name} is stored on disks with large sectors, and a guest disk needs"
            f" sectors of {SECTOR_BYTES} bytes",
            hint="create a volume with --for-guest, and copy the data to it",
        )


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
