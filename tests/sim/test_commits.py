"""What the manager says is durable: nobody is told of what its store does not have."""

import asyncio

import pytest

from tests.sim.cluster import OpenIssuer, SimCluster
from tests.sim.fixtures.managers import NODE, FullStore, with_manager
from tests.sim.shapes import simulated
from vastskyd.manager.service import Manager
from vastskyd.manager.state.cluster_state import load
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Node, Role
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import MIB
from vastskyd.simulator.world import World


def test_a_change_that_is_not_durable_has_not_happened() -> None:
    async def body(manager: Manager, store: FullStore) -> None:
        before: views.NodeList = await _nodes(manager)
        store.full = True
        with pytest.raises(DeviceError):
            await manager._change(lambda context: context.records.put(_another()))
        assert await _nodes(manager) == before

    with_manager(body)


def test_answers_reflect_committed_records() -> None:
    async def body(manager: Manager, store: FullStore) -> None:
        await manager._change(lambda context: context.records.put(_another()))
        assert NodeId("n") in load(store.load()).nodes

    with_manager(body)


def test_queries_are_answered_while_the_disk_is_slow() -> None:
    async def body(manager: Manager, store: FullStore) -> None:
        store.takes_s = 5.0
        change = manager._change(lambda context: context.records.put(_another()))
        task = asyncio.create_task(change)
        await asyncio.sleep(1)
        before: views.NodeList = await _nodes(manager)
        assert not task.done()
        assert len(before.nodes) == 1  # what is not durable has not happened yet
        await task
        assert len((await _nodes(manager)).nodes) == 2

    with_manager(body)


async def _nodes(manager: Manager) -> views.NodeList:
    answer: Record = await manager.execute(requests.ListNodes())
    assert isinstance(answer, views.NodeList)
    return answer


def _another() -> Node:
    return Node(id=NodeId("n"), roles=(), addresses=(), port=1, export_port=3)


def test_revisions_increase_across_manager_restarts() -> None:
    """Else the nodes would take its first for old, and the manager what they report for current."""

    async def body(manager: Manager, store: FullStore) -> None:
        before = manager._sender.revision
        ports = World(2)
        ports.add_host(NODE, Role.MANAGER)
        again = ports.ports(NODE)
        after = Manager(NODE, store, again.peers, again.clock, Policy(), OpenIssuer())
        await after._begin()
        assert after._sender.revision > before + 1_000_000

    with_manager(body)


@simulated(lambda: SimCluster(51))
async def test_acknowledged_change_survives_a_manager_crash(cluster: SimCluster) -> None:
    for number in range(3):
        name = f"v{number}"
        await cluster.start_job(requests.CreateVolume(name=name, size_bytes=16 * MIB))
        cluster.world.kill_daemon("h1")
        await asyncio.sleep(3)
        assert await cluster.find(name) is not None
