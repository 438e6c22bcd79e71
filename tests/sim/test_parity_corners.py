"""Tests volumes with parity where they meet rules that were made for mirrors."""

import asyncio
from typing import Any

import msgspec
import pytest

from tests.sim import backups, full_pass
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.layout_changes import RAID1, RAID5, check_geometry, new, refusal, to
from tests.sim.fixtures.legs import flip
from tests.sim.parity import create_parity, fill, hosts_of, parity_cluster
from tests.sim.shapes import converged, simulate, simulated
from vastskyd.manager.rebuild.settings import with_settings
from vastskyd.manager.rules.legs import migration
from vastskyd.manager.service import Manager
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.write_cache import WriteCache

pytestmark = pytest.mark.long


async def without_raid456(cluster: SimCluster, host: str) -> None:
    cluster.world.hosts[host].kernel.has_raid456 = False
    cluster.world.kill_daemon(host)
    await asyncio.sleep(10)


@simulated(lambda: converged(1, 2, disks=2))
async def test_maintenance_is_refused_for_a_host_with_more_legs_than_may_fail(
    cluster: SimCluster,
) -> None:
    await cluster.ask(requests.SetCopiesApart(copies_apart=FailureDomain.DISK))
    await create_parity(cluster, legs=4)
    assert hosts_of(cluster, cluster.state_of("v").segments[0]).count("n2") == 2
    said = await refusal(cluster, maintain("n2"), ConflictError)
    assert "--force" in said
    assert "--copies" not in said
    assert "v is unavailable" in (await cluster.do(maintain("n2", force=True))).message


@pytest.mark.parametrize("has_dropped", [False, True], ids=["current", "stale"])
@simulated(lambda: parity_cluster(2, 4))
async def test_a_dead_head_is_removed_only_after_the_other_legs_were_checked(
    cluster: SimCluster, has_dropped: bool
) -> None:
    """Its leg is needed if it had dropped another one without reporting that."""
    await create_parity(cluster, legs=4)
    journal = hosts_of(cluster, cluster.state_of("v").journals[0])
    head = next(host for host in journal if host != "n1")
    dropped = next(host for host in ("n1", "n2", "n3", "n4") if host not in journal)
    await cluster.attach(head=head)
    await fill(cluster)
    if has_dropped:
        cluster.world.network.cut_control(head, "n1")
        for network in range(len(cluster.world.hosts[head].addresses)):
            cluster.world.network.cut_data(head, dropped, network)
        await fill(cluster)
        assert len(cluster.state_of("v").segments[0].in_sync()) == 4
    cluster.world.power_cut(head)
    cluster.world.heal()
    await asyncio.sleep(40)
    removal = requests.RemoveNode(node=NodeId(head))
    assert "volume failover v" in await refusal(cluster, removal, ConflictError)
    if has_dropped:
        cluster.power_on(head)
    await cluster.do(requests.FailoverVolume(volume="v", head=NodeId("n1")), 300)
    await cluster.checker.read_all("n1", "v")
    if not has_dropped:
        await cluster.ask(removal)


def test_a_move_does_not_hide_a_mismatch() -> None:
    async def is_reported(cluster: SimCluster) -> bool:
        return any("does not match" in each for each in (await cluster.status()).problems)

    async def body(cluster: SimCluster) -> None:
        await create_parity(cluster, legs=3)
        await cluster.attach(head="n1")
        await fill(cluster, step=2)
        flip(cluster, 0, 1, 3 * MIB)
        await cluster.do(requests.ScrubVolume(volume="v"))
        extent = cluster.state_of("v").segments[0].legs[0].extent
        await cluster.do(requests.RetireDisk(disk=cluster.state().extents[extent].disk), 300)
        assert await is_reported(cluster)
        await cluster.do(requests.ScrubVolume(volume="v", rewrite_parity=True))
        assert not await is_reported(cluster)

    simulate(body, lambda: parity_cluster(2, 4))


def test_waiting_moves_do_not_each_examine_all_volumes(monkeypatch: pytest.MonkeyPatch) -> None:
    volumes, scans = PlanningContext.volumes, [0]
    reconcile, managers = Manager._reconcile, []

    async def noted(manager: Manager) -> None:
        managers.append(manager)
        await reconcile(manager)

    def counted(context: PlanningContext) -> Any:
        scans[0] += 1
        return volumes(context)

    async def body(cluster: SimCluster) -> None:
        for number in range(8):
            await create_parity(cluster, f"v{number}", 8 * MIB)
            await cluster.attach(f"v{number}", "n1")
        await cluster.ask(requests.FailDisk(disk=next(iter(cluster.state().disks))))
        await asyncio.sleep(5)
        context = full_pass._fresh_context(managers[-1])
        assert len(context.volumes()) == 8
        monkeypatch.setattr(PlanningContext, "volumes", counted)
        migration.migrate_legs(context)
        assert scans[0] < 8

    monkeypatch.setattr(Manager, "_reconcile", noted)
    simulate(body, lambda: parity_cluster(3, disk_bytes=256 * MIB))


@simulated(parity_cluster)
async def test_a_standby_head_needs_raid456(cluster: SimCluster) -> None:
    await without_raid456(cluster, "n3")
    standby = (NodeId("n3"),)
    await create_parity(cluster, "p")
    await create_parity(cluster, layout=RAID1, standby=standby)
    for request in (
        new(standby=standby),
        requests.SetStandby(volume="p", heads=standby),
        to(RAID5),
    ):
        assert "on n3: `modprobe raid456`" in await refusal(cluster, request, ConflictError)


@backups.simulated(lambda: parity_cluster(36, disk_bytes=256 * MIB))
async def test_a_head_without_raid456_restores_a_mirror(cluster: SimCluster) -> None:
    await create_parity(cluster)
    await cluster.attach(head="n1")
    await backups.write(cluster, *range(backups.GRAINS))
    await backups.add_target(cluster)
    await cluster.do(backups.BACK_UP, 900)
    await without_raid456(cluster, "n3")
    job = await cluster.do(requests.RestoreBackup(backup="v", name="r", head="n3"), 300)
    assert "it had 3 legs of layout raid5" in job.message
    check_geometry(cluster, RAID1, 2, "r")


@simulated(parity_cluster)
async def test_a_rebuild_drops_auto_legs_of_a_mirror(cluster: SimCluster) -> None:
    """The disks of different segments can disagree if some were offline during a change."""
    await cluster.create("v")
    volume = cluster.state_of("v")
    stale = msgspec.structs.replace(volume, auto_legs=True)
    assert not with_settings(volume, stale, (), None, (), has_missing_disk=True)[0].auto_legs


@pytest.mark.parametrize("is_partition", [False, True], ids=["disks", "partitions"])
@simulated(lambda: parity_cluster(1, 1, disks=3))
async def test_the_heads_own_legs_have_no_cached_writes(
    cluster: SimCluster, is_partition: bool
) -> None:
    """md releases journal entries while it flushes the legs, not afterwards."""
    media = cluster.world.hosts["n1"].media
    for number, each in enumerate(media):
        each.cache = WriteCache()
        each.drive = f"/dev/sd{number}" if is_partition else ""
    cluster.world.kill_daemon("n1")
    await asyncio.sleep(20)
    await create_parity(cluster, legs=3)
    await cluster.attach(head="n1")
    await fill(cluster, step=2)
    assert [each.cache is not None for each in media] == [is_partition] * 3
    assert bool(cluster.world.hosts["n1"].servers) == is_partition
    await cluster.checker.read_all("n1", "v")
    await cluster.detach()
