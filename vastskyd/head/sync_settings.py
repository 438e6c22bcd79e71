"""Sets the sync rates and bitmap delays of a head's md arrays."""

import msgspec

from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.md import Md

# Journals are small, and a failover waits for their resync.
_JOURNAL_RATES_KIB_S = (200_000, 200_000)
# Bursts of writes then find their regions still marked. md also updates the progress of a sync at
# this interval (bitmap_cond_end_sync in drivers/md/md-bitmap.c), so a sync gets md's default.
_BITMAP_DELAY_S, _SYNC_BITMAP_DELAY_S = 60, 5


class _Settings(msgspec.Struct, frozen=True):
    min_kib_s: int
    max_kib_s: int
    bitmap_delay_s: int


class SyncSettings:
    def __init__(self, md: Md) -> None:
        self._md = md
        self._set: dict[str, _Settings] = {}

    def forget(self) -> None:
        self._set.clear()

    async def apply(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        usual = (desired.sync_rate_min_kib_s, desired.sync_rate_max_kib_s)
        arrays = {
            array.device: _Settings(
                *(_JOURNAL_RATES_KIB_S if is_journal(number) else usual),
                _BITMAP_DELAY_S if array.sync_action == "idle" else _SYNC_BITMAP_DELAY_S,
            )
            for (_, number), array in observed.arrays.items()
            if array.running
        }
        self._set = {device: each for device, each in self._set.items() if device in arrays}
        for device, settings in sorted(arrays.items()):
            if self._set.get(device) != settings:
                await self._md.set_sync_rate(device, settings.min_kib_s, settings.max_kib_s)
                await self._md.set_bitmap_delay(device, settings.bitmap_delay_s)
                self._set[device] = settings
