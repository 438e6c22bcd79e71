"""Searches a leg for bad sectors after an I/O error, and masks them.

From the start of a search until its result is in a mask, the leg gets no other path, so that no
write can outdate the result. After any error through the mask, it gets its plain path again.
planning/leg_wait.py decides when a search begins, and how long I/O waits for it.
"""

import asyncio
import logging
from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from msgspec.structs import replace

from vastskyd.head.planning.actions import SetUpMultipath
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.leg_paths import legs_changed, use_path
from vastskyd.head.planning.leg_wait import Search
from vastskyd.head.planning.masks import endangered, is_logged, may_mask, path_to_search
from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name, member_state
from vastskyd.model.device_names import MASK_PARTS, LegName, MaskName
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.peer_requests import BadSectors, FindBadSectors
from vastskyd.model.protocol.previous_release import searches_only_log
from vastskyd.model.ranges import Range, difference, merged, total_bytes
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec, SegmentSpec, VolumeSpec
from vastskyd.model.state.reported_state import LegStatus, VolumeStatus
from vastskyd.ports.devicemapper import MASK_RANGES_MAX, SEARCH_EFFORTS_S, SEARCH_TIMEOUT_S
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.md import MemberState
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.transport import LegPath
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_DRAIN_POLL_S = 0.05
# A search uses up the kernel's ten messages in five seconds (DEFAULT_RATELIMIT_BURST).
_UNLOGGED_S = 5.5
# The time for repeating the failed request after that, and the longest wait for such repetitions.
_REPEAT_S, _SPARE_MAX_S = 2.0, 30.0
# How long a leg that has stayed failed is not searched again, and a mask may take to appear.
_AGAIN_S = 20.0
# Masks do not help a leg that gets the same one this often, or this many, within _RECENT_S.
_REPEATS_MAX, _MASKS_MAX, _RECENT_S = 8, 64, 120.0
_MET_MAX = 512
_REREAD_AFTER_S = 5.0
# A busy leg is never idle, so its rewrite counts as successful if it still works after this time.
_REWRITE_S, _REWRITE_POLL_S = 30.0, 0.25


@dataclass
class _Search:
    """`found` awaits its mask until `expires_s`. Another search is futile before `again_s`.
    `retry`: the error must be repeated. `met` has the ranges of all its masks, of which writes have
    ended `rewritten`. `ended` are those of a mask whose path has failed. `writing` waits for the
    `unconfirmed` writes, which have ended a mask but may still fail. `is_outdated`: a masked block
    is readable again."""

    task: asyncio.Task[tuple[Range, ...] | None] | None = None
    found: tuple[Range, ...] = ()
    expires_s: float = float("inf")
    again_s: float = 0.0
    retry: bool = False
    is_outdated: bool = False
    recent: list[tuple[float, tuple[Range, ...]]] = field(default_factory=list)
    met: tuple[Range, ...] = ()
    rewritten: int = 0
    unconfirmed: int = 0
    writing: asyncio.Task[None] | None = None
    ended: tuple[Range, ...] = ()
    reread: asyncio.Task[None] | None = None

    def end(self, found: tuple[Range, ...] | None, now_s: float) -> None:
        self.recent = [each for each in self.recent if now_s - each[0] < _RECENT_S]
        repeats = sum(ranges == found for _, ranges in self.recent)
        if found and repeats < _REPEATS_MAX and len(self.recent) < _MASKS_MAX:
            self.recent.append((now_s, found))
            self.task, self.found, self.is_outdated = None, found, False
            self.met = merged((*self.met, *found))[:_MET_MAX]
        elif found is None:
            self.task, self.retry = None, True
        else:
            self.reset(now_s + _AGAIN_S)

    def stop_reading(self) -> None:
        if self.reread is not None:
            self.reread.cancel()

    def take_unconfirmed(self) -> int:
        if self.writing is not None:
            self.writing.cancel()
        count, self.unconfirmed, self.writing = self.unconfirmed, 0, None
        return count

    def reset(self, again_s: float = 0.0) -> None:
        if self.task is not None:
            self.task.cancel()
        self.retry = False
        self.task, self.found, self.expires_s, self.again_s = None, (), float("inf"), again_s


