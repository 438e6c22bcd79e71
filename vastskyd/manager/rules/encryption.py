"""Follows what heads report of encrypted volumes."""

import msgspec

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import volume_status


def record_headers(context: PlanningContext) -> None:
    """Clears `Volume.unformatted` once a head has unlocked the volume. From then on no head writes
    a LUKS header, whatever it finds. Until then the header's signature protects the data."""
    for volume in context.volumes():
        status = volume_status(context, volume) if volume.unformatted else None
        if status is not None and status.size_bytes:
            context.records.put(msgspec.structs.replace(volume, unformatted=False))
