"""The scheduled snapshots of a share with SMB are its previous versions."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.served import ADDRESS, hosts, kernel_of, served_on, steps_on, until_state
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.manager.state.pools import VERSIONS_MAX
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind

EVERY_S = 60.0


def versions(cluster: SimCluster, head: str = "n2") -> list[str]:
    served = served_on(cluster, head)
    return [] if served is None else [each.name for each in served.versions]


def scheduled(cluster: SimCluster) -> list[str]:
    pool = cluster.state_of("v").pool
    return [each.name for each in pool.snapshots if each.automatic] if pool else []


async def share(cluster: SimCluster, keep: int, count: int) -> None:
    """Creates a share on n2, and waits until it has `count` versions."""
    await cluster.do(
        requests.CreateShare(name="v", size_bytes=16 * MIB, address=ADDRESS, smb=True, head="n2")
    )
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=EVERY_S, keep=keep))
    await cluster.until("versions", 400 * count, lambda: len(versions(cluster)) == count)


async def delete(cluster: SimCluster, name: str) -> None:
    await cluster.ask(requests.DeleteSnapshot(volume="v", snapshot=name))
    await cluster.until("deleted", 30, lambda: not cluster.state_of("v").pool.steps)


@pytest.mark.long
@simulated(hosts)
async def test_versions_follow_the_schedule_and_the_volume(cluster: SimCluster) -> None:
    await share(cluster, keep=2, count=2)
    await cluster.do(requests.CreateSnapshot(volume="v", name="20200101-000000"))
    oldest, steps = versions(cluster)[0], steps_on(cluster, "n2")
    await cluster.until("replaced", 400, lambda: oldest not in versions(cluster))
    await asyncio.sleep(5)
    await cluster.ask(requests.SetSnapshotSchedule(volume="v", every_s=0))
    assert versions(cluster) == scheduled(cluster)
    assert steps_on(cluster, "n2") is steps
    assert not [block for block in cluster.stacks("n2") if "wreck" in block]
    assert not any(each.device for each in (await cluster.volume("v")).snapshots)
    assert (await cluster.status()).health == "ok"
    await cluster.do(requests.FailoverVolume(volume="v", head=NodeId("n1")))
    await cluster.until("moved", 10, lambda: versions(cluster, "n1") == scheduled(cluster))
    await cluster.detach()


@simulated(hosts)
async def test_the_device_of_a_version_is_removed_only_after_it_was_unmounted(
    cluster: SimCluster,
) -> None:
    await share(cluster, keep=2, count=1)
    (version,) = served_on(cluster, "n2").versions
    block = kernel_of(cluster, "n2").find(version.device)
    name = block.dm_name
    cluster.world.plan.faults["volumes.serve"] = Fault(FaultKind.DELAY, 20.0)
    await delete(cluster, version.name)
    assert block.dm_name == name, "it was not abandoned"
    assert block not in kernel_of(cluster, "n2").blocks.values()


@pytest.mark.parametrize("obstacle", long_except(["reader", "failing-service"], "reader"))
@simulated(hosts)
async def test_nothing_keeps_a_version_from_being_deleted(
    cluster: SimCluster, obstacle: str
) -> None:
    await share(cluster, keep=2, count=1)
    (version,) = served_on(cluster, "n2").versions
    if obstacle == "reader":
        kernel_of(cluster, "n2").find(version.device).open("less (pid 9)")
    else:
        cluster.world.plan.faults["volumes.serve"] = Fault(FaultKind.FAIL)
    await delete(cluster, version.name)
    cluster.world.plan.faults.clear()
    await cluster.until("the next", 400, lambda: set(versions(cluster)) - {version.name})
    assert versions(cluster) == scheduled(cluster)
    assert steps_on(cluster, "n2").reachable


@pytest.mark.long
@simulated(hosts)
async def test_a_user_can_attach_and_detach_a_version(cluster: SimCluster) -> None:
    await share(cluster, keep=2, count=1)
    (name,) = versions(cluster)
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot=name))
    await cluster.do(requests.DetachSnapshot(volume="v", snapshot=name))
    assert versions(cluster) == [name]
    await cluster.do(requests.AttachSnapshot(volume="v", snapshot=name))
    nfs = (views.NfsAccess(network="192.0.2.0/24"),)
    await cluster.do(requests.SetShare(volume="v", nfs=nfs, smb=False))
    assert versions(cluster) == []
    assert cluster.world.hosts["n2"].has_volume(f"v@{name}")


@simulated(hosts)
async def test_a_standby_without_a_package_is_named_and_skipped(cluster: SimCluster) -> None:
    await cluster.do(
        requests.CreateShare(name="v", size_bytes=16 * MIB, address=ADDRESS, smb=True, head="n2")
    )
    kernel_of(cluster, "n1").missing_packages["smb"] = "samba"
    await asyncio.sleep(6)
    with pytest.raises(ConflictError, match="n1 cannot serve volume v: it lacks samba"):
        await cluster.ask(requests.FailoverVolume(volume="v", head=NodeId("n1")))
    with pytest.raises(ConflictError, match="no standby head"):
        await cluster.ask(requests.FailoverVolume(volume="v"))
    kernel_of(cluster, "n1").missing_packages.clear()
    await asyncio.sleep(6)
    await cluster.do(requests.FailoverVolume(volume="v"))
    await until_state(cluster, "serving")


@pytest.mark.long
@simulated(hosts)
async def test_only_the_newest_snapshots_are_versions(cluster: SimCluster) -> None:
    await share(cluster, keep=30, count=VERSIONS_MAX)
    await cluster.until("more", 2000, lambda: len(scheduled(cluster)) == VERSIONS_MAX + 3)
    await asyncio.sleep(5)
    assert versions(cluster) == scheduled(cluster)[3:]
    assert not cluster.world.hosts["n2"].has_volume(f"v@{scheduled(cluster)[2]}")