class Masks:
    """`port` is this host's vastskyd's. `changed` is called with an extent when its work ends."""

    def __init__(
        self, port: int, kernel: Kernel, peers: Peers, clock: Clock, changed: Callable[[str], None]
    ) -> None:
        self._port = port
        self._kernel = kernel
        self._peers = peers
        self._clock = clock
        self._changed = changed
        self._has_met = False
        self._log_needed_until_s = 0.0
        self._possible: dict[ExtentId, tuple[_Search, LegSpec, LegName | None, LegPath]] = {}
        self._searches: dict[MaskName, _Search] = {}
        self._removals: dict[MaskName, asyncio.Task[None]] = {}

    async def stop(self) -> None:
        searches = (t for s in self._searches.values() for t in (s.task, s.reread, s.writing) if t)
        await cancel_all(*searches, *self._removals.values())

    def forget(self, keys: list[tuple[ExtentId, int]]) -> None:
        for key in keys:
            if search := self._searches.pop(MaskName(*key), None):
                search.reset()
                search.stop_reading()
                search.take_unconfirmed()

    def look(
        self, desired: HeadDesiredState, observed: ObservedDevices, busy: Container[ExtentId]
    ) -> dict[ExtentId, Search]:
        """Follows the searches, and returns their states. The legs `busy` may have been changed
        since the observation began."""
        self._possible = {}
        self._removals = {name: task for name, task in self._removals.items() if not task.done()}
        states = {
            leg.extent: self._follow(volume, segment, leg, observed)
            for volume in desired.volumes
            for segment, leg in self._suspects(volume, observed)
        }
        for name in observed.masks.difference(self._removals):
            seen, search = observed.leg(name.extent, name.epoch), self._searches.get(name)
            if not ((seen and seen.masked) or (search and search.found) or name.extent in busy):
                self._removals[name] = asyncio.create_task(self._remove(name))
        return states

    def search(self, extent: ExtentId) -> None:
        """Starts a search that the last `look` has found possible."""
        search, leg, held, path = self._possible[extent]
        masked_s = max(
            (at_s for s in self._searches.values() for at_s, _ in s.recent), default=None
        )
        now_s = self._clock.monotonic_s()
        quiet_s = 0.0 if masked_s is None or held is None else masked_s + _UNLOGGED_S - now_s
        search.stop_reading()
        search.task = asyncio.create_task(self._search(search, leg, held, path, quiet_s))
        search.task.add_done_callback(lambda _: self._changed(extent))

    async def spare_log(self) -> None:
        """Waits while a search needs the kernel's log, which other failing reads would use up."""
        end_s = self._clock.monotonic_s() + _SPARE_MAX_S
        while self._clock.monotonic_s() < min(end_s, self._log_needed_until_s):
            await self._clock.sleep(_REPEAT_S)

    def lift(self, name: MaskName) -> None:
        """Removes a mask with a block that is readable again."""
        if search := self._searches.get(name):
            search.is_outdated = True
            self._changed(name.extent)

    def with_counts(self, status: VolumeStatus, observed: ObservedDevices) -> VolumeStatus:
        """Adds the bad sectors of each leg, including those that md has met without a mask."""

        def counted(leg: LegStatus, corrected: Mapping[str, int]) -> LegStatus:
            search = self._searches.get(MaskName(leg.extent, status.epoch)) or _Search()
            seen, met = observed.legs.get(leg.extent), len(search.met)
            by_md = corrected.get(kernel_name(seen.device), 0) if seen and not met else 0
            return replace(
                leg, bad_sectors=met + by_md, repaired=min(search.rewritten, met) + by_md
            )

        arrays = (observed.arrays.get((status.id, each.index)) for each in status.segments)
        found = {name: n for array in arrays if array for name, n in array.corrected.items()}
        if not (found or self._has_met):
            return status
        segments = (
            replace(each, legs=tuple(counted(leg, found) for leg in each.legs))
            for each in status.segments
        )
        return replace(status, segments=tuple(segments))

    def _suspects(
        self, volume: VolumeSpec, observed: ObservedDevices
    ) -> Iterator[tuple[SegmentSpec, LegSpec]]:
        for segment in volume.active_segments():
            for leg in segment.legs:
                seen = observed.leg(leg.extent, volume.epoch)
                is_known = self._searches and MaskName(leg.extent, volume.epoch) in self._searches
                if is_known or (seen and (seen.failed or seen.masked)):
                    yield segment, leg

    def _follow(
        self, volume: VolumeSpec, segment: SegmentSpec, leg: LegSpec, observed: ObservedDevices
    ) -> Search:
        name, now_s = MaskName(leg.extent, volume.epoch), self._clock.monotonic_s()
        seen = observed.leg(leg.extent, volume.epoch)
        search = self._searches.setdefault(name, _Search())
        _confirm_writes(search, seen, observed)
        if seen is not None and (seen.masked or observed.works(seen)):
            search.reset()
            self._follow_write(search, seen, observed)
            return Search.IMPOSSIBLE
        if search.task is not None and search.task.done():
            search.end(search.task.result(), now_s)
            self._has_met |= bool(search.met)
        elif search.task is not None and not observed.live_paths(leg.extent, volume.epoch):
            search.reset()  # the answer may never come
        if seen and seen.queues_io and observed.is_disconnected(seen):
            search.again_s = 0.0
        if now_s >= search.expires_s:
            search.reset(now_s + _AGAIN_S)
        if search.task or search.found or search.retry:
            return Search.RUNNING if search.task else Search.FOUND
        if now_s < search.again_s:
            return Search.IN_VAIN
        path = path_to_search(volume, segment, leg, observed)
        if path is None or not self._kernel.dm.supports_masks():
            return Search.IMPOSSIBLE
        held = seen.name if seen and path in observed.paths_of(seen) else None
        self._possible[leg.extent] = (search, leg, held, path)
        return Search.POSSIBLE

    def _follow_write(self, search: _Search, seen: ObservedLeg, observed: ObservedDevices) -> None:
        """A write ends the whole mask. Without redundancy, its other ranges are still lost."""
        is_written = seen.failed and not observed.is_disconnected(seen)
        is_lifted, search.is_outdated = search.is_outdated, search.is_outdated and bool(seen.masked)
        if seen.masked and (is_written or is_lifted):
            search.ended = seen.masked
        elif search.ended and observed.works(seen):
            ranges, search.ended = search.ended, ()
            array = observed.array_with(seen)
            states = list(array.members.values()) if array else []
            if states.count(MemberState.IN_SYNC) > 1 and not is_lifted:
                search.unconfirmed = search.take_unconfirmed() + 1
                search.writing = asyncio.create_task(self._await_write(seen))
            elif not seen.masked:
                search.stop_reading()
                search.reread = asyncio.create_task(self._reread(seen.device, ranges))

    async def _await_write(self, leg: ObservedLeg) -> None:
        end_s = self._clock.monotonic_s() + _REWRITE_S
        while self._clock.monotonic_s() < end_s:
            with suppress(VastskyError, OSError):
                found = await self._kernel.statistics.counters((leg.device,))
                if not any(each.in_flight for each in found.values()):
                    break
            await self._clock.sleep(_REWRITE_POLL_S)
        self._changed(leg.name.extent)

    async def _reread(self, device: str, ranges: tuple[Range, ...]) -> None:
        await self._clock.sleep(_REREAD_AFTER_S)
        with suppress(VastskyError):
            await self._kernel.md.reread(device, ranges)

    def amend(
        self, volume: VolumeSpec, plan: Plan, observed: ObservedDevices, failed: Container[ExtentId]
    ) -> Plan:
        """Returns the plan with the changes of masks. They precede md's commands, which wait."""
        for segment, leg in self._suspects(volume, observed):
            name = LegName(volume.id, segment.index, leg.extent, volume.epoch)
            search = self._searches.get(MaskName.of(name)) or _Search()
            seen = observed.leg(leg.extent, volume.epoch)
            masks = {e.extent: self._ranges(e.extent, volume.epoch, observed) for e in segment.legs}
            ranges = masks[leg.extent]
            is_open = ranges or search.task or search.retry
            if not is_open or (step := _path_step(name, leg, plan, observed)) is None:
                continue
            is_safe = may_mask(volume, segment, leg.extent, ranges, observed, failed)
            targets = endangered(volume, segment, leg.extent, masks, observed)
            if seen and seen.masked:
                if targets or not is_safe:  # before another leg is added or dropped
                    return replace(plan, actions=(step,), releases=())
                if not observed.works(seen) or is_logged(seen, observed) or search.is_outdated:
                    plan = _instead(plan, step, step)
            elif search.task or _has_mask(plan) or MaskName.of(name) in self._removals:
                plan = _instead(plan, step)
            elif search.retry:
                plan, search.retry = _instead(plan, step, replace(step, retry=True)), False
            elif is_safe and not (leg.wants_write_back and leg.endpoints):
                search.expires_s = min(search.expires_s, self._clock.monotonic_s() + _AGAIN_S)
                stops = tuple(each.name for each in targets)
                plan = _instead(plan, step, replace(step, mask=ranges, stops=stops))
            else:
                search.reset(self._clock.monotonic_s() + _AGAIN_S)
                self._changed(leg.extent)
        return plan

    def _ranges(self, extent: ExtentId, epoch: int, observed: ObservedDevices) -> tuple[Range, ...]:
        """Returns the ranges of the leg's mask, or of the one that it awaits."""
        seen, search = observed.leg(extent, epoch), self._searches.get(MaskName(extent, epoch))
        return (seen.masked if seen else ()) or (search.found if search else ())

    async def _search(
        self, search: _Search, leg: LegSpec, held: LegName | None, path: LegPath, quiet_s: float
    ) -> tuple[Range, ...] | None:
        """Returns None, after `quiet_s`, if the kernel may have left the error out of its log."""
        recent = search.recent
        count = sum(self._clock.monotonic_s() - at_s < _RECENT_S for at_s, _ in recent)
        try:
            async with asyncio.timeout(SEARCH_TIMEOUT_S):
                while held and not await self._kernel.dm.is_drained(held):
                    await self._clock.sleep(_DRAIN_POLL_S)
                found = await self.find(leg, path, SEARCH_EFFORTS_S[: count + 1][-1])
        except TimeoutError:
            return ()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"search leg {leg.extent} for bad sectors"
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)
            return ()
        is_stale = sum(ranges == found for _, ranges in recent) >= _REPEATS_MAX // 2
        is_limited = searches_only_log(leg.node, self._peers.older())
        if is_limited and (is_stale or not found) and quiet_s > 0:
            end_s = self._clock.monotonic_s() + quiet_s + _REPEAT_S
            self._log_needed_until_s = max(self._log_needed_until_s, end_s)
            await self._clock.sleep(quiet_s)
            return None
        if found := difference((0, leg.length_bytes), found[:MASK_RANGES_MAX], ()):
            what = f"{total_bytes(found)} unreadable bytes, the first at {found[0][0]}"
            log.warning("leg %s on %s has %s", leg.extent, leg.node, what)
        return found

    async def find(self, leg: LegSpec, path: LegPath, effort_s: float) -> tuple[Range, ...]:
        """Asks the leg's host for the bad sectors behind its latest read errors."""
        if path.name.network < 0:
            return await self._kernel.dm.find_bad_sectors(leg.extent, effort_s)
        paths = await self._kernel.initiator.paths({leg.extent})
        if not (leg.endpoints and any(each.alive and each.name == path.name for each in paths)):
            return ()  # an aborted write may still reach the disk
        answer, _ = await self._peers.reach(
            leg.node,
            tuple(endpoint.address for endpoint in leg.endpoints),
            leg.port or self._port,
            FindBadSectors(extent=leg.extent, epoch=path.name.epoch, effort_s=effort_s),
            SEARCH_TIMEOUT_S,
        )
        return answer.ranges if isinstance(answer, BadSectors) else ()

    async def _remove(self, name: MaskName) -> None:
        try:
            for part in MASK_PARTS:
                await self._kernel.dm.remove(name.dm_name(part))
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.warning("%s", as_vastsky_error(f"remove {name.dm_name()}", raised).message)
        else:
            self._changed(name.extent)


