"""Tests rebuilds from a bad sector, which since Linux 7.0 break an array without a usable log.

md meets such a sector below a leg without an adapter.
"""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster, data_grain
from tests.sim.fixtures.releases import omit_adapters
from tests.sim.fixtures.replicas import unreadable
from tests.sim.parity import fill, hosts_of, parity_cluster
from tests.sim.refusing import refuse_writes
from tests.sim.shapes import simulate, simulated
from tests.sim.sharing import SLOW_COPIES
from vastskyd.head.observer import observe
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Layout, Role
from vastskyd.model.units import MIB
from vastskyd.ports import device_changes

BAD = 3


async def degrade(cluster: SimCluster) -> tuple[str, str]:
    """Leaves the only current copy on the head. Returns it, and the host that has no power."""
    omit_adapters(cluster.world)
    await cluster.create("v", 8 * MIB)
    head, other = sorted(hosts_of(cluster, cluster.state_of("v").segments[0]))
    cluster.world.hosts[head].kernel.read_error_breaks_raid1 = True
    cluster.world.hosts[head].kernel.logs_bad_blocks = False
    await cluster.attach("v", head)
    cluster.world.power_cut(other)
    await fill(cluster)
    return head, other


async def shows(cluster: SimCluster, words: str) -> bool:
    return any(words in problem for problem in (await cluster.status()).problems)


@simulated(lambda: parity_cluster(0, 3))
async def test_status_names_a_volume_without_a_log(cluster: SimCluster) -> None:
    async def notes() -> list[str]:
        return [each for each in (await cluster.status()).notes if "bad block log" in each]

    await cluster.create("v", 8 * MIB)
    head = min(hosts_of(cluster, cluster.state_of("v").segments[0]))
    cluster.world.hosts[head].kernel.logs_bad_blocks = False
    await cluster.attach("v", head)
    cluster.world.hosts[head].kernel.logs_bad_blocks = True
    await cluster.do(requests.CreateVolume(name="p", size_bytes=8 * MIB, layout=Layout.RAID5))
    await cluster.attach("p", head)
    (note,) = await notes()
    assert "a rebuild of v;" in note
    assert (await cluster.status()).health == "ok"
    await cluster.detach("v")
    assert not await notes()
    await cluster.attach("v", head)
    assert not await notes()


