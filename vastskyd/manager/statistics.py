"""Asks the hosts for a volume's statistics, and for the cluster's load."""

import asyncio
import heapq
from collections.abc import Callable
from functools import partial, reduce
from typing import cast

from msgspec.structs import asdict, replace

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api.paging import joined
from vastskyd.model.api.requests import LoadOrder, ShowLoad
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.api.views import ClusterLoad, Load
from vastskyd.model.cluster.records import AttachmentState
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import MeasureLoad, ReadStatistics
from vastskyd.model.record import Record
from vastskyd.ports.peers import Peers

_TIMEOUT_S = 8.0
_LOAD_TIMEOUT_S = 3.0  # includes the second that the host measures
_LOADS_MAX = 5000
_KEYS: dict[LoadOrder, Callable[[Load], float]] = {
    LoadOrder.IOPS: lambda load: load.iops,
    LoadOrder.THROUGHPUT: lambda load: load.rate_bytes,
    LoadOrder.LATENCY: lambda load: load.latency_s or 0.0,
}


async def show_statistics(records: ClusterState, peers: Peers, request: ShowStatistics) -> Record:
    volume = records.volume(request.volume)
    attachment = volume.user_attachment()
    if attachment is None or attachment.state is AttachmentState.UNFENCED:
        raise ConflictError(
            f"volume {volume.name} is not attached", hint="only an attached volume has statistics"
        )
    return await peers.call(attachment.head, ReadStatistics(volume=volume.id), _TIMEOUT_S)


class Statistics:
    """Concurrent requests for the load share one measurement, which bounds the hosts' work."""

    def __init__(self, peers: Peers) -> None:
        self._peers = peers
        self._round: asyncio.Future[list[ClusterLoad]] | None = None

    async def show(self, records: ClusterState, request: ShowStatistics | ShowLoad) -> Record:
        if isinstance(request, ShowStatistics):
            return await show_statistics(records, self._peers, request)
        if self._round is None or self._round.done():
            self._round = asyncio.gather(*map(self._ask, sorted(records.nodes)))
        load = reduce(joined, await asyncio.shield(self._round))
        highest = partial(heapq.nlargest, _LOADS_MAX, key=_KEYS[request.sort])
        lists = {name: each for name, each in asdict(load).items() if name != "unknown"}
        return replace(load, **{name: tuple(highest(each)) for name, each in lists.items()})

    async def _ask(self, node: NodeId) -> ClusterLoad:
        try:
            return cast(ClusterLoad, await self._peers.call(node, MeasureLoad(), _LOAD_TIMEOUT_S))
        except VastskyError as error:
            return ClusterLoad(unknown=(f"{node} did not measure: {error.message}",))