def _confirm_writes(search: _Search, seen: ObservedLeg | None, observed: ObservedDevices) -> None:
    """Counts the rewrites that have completed, unless the leg was dropped meanwhile."""
    if search.writing is None:
        return
    array = observed.array_with(seen) if seen and seen.queues_io else None
    if not (seen and array) or member_state(array, seen) is MemberState.FAULTY:
        search.take_unconfirmed()
    elif search.writing.done() and observed.works(seen):
        search.rewritten += search.take_unconfirmed()


def _instead(plan: Plan, old: SetUpMultipath, *new: SetUpMultipath) -> Plan:
    rest = (action for action in plan.actions[len(plan.releases) :] if action != old)
    return replace(plan, actions=(*plan.releases, *new, *rest))


def _has_mask(plan: Plan) -> bool:
    """Whether another mask is safe depends on the first."""
    return any(isinstance(action, SetUpMultipath) and action.mask for action in plan.actions)


def _path_step(
    name: LegName, leg: LegSpec, plan: Plan, observed: ObservedDevices
) -> SetUpMultipath | None:
    """Returns the action that gives the leg a plain path, if it may have one now."""
    for action in plan.actions:
        if isinstance(action, SetUpMultipath) and action.name == name:
            return action
    seen = observed.leg(name.extent, name.epoch)
    if seen is None or not seen.queues_io or observed.is_disconnected(seen):
        return None
    if name in legs_changed(plan.actions):
        return None
    return use_path(name, leg, observed.paths_of(seen)[0], observed)
