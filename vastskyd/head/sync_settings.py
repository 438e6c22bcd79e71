"""Sets the sync rates and bitmap delays of a head's md arrays, and stops foreign checks."""

import logging
from collections.abc import Awaitable, Callable, Container, Iterator
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from vastskyd.head.legs.bitmap_delays import KEEPING_S, BitmapDelays
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.changes import without
from vastskyd.model.cluster.parity import is_journal, split_array_number
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import Clock
from vastskyd.ports.md import Md

log = logging.getLogger(__name__)

# Journals are small, and a failover waits for their resync.
_JOURNAL_RATES_KIB_S = (200_000, 200_000)
# During a sync, the settings are written again at this interval, in case a program changed them.
_REWRITE_S = 30
_STOP_PAUSE_S = 2.0


class _Settings(NamedTuple):
    rates: tuple[int, int]
    delay_s: int
    turn: int


def foreign_checks(
    desired: HeadDesiredState, observed: ObservedDevices, ending: Container[str]
) -> Iterator[str]:
    """Yields the arrays with a check or repair that is no scrub, not even one that is `ending`.
    mdadm's timers check all arrays at once, and md's repair can overwrite the majority's data."""
    scrubs = {(v.id, each.index) for v in desired.volumes for each in v.segments if each.scrub}
    for (volume, number), array in observed.arrays.items():
        is_checking = array.sync_action in ("check", "repair") and array.device not in ending
        if is_checking and (volume, split_array_number(number)[0]) not in scrubs:
            yield array.device


class SyncSettings:
    def __init__(self, md: Md, clock: Clock, delays: BitmapDelays) -> None:
        self._delays = delays
        self._clock = clock
        self._md = md
        self._set: dict[VolumeId, dict[str, _Settings]] = {}

    def forget(self, volume: VolumeId) -> None:
        self._set.pop(volume, None)

    def stop_foreign_checks(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        ending: Container[str],
        in_background: Callable[[str, Callable[[], Awaitable[None]]], None],
    ) -> None:
        for array in foreign_checks(desired, observed, ending):
            in_background(f"check of {array}", partial(self._stop, array))

    async def _stop(self, array: str) -> None:
        log.warning("%s: stopping a check that another program has started", array)
        await self._md.stop_check(array)
        await self._clock.sleep(_STOP_PAUSE_S)  # the program may start it again at once

    async def apply(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        usual = (desired.sync_rate_min_kib_s, desired.sync_rate_max_kib_s)
        self._delays.look(desired, observed, self._clock.monotonic_s())
        before, self._set = self._set, without(self._set, observed.scope)
        for (volume, number), array in observed.arrays.items():
            if not array.running:
                continue
            rates = _JOURNAL_RATES_KIB_S if is_journal(number) else usual
            turn = 0 if array.sync_action == "idle" else int(self._clock.monotonic_s() / _REWRITE_S)
            new = _Settings(rates, self._delays.delay_s(volume), turn)
            old = before.get(volume, {}).get(array.device)
            if old is None or (old.rates, old.turn) != (rates, turn):
                await self._md.set_sync_rate(array.device, *rates)
            if old is None or (old.delay_s, old.turn) != (new.delay_s, turn):
                await self._md.set_bitmap_delay(array.device, new.delay_s)
            self._set.setdefault(volume, {})[array.device] = new

    async def keep_bits(self) -> None:
        """Prepares for a time without vastskyd, in which this host advances no generation."""
        arrays = [array for each in self._set.values() for array in each]
        self._set = {}
        for array in arrays:
            with suppress(NotFoundError):
                await self._md.set_bitmap_delay(array, KEEPING_S)
