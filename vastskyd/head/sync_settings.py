"""Sets the sync rates and bitmap delays of a head's md arrays."""

from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.changes import without
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.md import Md

# Journals are small, and a failover waits for their resync.
_JOURNAL_RATES_KIB_S = (200_000, 200_000)
# Bursts of writes then find their regions still marked. md also updates the progress of a sync at
# this interval (bitmap_cond_end_sync in drivers/md/md-bitmap.c), so a sync gets md's default.
_BITMAP_DELAY_S, _SYNC_BITMAP_DELAY_S = 60, 5


class SyncSettings:
    def __init__(self, md: Md) -> None:
        self._md = md
        self._set: dict[VolumeId, dict[str, tuple[int, int, int]]] = {}

    def forget(self, volume: VolumeId) -> None:
        self._set.pop(volume, None)

    async def apply(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        usual = (desired.sync_rate_min_kib_s, desired.sync_rate_max_kib_s)
        before, self._set = self._set, without(self._set, observed.scope)
        for (volume, number), array in observed.arrays.items():
            if not array.running:
                continue
            rates = _JOURNAL_RATES_KIB_S if is_journal(number) else usual
            delay_s = _BITMAP_DELAY_S if array.sync_action == "idle" else _SYNC_BITMAP_DELAY_S
            if before.get(volume, {}).get(array.device) != (*rates, delay_s):
                await self._md.set_sync_rate(array.device, *rates)
                await self._md.set_bitmap_delay(array.device, delay_s)
            self._set.setdefault(volume, {})[array.device] = (*rates, delay_s)
