"""What is shown is what is so, also by those who cannot ask the manager."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import LEG_TIMEOUT_S, POLICY, SimCluster
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulate, simulated
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.smart import SmartHealth, SmartReading
from vastskyd.simulator.kernel.disks import FAILING


@simulated(lambda: SimCluster(41))
async def test_head_explains_stalled_writes_while_the_manager_is_down(cluster: SimCluster) -> None:
    await attached(cluster, head="h2")
    (shown,) = cluster.members["h2"].local_volumes()
    assert (shown.name, shown.state, shown.message) == ("v", "active", "")
    cluster.world.partition("h1")
    (leg,) = cluster.state_of("v").segments[0].legs[:1]
    disk = cluster.state().disk_of(leg.extent)
    assert disk is not None
    cluster.world.power_cut(disk.node)
    await asyncio.sleep(LEG_TIMEOUT_S + 10)
    (shown,) = cluster.members["h2"].local_volumes()
    assert shown.state == "stalled"
    assert f"the leg on {disk.node}" in shown.message
    assert "the manager, which is unreachable" in shown.message
    acknowledged = cluster.checker.acknowledged
    await asyncio.sleep(20)
    assert cluster.checker.acknowledged == acknowledged
    cluster.world.heal()
    await cluster.until("degraded", 20, lambda: _state(cluster) == "degraded")
    await cluster.until("writes go on", 10, lambda: cluster.checker.acknowledged > acknowledged)
    cluster.power_on(disk.node)
    await cluster.until("whole again", 60, lambda: _state(cluster) == "active")
    await at_the_end(cluster, "h2")


def _state(cluster: SimCluster) -> str:
    (shown,) = cluster.members["h2"].local_volumes()
    return shown.state


def test_a_host_shows_its_disks_as_the_manager_does() -> None:
    async def body(cluster: SimCluster) -> None:
        told: list[bool] = []
        cluster.members["s1"].tell(lambda: told.append(True))
        await cluster.create(copies=3)
        await cluster.until("it shows the same", 20, lambda: same(cluster))
        (disk,) = cluster.members["s1"].local_disks()
        assert disk.smart is not None
        assert (disk.state, disk.node) == ("online", "s1")
        assert 0 < disk.free_bytes < disk.size_bytes
        assert disk.volumes == ("v",)
        assert told
        assert cluster.members["h1"].local_disks() == ()
        cluster.world.hosts["s1"].media[0].smart = FAILING
        await cluster.until("it is failing", 60, lambda: shows_failing(cluster))
        await cluster.until("it shows the same", 20, lambda: same(cluster))
        (disk,) = cluster.members["s1"].local_disks()
        cluster.world.partition("h1")
        (alone,) = cluster.members["s1"].local_disks()
        assert alone == disk

    def shows_failing(cluster: SimCluster) -> bool:
        return [disk.state for disk in cluster.members["s1"].local_disks()] == ["failing"]

    async def same(cluster: SimCluster) -> bool:
        wanted: views.DiskList = await cluster.ask(requests.ListDisks(node="s1"))
        return cluster.members["s1"].local_disks() == wanted.disks

    simulate(body, lambda: SimCluster(43))


def test_idle_cluster_sends_no_repeated_desired_states() -> None:
    """Or no report would ever be of the newest document: here with disks that have no SMART."""

    def revisions(cluster: SimCluster) -> list[int]:
        agents = [member._agent for member in cluster.members.values()]
        return [agent._desired.revision for agent in agents if agent._desired is not None]

    async def body(cluster: SimCluster) -> None:
        await cluster.create(copies=3)
        await cluster.attach("v", "h2")
        await asyncio.sleep(420)  # generations advance for minutes after md's last write
        before = revisions(cluster)
        await asyncio.sleep(120)
        assert revisions(cluster) == before
        assert len(before) == len(cluster.members)

    def made() -> SimCluster:
        cluster = SimCluster(44)
        none = SmartReading(health=SmartHealth.UNKNOWN, reason="it does not support SMART")
        for name in ("s1", "s2"):
            cluster.world.hosts[name].media[0].smart = none
        return cluster

    simulate(body, made)


@simulated(lambda: SimCluster(44))
async def test_old_report_of_a_returning_head_is_not_trusted(cluster: SimCluster) -> None:
    await attached(cluster, head="h2")
    cluster.world.partition("h1")
    await asyncio.sleep(5)
    (leg,) = cluster.state_of("v").segments[0].legs[:1]
    disk = cluster.state().disk_of(leg.extent)
    assert disk is not None
    cluster.world.power_cut(disk.node)
    await asyncio.sleep(60)
    cluster.world.heal()
    manager = cluster.members["h1"].manager
    assert manager is not None
    for _ in range(500):
        await asyncio.sleep(0.01)
        shown = await manager.execute(requests.ListVolumes(volume="v"))
        assert isinstance(shown, views.VolumeList)
        nodes = {leg.node for segment in shown.volumes[0].segments for leg in segment.legs}
        assert disk.node not in nodes or shown.volumes[0].health != "redundant"
    cluster.power_on(disk.node)
    await at_the_end(cluster, "h2")


def test_head_reports_rebuild_progress() -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, head="h2")
        (leg,) = cluster.state_of("v").segments[0].legs[:1]
        disk = cluster.state().disk_of(leg.extent)
        assert disk is not None
        seen: list[str] = []

        def look() -> None:
            for volume in cluster.members["h2"].local_volumes():
                assert 0 <= volume.rebuilt_bytes <= volume.rebuild_bytes
                assert (volume.state == "rebuilding") <= (volume.rebuild_bytes > 0)
                if seen[-1:] != [volume.state]:
                    seen.append(volume.state)

        cluster.members["h2"].tell(look)
        cluster.world.power_cut(disk.node)
        await cluster.until("it is rebuilt elsewhere", 200, lambda: "rebuilding" in seen)
        await cluster.until("whole again", 100, lambda: seen[-1] == "active")
        assert "degraded" in seen[: seen.index("rebuilding")]
        cluster.power_on(disk.node)
        await at_the_end(cluster, "h2")

    # Slow enough to be seen.
    policy = replace(POLICY, sync_rate_max_kib_s=4096)
    simulate(body, lambda: SimCluster(44, policy=policy))


@simulated(lambda: SimCluster(42))
async def test_slow_disk_is_reported_and_not_failed(cluster: SimCluster) -> None:
    await attached(cluster)
    (leg,) = cluster.state_of("v").segments[0].legs[:1]
    disk = cluster.state().disk_of(leg.extent)
    assert disk is not None
    name = f"disk {disk.node}:{disk.path} is slow: a request takes 2."
    host = cluster.world.hosts[disk.node]
    (media,) = (m for m in host.media if disk.path.endswith(m.serial))
    media.slow_s = 2.0
    await cluster.until("it is said", 20, lambda: _said(cluster, name))
    assert "disk-slow" in await cluster.events()
    media.slow_s = 0.0
    await cluster.until("it is well", 20, lambda: _nothing_said(cluster))
    events = await cluster.events()
    assert events.count("disk-slow") == events.count("disk-quick") == 1
    assert "leg-lost" not in events
    await at_the_end(cluster)


@simulated(lambda: SimCluster(42))
async def test_idle_slow_disk_is_probed(cluster: SimCluster) -> None:
    await attached(cluster)
    (leg,) = cluster.state_of("v").segments[0].legs[:1]
    disk = cluster.state().disk_of(leg.extent)
    assert disk is not None
    host = cluster.world.hosts[disk.node]
    (media,) = (m for m in host.media if disk.path.endswith(m.serial))
    media.slow_s = 2.0
    name = f"disk {disk.node}:{disk.path} is slow"
    await cluster.until("it is said", 20, lambda: _said(cluster, name))
    for task in cluster.checker.tasks:
        task.cancel()
    await asyncio.sleep(10)
    await cluster.detach("v")
    await asyncio.sleep(60)
    assert await _said(cluster, name)
    media.slow_s = 0.0
    await cluster.until("it is well", 20, lambda: _nothing_said(cluster))


@simulated(lambda: SimCluster(72))
async def test_a_refused_detach_does_no_harm(cluster: SimCluster) -> None:
    """The head's last report still says that the volume is to be detached."""
    await attached(cluster, head="h2")
    cluster.world.hosts["h2"].mount("v")
    with pytest.raises(AssertionError, match="in use: mounted on /srv"):
        await cluster.detach()
    assert (await cluster.volume("v")).health == "redundant"
    assert await _nothing_said(cluster)


async def _said(cluster: SimCluster, start: str) -> bool:
    return any(line.startswith(start) for line in (await cluster.status()).problems)


async def _nothing_said(cluster: SimCluster) -> bool:
    return not (await cluster.status()).problems
