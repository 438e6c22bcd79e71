"""Creates the records of new volumes, and refuses requests that a volume's state rules out."""

from typing import Any

import msgspec

from vastskyd.manager.state.context import NotYetError, PlanningContext
from vastskyd.manager.state.services import how_to_detach
from vastskyd.manager.state.space.new_segments import Placed, new_segments
from vastskyd.manager.state.space.sector_sizes import common_sector_bytes
from vastskyd.model.cluster.layouts import LAYOUTS, has_unsafe_transport
from vastskyd.model.cluster.records import Transport, Volume, VolumeState
from vastskyd.model.device_names import volume_device
from vastskyd.model.errors import BusyError, ConflictError, ExistsError
from vastskyd.model.ids import NodeId, VolumeId

WAIT_HINT = "wait for its job, which `vastskyctl job list --running` shows"


def new_volume(context: PlanningContext, settings: dict[str, Any], **fields: Any) -> Volume:
    """Returns a volume without segments. The `settings` of its request, source or backup override
    the cluster's defaults, and `fields` override both."""
    cluster = context.records.the_cluster()
    defaults: dict[str, Any] = {
        "state": VolumeState.CREATING,
        "transport": cluster.transport,
        "cache": cluster.cache,
    }
    volume = Volume(segments=(), created_s=context.wall_s, **(defaults | settings | fields))
    if has_unsafe_transport(volume) and "transport" not in settings:
        return msgspec.structs.replace(volume, transport=Transport.NBD)
    return volume


def add_volume(
    context: PlanningContext, volume: Volume, placed: Placed, metadata_bytes: int
) -> None:
    """Records a new volume and its extents. Parity keeps the number of legs that it was placed
    with, whereas a mirror gets its missing ones later."""
    copies = len(placed[0].extents) if LAYOUTS[volume.layout].parity_legs else volume.copies
    volume = msgspec.structs.replace(
        volume, copies=copies, sector_bytes=common_sector_bytes(context, placed)
    )
    volume, segments = new_segments(context, volume, placed, metadata_bytes)
    context.records.update(volume, segments=segments)


def name_taken(name: str, hint: str = "") -> ExistsError:
    usual = f"choose another name; `vastskyctl volume show {name}` shows the existing volume"
    return ExistsError(f"there is a volume {name} already", hint=hint or usual)


def check_name_free(context: PlanningContext, name: str) -> None:
    if context.records.volume_named(name) is not None:
        raise name_taken(name)


def check_device_name_free(context: PlanningContext, volume: Volume, name: str) -> None:
    """Raises an error while a host that uses the volume may have the name for another volume's
    device. Its programs would take that device for this volume."""
    attachment = volume.user_attachment()
    heads = [attachment.head] if attachment else []
    for node in (*heads, *(use.node for use in volume.uses)):
        if obstacle := _device_name_obstacle(context, node, volume.id, name):
            if context.may_wait and context.node_status[node].online:
                raise NotYetError
            hint = "try again when that device is renamed or gone; `vastskyctl status` shows causes"
            raise ConflictError(f"{volume_device(name)} on {node} {obstacle}", hint=hint)


def _device_name_obstacle(
    context: PlanningContext, node: NodeId, volume: VolumeId, name: str
) -> str:
    status, indexes = context.node_status[node], context.records.indexes
    if status.report is None:
        present = {*indexes.attached_on.get(node, ()), *indexes.used_on.get(node, ())}
        return "may be another volume: the host has not reported" if present - {volume} else ""
    holders = {each.id for each in status.volumes.values() if each.name == name}
    holders |= {each.volume for each in status.uses.values() if each.name == name}
    for holder in holders - {volume}:
        other = context.records.volumes.get(holder)
        return f"is still volume {other.name if other else holder}"
    return ""


def check_created(volume: Volume) -> None:
    if volume.state is not VolumeState.AVAILABLE:
        raise ConflictError(f"volume {volume.name} is still being created", hint=WAIT_HINT)


def check_detached(volume: Volume, hint_end: str = " first") -> None:
    if (attachment := volume.user_attachment()) is not None:
        raise BusyError(
            f"volume {volume.name} is attached on {attachment.head}",
            hint=f"{how_to_detach(volume)}{hint_end}: `vastskyctl volume detach {volume.name}`",
        )
