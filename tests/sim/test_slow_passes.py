"""A timeout that expires during a pass starts the next pass at once."""

import asyncio

import pytest

from tests.sim.fixtures.pauses import Writers, measure
from tests.tiers import long_except
from vastskyd.head.service import HeadRole
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId


def prolong(monkeypatch: pytest.MonkeyPatch, owner: type, name: str, extra_s: float) -> None:
    method = getattr(owner, name)

    async def prolonged(*arguments: object) -> None:
        await method(*arguments)
        await asyncio.sleep(extra_s)

    monkeypatch.setattr(owner, name, prolonged)


@pytest.mark.parametrize("after_s", long_except([10, 10.15, 10.3], 10.3))
def test_a_head_drops_a_leg_in_time(after_s: float, monkeypatch: pytest.MonkeyPatch) -> None:
    """`after_s` shifts the timeout against the head's polls, which would start a pass anyway."""

    async def body(writers: Writers) -> None:
        await writers.start(0.1)
        await asyncio.sleep(after_s)
        prolong(monkeypatch, HeadRole, "_examine", 0.25)
        writers.cluster.world.power_cut("s3")
        await asyncio.sleep(10)
        assert writers.longest_s() < 3.9

    measure(body, ["three"], compared=False)


def test_the_manager_ends_a_maintenance_in_time(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(writers: Writers) -> None:
        cluster = writers.cluster
        await asyncio.sleep(65)
        await cluster.start_job(requests.MaintainNode(node=NodeId("h2"), for_s=62))
        await asyncio.sleep(61.7)
        prolong(monkeypatch, Manager, "_reconcile", 0.4)
        cluster.members["m"].manager._current._due.set()
        await cluster.until("it ends", 0.8, lambda: not cluster.state().nodes["h2"].maintenance)

    measure(body, [], compared=False)
