"""Notices hosts and disks that a recovery or a forced attach has missed, and readmits them."""

import asyncio
from collections.abc import Awaitable, Callable

from vastskyd.manager.inventories import read_inventory
from vastskyd.manager.rebuild.readmission import Hosts, hosts_with_returned_disks
from vastskyd.manager.rules.attachment.forced_attaches import can_be_examined, unexamined_disks
from vastskyd.manager.rules.hosts.ages import has_followed_former_manager
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.ages import Stamp
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.watchdog import Watchdog

_NAME = "readmitting hosts"
# A returning host first gives up its old managers, and restarts its services.
_SETTLE_S = 3.0
# Hosts that return together are readmitted together, so that their volumes stay attached.
_OTHERS_S = 12.0


class ReturningHosts:
    def __init__(
        self,
        peers: Peers,
        clock: Clock,
        watchdog: Watchdog,
        context: Callable[[], PlanningContext],
        readmit: Callable[[Hosts], Awaitable[None]],
    ) -> None:
        self._peers = peers
        self._clock = clock
        self._watchdog = watchdog
        self._context = context
        self._readmit = readmit
        self._due = asyncio.Event()
        self._strays: set[NodeId] = set()

    def take_stamp(self, node: NodeId, stamp: Stamp | None) -> None:
        """Notes a commit that the host has seen, and that its desired state lacks."""
        if stamp and has_followed_former_manager(self._context().records, node, stamp):
            self._strays.add(node)
            self.check()

    def check(self) -> None:
        if self._returned():
            self._due.set()

    def _expected(self) -> set[NodeId]:
        return {node.id for node in self._context().records.nodes.values() if node.is_expected}

    def _returned(self) -> set[NodeId]:
        connected = (self._expected() | self._strays) & self._peers.connected()
        context = self._context()
        disks = unexamined_disks(context.records)
        unfenced = (each.node for each in disks if can_be_examined(context, each))
        return connected.union(hosts_with_returned_disks(context), unfenced)

    async def run(self) -> None:
        """Runs until cancelled."""
        while True:
            await self._due.wait()
            async with self._watchdog.turn(_NAME):
                unfenced = {each.node for each in unexamined_disks(self._context().records)}
                if self._expected() - self._peers.connected() or unfenced - self._returned():
                    await self._clock.sleep(_OTHERS_S)
                returned = self._returned()
                await self._clock.sleep(_SETTLE_S)
                await self._add(returned & self._returned())
                self._due.clear()
                self.check()

    async def _add(self, nodes: set[NodeId]) -> None:
        hosts, errors = {}, []
        for node in sorted(nodes):
            try:
                hosts[node] = await read_inventory(self._peers, node, self._context().records)
            except VastskyError as error:
                errors.append(f"{node}: {error.message}")
        self._watchdog.tell("returning hosts send no inventory", "; ".join(errors))
        if hosts:
            await self._readmit(hosts)
            self._strays -= hosts.keys()
