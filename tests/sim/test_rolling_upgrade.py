"""The features of this release wait for the last host's upgrade, and then keep older hosts out."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.releases import run_previous
from tests.sim.shapes import all_roles, simulate
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.manager.state.upgrade import minimum_level
from vastskyd.model.api import requests
from vastskyd.model.cluster.manager_records import MinimumLevel
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, DamagedError, DeniedError
from vastskyd.model.protocol import previous_release
from vastskyd.model.protocol.levels import LEVEL, OLDEST, release_of
from vastskyd.model.units import MIB

PLAIN = requests.CreateVolume(name="plain", size_bytes=8 * MIB)
NEW = requests.CreateVolume(name="new", size_bytes=8 * MIB, labels=("a=b",))
BOTH_RELEASES = (
    f"runs vastskyd {release_of(OLDEST)}, but the cluster uses features of {release_of(LEVEL)}"
)


@pytest.fixture
def previous(monkeypatch: pytest.MonkeyPatch) -> set[str]:
    """The hosts with the previous release, which is taken to lack the labels of new volumes."""
    monkeypatch.setattr(previous_release, "NEW", {"CreateVolume.labels"})
    run_previous(monkeypatch, hosts := set())
    return hosts


def one_manager() -> SimCluster:
    return SimCluster(1, all_roles(3, disks=1), auto_managers=False)


async def restart(cluster: SimCluster, host: str, level: int) -> None:
    cluster.world.kill_daemon(host)
    await asyncio.sleep(10)
    assert cluster.state().node(host).level == level


def test_a_new_option_is_refused_until_the_last_host_is_upgraded(previous: set[str]) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(PLAIN)
        for host, awaited in (("n2", "n2, n3"), ("n3", "n3")):
            for request in (NEW, replace(NEW, dry_run=True)):
                with pytest.raises(ConflictError, match=f"'labels' is new .* on {awaited}$"):
                    await cluster.ask(request, "n1")
            previous.remove(host)
            await restart(cluster, host, LEVEL)
        await cluster.ask(replace(NEW, dry_run=True))
        assert not cluster.state().minimum_level, "a downgrade is still possible"
        await cluster.do(NEW)
        assert minimum_level(cluster.state()) == LEVEL

    previous.update(("n2", "n3"))
    simulate(body, one_manager)


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_a_host_that_is_down_counts_with_its_last_release(
    previous: set[str], is_upgraded: bool
) -> None:
    async def body(cluster: SimCluster) -> None:
        if not is_upgraded:
            previous.add("n3")
            await restart(cluster, "n3", OLDEST)
        cluster.world.power_cut("n3")
        await restart(cluster, "n1", LEVEL)
        if not is_upgraded:
            with pytest.raises(ConflictError, match=r"on n3$") as refused:
                await cluster.ask(NEW)
            assert "node remove" in refused.value.hint
            await asyncio.sleep(60)
            await cluster.ask(requests.RemoveNode(node="n3"))
        await cluster.do(NEW)

    simulate(body, one_manager)


@pytest.mark.parametrize("restarted", [("n2", "n3"), ("n1", "n2", "n3")], ids=["known", "unseen"])
def test_a_host_that_is_downgraded_too_late_is_named_and_keeps_its_volume(
    previous: set[str], restarted: tuple[str, ...]
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(replace(NEW, standby=("n2", "n3")))
        await cluster.attach("new", "n3")
        previous.update(("n2", "n3"))
        for host in restarted:
            cluster.world.kill_daemon(host)
        await asyncio.sleep(120)
        status = await cluster.ask(requests.ShowStatus(), "n1")
        assert status.nodes_online == 1
        assert any(f"node n3 {BOTH_RELEASES}" in each for each in status.problems)
        assert cluster.state_of("new").attachment.head == "n3"
        assert await cluster.checker.write("n3", "new", 0)
        with pytest.raises(DeniedError, match=BOTH_RELEASES):
            await cluster.ask(PLAIN, "n3")
        previous.clear()
        for host in ("n2", "n3"):
            await restart(cluster, host, LEVEL)
        await cluster.until("it is healthy", 60, lambda: cluster.redundant("new"))
        assert not (await cluster.status()).problems

    simulate(body, one_manager)


def test_a_host_of_the_previous_release_joins_only_until_a_new_feature_is_used(
    previous: set[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.join("n4", Role.HEAD, disk_bytes=0)
        previous.clear()
        await restart(cluster, "n4", LEVEL)
        await cluster.do(NEW)
        with pytest.raises(ConflictError, match="this host runs an earlier release"):
            await cluster.join("n5", Role.HEAD, disk_bytes=0)
        assert "n5" not in cluster.state().nodes

    previous.add("n4")
    monkeypatch.setattr("tests.sim.cluster.LEVEL", 0)
    simulate(body, one_manager)


def test_a_new_request_that_stores_only_its_job_keeps_older_hosts_out(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.do(PLAIN)
        await cluster.do(requests.CompactVolume(volume="plain"))
        assert minimum_level(cluster.state()) == LEVEL

    monkeypatch.setattr(previous_release, "NEW", {"CompactVolume"})
    simulate(body, one_manager)


def test_a_request_that_the_previous_leader_has_executed_is_not_repeated() -> None:
    async def body(cluster: SimCluster) -> None:
        job = await cluster.do(request := replace(PLAIN, idempotency_key="once"))
        cluster.world.power_cut("n1")
        records = Transaction(load(cluster.records.load()))
        records.update(records.remembered["once"], digest="5a" * 32)
        cluster.records.commit(records.puts(), records.deletes())
        cluster.power_on("n1")
        assert (await cluster.ask(request)).job.id == job.id

    simulate(body, one_manager)


def test_the_records_of_a_later_release_are_refused() -> None:
    def stored(level: int) -> dict[str, dict[str, bytes]]:
        (records := Transaction(load({}))).put(MinimumLevel(level=level))
        return {kind: {key: content} for kind, key, content in records.puts()}

    assert minimum_level(load(stored(LEVEL))) == LEVEL
    with pytest.raises(DamagedError, match="later release"):
        load(stored(LEVEL + 1))
