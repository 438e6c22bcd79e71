"""Ends the old history of a cluster on the hosts that a recovery has left behind.

Hosts of a recovered cluster announce their history to everyone who connects, and a leader asks the
hosts that have no session with it. A host that learns of a later history follows its managers. If
it cannot trust that list, or nobody reaches them, its manager only stops leading.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import msgspec

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.errors import SupersededError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.protocol.peer_requests import CompareHistory
from vastskyd.model.record import Record
from vastskyd.node.managers import Managers
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.watchdog import Watchdog

if TYPE_CHECKING:
    from vastskyd.manager.leadership.supervisor import ManagerSupervisor

log = logging.getLogger(__name__)

_NAME = "comparing histories"
_TIMEOUT_S = 3.0
_INTERVAL_S = 2.0
_ASKED_AT_ONCE = 16


class HistoryExchange:
    def __init__(
        self,
        identity: Identity,
        managers: Managers,
        manager: "ManagerSupervisor | None",
        peers: Peers,
        clock: Clock,
        change_identity: Callable[[Identity], None],
    ) -> None:
        self._identity = identity
        self._managers = managers
        self._manager = manager
        self._peers = peers
        self._clock = clock
        self._change_identity = change_identity
        self._uninformed: set[NodeId] = set()
        self._asked_s: dict[NodeId, float] = {}

    def session_up(self, node: NodeId) -> None:
        if self._identity.history.number and node != self._identity.node:
            self._uninformed.add(node)

    async def run(self, watchdog: Watchdog) -> None:
        """Runs until cancelled, unless this host has nothing to announce and no rival to find."""
        is_elected = self._manager is not None and self._managers.are_several
        while is_elected or self._identity.history.number or self._identity.is_in_pair:
            await self._clock.sleep(_INTERVAL_S * watchdog.slowdown)
            async with watchdog.turn(_NAME):
                nodes = sorted(self._uninformed & self._peers.connected())
                rounds = [self._inform(node) for node in nodes]
                if self._manager is not None and (records := self._manager.known_records):
                    rounds.append(self.ask_absent_hosts(records))
                await asyncio.gather(*rounds)

    async def _inform(self, node: NodeId) -> None:
        """Repeats the announcement for as long as the peer keeps an earlier history."""
        self._uninformed.discard(node)
        answer = await self._compare(node, self._peers.call(node, self._own(), _TIMEOUT_S))
        if answer is not None and answer.history.number < self._identity.history.number:
            self._uninformed.add(node)

    async def ask_absent_hosts(self, records: ClusterState) -> None:
        """Asks the other managers, and then the hosts that were asked longest ago."""
        connected = self._peers.connected()
        nodes = [node for node in records.nodes.values() if node.port and node.id not in connected]
        nodes.sort(key=lambda n: (Role.MANAGER not in n.roles, self._asked_s.get(n.id, 0.0), n.id))
        await asyncio.gather(*(self._ask(node, records) for node in nodes[:_ASKED_AT_ONCE]))

    async def _ask(self, node: Node, records: ClusterState) -> None:
        self._asked_s[node.id] = self._clock.monotonic_s()
        call = self._peers.reach(node.id, node.addresses, node.port, self._own(), _TIMEOUT_S)
        await self._compare(node.id, _answer_of(call), records)

    async def _compare(
        self, node: NodeId, call: Awaitable[Record], records: ClusterState | None = None
    ) -> CompareHistory | None:
        try:
            answer = msgspec.convert(await call, CompareHistory)
        except VastskyError as error:
            log.debug("the history of %s: %s", node, error.message)
            if isinstance(error, SupersededError) and self._manager is not None and records:
                self._manager.rivals.refused_by(node, records)
            return None
        self.answer(node, answer, records)
        return answer

    def _own(self) -> CompareHistory:
        hosts = self._managers.hosts
        return CompareHistory(
            history=self._identity.history,
            managers=tuple(hosts.values()),
            reaches_manager=not self._peers.connected().isdisjoint(hosts),
        )

    def answer(
        self, peer: NodeId, theirs: CompareHistory, records: ClusterState | None = None
    ) -> CompareHistory:
        """Acts on the peer's history if it is later, and returns this host's."""
        identity, manager = self._identity, self._manager
        records = records or (manager.known_records if manager else None)
        is_named = any(each.node == identity.node for each in theirs.managers)
        if theirs.history.number <= identity.history.number or is_named or not theirs.managers:
            return self._own()
        is_trusted = peer in self._managers.hosts or peer == identity.standby_manager
        if manager is not None and records is not None:
            is_trusted |= manager.rivals.reported_by(peer, theirs, records)
        if is_trusted and theirs.reaches_manager:
            log.warning("the cluster has continued on %s; rejoining it", theirs.history.node)
            self._change_identity(_following(identity, theirs))
        return self._own()


async def _answer_of(call: Awaitable[tuple[Record, str]]) -> Record:
    return (await call)[0]


def _following(identity: Identity, theirs: CompareHistory) -> Identity:
    first, *others = theirs.managers
    has_taken_over = first.node == identity.standby_manager and not others
    return msgspec.structs.replace(
        identity,
        roles=with_manager_role(identity.roles, False),
        manager=first.node,
        manager_addresses=first.addresses,
        manager_port=first.port,
        managers=theirs.managers if others else (),
        history=theirs.history,
        standby_manager=identity.manager if has_taken_over else identity.standby_manager,
    )
