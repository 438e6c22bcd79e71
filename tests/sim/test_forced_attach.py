"""A forced attach omits a write quorum of legs, on which the former head may continue."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.majorities import (
    become_whole,
    heads_of,
    power_cut,
    read,
    recover_on,
    remove,
    write,
    written,
)
from tests.sim.fixtures.managers import new_cluster
from tests.sim.shapes import INSTANT, LARGE_POLICY, LARGE_TUNING, all_roles, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import JOINING_ROLES, LegState
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB, TIB
from vastskyd.simulator.kernel.array_members import LegBitmap
from vastskyd.simulator.kernel.disk_port import FakeDisks
from vastskyd.simulator.reinstallation import join, reinstall


def five_hosts(seed: int = 1, disks: int = 1, *, more: int = 0, **options) -> SimCluster:
    """Of the managers n1 to n3, only n1 has disks."""
    shape = dict(all_roles(5 + more, disks))
    shape |= {name: (shape[name][0], 0) for name in ("n2", "n3")}
    return new_cluster(shape, seed, **options)


async def force(cluster):
    await cluster.until("n5 is unreachable", 60, lambda: is_offline(cluster, "n5"))
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)


async def is_offline(cluster, node):
    return (await cluster.ask(requests.ListNodes(node=node))).nodes[0].state != "online"


async def diverge(cluster, *, recovers=False, **options):
    """Writes 2 on n1, and then 3 on n5, which has a quorum of legs but no manager."""
    await written(cluster, "n5", copies=3, **options)
    cluster.world.partition("n4", "n5")
    if recovers:
        power_cut(cluster, "n2", "n3")
        await recover_on(cluster, "n1")
        cluster.power_on("n2", "n3")
    await force(cluster)
    await write(cluster, "n5", 3)


def unexamined(cluster):
    return sum(len(each.disks) for each in cluster.state().the_cluster().forced_attaches)


async def check_both(cluster, theirs=3):
    await become_whole(cluster, "split-brain")
    (problem,) = (await cluster.status()).worst_problems
    await cluster.attach(problem.about, "n2")
    assert await read(cluster, "n2", problem.about) == {theirs}
    assert heads_of(cluster) == ["n1"]
    assert await read(cluster, "n1") == {2}
    assert not unexamined(cluster)


VOLUMES = {"plain": {}, "segments": {"size_bytes": 32 * MIB}, "thin": {"thin": True}}


@pytest.mark.default_cases("plain")
@pytest.mark.parametrize("kind", VOLUMES)
@simulated(five_hosts)
async def test_writes_of_a_running_head_are_kept(cluster, kind):
    await diverge(cluster, **VOLUMES[kind])
    cluster.world.heal()
    await check_both(cluster)
    assert "split-brain" in await cluster.events()


@pytest.mark.default_cases("recovery")
@pytest.mark.parametrize("after", ["partition", "recovery"])
@simulated(five_hosts)
async def test_storage_host_returns_before_the_rebooted_head(cluster, after):
    await diverge(cluster, recovers=after == "recovery")
    power_cut(cluster, "n4", "n5")
    cluster.world.heal()
    cluster.power_on("n4")
    await cluster.until("n4 is examined", 90, lambda: unexamined(cluster) == 1)
    assert "split-brain" in await cluster.events()
    cluster.power_on("n5")
    await check_both(cluster)


@pytest.mark.default_cases("partition")
@pytest.mark.parametrize("after", ["partition", "recovery"])
@simulated(five_hosts)
async def test_head_that_was_off_causes_no_split_brain(cluster, after):
    await written(cluster, "n5", copies=3)
    power_cut(cluster, "n4", "n5")
    if after == "recovery":
        power_cut(cluster, "n2", "n3")
        await recover_on(cluster, "n1")
    await force(cluster)
    assert unexamined(cluster) == 2
    cluster.power_on("n2", "n3", "n4")
    await cluster.until("n4 is examined", 90, lambda: unexamined(cluster) == 1)
    cluster.power_on("n5")
    await become_whole(cluster)
    assert await read(cluster, "n1") == {2}


@pytest.mark.long
@pytest.mark.parametrize("cause", ["unreadable", "slow"])
@simulated(five_hosts)
async def test_legs_are_kept_if_their_superblocks_are_unknown(cluster, monkeypatch, cause):
    async def refuse(*_):
        await asyncio.sleep(20 if cause == "slow" else 0)
        raise DeviceError("I/O error")

    monkeypatch.setattr(FakeDisks, "read_member", refuse)
    await diverge(cluster)
    cluster.world.heal()
    await check_both(cluster)


@pytest.mark.long
@simulated(five_hosts)
async def test_split_brain_follows_a_replacement(cluster):
    await diverge(cluster)
    await cluster.detach()
    await cluster.do(requests.CreateVolume(name="w", size_bytes=8 * MIB, copies=1))
    await cluster.ask(requests.ReplaceVolume(volume="v", replacement="w"))
    (former,) = (each for each in cluster.state().volumes.values() if each.name != "v")
    await cluster.ask(requests.DeleteVolume(volume=former.name))
    cluster.world.heal()
    await cluster.until("the disks are examined", 90, lambda: not unexamined(cluster))
    (other,) = (each for each in cluster.state().volumes.values() if each.name != "v")
    assert other.split_from == cluster.state().volume_named("v").id
    await cluster.attach(other.name, "n2")
    assert await read(cluster, "n2", other.name) == {3}


@pytest.mark.long
@simulated(five_hosts)
async def test_removed_hosts_bring_their_writes_back(cluster):
    await diverge(cluster)
    power_cut(cluster, "n4", "n5")
    await remove(cluster, "n4", "n5")
    cluster.world.heal()
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    for host in ("n4", "n5"):
        reinstall(cluster, host)
        await join(cluster, host, token.token)

    async def has_warnings():
        return [e.kind for e in (await cluster.status()).worst_problems].count("disks-unknown") == 2

    await cluster.until("status names their disks", 60, has_warnings)
    await cluster.ask(requests.BeginRecovery())
    await cluster.ask(requests.FinishRecovery(without_missing=True))
    await check_both(cluster)


@pytest.mark.long
@simulated(lambda: five_hosts(disks=2))
async def test_segments_return_disk_by_disk(cluster):
    await diverge(cluster, size_bytes=32 * MIB)
    assert unexamined(cluster) == 4
    power_cut(cluster, "n4", "n5")
    cluster.world.heal()
    late = cluster.world.hosts["n4"].media[1]
    late.unseen = True
    cluster.power_on("n4")
    await cluster.until("one disk is examined", 90, lambda: unexamined(cluster) == 3)
    late.unseen = False
    cluster.power_on("n5")
    await check_both(cluster)


@simulated(lambda: five_hosts(more=1))
async def test_leg_that_was_being_resynced_brings_no_writes_of_the_former_head(cluster):
    def legs(state):
        return len(cluster.state_of("v").segments[0].in_state(state))

    def is_clean():
        stored = cluster.world.hosts["n1"].media[0].meta.values()
        return not any(each.bits for each in stored if isinstance(each, LegBitmap))

    await written(cluster, "n5", copies=4)
    await cluster.until("md clears the new bitmap", 900, is_clean)
    power_cut(cluster, "n6")
    await write(cluster, "n5", 1)
    await cluster.until("n6 is behind", 60, lambda: legs(LegState.BEHIND) == 1)
    cluster.power_on("n6")
    async with asyncio.timeout(60):
        while not legs(LegState.JOINING):  # noqa: ASYNC110
            await asyncio.sleep(0.002)
    cluster.world.partition("n4", "n5", "n6")
    await force(cluster)
    await cluster.world.hosts["n5"].write("v", 7, 3)
    power_cut(cluster, "n4", "n5")
    cluster.world.heal()
    await cluster.until("n6 is in sync", 200, lambda: legs(LegState.IN_SYNC) == 2)
    await cluster.detach()
    await cluster.attach(head="n6")
    assert {await cluster.world.hosts["n6"].read("v", 7) for _ in range(6)} == {0}


def large_hosts() -> SimCluster:
    policy = replace(LARGE_POLICY, segment_max_bytes=2 * TIB)
    return five_hosts(disk_bytes=40 * TIB, hardware=INSTANT, policy=policy, tuning=LARGE_TUNING)


@pytest.mark.long
@pytest.mark.parametrize(
    ("count", "size_bytes"), [(100, 8 * MIB), (1, 16 * TIB)], ids=["many", "large"]
)
@simulated(large_hosts)
async def test_large_cluster_keeps_both_histories(cluster, count, size_bytes):
    names = [f"v{number}" for number in range(count)]
    names, detached = names[:10], names[10:]
    for name in names:
        await written(cluster, "n5", name, size_bytes=size_bytes, copies=3)
    for name in detached:
        await cluster.create(name, size_bytes, copies=3)
    cluster.world.partition("n4", "n5")
    await cluster.until("n5 is unreachable", 60, lambda: is_offline(cluster, "n5"))
    for name in names:
        await cluster.attach(name, "n1", force=True)
        await write(cluster, "n1", 2, name)
        await write(cluster, "n5", 3, name)
    cluster.world.heal()
    await become_whole(cluster, "split-brain")
    others = {each.split_from: each.name for each in cluster.state().volumes.values()}
    for name in names:
        other = others[cluster.state_of(name).id]
        await cluster.attach(other, "n2")
        assert (await read(cluster, "n1", name), await read(cluster, "n2", other)) == ({2}, {3})
