"""Tests object stores while hosts, services and the manager's database fail."""

import asyncio
import math

import msgspec
import pytest

from tests.sim import shapes
from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.recovery import RECORDED_S, lose, reboot_all, recover, settings
from tests.sim.fixtures.services import REVOKE, problems
from tests.sim.stores import (
    SIZE_BYTES,
    gateways,
    new_key,
    new_set,
    new_store,
    put,
    removal,
    sets_of,
    simulate,
    simulated,
    store_view,
    until_state,
)
from vastskyd.manager.features.objects import recovery as store_recovery
from vastskyd.manager.features.objects.recovery import confirmed_access
from vastskyd.manager.service import Manager
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobState
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import DeviceError, UnreachableError
from vastskyd.simulator.kernel.gateways import INDEX_WAIT_S
from vastskyd.storage.disk_ages import ADVANCE_S


async def shown(cluster: SimCluster, job: Job) -> Job:
    return (await cluster.ask(requests.ShowJob(job=job.id))).jobs[0]


async def until_writable(cluster: SimCluster, through: str = "media-index") -> float:
    def is_stored() -> bool:
        try:
            put(cluster, "probe", through)
        except (DeviceError, KeyError):
            return False
        return True

    return await cluster.until("an object is stored", 120, is_stored)


@pytest.mark.long
@simulated(policy=msgspec.structs.replace(POLICY, failover_delay_s=15))
async def test_gateways_follow_the_index_to_its_next_head(cluster: SimCluster) -> None:
    """With the default delay, the index would move before its head counts as unreachable."""
    await cluster.do(new_store(head="n2", standby=("n3",)))
    await cluster.do(requests.FailoverVolume(volume="media-set-1", head="n1"))
    await until_state(cluster, "serving")
    cluster.world.power_cut("n2")
    await cluster.ask(new_key())  # the set's gateway now waits for the index on n2
    await until_state(cluster, "failed")
    assert "n2 is unreachable" in (await problems(cluster))["store-failed"]
    await cluster.until("the index has moved", 60, lambda: "media-index" in gateways(cluster))
    assert await until_writable(cluster, through="media-set-1") < INDEX_WAIT_S / 10
    await until_state(cluster, "serving")


@pytest.mark.long
def test_a_head_without_disks_learns_that_a_set_has_moved() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.join("h3", Role.HEAD, disk_bytes=0)
        await asyncio.sleep(10)
        await cluster.do(new_store(head="h1"))
        for head in ("h2", "h3"):
            await asyncio.sleep(10)
            await cluster.do(requests.FailoverVolume(volume="media-set-1", head=head))
            (route,) = gateways(cluster)["media-index"][1].config.sets
            assert route.host == cluster.world.hosts[head].addresses[0]

    shapes.simulate(body, lambda: SimCluster(1, disk_bytes=4 * SIZE_BYTES))


@pytest.mark.long
@simulated()
async def test_a_job_fails_with_the_hosts_reason_and_the_store_starts_later(
    cluster: SimCluster,
) -> None:
    job = await cluster.start_job(new_store(head="n2"))
    assert "the index: preparing extents" in job.message
    cluster.world.hosts["n2"].kernel.missing_packages = {"index": "postgresql"}
    job = await cluster.job(job)
    assert job.state is JobState.FAILED
    assert job.message == "n2 cannot serve the index of media: index has failed"
    assert "index has failed" in (await problems(cluster))["store-failed"]
    assert "media-set-1" not in gateways(cluster)
    assert cluster.state_of("media-index").store.new
    cluster.world.hosts["n2"].kernel.missing_packages = {}
    await until_state(cluster, "serving")
    put(cluster, "a")


