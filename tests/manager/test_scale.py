"""What the manager does after a small event does not grow with the cluster."""

import asyncio
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from tests.instructions import Instructions
from tests.sim.disaster.terminal import vastskyctl
from tools.bench.lists import served_cluster
from tools.bench.scale import COPIES, DISKS, LENGTH_BYTES, Bench, fill, report_of, with_news
from vastskyd.manager.derived import protection
from vastskyd.manager.rules.legs import balance
from vastskyd.manager.state import pending_volumes
from vastskyd.manager.state.policy import Policy
from vastskyd.manager.state.space.marks import has_marks
from vastskyd.model.api import requests
from vastskyd.model.ondisk.disk_metadata import EXTENTS_MAX
from vastskyd.model.protocol import peer_requests
from vastskyd.store.sqlite import SqliteStore

SMALL, FACTOR = 8, 8
"""Nodes of the smaller cluster, and how many times as large the other one is."""


async def news(bench: Bench) -> None:
    node = bench.nodes[1]
    report = with_news(report_of(bench.hosts.states[node], bench.manager.records, 10**9))
    await bench.manager.route(node, peer_requests.SendReport(report=report))
    await bench.manager._reconcile()


async def create(bench: Bench, name: str = "new") -> None:
    await bench.ask(requests.CreateVolume(name=name, size_bytes=LENGTH_BYTES, copies=COPIES))
    await bench.manager._reconcile()


async def attach(bench: Bench) -> None:
    await bench.ask(requests.AttachVolume(volume="v0", head=bench.nodes[1]))
    await bench.manager._reconcile()


async def loss(bench: Bench) -> None:
    """A host is lost, and each of its copies has to be made anew elsewhere."""
    bench.manager.set_policy(Policy(scrub_interval_s=0.0, rebuild_delay_s=0.0))
    bench.manager.session_changed(bench.nodes[1], up=False)
    await bench.manager._reconcile()
    await bench.ask(requests.ShowStatus())


async def status(bench: Bench) -> None:
    await bench.ask(requests.ShowStatus())


async def page(bench: Bench) -> None:
    await bench.ask(requests.ListVolumes(limit=5))


@pytest.mark.parametrize(
    ("act", "each_most"),
    [(news, 60), (create, 260), (attach, 50), (loss, 1400), (status, 135), (page, 10)],
)
def test_a_large_cluster_is_little_more_work_than_a_small_one(
    act: Callable[[Bench], Awaitable[None]], each_most: int, tmp_path: Path
) -> None:
    """`each_most`: how many steps more each further disk may take, and the volume that comes with
    it. The rules take thousands to look at a volume."""

    async def measured(nodes: int) -> int:
        store = SqliteStore(tmp_path / f"{nodes}.db")
        fill(store, nodes * DISKS, nodes)
        bench = Bench(nodes, store)
        await bench.connect()
        await create(bench, "first")  # free space is looked at once, and then remembered
        await bench.settle()
        try:
            with Instructions() as executed:
                await act(bench)
            return executed.count
        finally:
            store.close()

    small, large = asyncio.run(measured(SMALL)), asyncio.run(measured(SMALL * FACTOR))
    each = (large - small) / (SMALL * (FACTOR - 1) * DISKS)
    assert each <= each_most, f"{each:.0f} steps for each, {large} and not {small}"


def test_moving_services_home_does_not_examine_those_at_home(tmp_path: Path) -> None:
    async def measured(volumes: int) -> int:
        with closing(SqliteStore(tmp_path / f"{volumes}.db")) as store:
            bench = await served_cluster(store, volumes, nodes=5, away_every=volumes)
            with Instructions() as executed:
                result = await vastskyctl(bench.ask, "volume move --home --dry-run")
        assert result.output.count("would move") == 1
        assert "would move volume v1 from n1 to n2" in result.output
        return executed.count

    asyncio.run(measured(2))  # imports and caches
    small, large = asyncio.run(measured(10)), asyncio.run(measured(60))
    assert (large - small) / 50 < 300  # a volume's view takes thousands


@pytest.mark.long
def test_queries_of_drivers_do_not_depend_on_the_number_of_volumes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    # `status` examines a sole manager's legs up to this limit, which both clusters must reach.
    monkeypatch.setattr(protection, "_EXAMINED_MAX", 10)

    async def measured(volumes: int) -> list[int]:
        store = SqliteStore(tmp_path / f"{volumes}.db")
        fill(store, volumes, SMALL)
        bench, counts = Bench(SMALL, store), []
        await bench.connect()
        await bench.ask(requests.SetLabels(volume="v98", add=("vm=17",), remove=()))
        await bench.settle()
        for request in (
            requests.ListVolumes(volume="v98"),
            requests.ListVolumes(labels=("vm",)),
            requests.ListVolumes(snapshot="monday"),
            requests.ListNodes(node="n1"),
            requests.ShowStatus(brief=True),
            requests.ExplainPlacement(size_bytes=LENGTH_BYTES),
        ):
            await bench.ask(request)  # fills the cache of free space
            with Instructions() as executed:
                await bench.ask(request)
            counts.append(executed.count)
        store.close()
        return counts

    small, large = asyncio.run(measured(100)), asyncio.run(measured(10_000))
    assert all(more < 2 * fewer for fewer, more in zip(small, large, strict=True)), (small, large)


