"""Sends each node its desired state, under a new revision whenever that changes."""

import asyncio
import logging
from collections.abc import Callable

import msgspec

from vastskyd.manager.derived.desired_state_builder import DesiredStateBuilder
from vastskyd.manager.managers import manager_hosts
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.ages import Stamp
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import ApplyDesiredState, Received
from vastskyd.ports.peers import Peers
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_PUSH_TIMEOUT_S = 10.0


class StateSender:
    def __init__(
        self,
        peers: Peers,
        node_status: NodeStatuses,
        context: Callable[[], PlanningContext],
        is_member: Callable[[NodeId], bool],
    ) -> None:
        self._peers, self._node_status = peers, node_status
        self._context, self._is_member = context, is_member
        self._desired, self._building = DesiredStateBuilder(), asyncio.Lock()
        # The nodes whose desired state gets a new revision, and those that have yet to accept one.
        self._outdated: dict[NodeId, None] = {}
        self._unaccepted: dict[NodeId, None] = {}
        self.accepted_managers: dict[NodeId, object] = {}
        self.pushes: dict[NodeId, asyncio.Task[None]] = {}
        self.refused: Callable[[NodeId, Stamp], None] = lambda *_: None
        self.revision = 0  # until the manager's generation is stored

    @property
    def has_work(self) -> bool:
        return bool(self._outdated or self._unaccepted)

    def uninformed_nodes(self, state: ClusterState) -> list[NodeId]:
        """Returns the online nodes that have yet to accept the current list of managers."""
        hosts = manager_hosts(state)
        online = sorted(node for node in state.nodes if self._node_status[node].online)
        return [node for node in online if self.accepted_managers.get(node) != hosts]

    def session_changed(self, node: NodeId, up: bool) -> None:
        """A node that connects may have been restarted, so it gets its whole desired state."""
        if up:
            self._outdated[node] = None
        self._unaccepted.pop(node, None)
        self._desired.forget(node)

    def forget(self, node: NodeId) -> None:
        self.accepted_managers.pop(node, None)
        if push := self.pushes.pop(node, None):
            push.cancel()

    def push_changes(self) -> None:
        """Gives the desired states that have changed a new revision, and sends them."""
        context = self._context()
        outdated = self._desired.outdated(context, context.pending.take_unsent())
        self._outdated.update(dict.fromkeys(outdated))
        self.push_owed()

    def push_owed(self) -> None:
        """Sends the states that nodes are known to lack, as after they have connected."""
        for node in sorted(self._outdated):
            if self._node_status[node].online and self._is_member(node):
                self.revision += 1
                self._node_status[node] = msgspec.structs.replace(
                    self._node_status[node], sent_revision=self.revision
                )
                self._unaccepted[node] = None
        self._outdated.clear()
        for node in self._unaccepted:
            running = self.pushes.get(node)
            if running is None or running.done():
                self.pushes[node] = asyncio.create_task(self._send(node), name=f"tell {node}")

    async def _send(self, node: NodeId) -> None:
        """Sends the newest desired state until the node has accepted it or cannot be reached."""
        while node in self._unaccepted:
            try:
                if (request := await self._newest_state(node)) is None:
                    return
                answer = await self._peers.call(node, request, _PUSH_TIMEOUT_S)
            except Exception as raised:  # noqa: BLE001  # as_vastsky_error logs it
                error = as_vastsky_error(f"tell {node}", raised)
                log.warning("the desired state of %s: %s", node, error.message)
                return
            if isinstance(answer, Received) and answer.unknown_stamp:
                self.refused(node, answer.unknown_stamp)
                return
            self.accepted_managers[node] = request.desired.managers
            if request.desired.revision == self._node_status[node].sent_revision:
                self._unaccepted.pop(node, None)

    async def _newest_state(self, node: NodeId) -> ApplyDesiredState | None:
        """Returns the node's desired state, or None if none may be sent now. States are computed
        one at a time, and requests are answered in between."""
        async with self._building:
            await asyncio.sleep(0)
            if not self._is_member(node):
                self._unaccepted.pop(node, None)
            if node not in self._unaccepted or node in self._outdated:
                return None
            context = self._context()
            request = self._desired.request(context, node, manager_hosts(context.records))
            await asyncio.sleep(0)
        return request
