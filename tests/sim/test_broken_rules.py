"""A rule of the manager's that fails ends neither the manager nor the other rules."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulate
from vastskyd.manager import service
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.simulator.loop import UnseenError


def test_other_rules_continue_and_status_reports_the_broken_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    failed: list[float] = []
    broken = True

    def odd(context: PlanningContext) -> None:
        for volume in list(context.records.volumes.values()):
            if broken:
                context.records.delete(volume)  # half of what it does must not count
                failed.append(context.monotonic_s)
                raise KeyError("of the rule's own")

    monkeypatch.setattr(service, "EXTENSIONS", (Extension(rules={Phase.HARDWARE: (odd,)}),))

    async def body(cluster: SimCluster) -> None:
        nonlocal broken
        life = cluster.world.daemons["h1"]
        await cluster.create()
        await cluster.attach()
        assert await cluster.checker.write("h1", "v", 0)
        await asyncio.sleep(100)
        assert 1 < len(failed) < 5
        (said,) = (await cluster.status()).problems
        assert "of the rule's own" in said
        broken = False
        await asyncio.sleep(100)
        assert (await cluster.status()).problems == ()
        assert cluster.world.daemons["h1"] is life

    with pytest.raises(UnseenError, match="BrokenRuleError"):
        simulate(body, lambda: SimCluster(96))
