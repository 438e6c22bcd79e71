"""Export servers run for the standby heads of served volumes."""

import asyncio

import pytest

from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.services import serve_on_n1
from tests.sim.shapes import simulated
from tests.sim.shares import new_share, served
from vastskyd.manager.derived import desired_state_builder, standby_servers
from vastskyd.model.api import requests
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import ANY_HEAD
from vastskyd.storage.export_servers import STANDBY_RETRY_S, ExportServers


@pytest.fixture(autouse=True, params=[0, pytest.param(100, marks=pytest.mark.long)])
def _patches(request, monkeypatch):
    monkeypatch.setattr(desired_state_builder, "_PATCHES_FROM", request.param)


async def servers(cluster):
    await asyncio.sleep(5)
    hosts = cluster.world.hosts.values()
    return {(host.name, head): each for host in hosts for head, each in host.servers.items()}


async def heads(cluster):
    return {head for _, head in await servers(cluster)}


@simulated(lambda: SimCluster(1, TOGETHER))
async def test_a_move_starts_and_stops_no_server(cluster):
    await cluster.do(new_share(head="n2"))
    before = await servers(cluster)
    assert {head for (_, head), each in before.items() if each.exports} == {"n2"}
    await cluster.do(requests.MaintainNode(node="n2"))
    after = await servers(cluster)
    assert served(cluster, "n1")
    assert {head for (_, head), each in after.items() if each.exports} == {"n1"}
    assert all(before.get(key) is after.get(key) for key in before | after)


@pytest.mark.parametrize(("limit", "of_any"), [(3, {"n1", "n2", "n3"}), (2, {"n1"})])
@simulated(lambda: SimCluster(1, TOGETHER))
async def test_the_servers_follow_the_standby_heads(cluster, monkeypatch, limit, of_any):
    monkeypatch.setattr(standby_servers, "ANY_HEADS_MAX", limit)
    await serve_on_n1(cluster)
    for standby, expected in (("n2",), {"n1", "n2"}), ((), {"n1"}), ((ANY_HEAD,), of_any):
        await cluster.ask(requests.SetStandby(volume="v", heads=standby))
        assert await heads(cluster) == expected
    await cluster.ask(requests.StopServing(volume="v"))
    assert await heads(cluster) == {"n1"}


@pytest.mark.long
@simulated(lambda: SimCluster(1, TOGETHER))
async def test_a_failing_start_is_seldom_repeated(cluster, monkeypatch):
    await serve_on_n1(cluster)
    attempts, ensure = [], ExportServers.ensure

    async def failing(self, server):
        if server.head == "n2":
            attempts.append(self)
            raise DeviceError("the port is in use")
        await ensure(self, server)

    with monkeypatch.context() as patch:
        patch.setattr(ExportServers, "ensure", failing)
        await cluster.ask(requests.SetStandby(volume="v", heads=("n2", "n3")))
        await asyncio.sleep(30)
        assert await heads(cluster) == {"n1", "n3"}
    assert len(attempts) == 3
    await asyncio.sleep(STANDBY_RETRY_S + 60)
    assert await heads(cluster) == {"n1", "n2", "n3"}
