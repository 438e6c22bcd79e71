"""A large cluster: for how long a scrape holds up the manager, and what is left out."""

import asyncio
import logging
from collections import Counter
from collections.abc import Mapping, Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from tests.instructions import Instructions
from tests.metrics.host_fixtures import IO, of
from tests.metrics.large_cluster import by_health, families_of, leave, run
from tests.metrics.scraping import OPENMETRICS, Scrape, parsed
from tools.bench import scale
from tools.bench.scale import Bench, MeasuredLoop
from vastskyd.metrics import pace
from vastskyd.metrics.collector import Collector
from vastskyd.metrics.pace import Families
from vastskyd.model.api.views import LocalVolume
from vastskyd.model.ids import VolumeId
from vastskyd.model.metrics import SERIES_MAX
from vastskyd.node.metrics_source import MetricsSource
from vastskyd.ports.block_counters import BlockCounters

VOLUMES, NODES = 4000, 40
# The share of a scrape's instructions that may run in one iteration of the event loop.
HELD_MAX = 0.4
INSTRUCTION_S = 20e-9


async def scrape(families: Families) -> tuple[Scrape, float]:
    """Returns the samples, and the largest share of the work between two iterations of the event
    loop. Pacing and measurement both use a clock that advances with each instruction."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, MeasuredLoop)
    executed = Instructions()

    def now_s() -> float:
        return executed.count * INSTRUCTION_S

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(pace, "time", SimpleNamespace(monotonic=now_s))
        patch.setattr(scale, "time", SimpleNamespace(process_time=now_s))
        await asyncio.sleep(0)
        loop.longest_s = 0.0
        with executed:
            page = await Collector(families).collect(OPENMETRICS)
        await asyncio.sleep(0)
    return parsed(page.content.decode()), loop.longest_s / now_s()


def test_scrape_does_not_block_and_lists_unhealthy_first(
    caplog: pytest.LogCaptureFixture,
) -> None:
    caplog.set_level(logging.CRITICAL)

    async def body(bench: Bench) -> None:
        found, held = await scrape(families_of(bench))
        assert by_health(found, "vastsky_volumes")["redundant"] == VOLUMES
        assert by_health(found, "vastsky_volume_health") == {"redundant": SERIES_MAX}
        assert 0 < held < HELD_MAX
        await leave(bench, NODES // 2)
        found, held = await scrape(families_of(bench))
        counts = by_health(found, "vastsky_volumes")
        assert sum(counts.values()) == VOLUMES
        assert VOLUMES - counts["redundant"] > SERIES_MAX
        shown = by_health(found, "vastsky_volume_health")
        assert sum(shown.values()) == SERIES_MAX
        assert shown["unavailable"] == min(SERIES_MAX, counts["unavailable"])
        assert 0 < held < HELD_MAX
        assert max(Counter(name for name, _ in found).values()) <= SERIES_MAX

    run(VOLUMES, NODES, body)


def test_scrape_does_not_block_a_head_with_many_volumes() -> None:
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
        local_volumes=lambda: volumes, local_disks=tuple, local_gateways=list, local_pauses_s=dict,
    )  # fmt: skip

    class Statistics:
        async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
            return dict.fromkeys(devices, IO)

    source = MetricsSource(lambda: member, Statistics())
    with asyncio.Runner(loop_factory=MeasuredLoop) as runner:
        found, held = runner.run(scrape(source.families))
    assert len(of(found, "vastsky_volume_io_now")) == SERIES_MAX
    assert len(of(found, "vastsky_local_volume_state", state="stalled")) == 7
    assert 0 < held < HELD_MAX