@pytest.mark.long
def test_changes_by_drivers_do_not_depend_on_the_number_of_volumes(tmp_path: Path) -> None:
    """Counts the manager's work until all hosts have reported the change."""

    async def cost(bench: Bench, request: requests.ChangeRequest) -> int:
        @contextmanager
        def uncounted() -> Iterator[None]:
            before = executed.count
            yield
            executed.count = before

        bench.hosts.apart = uncounted  # type: ignore[method-assign]
        with Instructions() as executed:
            await bench.ask(request)
            await bench.settle()
        assert all(job.state == "done" for job in bench.manager.records.jobs.values())
        return executed.count

    async def measured(volumes: int) -> list[int]:
        store = SqliteStore(tmp_path / f"{volumes}.db")
        fill(store, volumes, 32)
        bench = Bench(32, store)
        await bench.connect()
        bench.manager._recheck_s = float("inf")
        await create(bench, "first")  # fills the cache of free space
        await bench.settle()
        changes = (
            requests.CreateVolume(name="new", size_bytes=LENGTH_BYTES),
            requests.AttachVolume(volume="new", head=bench.nodes[1]),
            requests.DetachVolume(volume="new"),
            requests.DeleteVolume(volume="new"),
        )
        counts = [await cost(bench, each) for each in changes]
        store.close()
        return counts

    small, large = asyncio.run(measured(100)), asyncio.run(measured(10_000))
    assert all(more < 2 * fewer for fewer, more in zip(small, large, strict=True)), (small, large)


def test_rebalancing_plans_in_bounded_rounds_and_not_for_each_report(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(balance, "ROUND_S", 3600.0)
    monkeypatch.setattr(balance, "_STEPS", 100)

    async def measured(volumes: int) -> tuple[int, int]:
        store = SqliteStore(tmp_path / f"{volumes}.db")
        fill(store, volumes, 8)
        bench = Bench(8, store)
        await bench.connect()
        await bench.unbalance()
        await bench.ask(requests.Rebalance())
        with Instructions() as planning:
            await bench.manager._reconcile()
        assert any(map(has_marks, bench.manager.records.volumes.values()))
        await asyncio.gather(*bench.manager._sender.pushes.values())
        with Instructions() as reporting:
            await news(bench)
        store.close()
        return planning.count, reporting.count

    small, large = asyncio.run(measured(400)), asyncio.run(measured(1600))
    assert all(more < 1.5 * fewer for fewer, more in zip(small, large, strict=True)), (small, large)


def test_no_desired_state_is_sent_before_all_volumes_are_examined(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(pending_volumes, "_RESTING_AT_ONCE", 1)

    async def body() -> None:
        store = SqliteStore(tmp_path / "manager.db")
        fill(store, 3, 3)
        bench = Bench(3, store)
        for node in bench.nodes:
            bench.manager.session_changed(node, up=True)
        for _ in range(2):
            await bench.manager._reconcile()
            assert not bench.manager._sender.pushes
        await bench.settle()
        assert bench.hosts.states.keys() == set(bench.nodes)
        store.close()

    asyncio.run(body())


def test_status_after_a_start_does_not_look_at_every_volume(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """Until hosts have reported, nothing is known of any volume."""
    monkeypatch.setattr(pending_volumes, "_SHOWN_MAX", 4)

    async def body() -> None:
        store = SqliteStore(tmp_path / "manager.db")
        fill(store, 10, 3)
        bench = Bench(3, store)
        await bench.manager._reconcile()
        before = await bench.ask(requests.ShowStatus())
        await bench.connect()
        after = await bench.ask(requests.ShowStatus())
        store.close()
        assert "6 more volumes have not been checked yet" in before.problems
        assert before.volumes_redundant == 0
        assert after.volumes_redundant == 10
        assert not after.problems

    asyncio.run(body())


def test_volume_can_be_deleted_before_its_hosts_have_reported(tmp_path: Path) -> None:
    async def body() -> None:
        store = SqliteStore(tmp_path / "manager.db")
        fill(store, 3, 3)
        bench = Bench(3, store)
        for node in bench.nodes:
            bench.manager.session_changed(node, up=True)
        await bench.manager._reconcile()
        await asyncio.gather(*bench.manager._sender.pushes.values())
        await bench.ask(requests.DeleteVolume(volume="v0"))
        for node in bench.nodes:
            await bench.hosts.report(node)
        await bench.settle()
        store.close()
        assert not bench.manager._pending.unreported

    asyncio.run(body())


def test_host_with_ten_full_disks_gets_its_whole_desired_state(tmp_path: Path) -> None:
    """The hosts of the benchmark refuse the messages that real ones refuse."""

    async def body() -> None:
        store = SqliteStore(tmp_path / "manager.db")
        fill(store, DISKS * EXTENTS_MAX, COPIES)
        bench = Bench(COPIES, store)
        await bench.connect()
        store.close()
        for node in bench.nodes:
            assert len(bench.hosts.states[node].storage.extents) == DISKS * EXTENTS_MAX

    asyncio.run(body())