@pytest.mark.long
@simulated()
async def test_a_set_that_is_down_blocks_only_a_revocation(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2", standby=()))
    await cluster.do(new_set(head="n3", standby=()))
    cluster.world.kill_daemon("n3", down_s=3600)  # its gateway keeps running
    await until_state(cluster, "degraded")
    assert "set 2: its head n3 is unreachable" in (await problems(cluster))["store-degraded"]
    assert "has not reached set 2" in (await cluster.do(new_key())).message
    await cluster.do(new_set(head="n1", standby=()))
    counters = await cluster.ask(requests.ShowStoreStatistics(store="media"))
    assert [bool(each.message) for each in counters.parts] == [False, False, True, False]
    job = await cluster.start_job(REVOKE)
    await asyncio.sleep(5)
    assert "waiting for n3" in (await shown(cluster, job)).message
    assert (await cluster.job(job)).error_code == UnreachableError.code
    with pytest.raises(UnreachableError, match="n3"):
        await cluster.ask(requests.DeleteStore(store="media"))
    cluster.world.start_again("n3")
    await until_state(cluster, "serving")


@pytest.mark.long
def test_a_standby_without_the_package_is_skipped() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store(head="n2", standby=("n4", "n1")))
        cluster.world.hosts["n4"].kernel.missing_packages = {"index": "postgresql"}
        await asyncio.sleep(20)
        cluster.world.power_cut("n2")
        await until_state(cluster, "failed")
        view = await until_state(cluster, "serving")
        assert (view.index.head, view.sets[0].head) == ("n1", "n4")
        await until_writable(cluster)

    simulate(body, hosts=4)


