"""Names the bad sectors of legs that can be neither masked nor dropped, so that I/O waits.

The result is only reported. Unlike the search for a mask, this one therefore does not hold the leg.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Container, Iterable, Iterator
from dataclasses import dataclass

from msgspec.structs import replace

from vastskyd.head.planning.lost_blocks import affected_by
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.cluster.lost_ranges import BlockingSector
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range, difference
from vastskyd.model.state.desired_state import LegSpec, VolumeSpec
from vastskyd.model.state.reported_state import VolumeStatus
from vastskyd.ports.devicemapper import SEARCH_EFFORTS_S
from vastskyd.ports.host import Clock
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.transport import LegPath
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# A search stalls a disk that retries, so the pause after it grows with its duration.
_PAUSE_S, _PAUSE_FACTOR = 10.0, 4
# Nothing waits for a leg that has needed no retry for this long.
_CALM_S = 60.0
_REPORTED_MAX = 4

_Find = Callable[[LegSpec, LegPath, float], Awaitable[tuple[Range, ...]]]


@dataclass
class _Retried:
    leg: LegSpec
    path: LegPath
    at_s: float
    found: tuple[Range, ...] = ()
    task: asyncio.Task[None] | None = None


class BlockingSectors:
    """`find` is that of Masks. `changed` is called with an extent whose sectors have changed."""

    def __init__(self, find: _Find, clock: Clock, changed: Callable[[str], None]) -> None:
        self._find = find
        self._clock = clock
        self._changed = changed
        self._legs: dict[tuple[ExtentId, int], _Retried] = {}

    async def stop(self) -> None:
        await cancel_all(*(each.task for each in self._legs.values() if each.task))

    def follow(
        self, volumes: Iterable[VolumeSpec], observed: ObservedDevices, retried: Container[ExtentId]
    ) -> None:
        """Notes the legs whose failed requests are being `retried`."""
        for volume in volumes:
            for leg in (leg for segment in volume.active_segments() for leg in segment.legs):
                if leg.extent in retried and (seen := observed.leg(leg.extent, volume.epoch)):
                    for path in observed.paths_of(seen):
                        self._note((leg.extent, volume.epoch), leg, path)

    def _note(self, key: tuple[ExtentId, int], leg: LegSpec, path: LegPath) -> None:
        if known := self._legs.get(key):
            known.leg, known.path, known.at_s = leg, path, self._clock.monotonic_s()
        else:
            known = self._legs[key] = _Retried(leg, path, self._clock.monotonic_s())
            known.task = asyncio.create_task(self._run(key, known))

    async def _run(self, key: tuple[ExtentId, int], known: _Retried) -> None:
        """Repeats the search, because an error may end."""
        while (began_s := self._clock.monotonic_s()) < known.at_s + _CALM_S:
            before, known.found = known.found, await self._search(known.leg, known.path)
            if known.found != before:
                self._changed(known.leg.extent)
            took_s = self._clock.monotonic_s() - began_s
            await self._clock.sleep(min(_CALM_S, max(_PAUSE_S, _PAUSE_FACTOR * took_s)))
            if not known.found:
                break
        del self._legs[key]
        self._changed(known.leg.extent)

    async def _search(self, leg: LegSpec, path: LegPath) -> tuple[Range, ...]:
        try:
            found = await self._find(leg, path, SEARCH_EFFORTS_S[0])
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"search leg {leg.extent} for bad sectors"
            log.debug("%s: %s", what, as_vastsky_error(what, raised).message)
            return ()
        return difference((0, leg.length_bytes), found[:_REPORTED_MAX], ())

    def with_sectors(self, volume: VolumeSpec, status: VolumeStatus) -> VolumeStatus:
        if self._legs and (found := tuple(self._sectors(volume))):
            return replace(status, blocking=found[:_REPORTED_MAX])
        return status

    def _sectors(self, volume: VolumeSpec) -> Iterator[BlockingSector]:
        for segment in volume.active_segments():
            for extent in (leg.extent for leg in segment.legs):
                known = self._legs.get((extent, volume.epoch))
                for start, end in known.found if known else ():
                    affected = affected_by(volume, segment, (start, end))
                    yield BlockingSector(extent=extent, start=start, end=end, affected=affected)
