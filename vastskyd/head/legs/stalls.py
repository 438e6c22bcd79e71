"""Samples the I/O counters of the legs' paths, and measures how long their requests wait.

A disk may be busy with the requests of other hosts, so its own host is asked too.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Iterator

from vastskyd.head.planning.backlogs import SAMPLE_S, Backlog, Backlogs, Stall
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.changes import without
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.protocol.peer_requests import CheckProgress, Progress
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec
from vastskyd.ports.block_counters import BlockStatistics
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.transport import LegPath
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_ASK_AFTER_S = 1.0
_ASK_TIMEOUT_S = 5.0


class Stalls:
    """`addresses` and `port` are those of this host's vastskyd. `sampled` is called after each
    sample."""

    def __init__(
        self,
        addresses: tuple[str, ...],
        port: int,
        statistics: BlockStatistics,
        peers: Peers,
        clock: Clock,
        sampled: Callable[[], None],
        slowdown: Callable[[], float],
    ) -> None:
        self._slowdown = slowdown
        self._addresses = addresses
        self._port = port
        self._statistics = statistics
        self._peers = peers
        self._clock = clock
        self._sampled = sampled
        self.backlogs = Backlogs()
        self.idle: set[ExtentId] = set()
        """The legs of volumes that are being scrubbed, and have no request in flight."""
        self.waiting: dict[ExtentId, Stall] = {}
        self.stuck: dict[str, ExtentId] = {}
        """The dead connections that still have requests, as after a failed disconnect."""
        self._dead: dict[str, ExtentId] = {}
        self._scrubbed: dict[ExtentId, str] = {}
        self._sampling: asyncio.Task[None] | None = None
        self._questions: dict[NodeId, asyncio.Task[None]] = {}
        self._asked_s: dict[NodeId, float] = {}

    async def stop(self) -> None:
        await cancel_all(self._sampling, *self._questions.values())

    def follow(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        """Updates the paths to sample."""
        segments = (segment for spec in desired.volumes for segment in spec.active_segments())
        wanted = {leg.extent: (leg, segment) for segment in segments for leg in segment.all_legs()}
        before = self.backlogs.paths
        paths = self.backlogs.paths = without(before, observed.scope)
        for extent, path in {path.name.extent: path for path in _live_paths(observed)}.items():
            is_known = extent in before and before[extent].path == path
            each = paths[extent] = before[extent] if is_known else Backlog(path)
            each.leg, each.segment = wanted.get(extent, (None, None))
        self.waiting = {e: stall for e, stall in self.waiting.items() if paths.get(e) is before[e]}
        self._scrubbed = dict(_scrubbed(desired, observed))
        dead = {path.device: path.name.extent for path in observed.paths if not path.alive}
        self._dead = {d: e for d, e in self._dead.items() if not observed.covers(e)} | dead
        if self._sampling is None or self._sampling.done():
            has_remote = any(path.name.network >= 0 for path in observed.paths)
            self._sampling = asyncio.create_task(self._run(), name="stalls") if has_remote else None

    async def _run(self) -> None:
        while True:
            is_idle = not self._sample()
            if not (self.backlogs.paths or self._dead):
                self.idle = set()
                return
            await (self._statistics.wait_for_backlog if is_idle else self._clock.sleep)(SAMPLE_S)

    def _sample(self) -> bool:
        """Returns whether any request is in flight, or a scrub runs."""
        now_s = self._clock.monotonic_s()
        paths = {each.path.device: each for each in self.backlogs.paths.values()}
        counts = self._statistics.progress(
            [*paths, *self._dead, *{*self._scrubbed.values()} - {""}]
        )
        self.idle = {e for e, device in self._scrubbed.items() if not counts.get(device, (0, 0))[1]}
        waiting = self.backlogs.sample(
            ((paths[d], *counts[d]) for d in counts if d in paths), now_s
        )
        self.stuck = {d: e for d, e in self._dead.items() if counts.get(d, (0, 0))[1]}
        self.waiting = {}
        for each in waiting:
            name = each.path.name
            if name.extent in self.idle:
                each.wait_idly(now_s)
            is_checked = self._check(each, now_s)
            if name.network >= 0:  # a local leg is only compared with the others
                self.waiting[name.extent] = self.backlogs.stall(each, now_s, is_checked=is_checked)
        self._sampled()
        return bool(waiting or self.stuck or self._scrubbed)

    def _check(self, each: Backlog, now_s: float) -> bool:
        """Asks the leg's host about a stall. Returns whether a question has ended during it."""
        stalled_s, leg = each.stalled_s(now_s), each.leg
        if leg is None or not (leg.endpoints or leg.local):
            return True
        if stalled_s >= _ASK_AFTER_S * self._slowdown() and leg.node not in self._questions:
            self._questions[leg.node] = asyncio.create_task(self._ask(leg))
        return self._asked_s.get(leg.node, -math.inf) > now_s - stalled_s

    async def _ask(self, leg: LegSpec) -> None:
        """Excuses the host's legs on healthy disks if it is busy. They may share its network or a
        thread of its export server with the legs that are being served."""
        addresses = tuple(endpoint.address for endpoint in leg.endpoints) or self._addresses
        node, answer, timeout_s = leg.node, None, _ASK_TIMEOUT_S * self._slowdown()
        try:
            answer, _ = await self._peers.reach(
                node, addresses, leg.port or self._port, CheckProgress(), timeout_s
            )
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            log.debug("%s", as_vastsky_error(f"progress of {node}", raised).message)
        now_s = self._asked_s[node] = self._clock.monotonic_s()
        if isinstance(answer, Progress):
            is_busy, stalled = answer.busy or node in self.backlogs.busy, set(answer.stalled)
            for extent, each in self.backlogs.paths.items():
                if each.leg is not None and each.leg.node == node:
                    if is_busy and extent not in stalled:
                        each.excuse(now_s)
                    else:
                        each.unexcused_s = now_s
                    if extent in stalled:
                        each.blamed_s = now_s
        if answer is None:
            await self._clock.sleep(_ASK_AFTER_S)
        del self._questions[node]


def _scrubbed(
    desired: HeadDesiredState, observed: ObservedDevices
) -> Iterator[tuple[ExtentId, str]]:
    """Yields the legs of volumes that are being scrubbed, with the volume's device if any. A
    suspended device does not count its waiting requests."""
    for spec in desired.volumes:
        volume = observed.volumes.get(spec.id)
        is_scrubbed = spec.attached and any(segment.scrub for segment in spec.segments)
        if is_scrubbed and not (volume and volume.suspended):
            legs = (leg for segment in spec.active_segments() for leg in segment.legs)
            yield from ((leg.extent, volume.device if volume else "") for leg in legs)


def _live_paths(observed: ObservedDevices) -> Iterator[LegPath]:
    """Yields the paths that legs use last, so that they take precedence."""
    yield from (path for path in observed.paths if path.alive and path.name.network >= 0)
    for leg in observed.legs.values():
        yield from (path for path in observed.paths_of(leg) if path.alive)
