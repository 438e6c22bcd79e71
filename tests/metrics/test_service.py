"""Metrics are served as configured, in each format, and nothing is collected while nobody asks."""

import asyncio
import logging
import sys
from collections.abc import AsyncGenerator
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

from tests.kernel.calls_here import CallsHere
from tests.metrics.scraping import fetch, free_port, get_text, parsed, until_served
from vastskyd.config.settings import Config, Metrics
from vastskyd.http import listener
from vastskyd.metrics.service import metrics_listener
from vastskyd.model.metrics import Family, Metric
from vastskyd.node.daemon import Host

# Names of volumes are checked, but what a disk calls itself is not.
ODD = 'a"b\\c\nd{e="f"} 1 # ü'
SIZE = Metric("vastsky_disk_size_bytes", "The disk's size", ("disk",))
READS = Metric("vastsky_disk_reads_completed_total", "Reads that were answered", ("disk",))


async def odd_disk() -> AsyncGenerator[Family]:
    yield Family(SIZE, [((ODD,), 2**60)])
    yield Family(READS, [((ODD,), 7)])


def test_user_text_is_escaped_in_both_formats() -> None:
    found = parsed(fetch(odd_disk))
    assert found["vastsky_disk_size_bytes", (("disk", ODD),)] == 2**60
    assert found["vastsky_disk_reads_completed_total", (("disk", ODD),)] == 7
    text = fetch(odd_disk, accept="text/plain")
    samples = [s for each in text_string_to_metric_families(text) for s in each.samples]
    assert [s.labels["disk"] for s in samples if "disk" in s.labels] == [ODD, ODD]
    assert "# EOF" not in text


async def test_listener_follows_the_configuration() -> None:
    port, asked = free_port(), []

    async def families() -> AsyncGenerator[Family]:
        asked.append(True)
        yield Family(SIZE, [(("sda",), 1)])

    service = metrics_listener(families, Metrics())
    running = asyncio.create_task(service.run())
    await until_served(port, served=False)
    service.configure(Metrics(listen=("127.0.0.1",), port=port))
    await until_served(port)
    assert not asked
    assert "vastsky_disk_size_bytes" in await asyncio.to_thread(get_text, port)
    assert len(asked) == 1
    service.configure(Metrics())
    await until_served(port, served=False)
    running.cancel()


async def test_missing_library_is_reported_and_loaded_once_installed(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for name in [each for each in sys.modules if each.startswith("vastskyd.metrics.")]:
        if name != "vastskyd.metrics.service":
            monkeypatch.delattr(name)  # or the package would keep the second import
            monkeypatch.delitem(sys.modules, name)
    monkeypatch.setattr(listener, "_RETRY_S", 0.05)
    port = free_port()
    service = metrics_listener(odd_disk, Metrics(listen=("127.0.0.1",), port=port))
    attempts: asyncio.Queue[None] = asyncio.Queue()
    load = service._load

    def counted() -> object:
        attempts.put_nowait(None)
        return load()

    monkeypatch.setattr(service, "_load", counted)
    with monkeypatch.context() as without:
        without.setitem(sys.modules, "prometheus_client.core", None)
        running = asyncio.create_task(service.run())
        for _ in range(3):
            await asyncio.wait_for(attempts.get(), 60)
        errors = [each.message for each in caplog.records if each.levelno == logging.ERROR]
        assert len(errors) == 1
        assert errors[0].endswith("install the Debian package python3-prometheus-client")
    await until_served(port)
    running.cancel()


async def test_metrics_are_served_before_joining_a_cluster(tmp_path: Path) -> None:
    port = free_port()
    host = Host(Config(state_dir=str(tmp_path)), CallsHere())
    running = asyncio.create_task(host.run())
    await until_served(port, served=False)
    served = Metrics(listen=("127.0.0.1",), port=port)
    host.reconfigure(Config(state_dir=str(tmp_path), metrics=served))
    await until_served(port)
    assert "vastsky_build_info{" in await asyncio.to_thread(get_text, port)
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    await until_served(port, served=False)
