"""The set of managers changes whichever one leads, and the job ends when the cluster works."""

import asyncio

import pytest

from tests.sim.certified import CertifiedCluster, FakeCa
from tests.sim.cluster import THREE_MANAGERS, SimCluster
from tests.sim.test_cluster import attached, simulate
from tests.sim.test_managers import have, leader
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError, DeviceError
from vastskyd.model.ids import NodeId
from vastskyd.simulator.world import Hardware


def set_managers(*names: str) -> requests.SetManagers:
    return requests.SetManagers(managers=tuple(map(NodeId, names)))


def followers(cluster: SimCluster) -> list[str]:
    return [name for name in ("m1", "m2", "m3") if name != leader(cluster)]


async def stays_healthy(cluster: SimCluster) -> None:
    for _ in range(50):
        status = await cluster.members["s1"].forward(requests.ShowStatus())
        assert (status.health, status.nodes_online) == ("ok", status.nodes), status.problems
        await asyncio.sleep(0.1)


@pytest.mark.parametrize("seed", long_except(range(20), 0, 1))
@pytest.mark.parametrize("kept", ["leader", "follower", "follower and two new"])
def test_job_ends_with_a_healthy_cluster_and_a_chosen_leader(kept: str, seed: int) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster, head="m1")
        wanted = [leader(cluster) if kept == "leader" else followers(cluster)[0]]
        wanted += ["s1", "s2"] if "new" in kept else []
        await have(cluster, *wanted)
        await stays_healthy(cluster)
        assert (await cluster.status()).manager in wanted
        cluster.managers = wanted
        cluster.manager = wanted[0]
        await cluster.create("w")
        await cluster.checker.read_all("m1", "v")

    simulate(body, lambda: SimCluster(seed, THREE_MANAGERS))


def test_managers_are_added_and_removed_with_addresses_in_any_order() -> None:
    async def body(cluster: SimCluster) -> None:
        await have(cluster, "h1", "h2", "s1")
        await have(cluster, "h2")

    simulate(body, lambda: SimCluster(0, hardware=Hardware(shuffled_addresses=True)))


def test_change_that_would_lose_the_majority_is_refused() -> None:
    async def body(cluster: SimCluster) -> None:
        off = followers(cluster)[0]
        cluster.world.power_cut(off)
        await asyncio.sleep(10)
        with pytest.raises(ConflictError, match=f"{off} is not online"):
            await cluster.ask(set_managers(off))
        with pytest.raises(ConflictError, match="at least one of the current managers"):
            await cluster.ask(set_managers("s1", "s2", "s3"))

    simulate(body, lambda: SimCluster(1, THREE_MANAGERS))


def test_majority_is_kept_when_the_chosen_manager_dies_and_the_change_can_be_replaced() -> None:
    async def body(cluster: SimCluster) -> None:
        chosen, stays = followers(cluster)[0], leader(cluster)
        job = await cluster.start_job(set_managers(chosen))
        cluster.world.power_cut(chosen)
        await asyncio.sleep(30)
        (shown,) = (await cluster.ask(requests.ShowJob(job=job.id))).jobs
        assert shown.state is JobState.RUNNING
        await have(cluster, stays)
        assert (await cluster.job(job)).state is JobState.FAILED

    simulate(body, lambda: SimCluster(2, THREE_MANAGERS))


def test_remaining_manager_has_the_ca_before_the_shared_copy_is_deleted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    adopt, writable = FakeCa.adopt, asyncio.Event()

    async def adopt_if_writable(ca: FakeCa, texts: dict[str, str]) -> None:
        if not writable.is_set():
            raise DeviceError("no space left on device")
        await adopt(ca, texts)

    async def body(cluster: CertifiedCluster) -> None:
        await cluster.until("the CA is shared", 60, lambda: cluster.state().authority)
        await asyncio.sleep(60)  # the managers' first certificates restart etcd
        cas, texts = cluster.cas, cluster.state().authority["ca"].texts
        chosen = followers(cluster)[0]
        del cluster.ca_files[chosen]
        monkeypatch.setattr(FakeCa, "adopt", adopt_if_writable)
        job = await cluster.start_job(set_managers(chosen))
        await asyncio.sleep(40)
        assert leader(cluster) == chosen
        assert cluster.state().authority["ca"].texts == texts
        writable.set()
        assert (await cluster.job(job)).state is JobState.DONE
        assert cluster.ca_files[chosen] == cas

    simulate(body, lambda: CertifiedCluster(3, THREE_MANAGERS))
