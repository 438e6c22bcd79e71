"""Collects this host's metrics for a scrape, including the manager's if it runs here."""

import asyncio
import logging
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from typing import Final

from vastskyd import __version__
from vastskyd.metrics.pace import paced
from vastskyd.model.api.problems import DATABASE_PROBLEM
from vastskyd.model.errors import VastskyError
from vastskyd.model.metrics import PROBLEMS, Family, Metric, single
from vastskyd.node import local_metrics
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.gateway_metrics import gateway_metrics
from vastskyd.ports.block_counters import BlockCounters, BlockStatistics

log = logging.getLogger(__name__)

RECOVERY: Final = Metric(
    "vastsky_manager_recovery_mode",
    "Whether the manager is in recovery mode after losing its database",
)


class MetricsSource:
    """`member` returns this host's services, or None while it belongs to no cluster."""

    def __init__(self, member: Callable[[], ClusterNode | None], io: BlockStatistics) -> None:
        self._member = member
        self._io = io

    async def families(self) -> AsyncGenerator[Family]:
        yield Family(local_metrics.BUILD, (((__version__,), 1),))
        member = self._member()
        if member is None:
            return
        yield single(local_metrics.CONNECTED, member.connected)
        yield single(local_metrics.PROBLEMS, len(member.progress.problems()))
        async for family in self._own(member):
            yield family
        async for family in _managers(member):
            yield family

    async def _own(self, member: ClusterNode) -> AsyncGenerator[Family]:
        # In a thread, because a host may have tens of thousands of extents.
        volumes = local_metrics.shown_volumes(await asyncio.to_thread(member.local_volumes))
        disks = local_metrics.enrolled(await asyncio.to_thread(member.local_disks))
        devices = [volume.device for volume in volumes]
        devices += [disk.device for disk in disks if disk.device]
        counters = await self._counters(devices)
        volume_metrics = local_metrics.volume_metrics(volumes, counters, member.local_pauses_s())
        disk_metrics = local_metrics.disk_metrics(disks, counters)
        for steps in (volume_metrics, disk_metrics, gateway_metrics(member.local_gateways())):
            async for family in paced(steps):
                yield family

    async def _counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
        """Returns no counters if the kernel does not answer, so that the other metrics are still
        served."""
        try:
            return await self._io.counters(devices)
        except VastskyError as error:
            log.debug("metrics: %s", error.message)
            return {}


async def _managers(member: ClusterNode) -> AsyncGenerator[Family]:
    if member.manager is None:
        return
    steps = member.manager.metrics()
    yield single(RECOVERY, steps is None)
    if steps is None:
        yield Family(PROBLEMS, ((DATABASE_PROBLEM, 1),))
    else:
        async for family in paced(steps):
            yield family
