"""Passes what the connections, I/O counters and searches show to the monitor of a head's legs."""

import asyncio
import logging
from collections.abc import Callable, Container

from vastskyd.head.legs.address_probes import AddressProbes
from vastskyd.head.legs.blocking_sectors import BlockingSectors
from vastskyd.head.legs.connections import Connections
from vastskyd.head.legs.masks import Masks
from vastskyd.head.legs.monitor import Decisions, LegMonitor, Signals
from vastskyd.head.legs.pacing import Pacing
from vastskyd.head.legs.restarts import Restarts
from vastskyd.head.legs.stalls import Stalls
from vastskyd.head.observer import Observer
from vastskyd.head.planning.backlogs import SAMPLE_S
from vastskyd.head.planning.leg_wait import Search
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.peers import Peers
from vastskyd.ports.route_monitor import RouteMonitor

log = logging.getLogger(__name__)


class LegWatch:
    """`addresses` and `port` are those of this host's vastskyd. `changed` is called with the key of
    anything that needs a pass."""

    def __init__(
        self,
        monitor: LegMonitor,
        addresses: tuple[str, ...],
        port: int,
        kernel: Kernel,
        peers: Peers,
        clock: Clock,
        changed: Callable[[str], None],
        routes: RouteMonitor,
        restarts: Restarts,
    ) -> None:
        self._restarts = restarts
        self._monitor = monitor
        self._clock = clock
        self._changed = changed
        self._stalls = Stalls(
            addresses, port, kernel.statistics, peers, clock, self._sampled, self._slowdown
        )
        self._probes = AddressProbes(self._stalls.backlogs, port, peers, changed)
        self.pacing = Pacing()
        self.masks = Masks(port, kernel, peers, clock, changed)
        self.blocking = BlockingSectors(self.masks.find, clock, changed)
        self.connections = Connections(
            addresses,
            port,
            kernel.initiator,
            peers,
            clock,
            changed,
            routes,
            self._slowdown,
            restarts,
        )

    def _slowdown(self) -> float:
        return self._monitor.timeouts.slowdown

    async def stop(self) -> None:
        await asyncio.gather(
            self.connections.stop(),
            self.masks.stop(),
            self.blocking.stop(),
            self._stalls.stop(),
            self._probes.stop(),
        )

    async def observe(self, observer: Observer) -> ObservedDevices:
        """Reads the devices. Returns a little later if a silent host's legs are about to fail."""
        began_s = self._clock.monotonic_s()
        observed = await observer.look(self._notice)
        now_s, timeout_s = self._clock.monotonic_s(), self._monitor.timeouts.silent_s
        deadlines = (at_s + timeout_s for at_s in self.connections.probed_s.values())
        if delay_s := self.pacing.delay_s(now_s - began_s, deadlines, now_s):
            await self._clock.sleep(delay_s)
        return observed

    def _notice(self, devices: Container[str]) -> None:
        """Takes the devices with an event, before a pass reads them. A connection's event usually
        means that it has died, so its host is probed meanwhile."""
        paths = (
            each for each in self._stalls.backlogs.paths.values() if each.path.device in devices
        )
        self.connections.suspect(each.leg for each in paths if each.leg and each.leg.endpoints)

    def look(
        self, desired: HeadDesiredState, observed: ObservedDevices, busy: Container[ExtentId]
    ) -> Decisions:
        """Starts searches, and returns the other decisions, with the cuts among `disconnect`. The
        legs `busy` may have been changed since the observation began."""
        stalls, now_s = self._stalls, self._clock.monotonic_s()
        stalls.follow(desired, observed)
        self.connections.note_paths(observed.paths)
        self._restarts.look(desired, observed)
        signals = Signals(
            outdated=self._restarts.outdated,
            lost_caches=self.connections.lost_caches(observed),
            stalls=stalls.waiting,
            searches=self.masks.look(desired, observed, busy),
            idle=stalls.idle,
            unreachable=self._probes.unreachable(),
            silent=self.connections.silent,
            served_s=self.connections.served_s(),
        )
        decided = self._monitor.look(desired, observed, signals, now_s)
        for extent in decided.search:
            if extent not in busy:
                self.masks.search(extent)
        retried = (leg.extent for leg in decided.retry)
        if unmasked := {e for e in retried if signals.searches.get(e) is Search.IMPOSSIBLE}:
            self.blocking.follow(desired.volumes, observed, unmasked)
        for extent in decided.cut:
            if (stall := stalls.waiting.pop(extent, None)) and stall.is_checked:
                log.warning("leg %s: no progress for %.0f s", extent, now_s - stall.since_s)
            stalls.backlogs.paths[extent].is_cut = True
            decided.disconnect.append(stalls.backlogs.paths[extent].path.device)
        dead = (path.device for path in observed.paths if not path.alive)
        decided.disconnect.extend(device for device in dead if stalls.stuck.pop(device, None))
        return decided

    def _sampled(self) -> None:
        waiting, now_s = self._stalls.waiting, self._clock.monotonic_s()
        overdue = (extent for extent, stall in waiting.items() if stall.sent_s < stall.at_s)
        self._probes.check(overdue, now_s - SAMPLE_S / 2)
        for extent in (*self._monitor.affected(waiting, now_s), *self._stalls.stuck.values()):
            self._changed(extent)
