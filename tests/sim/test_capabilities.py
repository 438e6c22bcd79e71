"""Tests requests beside a head of the oldest supported release."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.releases import run_older
from tests.sim.shapes import simulate
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB


def test_a_volume_on_an_older_head_grows_only_when_detached(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    run_older(monkeypatch, {"h2"}, "0.2.0")

    async def body(cluster: SimCluster) -> None:
        await cluster.create()
        await cluster.attach(head="h2")
        grow = requests.GrowVolume(volume="v", size_bytes=48 * MIB)
        for request in (grow, requests.RenameVolume(volume="v", name="w")):
            with pytest.raises(ConflictError, match="an attached volume is not supported on h2"):
                await cluster.ask(request)
        await cluster.detach()
        await cluster.do(grow)

    simulate(body, lambda: SimCluster(1))
