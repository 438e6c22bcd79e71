"""Finds the volumes whose requests do not complete, whatever is known of their legs."""

import math

from msgspec.structs import replace

from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.changes import without
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.reported_state import VolumeStatus
from vastskyd.ports.block_counters import BlockStatistics

_SAMPLE_S = 4.0


class WaitingIo:
    def __init__(self, statistics: BlockStatistics) -> None:
        self._statistics = statistics
        self._devices: dict[VolumeId, str] = {}
        # For each busy device, its completed requests, and since when their number is unchanged.
        self._busy: dict[str, tuple[int, float]] = {}
        self._blocked: set[str] = set()
        self._sampled_s = -math.inf

    def follow(self, observed: ObservedDevices) -> None:
        """A volume that has moved or failed needs no samples, and another may get its device."""
        seen = {id_: each.device for id_, each in observed.volumes.items() if not each.broken_off}
        before, self._devices = self._devices, without(self._devices, observed.scope) | seen
        for _, device in before.items() - self._devices.items():
            self._busy.pop(device, None)
            self._blocked.discard(device)

    def sample(self, now_s: float, limit_s: float) -> None:
        if now_s - self._sampled_s < _SAMPLE_S:
            return
        self._sampled_s, before, self._busy = now_s, self._busy, {}
        for device, done in self._statistics.busy(self._devices.values()).items():
            is_same = device in before and before[device][0] == done
            self._busy[device] = before[device] if is_same else (done, now_s)
        self._blocked = {d for d, (_, since_s) in self._busy.items() if now_s - since_s > limit_s}

    def amend(self, status: VolumeStatus) -> VolumeStatus:
        is_blocked = self._devices.get(status.id) in self._blocked
        return replace(status, io_blocked=True) if is_blocked else status
