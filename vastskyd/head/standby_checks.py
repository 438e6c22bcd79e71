"""Checks whether this head could take over the volumes for which it stands by, and guards their
paths and units meanwhile.

The head keeps its checklist and the age of each finding, so that a new leader learns both from the
first report, in time for the failover of its predecessor's volumes.
"""

import asyncio
from collections.abc import Callable, Collection
from contextlib import suppress
from itertools import batched

from msgspec.structs import replace

from vastskyd.model.ids import NodeId
from vastskyd.model.state.needs import (
    LASTING_S,
    Checklist,
    Findings,
    NeedKind,
    ReadinessReport,
    Unmet,
)
from vastskyd.model.state.route_faults import RouteFault
from vastskyd.ports.host import Clock
from vastskyd.ports.route_monitor import Route, RouteMonitor
from vastskyd.ports.volume_target import VolumeTarget

# The manager compares the heads' links to tell a pulled cable from a switch's restart.
LINKS_AGAIN_S = 4.0
CHECK_AGAIN_S = 20.0
# `volume serve` refuses a mount point by this report, so a repair must show soon.
MOUNT_POINTS_AGAIN_S = 2.0
GUARDS_AGAIN_S = 10.0
_ROUTES_AT_ONCE, _FAULTS_MAX = 64, 256


class StandbyChecks:
    """Each `follow_` method is the body of a loop, so that a slow check delays no other report."""

    def __init__(
        self,
        node: NodeId,
        target: VolumeTarget,
        routes: RouteMonitor,
        clock: Clock,
        report_fields: Callable[..., None],
    ) -> None:
        self._node = node
        self._target = target
        self._routes = routes
        self._clock = clock
        self._report_fields = report_fields
        self._report = ReadinessReport()
        self._checklist = Checklist()
        self._is_new = asyncio.Event()
        self._since_s: dict[Unmet | RouteFault, float] = {}
        self._mount_points: tuple[str, ...] = ()
        self._has_new_paths = asyncio.Event()
        self._allowed_units: tuple[str, ...] = ()
        self._has_new_guards = asyncio.Event()

    def set_allowed_units(self, units: tuple[str, ...]) -> None:
        self._allowed_units = units
        self._has_new_guards.set()

    def set_mount_points(self, paths: tuple[str, ...]) -> None:
        self._mount_points = paths
        self._has_new_paths.set()
        self._has_new_guards.set()

    def set_checklist(self, checklist: Checklist, digest: str) -> None:
        self._checklist = checklist
        self._is_new.set()
        self._has_new_guards.set()
        self._publish(checklist=digest)

    async def follow_links(self) -> None:
        self._publish(linked=await self._target.linked_networks())
        await self._clock.sleep(LINKS_AGAIN_S)

    async def follow_mount_points(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(MOUNT_POINTS_AGAIN_S if self._mount_points else None):
                await self._has_new_paths.wait()
        self._has_new_paths.clear()
        paths = self._mount_points
        states = tuple(await self._target.inspect_mount_points(paths)) if paths else ()
        if states != self._report.mount_points:
            self._publish(mount_points=states)

    async def follow_guards(self) -> None:
        """Only the head's own settings let the manager guard one of its units or paths."""
        with suppress(TimeoutError):
            async with asyncio.timeout(GUARDS_AGAIN_S):
                await self._has_new_guards.wait()
        self._has_new_guards.clear()
        kept = [e for e in await self._target.conditions() if e not in self._checklist.released]
        latest = {each.unit: each for each in (*kept, *self._checklist.conditions)}
        conditions = [latest[each] for each in self._allowed_units if each in latest]
        sealed = {*await self._target.sealed()} - {*self._checklist.opened}
        sealed = sealed.union(self._checklist.sealed) - {each.path for each in conditions}
        guards = await self._target.guard(conditions, sorted(sealed & {*self._mount_points}))
        if guards != self._report.guards:
            self._publish(guards=guards)

    async def follow_checklist(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_AGAIN_S if self._report.checklist else None):
                await self._is_new.wait()
        self._is_new.clear()
        began_s = self._clock.monotonic_s()
        found: list[Unmet | RouteFault] = [*await self._unmet(), *await self._faults()]
        now_s = self._clock.monotonic_s()
        self._since_s = {each: self._since_s.get(each, now_s) for each in found}
        lasting = [each for each in found if began_s - self._since_s[each] >= LASTING_S]
        self._publish(found=_findings(found), lasting=_findings(lasting))
        self._publish(accounts=tuple(await self._target.accounts(self._checklist.needs)))

    def _publish(self, **changes: object) -> None:
        self._report = replace(self._report, **changes)
        self._report_fields(readiness=self._report)

    async def _unmet(self) -> list[Unmet]:
        needs, linked = self._checklist.needs, self._report.linked
        networks = (each for each in needs if each.kind is NeedKind.NETWORK)
        down = [Unmet(need=n) for n in networks if linked is not None and n.name not in linked]
        others = [each for each in needs if each.kind is not NeedKind.NETWORK]
        return [*down, *await self._target.unmet(others, self._mount_points)]

    async def _faults(self) -> list[RouteFault]:
        routes = [
            Route(host.node, host.addresses, host.port, port)
            for host in self._checklist.hosts
            if host.node != self._node
            for port in self._checklist.ports
        ]
        faults: list[RouteFault] = []
        for batch in batched(routes, _ROUTES_AT_ONCE):
            tests = map(self._routes.test_unused, batch)
            faults += filter(None, await asyncio.gather(*tests))
            if len(faults) >= _FAULTS_MAX:
                break
        return faults


def _findings(found: Collection[Unmet | RouteFault]) -> Findings:
    return Findings(
        unmet=tuple(each for each in found if isinstance(each, Unmet)),
        faults=tuple(each for each in found if isinstance(each, RouteFault)),
    )
