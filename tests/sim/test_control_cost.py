"""What attaching a volume costs its hosts, as questions that they ask their kernels and servers."""

import asyncio
from collections import Counter

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.shapes import simulate
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Door, Step

COPIES = 2


def test_port_calls_of_an_attach_are_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each question to an export server is a connection, which takes both sides a while. A scan of
    the disks takes long, too, and an attach changes none."""
    asked: Counter[str] = Counter()
    step = Door.step

    def counted(door: Door, name: str) -> Step:
        asked[name] += 1
        return step(door, name)

    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=12 * MIB, copies=COPIES)
        monkeypatch.setattr(Door, "step", counted)
        await cluster.attach()
        await asyncio.sleep(3)  # what hosts do afterwards counts, too

    simulate(body, lambda: SimCluster(71))
    assert asked["exports.add"] == COPIES
    assert asked["exports.ensure_server"] == COPIES
    assert asked["exports.exports"] <= 10 * COPIES
    assert asked["disks.list"] == 0


def test_the_devices_of_a_volume_cause_no_disk_scan() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=12 * MIB, copies=COPIES)
        kernels = [host.kernel for host in cluster.world.hosts.values()]
        before = [each.disk_changes for each in kernels]
        await cluster.attach()
        await cluster.detach()
        assert [each.disk_changes for each in kernels] == before

    simulate(body, lambda: SimCluster(71))
