"""Distinguishes a restart of a head's vastskyd from a failure of its host.

When vastskyd exits, its kernel closes the session, and then refuses connections. A refusal alone
proves nothing: it also comes from a firewall, and from a host that boots after a crash.
"""

import asyncio
from collections.abc import Callable

from msgspec.structs import replace

from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.ids import NodeId
from vastskyd.model.state.route_faults import Symptom
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.tasks import cancel_all

# A head cannot drop a failed leg without vastskyd, so writes may wait for this long.
# vastsky-withdraw.timer must end earlier.
RESTART_S = 60.0
_INTERVAL_S = 1.0
# A daemon that still listens by then may hang, and further checks would fill its backlog.
_REFUSAL_S = 5.0
# TCP repeats a lost connection request at least twice in this time.
_SILENT_S = 3.5


class RestartMonitor:
    """Sets `NodeStatus.is_daemon_down`, and calls `changed` when that changes."""

    def __init__(
        self, peers: Peers, clock: Clock, node_status: NodeStatuses, changed: Callable[[], None]
    ) -> None:
        self._peers = peers
        self._clock = clock
        self._node_status = node_status
        self._changed = changed
        self._watches: dict[NodeId, asyncio.Task[None]] = {}

    async def stop(self) -> None:
        await cancel_all(*self._watches.values())

    def forget(self, node: NodeId) -> None:
        if watch := self._watches.pop(node, None):
            watch.cancel()

    def session_changed(self, node: Node) -> None:
        self.forget(node.id)
        self._set(node, is_down=False)
        is_absent = Role.HEAD in node.roles and node.id not in self._peers.connected()
        if is_absent and not self._peers.fell_silent(node.id):
            self._watches[node.id] = asyncio.create_task(self._watch(node), name=f"watch {node.id}")

    async def _watch(self, node: Node) -> None:
        """Ends at the first silence, because the host may have rebooted when it answers again."""
        began_s = self._clock.monotonic_s()
        while (waited_s := self._clock.monotonic_s() - began_s) < RESTART_S:
            if await self._peers.is_silent(node.addresses, node.port, _SILENT_S):
                break
            # A starting vastskyd accepts connections for a while before it has a session.
            if not self._node_status[node.id].is_daemon_down:
                if waited_s > _REFUSAL_S:
                    break
                await asyncio.gather(*(self._check(node, each) for each in node.addresses))
            await self._clock.sleep(_INTERVAL_S)
        self._set(node, is_down=False)

    async def _check(self, node: Node, address: str) -> None:
        found = await self._peers.check_route("", address, node.port, large=False)
        if found and found[0] is Symptom.REFUSED:
            self._set(node, is_down=True)

    def _set(self, node: Node, *, is_down: bool) -> None:
        if (status := self._node_status[node.id]).is_daemon_down != is_down:
            self._node_status[node.id] = replace(status, is_daemon_down=is_down)
            self._changed()
