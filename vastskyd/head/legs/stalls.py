"""Samples the I/O counters of the legs' paths, and finds the connections that have stalled.

A disk may be busy with the requests of other hosts, so its own host is asked before one is cut.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Iterator

from vastskyd.head.planning.actions import Connect
from vastskyd.head.planning.backlogs import SAMPLE_S, STALL_S, Backlog, Backlogs
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.changes import without
from vastskyd.model.cluster.records import LegState, Transport
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.protocol.peer_requests import CheckProgress, Progress
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec
from vastskyd.ports.block_counters import BlockStatistics
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.transport import REQUEST_TIMEOUT_S, LegPath
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_ASK_AFTER_S = 1.0
_ASK_TIMEOUT_S = 5.0
# A request was sent up to one sample before it was seen, and the next sample would be too late.
_MARGIN_S = 1.5 * SAMPLE_S


class Stalls:
    """`addresses` and `port` are those of this host's vastskyd. `changed` is called with an extent
    whose connection should be cut."""

    def __init__(
        self,
        addresses: tuple[str, ...],
        port: int,
        statistics: BlockStatistics,
        peers: Peers,
        clock: Clock,
        changed: Callable[[str], None],
    ) -> None:
        self._addresses = addresses
        self._port = port
        self._statistics = statistics
        self._peers = peers
        self._clock = clock
        self._changed = changed
        self.backlogs = Backlogs()
        self.idle: set[ExtentId] = set()
        """The legs of volumes that are being scrubbed, and have no request in flight."""
        self._leg_timeout_s = 0.0
        self._overdue: set[Backlog] = set()
        # The driver ends no request of a dead connection until it is disconnected.
        self._dead: dict[str, ExtentId] = {}
        self._stuck: set[str] = set()
        self._behind: set[ExtentId] = set()
        self._scrubbed: dict[ExtentId, str] = {}
        self._sampling: asyncio.Task[None] | None = None
        self._questions: dict[NodeId, asyncio.Task[None]] = {}
        self._asked_s: dict[NodeId, float] = {}

    async def stop(self) -> None:
        await cancel_all(self._sampling, *self._questions.values())

    def look(
        self,
        desired: HeadDesiredState,
        observed: ObservedDevices,
        leg_timeout_s: float,
        searched: Iterable[ExtentId],
    ) -> list[str]:
        """Follows the observed paths. Returns the devices to disconnect."""
        self._leg_timeout_s, backlogs = leg_timeout_s, self.backlogs
        segments = (segment for spec in desired.volumes for segment in spec.active_segments())
        wanted = {leg.extent: (leg, segment) for segment in segments for leg in segment.all_legs()}
        self._behind = {e for e, (leg, _) in wanted.items() if leg.state is not LegState.IN_SYNC}
        live = {path.name.extent: path for path in _live_paths(observed)}
        before, now_s = backlogs.paths, self._clock.monotonic_s()
        paths = without(before, observed.scope)
        for extent in before.keys() - paths.keys():
            if before[extent].path == live.get(extent):
                paths[extent] = before[extent]
            elif before[extent].path.transport is not Transport.NBD:
                backlogs.end(before[extent], leg_timeout_s, now_s)
        self._scrubbed = dict(_scrubbed(desired, observed))
        cut = self._follow_dead(observed)
        for extent, path in live.items():
            each = paths.setdefault(extent, Backlog(path))
            each.leg, each.segment = wanted.get(extent, (None, None))
            if each in self._overdue and not _has_returned_error(path, observed):
                log.warning("leg %s: no progress for %.0f s", extent, each.stalled_s(now_s))
                backlogs.end(each, leg_timeout_s, now_s)
                cut.append(paths.pop(extent).path.device)
        backlogs.paths = paths
        for extent in searched:
            backlogs.note_search(extent, now_s)
        backlogs.stalls = {e: last for e, last in backlogs.stalls.items() if last.is_recent(now_s)}
        if self._sampling is None or self._sampling.done():
            has_remote = any(path.name.network >= 0 for path in observed.paths)
            self._sampling = asyncio.create_task(self._run(), name="stalls") if has_remote else None
        return cut

    def _follow_dead(self, observed: ObservedDevices) -> list[str]:
        """Returns the dead connections that still have requests, as after a failed disconnect."""
        paths = (path for path in observed.paths if path.transport is Transport.NBD)
        dead = {path.device: path.name.extent for path in paths if not path.alive}
        self._dead = {d: e for d, e in self._dead.items() if not observed.covers(e)} | dead
        stuck, self._stuck = self._stuck, set()
        return [device for device in dead if device in stuck]

    def request_timeout_s(self, action: Connect) -> int | None:
        """Returns the kernel's timeout for a leg's next connection, or None while a leg that is too
        slow must stay out. Only that timeout ends the requests of iSCSI and NVMe."""
        last = self.backlogs.stalls.get(action.extent)
        if last and action.extent in self._behind and last.keeps_out(self._clock.monotonic_s()):
            return None
        if action.endpoints[0].transport is Transport.NBD:
            return REQUEST_TIMEOUT_S
        return last.timeout_s if last else STALL_S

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
        self._stuck = {device for device in self._dead.keys() & counts.keys() if counts[device][1]}
        for device in self._stuck:
            self._changed(self._dead[device])
        self._overdue = set()
        for each in waiting:
            if each.path.name.extent in self.idle:
                self.backlogs.wait_idly(each, now_s)
            stalled_s, leg = each.stalled_s(now_s), each.leg
            if stalled_s < _ASK_AFTER_S:
                continue
            if leg is not None and (leg.endpoints or leg.local):
                if leg.node not in self._questions:
                    self._questions[leg.node] = asyncio.create_task(self._ask(leg))
                if self._asked_s.get(leg.node, -math.inf) <= now_s - stalled_s:
                    continue
            if each.path.name.network < 0:  # a local leg is only compared with the others
                continue
            limit_s = self.backlogs.limit_s(each, self._leg_timeout_s, now_s)
            is_due = each.path.transport is Transport.NBD and stalled_s + _MARGIN_S >= limit_s
            if is_due and not self.backlogs.spares(each, self._leg_timeout_s, now_s):
                self._overdue.add(each)
                self._changed(each.path.name.extent)
        return bool(waiting or self._stuck or self._scrubbed)

    async def _ask(self, leg: LegSpec) -> None:
        """Excuses the host's legs on healthy disks if it is busy. They may share its network or a
        thread of its export server with the legs that are being served."""
        addresses = tuple(endpoint.address for endpoint in leg.endpoints) or self._addresses
        node, answer = leg.node, None
        try:
            answer, _ = await self._peers.reach(
                node, addresses, leg.port or self._port, CheckProgress(), _ASK_TIMEOUT_S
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


def _has_returned_error(path: LegPath, observed: ObservedDevices) -> bool:
    """Such a leg is searched or times out. A cut would cancel both, and repeat its requests."""
    leg = observed.leg(path.name.extent, path.name.epoch)
    if leg is None or not leg.queues_io:
        return False
    return path in observed.paths_of(leg) and not observed.works(leg)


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
