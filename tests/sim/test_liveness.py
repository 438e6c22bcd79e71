"""Work that does not end fails a simulation, and is a problem in `status`."""

import asyncio
from collections.abc import Awaitable, Callable

import msgspec
import pytest

from tests.sim import liveness
from tests.sim.cluster import APART, POLICY, SimCluster
from tests.sim.fixtures.legs import host_of, segment
from tests.sim.fixtures.volumes import writing
from tests.sim.shapes import simulate
from vastskyd.manager.derived.stalls import STALLED_S
from vastskyd.manager.rules import reconcile
from vastskyd.manager.rules.legs import migration
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Phase
from vastskyd.manager.state.work_history import DROPOUTS_MAX
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB

Body = Callable[[SimCluster], Awaitable[None]]


def run(body: Body, copy_kib_s: int = 4096) -> None:
    """Runs `body` with a volume of one segment, attached on h1."""

    async def main(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=16 * MIB)
        await cluster.attach()
        await body(cluster)

    rates = {"sync_rate_min_kib_s": copy_kib_s, "sync_rate_max_kib_s": copy_kib_s}
    simulate(main, lambda: SimCluster(1, APART, policy=msgspec.structs.replace(POLICY, **rates)))


async def retire(cluster: SimCluster) -> Job:
    disk = cluster.state().extents[segment(cluster).legs[0].extent].disk
    return await cluster.start_job(requests.RetireDisk(disk=disk))


async def only_retire(cluster: SimCluster) -> None:
    await retire(cluster)


async def problem(cluster: SimCluster, kind: str) -> views.Problem | None:
    return next((p for p in (await cluster.status()).worst_problems if p.kind == kind), None)


# --- simulations ------------------------------------------------------------------------------


def test_run_fails_if_a_leg_is_resynced_again_and_again(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "_remove_surplus_legs", lambda *_: None)
    with pytest.raises(AssertionError, match="work is repeated"):
        run(only_retire)


def test_run_fails_if_a_job_stands_still_without_a_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(migration, "_start_move", lambda *_: None)
    with pytest.raises(AssertionError, match=r"`retire .*` neither advances nor names an obstacle"):
        run(only_retire)


def test_run_fails_if_a_record_never_rests(monkeypatch: pytest.MonkeyPatch) -> None:
    def restless(context: PlanningContext) -> None:
        node = context.records.nodes[NodeId("h2")]
        context.records.put(msgspec.structs.replace(node, rack=str(context.monotonic_s // 20)))

    monkeypatch.setitem(reconcile._RULES, Phase.SERVICES, (restless,))
    with pytest.raises(AssertionError, match="record h2 of the nodes keeps changing"):
        run(lambda _: asyncio.sleep(1000))


def test_run_fails_if_a_host_never_rests() -> None:
    async def body(cluster: SimCluster) -> None:
        for _ in range(2 * liveness.BUSY_PERIODS_MAX):
            cluster.world.door("h1").point_now("nbd.connect.done")
            await asyncio.sleep(liveness.PERIOD_S)

    with pytest.raises(AssertionError, match=r"h1 keeps calling nbd\.connect"):
        run(body)


# --- status -----------------------------------------------------------------------------------


def test_job_without_progress_is_a_problem_until_it_continues() -> None:
    async def body(cluster: SimCluster) -> None:
        liveness.waive("the job is made to stand still")
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(migration, "_start_move", lambda *_: None)
            job = await retire(cluster)
            await asyncio.sleep(STALLED_S - 60)
            assert (await cluster.status()).health == "ok"
            await asyncio.sleep(180)
            found = await problem(cluster, "job-stalled")
            assert found is not None
            assert found.message.startswith(f"job {job.id} (retire {job.about}) has made no progr")
            assert "journalctl" in found.hint
            assert (await cluster.status()).health == "degraded"
        await cluster.job(job)
        assert (await cluster.status()).health == "ok"

    run(body)


def test_slow_copy_and_the_job_behind_it_are_no_problem() -> None:
    async def body(cluster: SimCluster) -> None:
        job = await retire(cluster)
        await asyncio.sleep(STALLED_S + 120)
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        assert (shown.state, shown.done_bytes) == ("running", 0)
        assert (await cluster.status()).health == "ok"

    run(body, copy_kib_s=12)


def test_job_that_waits_for_the_administrator_is_not_stalled() -> None:
    async def body(cluster: SimCluster) -> None:
        first, second = (NodeId(host_of(cluster, leg.extent)) for leg in segment(cluster).legs)
        await cluster.do(requests.MaintainNode(node=first))
        await cluster.ask(requests.MaintainNode(node=second))
        await asyncio.sleep(STALLED_S + 120)
        status = await cluster.status()
        assert (status.jobs_running, status.health) == (1, "ok")

    run(body)


@pytest.mark.default_cases("target-retire")
@pytest.mark.parametrize("how", ["retire", "evacuate"])
@pytest.mark.parametrize("whom", ["target", "peer", "head"])
def test_move_names_the_host_that_it_waits_for(whom: str, how: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await cluster.detach()
        await cluster.attach(head="h2")
        source, peer = (NodeId(host_of(cluster, leg.extent)) for leg in segment(cluster).legs)
        evacuate = requests.MaintainNode(node=source, empty=True)
        job = await (retire(cluster) if how == "retire" else cluster.start_job(evacuate))
        await cluster.until("a leg is added", 10, lambda: len(segment(cluster).legs) == 3)
        target = host_of(cluster, segment(cluster).legs[-1].extent)
        host = NodeId({"target": target, "peer": peer, "head": "h2"}[whom])
        await cluster.ask(requests.MaintainNode(node=host, shutting_down=True))
        cluster.world.power_cut(host)
        await asyncio.sleep(60)
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        assert f"waiting for {host}, which is unreachable" in shown.message

    run(body)


def test_leg_that_keeps_dropping_out_is_a_problem_until_that_stops() -> None:
    async def body(cluster: SimCluster) -> None:
        host = host_of(cluster, segment(cluster).legs[0].extent)
        writing(cluster, "h1", grains=16, pause_s=5.0)
        for _ in range(DROPOUTS_MAX):
            assert (await cluster.status()).health == "ok"
            for network in (0, 1):
                cluster.world.network.cut_data("h1", host, network)
            await cluster.until("it is out", 60, lambda: len(segment(cluster).in_sync()) == 1)
            cluster.world.heal()
            await cluster.until("it is back", 60, lambda: len(segment(cluster).in_sync()) == 2)
        found = await problem(cluster, "leg-unstable")
        assert found is not None
        assert found.about.startswith(f"{host}:")
        assert "the leg of volume v has dropped out" in found.message
        assert f"`vastskyctl disk retire {found.about}`" in found.hint
        await asyncio.sleep(100)
        assert (await cluster.status()).health == "degraded"
        await asyncio.sleep(100)
        assert (await cluster.status()).health == "ok"

    run(body)
