"""Counts the bytes that are written to legs during their resync."""

import msgspec

from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.cluster.records import LegState
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.model.state.reported_state import LegCondition, LegStatus, VolumeStatus
from vastskyd.ports.devicemapper import DeviceMapper

_COUNTED = (LegCondition.RECOVERING, LegCondition.ACTIVE)


class ResyncCounters:
    """Remembers each leg's counter from when it was added. Legs that were added before vastskyd
    started are not counted."""

    def __init__(self, dm: DeviceMapper) -> None:
        self._dm = dm
        self._legs: dict[ExtentId, tuple[str, int]] = {}

    async def begin(self, extent: ExtentId, device: str) -> None:
        self._legs[extent] = (device, await self._dm.written_bytes(device))

    def forget(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        """Drops legs that are in sync, or have left this head."""
        filling = {
            leg.extent
            for volume in desired.volumes
            for segment in volume.active_segments()
            for leg in segment.legs
            if leg.state is not LegState.IN_SYNC
        }
        self._legs = {
            e: leg for e, leg in self._legs.items() if e in filling or not observed.covers(e)
        }

    async def add_counts(self, status: VolumeStatus) -> VolumeStatus:
        if not self._legs:
            return status
        segments = []
        for segment in status.segments:
            legs = [await self._counted(leg) for leg in segment.legs]
            segments.append(msgspec.structs.replace(segment, legs=tuple(legs)))
        return msgspec.structs.replace(status, segments=tuple(segments))

    async def _counted(self, leg: LegStatus) -> LegStatus:
        if leg.extent not in self._legs or leg.condition not in _COUNTED:
            return leg
        device, before_bytes = self._legs[leg.extent]
        try:
            now_bytes = await self._dm.written_bytes(device)
        except NotFoundError:
            return leg
        return msgspec.structs.replace(leg, written_bytes=max(0, now_bytes - before_bytes))