@pytest.mark.long
@simulated(hosts=4)
async def test_a_removed_head_leaves_its_set_detached(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2", standby=()))
    await cluster.do(new_set(head="n3", standby=(), copies=3))
    cluster.world.power_cut("n3")
    await asyncio.sleep(60)
    await cluster.ask(requests.RemoveNode(node="n3"))
    await asyncio.sleep(10)
    assert "media-set-2 is detached" in (await problems(cluster))["store-degraded"]
    assert not gateways(cluster)["media-index"][1].config.sets[1].host
    await cluster.attach("media-set-2", "n1", force=True)
    await until_state(cluster, "serving")


@pytest.mark.long
@simulated()
async def test_a_deletion_that_finds_a_mount_busy_can_be_repeated(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2"))
    steps = cluster.world.hosts["n2"].kernel.steps[cluster.state_of("media-set-1").id]
    steps.programs.append("bash")
    job = await cluster.job(await cluster.start_job(requests.DeleteStore(store="media")))
    assert (job.state, "bash" in job.message) == (JobState.FAILED, True)
    assert (await store_view(cluster)).state == "deleting"
    assert "objects delete media" in (await problems(cluster))["store-failed"]
    steps.programs.clear()
    await cluster.do(requests.DeleteStore(store="media"))
    await cluster.nothing_left()


@pytest.mark.long
@pytest.mark.parametrize("victim", ["n1", "n2", "n3"])
@pytest.mark.parametrize("after_s", [0.01, 0.05, 0.15, 0.3, 6.0])
def test_a_power_cut_during_creation_and_drain(victim: str, after_s: float) -> None:
    async def interrupted(cluster: SimCluster, request) -> None:
        job = await cluster.start_job(request)
        await asyncio.sleep(after_s)
        cluster.world.power_cut(victim)
        await asyncio.sleep(12)
        cluster.power_on(victim)
        job = await cluster.job(job)
        assert job.state is JobState.DONE, job.message
        await cluster.until("the host is back", 60, cluster._all_online)
        await until_state(cluster, "serving")

    async def body(cluster: SimCluster) -> None:
        await interrupted(cluster, new_store(head="n2"))
        await until_writable(cluster)
        put(cluster, "a")
        await interrupted(cluster, new_set(head="n3"))
        await interrupted(cluster, removal(1))
        assert await sets_of(cluster, "a") == [2]
        assert await cluster.find("media-set-1") is None

    simulate(body)


@pytest.mark.long
@simulated()
async def test_status_warns_of_a_nearly_full_set(cluster: SimCluster) -> None:
    await cluster.do(new_store())
    for count, is_full in ((55, False), (5, True)):  # of 64 MiB beside the reserve
        for _ in range(count):
            put(cluster, "a")
        await asyncio.sleep(10)
        assert ("store-lacks-space" in await problems(cluster)) == is_full
    await cluster.do(requests.GrowVolume(volume="media-set-1", size_bytes=2 * SIZE_BYTES))
    await asyncio.sleep(10)
    assert not await problems(cluster)


@pytest.mark.long
def test_counters_cause_no_reports(monkeypatch: pytest.MonkeyPatch) -> None:
    reports: list[object] = []
    take = Manager._take_report

    def counted(manager, node, request, at_s):
        reports.append(request.report.head)
        take(manager, node, request, at_s)

    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store(head="n2"))
        await asyncio.sleep(60)
        reports.clear()
        for number in range(50):
            put(cluster, str(number))
            await asyncio.sleep(1)
        assert len(set(reports)) <= len(cluster.world.hosts)
        # A host reports each new generation of its disk, and confirms the next desired state.
        assert len(reports) <= 2 * len(cluster.world.hosts) * math.ceil(50 / ADVANCE_S)

    monkeypatch.setattr(Manager, "_take_report", counted)
    simulate(body)


# --- loss of the manager's database ---------------------------------------------------------------


@pytest.mark.long
@simulated()
async def test_a_store_continues_through_a_rebuild(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2"))
    await cluster.do(new_set(head="n3"))
    await cluster.do(new_key())
    await cluster.do(requests.SetStoreSpread(store="media", bucket="old", networks=("::1",)))
    await asyncio.sleep(RECORDED_S)
    before, running = settings(cluster), gateways(cluster)
    await lose(cluster)
    put(cluster, "a")
    assert not (await recover(cluster)).notes
    await until_state(cluster, "serving")
    assert (settings(cluster), gateways(cluster)) == (before, running)
    await cluster.do(removal(1))
    assert await sets_of(cluster, "a") == [2]


@pytest.mark.long
@simulated(hosts=2)
async def test_two_hosts_that_have_both_rebooted(cluster: SimCluster) -> None:
    await cluster.do(new_store(head="n2"))
    await cluster.do(new_key())
    await asyncio.sleep(RECORDED_S)
    before = gateways(cluster)
    await lose(cluster)
    await reboot_all(cluster)
    notes = " ".join((await recover(cluster)).notes)
    await asyncio.sleep(RECORDED_S)
    for name in before:
        assert f"`vastskyctl volume attach {name} n2`" in notes
        await cluster.attach(name, "n2")
    await until_state(cluster, "serving")
    assert gateways(cluster) == before


@pytest.mark.long
def test_outdated_settings_lose_no_set_and_revive_no_key() -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(new_store(head="n1", standby=(), copies=1))
        for name in ("alice", "bob"):
            await cluster.do(new_key(name))
        await asyncio.sleep(RECORDED_S)
        outdated = cluster.state_of("media-index").store
        await cluster.do(REVOKE)
        await cluster.do(new_set(head="n1", standby=()))
        await asyncio.sleep(RECORDED_S)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(store_recovery, "confirmed_access", with_store(outdated))
            await lose(cluster)
            notes = " ".join((await recover(cluster)).notes)
        assert "lacked set 2" in notes
        assert "has lost access keys" in notes
        view = await until_state(cluster, "serving")
        assert ([each.id for each in view.sets], [key.name for key in view.keys]) == (
            [1, 2],
            ["bob"],
        )
        await cluster.do(new_set())
        assert (await store_view(cluster)).sets[-1].id == 3

    def with_store(outdated):
        """As if only a disk that missed the changes were found."""
        return lambda _, grants, **more: confirmed_access(outdated, grants, **more)

    simulate(body)