@pytest.mark.parametrize("is_attached", [True, pytest.param(False, marks=pytest.mark.long)])
@simulated(lambda: parity_cluster(0, 2))
async def test_the_rebuild_waits_for_the_administrator(
    cluster: SimCluster, is_attached: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.head.planning.assembly.REFUSES_WRITES", "has another message")
    head, other = await degrade(cluster)
    segment = cluster.state_of("v").segments[0]
    source = cluster.state().extents[segment.in_sync()[0]]
    cluster.world.hosts[head].media[0].unreadable[data_grain(source) + BAD] = None
    if not is_attached:
        await cluster.detach()
    cluster.power_on(other)
    async with asyncio.timeout(30):
        while is_attached and await cluster.checker.write(head, "v", 0):  # noqa: ASYNC110
            await asyncio.sleep(0.5)  # a dirty array does not show that it is broken
    await cluster.until("it is reported", 90, lambda: shows(cluster, f"only copy, on {head}"))
    if not is_attached:
        await cluster.until("the repair ends", 60, lambda: not cluster.mended_on("v"))
    await asyncio.sleep(10)  # the array becomes clean
    await cluster.attach("v", head)
    epoch = cluster.state_of("v").epoch
    await cluster.do(requests.SetCopies(volume="v", copies=2))  # as a playbook repeats it
    await asyncio.sleep(30)
    assert cluster.state_of("v").epoch == epoch
    assert cluster.state_of("v").segments[0].legs == segment.legs
    assert await cluster.checker.write(head, "v", BAD)
    job = await cluster.do(requests.SetLayout(volume="v", layout=Layout.RAID1))
    assert "resumes" in job.message
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    await cluster.checker.read_all(head, "v")


@pytest.mark.parametrize("gives_up", [False, pytest.param(True, marks=pytest.mark.long)])
@simulated(lambda: parity_cluster(0, 2))
async def test_a_rebuild_that_md_resumes_beyond_the_sector_does_not_count(
    cluster: SimCluster, gives_up: bool
) -> None:
    head, other = await degrade(cluster)
    host, before = cluster.world.hosts[head], cluster.state_of("v")
    host.kernel.read_error_breaks_raid1 = False
    (source,) = before.segments[0].in_sync()
    host.media[0].unreadable[data_grain(cluster.state().extents[source]) + BAD] = None
    cluster.power_on(other)
    await cluster.until("it is reported", 90, lambda: shows(cluster, f"only copy, on {head}"))
    await asyncio.sleep(10)
    assert cluster.state_of("v").segments[0].legs == before.segments[0].legs
    assert cluster.state_of("v").epoch == before.epoch
    if gives_up:
        host.kernel.logs_bad_blocks = True
        await cluster.detach()
        await cluster.attach("v", head)
    else:
        assert await cluster.checker.write(head, "v", BAD)
    await cluster.do(requests.SetLayout(volume="v", layout=Layout.RAID1))
    await cluster.until("it is rebuilt", 60, cluster.redundant)
    assert await unreadable(cluster, head) == ({BAD} if gives_up else set())


@simulated(lambda: parity_cluster(0, 2))
async def test_a_write_error_on_the_last_copy_is_reported_and_suspends_no_rebuild(
    cluster: SimCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(device_changes, "CHECK_MIN_S", 600.0)  # as on a head with many volumes
    head, other = await degrade(cluster)
    media = cluster.world.hosts[head].media[0]
    await asyncio.sleep(20)
    assert await cluster.checker.write(head, "v", 0)
    refuse_writes(media, 0)
    assert not await cluster.checker.write(head, "v", BAD)
    media.unwritable.clear()
    await cluster.until("it is reported", 12, lambda: shows(cluster, "refuses writes"))
    cluster.power_on(other)
    await cluster.detach()
    await cluster.attach("v", head)
    await cluster.until("it is rebuilt", 60, cluster.redundant)


@simulated(lambda: SimCluster(0, {"n1": (tuple(Role), 4)}, copies_apart=FailureDomain.DISK))
async def test_a_rebuild_onto_another_disk_of_the_head_stays_suspended(cluster: SimCluster) -> None:
    omit_adapters(cluster.world)
    host = cluster.world.hosts["n1"]
    host.kernel.read_error_breaks_raid1 = True
    host.kernel.logs_bad_blocks = False
    await cluster.create("v", 8 * MIB)
    await cluster.attach("v", "n1")
    await fill(cluster)
    state = cluster.state()
    source, lost = (state.extents[each] for each in cluster.state_of("v").segments[0].in_sync())
    (media,) = (each for each in host.media if each.serial == state.disks[source.disk].serial)
    media.unreadable[data_grain(source) + BAD] = None
    host.pull(state.disks[lost.disk].serial)
    await cluster.until("it is reported", 700, lambda: shows(cluster, "only copy, on n1"))
    await asyncio.sleep(60)
    assert (await cluster.events()).count("source-unreadable") == 2  # suspended; attached again
    job = await cluster.start_job(requests.RetireDisk(disk=source.disk))
    jobs = (await cluster.ask(requests.ListJobs())).jobs
    assert "rebuild is suspended" in next(each.message for each in jobs if each.id == job.id)
    assert await cluster.checker.write("n1", "v", BAD)
    await cluster.do(requests.SetLayout(volume="v", layout=Layout.RAID1))
    await cluster.until("it is rebuilt", 60, cluster.redundant)


def test_rebuilds_onto_the_heads_own_disk_keep_to_the_copy_budget() -> None:
    async def body(cluster: SimCluster) -> None:
        for name in "uvw":
            await cluster.create(name, 8 * MIB)
            await cluster.attach(name, "n1")
        counts = set()

        async def are_rebuilt() -> bool:
            arrays = (await observe(cluster.world.ports("n1").kernel)).arrays.values()
            counts.add(sum(array.sync_action == "recover" for array in arrays))
            return all(len(cluster.state_of(name).segments[0].in_sync()) == 3 for name in "uvw")

        for name in "uvw":
            await cluster.start_job(requests.SetCopies(volume=name, copies=3))
        await cluster.until("all are rebuilt", 90, are_rebuilt)
        assert max(counts) == 1

    shape, policy = {"n1": (tuple(Role), 3)}, replace(SLOW_COPIES, rebuilds_per_disk=1)
    simulate(body, lambda: SimCluster(0, shape, policy=policy, copies_apart=FailureDomain.DISK))
