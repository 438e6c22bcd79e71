"""Follows what heads report of encrypted volumes."""

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import volume_status
from vastskyd.manager.state.uses import use_status
from vastskyd.model.cluster.records import Volume


def record_headers(context: PlanningContext) -> None:
    """Clears `Volume.unformatted` once a head has unlocked the volume. From then on no head writes
    a LUKS header, whatever it finds. Until then the header's signature protects the data."""
    for volume in context.volumes():
        if volume.unformatted and _is_unlocked(context, volume):
            context.records.put(msgspec.structs.replace(volume, unformatted=False))


def _is_unlocked(context: PlanningContext, volume: Volume) -> bool:
    """A shared volume is unlocked by its users, not by its head."""
    if volume.shared:
        uses = (use_status(context, volume, use) for use in volume.uses)
        return any(each is not None and each.size_bytes for each in uses)
    status = volume_status(context, volume)
    return status is not None and bool(status.size_bytes)
