"""Records two small clusters: one has lost a block, and the other has a split brain."""

import asyncio
from collections.abc import Awaitable
from typing import Any
from unittest.mock import patch

import msgspec

from tests.sim.cluster import SimCluster
from tests.sim.fixtures import majorities, replicas
from tests.sim.fixtures.recovery import RECORDED_S
from vastskyd.model.api import requests
from vastskyd.model.protocol.peer_requests import method_of
from vastskyd.model.record import Record
from vastskyd.simulator import loop
from vastskyd.simulator.peers import SimPeers

from .text import pack

_QUERIES = (requests.ShowStatus(), requests.ListVolumes(volume="v"))


def export() -> dict[str, Any]:
    return {
        "lost_block": loop.run(capture(lose_a_block()), 3600),
        "split_brain": loop.run(capture(_split()), 3600),
    }


async def lose_a_block() -> SimCluster:
    """Rebuilds from a last leg with a bad sector. The other leg's disk returns afterwards."""
    cluster = replicas.apart()
    await cluster.enrol_all()
    last, other = await replicas.replicas(cluster)
    last.damage(2)
    cluster.world.power_cut(other.disk.node)
    await cluster.until("a block is lost", 900, lambda: cluster.state_of("v").lost_ranges)
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    cluster.power_on(other.disk.node)
    return cluster


async def _split() -> SimCluster:
    """Writes on both sides of a partition, one of which has recovered the cluster."""
    cluster = majorities.three_hosts()
    await cluster.enrol_all()
    await majorities.written(cluster, "n1", standby=("n2",), without="n3")
    cluster.world.partition("n1")
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
    await majorities.write(cluster, "n2", 3)
    await majorities.recover_on(cluster, "n1")
    await majorities.write(cluster, "n1", 2)
    cluster.world.heal()
    await majorities.become_whole(cluster, "split-brain")
    return cluster


async def capture(
    scenario: Awaitable[SimCluster], queries: tuple[Record, ...] = _QUERIES
) -> dict[str, Any]:
    messages: set[tuple[str, bytes, bytes]] = set()

    def recording(send: Any) -> Any:
        async def recorded(*arguments: Any, **options: Any) -> Any:
            result = await send(*arguments, **options)
            answer = result if isinstance(result, Record) else result[0]  # `reach` adds an address
            (request,) = (each for each in arguments if isinstance(each, Record))
            encode = msgspec.msgpack.encode
            messages.add((method_of(type(request)), encode(request), encode(answer)))
            return result

        return recorded

    with patch.multiple(SimPeers, call=recording(SimPeers.call), reach=recording(SimPeers.reach)):
        cluster = await scenario
        await asyncio.sleep(RECORDED_S)
        for query in queries:
            await cluster.ask(query, max(cluster.members))
    disks = [disk for host in cluster.world.hosts.values() for disk in host.media]
    return {
        "records": pack(msgspec.msgpack.encode(cluster.records.load())),
        "slots": {disk.serial: list(map(pack, disk.slots)) for disk in disks},
        "identities": [msgspec.to_builtins(each.identity) for each in cluster.members.values()],
        "messages": pack(msgspec.msgpack.encode(sorted(messages))),
    }
