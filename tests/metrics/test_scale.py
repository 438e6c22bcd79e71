"""A large cluster: for how long a scrape holds up the manager, and what is left out."""

import asyncio
import logging
from collections import Counter
from collections.abc import Mapping, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from tests.metrics.large_cluster import by_health, leave, run, scrape, scraped
from tests.metrics.test_hosts import IO, of
from tools.bench.scale import Bench, MeasuredLoop
from vastskyd.model.ids import VolumeId
from vastskyd.model.metrics import SERIES_MAX
from vastskyd.model.views import LocalVolume
from vastskyd.node.metrics_source import MetricsSource
from vastskyd.ports.block_counters import BlockCounters

VOLUMES, NODES = 4000, 40
# How much of a scrape's processor time may pass without anybody else being answered. In the best of
# some scrapes: other processes, and Python's own search for garbage, add to single ones.
HELD_MAX = 0.4


def test_a_scrape_holds_up_nobody_and_shows_the_worst_first(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.CRITICAL)

    async def body(bench: Bench) -> None:
        found, costs = await scrape(bench)
        assert by_health(found, "vastsky_volumes")["redundant"] == VOLUMES
        assert by_health(found, "vastsky_volume_health") == {"redundant": SERIES_MAX}
        assert min(cost.held_s / cost.cpu_s for cost in costs) < HELD_MAX
        await leave(bench, NODES // 2)
        found, costs = await scrape(bench)
        counts = by_health(found, "vastsky_volumes")
        assert sum(counts.values()) == VOLUMES
        assert VOLUMES - counts["redundant"] > SERIES_MAX
        shown = by_health(found, "vastsky_volume_health")
        assert sum(shown.values()) == SERIES_MAX
        assert shown["unavailable"] == min(SERIES_MAX, counts["unavailable"])
        assert min(cost.held_s / cost.cpu_s for cost in costs) < HELD_MAX
        assert max(Counter(name for name, _ in found).values()) <= SERIES_MAX

    run(VOLUMES, NODES, body)


def test_a_head_with_many_volumes_is_not_held_up() -> None:
    states = ["active"] * 2000 + ["stalled"] * 7
    volumes = tuple(
        LocalVolume(
            id=VolumeId(f"{number:024x}"), name=f"v{number}", device=f"/dev/vastsky/v{number}",
            state=state, message="",
        )
        for number, state in enumerate(states)
    )  # fmt: skip
    member: Any = SimpleNamespace(
        manager=None, connected=True, progress=SimpleNamespace(problems=list),
        local_volumes=lambda: volumes, local_disks=tuple,
    )  # fmt: skip

    class Statistics:
        async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
            return dict.fromkeys(devices, IO)

    source = MetricsSource(lambda: member, Statistics())
    with asyncio.Runner(loop_factory=MeasuredLoop) as runner:
        found, costs = runner.run(scraped(source.families))
    assert len(of(found, "vastsky_volume_io_now")) == SERIES_MAX
    assert len(of(found, "vastsky_local_volume_state", state="stalled")) == 7
    assert min(cost.held_s / cost.cpu_s for cost in costs) < HELD_MAX
