"""Monitors which data networks connect the manager to each node.

A node with several addresses stays online as long as one of them works, and its data uses the
remaining networks. Without this monitor, a failed network would go unnoticed until the next one
fails too.
"""

import asyncio
from collections.abc import Callable, Mapping
from itertools import batched

from vastskyd.model.cluster.records import Node
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.unexpected_errors import as_vastsky_error

_INTERVAL_S = 30.0
# A probe costs each side a few milliseconds of CPU time for TLS, so probes are throttled. In a
# cluster of hundreds of nodes a round takes minutes.
_PROBES_AT_ONCE = 4
_PAUSE_S = 0.5

Path = tuple[NodeId, int]
"""A node, and the index of one of its networks."""


class NetworkMonitor:
    """Probes all paths periodically.

    `down` maps each failed path to the monotonic time of its failure.
    """

    def __init__(
        self,
        node: NodeId,
        peers: Peers,
        clock: Clock,
        nodes: Callable[[], Mapping[NodeId, Node]],
        changed: Callable[[], None],
        slowdown: float,
    ) -> None:
        """`node` is the manager's own node. `changed` is called when `down` has changed."""
        self.down: dict[Path, float] = {}
        self._node = node
        self._peers = peers
        self._clock = clock
        self._nodes = nodes
        self._changed = changed
        self._interval_s = _INTERVAL_S * slowdown

    async def run(self) -> None:
        while True:
            try:
                await self._check_all()
            except Exception as raised:  # noqa: BLE001  # as_vastsky_error logs it
                as_vastsky_error("check the data networks", raised)
            await self._clock.sleep(self._interval_s)

    async def _check_all(self) -> None:
        paths = self._paths()
        for lost in self.down.keys() - set(paths):
            del self.down[lost]
            self._changed()
        for some in batched(paths, _PROBES_AT_ONCE):
            await asyncio.gather(*(self._check(path) for path in some))
            await self._clock.sleep(_PAUSE_S)

    def _paths(self) -> list[Path]:
        """Returns the paths to connected nodes with more than one address."""
        connected = self._peers.connected() - {self._node}
        return [
            (node.id, network)
            for node in self._nodes().values()
            if node.id in connected and len(node.addresses) > 1
            for network in range(len(node.addresses))
        ]

    async def _check(self, path: Path) -> None:
        """Probes the path, and retries once so that a single lost packet does not count."""
        works = await self._works(path) or await self._works(path)
        if works and path in self.down:
            del self.down[path]
            self._changed()
        elif not works and path not in self.down and path[0] in self._peers.connected():
            self.down[path] = self._clock.monotonic_s()
            self._changed()

    async def _works(self, path: Path) -> bool:
        node = self._nodes().get(path[0])
        if node is None or path[1] >= len(node.addresses):
            return False
        return await self._peers.probe(node.id, (node.addresses[path[1]],), node.port)
