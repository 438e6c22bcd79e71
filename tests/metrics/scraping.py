"""Scrapes the real endpoint of a simulated host: over TCP, on a free port of 127.0.0.1.

The simulation has no sockets and stands still meanwhile. The endpoint runs in an event loop of its
own, in another thread.
"""

import asyncio
import threading
from collections.abc import AsyncGenerator, Coroutine, Mapping, Sequence
from http.client import HTTPConnection
from typing import Any, Self

from prometheus_client.openmetrics.parser import text_string_to_metric_families

from tests.free_port import free_port
from tests.sim.cluster import SimCluster
from vastskyd.config.settings import Metrics
from vastskyd.metrics.pace import Families
from vastskyd.metrics.service import metrics_listener
from vastskyd.model.metrics import Family
from vastskyd.node.metrics_source import MetricsSource
from vastskyd.ports.block_counters import BlockCounters

OPENMETRICS = "application/openmetrics-text;version=1.0.0"
TIMEOUT_S = 60

Labels = tuple[tuple[str, str], ...]
Scrape = dict[tuple[str, Labels], float]
"""The value of each series, by its name and labels."""


class Statistics:
    """What the kernel counts. A simulated one counts nothing by itself."""

    def __init__(self) -> None:
        self.by_device: dict[str, BlockCounters] = {}

    async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
        return {each: self.by_device[each] for each in devices if each in self.by_device}


def parsed(text: str) -> Scrape:
    return {
        (sample.name, tuple(sorted(sample.labels.items()))): sample.value
        for family in text_string_to_metric_families(text)
        for sample in family.samples
    }


def fetch(families: Families, accept: str = OPENMETRICS) -> str:
    """The answer to a GET of /metrics."""
    with Endpoint(families) as endpoint:
        return get_text(endpoint.port, accept)


def get_text(port: int, accept: str = OPENMETRICS) -> str:
    connection = HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)
    try:
        connection.request("GET", "/metrics", headers={"Accept": accept})
        answer = connection.getresponse()
        assert answer.status == 200, answer.read()
        return answer.read().decode()
    finally:
        connection.close()


class Endpoint:
    """Serves these families while used as a context manager."""

    def __init__(self, families: Families) -> None:
        self.port = free_port()
        settings = Metrics(listen=("127.0.0.1",), port=self.port)
        self._service = metrics_listener(families, settings)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)

    def __enter__(self) -> Self:
        self._thread.start()
        self._running = asyncio.run_coroutine_threadsafe(self._service.run(), self._loop)
        self._do(until_served(self.port))
        return self

    def __exit__(self, *_: object) -> None:
        self._running.cancel()
        self._do(until_served(self.port, served=False))
        self._do(self._loop.shutdown_default_executor())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    def _do(self, work: Coroutine[Any, Any, None]) -> None:
        asyncio.run_coroutine_threadsafe(work, self._loop).result(TIMEOUT_S)


class Scraper:
    """Scrapes the hosts of a simulated cluster, as Prometheus does: those that are up, one after
    the other."""

    def __init__(self, cluster: SimCluster) -> None:
        self._cluster = cluster
        self._host = ""
        self.statistics = Statistics()
        self.endpoint = Endpoint(self._families)

    def _families(self) -> AsyncGenerator[Family]:
        member = self._cluster.members[self._host]
        return MetricsSource(lambda: member, self.statistics).families()

    def text(self, host: str) -> str:
        """What the host answers."""
        self._host = host
        return get_text(self.endpoint.port)

    def scrape(self, host: str) -> Scrape:
        return parsed(self.text(host))


async def until_served(port: int, *, served: bool = True) -> None:
    async with asyncio.timeout(TIMEOUT_S):
        while True:
            try:
                reader, writer = await asyncio.open_connection("127.0.0.1", port)
            except ConnectionError:
                if not served:
                    return
            else:
                writer.write(b"GET / HTTP/1.1\r\n\r\n")
                await reader.read()  # so that the server's task has ended
                writer.close()
                if served:
                    return
            await asyncio.sleep(0.01)
