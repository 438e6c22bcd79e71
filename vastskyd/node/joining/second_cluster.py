"""Reports the hosts of a second cluster that was founded from the same disks."""

import asyncio
import logging
from collections.abc import Callable, Mapping

from vastskyd.model.cluster.records import Node
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import ClusterFinder, Peers

log = logging.getLogger(__name__)

INTERVAL_S = 20.0
_ASKED_AT_ONCE = _REPORTED_MAX = 8


class SecondClusterSearch:
    """`nodes` is empty unless this host leads. The leader examines the nodes that it misses,
    because they may have joined the other cluster."""

    def __init__(
        self,
        finder: ClusterFinder,
        peers: Peers,
        clock: Clock,
        nodes: Callable[[], Mapping[NodeId, Node]],
        report_fields: Callable[..., None],
    ) -> None:
        self._finder = finder
        self._peers = peers
        self._clock = clock
        self._nodes = nodes
        self._report_fields = report_fields
        self._found: list[tuple[str, int]] = []
        self._asked_s: dict[NodeId, float] = {}

    async def follow(self) -> None:
        """The body of a loop."""
        await self._clock.sleep(INTERVAL_S)
        connected = self._peers.connected()
        absent = [node for node in self._nodes().values() if node.port and node.id not in connected]
        self._asked_s = {node.id: self._asked_s.get(node.id, 0.0) for node in absent}
        asked = sorted(absent, key=lambda node: self._asked_s[node.id])[:_ASKED_AT_ONCE]
        self._asked_s |= {node.id: self._clock.monotonic_s() for node in asked}
        # A member would log an examination, which sends no hello, as a refused connection.
        probes = (self._peers.probe(node.id, node.addresses, node.port) for node in asked)
        strangers = (
            n for n, ok in zip(asked, await asyncio.gather(*probes), strict=True) if not ok
        )
        hosts = [(address, node.port) for node in strangers for address in node.addresses]
        found = (await self._finder.find_second_cluster((*self._found, *hosts)))[:_REPORTED_MAX]
        for address, _ in sorted({*found} - {*self._found}):
            log.error("%s seems to belong to a second cluster with this cluster's id", address)
        if found != self._found:
            self._found = found
            self._report_fields(second_cluster=tuple(address for address, _ in found))
