"""An adoption of the wrong volumes is undone, and a store can give its volumes back."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.stores import SIZE_BYTES, gateways, new_store, put, simulated
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.units import GIB

MISTAKES = {
    "set": {"sets": ("1=media-set-1", "2=payroll")},
    "index": {"index": "payroll"},
    "id": {"sets": ("2=media-set-1",)},
    "swapped": {"index": "media-set-1", "sets": ("1=media-index",)},
    "external": {
        "index": "",
        "index_url": "postgresql://db/x?sslmode=disable",
        "sets": ("1=payroll",),
    },
}


def adoption(**changes: object) -> requests.AdoptStore:
    defaults = {"address": "192.0.2.21/24", "index": "media-index", "sets": ("1=media-set-1",)}
    return requests.AdoptStore(name="x", **defaults | changes)


def volumes(cluster: SimCluster) -> dict[str, tuple[object, ...]]:
    return {
        each.name: (each.id, each.standby, each.serving, each.store, each.user_attachment())
        for each in cluster.state().volumes.values()
    }


async def prepare(cluster: SimCluster) -> dict[str, tuple[object, ...]]:
    await cluster.do(requests.CreateVolume(name="payroll", size_bytes=SIZE_BYTES, standby=("n2",)))
    await cluster.attach("payroll", "n1")
    await cluster.detach("payroll")
    await cluster.do(new_store())
    job = await cluster.start_job(requests.DeleteStore(store="media", keep_volumes=True))
    with pytest.raises(BusyError):
        await cluster.ask(requests.DeleteStore(store="media"))
    assert (await cluster.job(job)).state == "done"
    assert not gateways(cluster)
    return volumes(cluster)


@pytest.mark.parametrize("mistake", long_except(list(MISTAKES), "set"))
@simulated(hosts=2, disk_bytes=2 * GIB)
async def test_a_mistaken_adoption_is_undone(cluster: SimCluster, mistake: str) -> None:
    before = await prepare(cluster)
    job = await cluster.job(await cluster.start_job(adoption(**MISTAKES[mistake])))
    assert "is not this part" in job.message
    assert job.error_code
    assert volumes(cluster) == before
    await cluster.do(adoption())
    put(cluster, "key", through="x-index")
    await cluster.do(requests.DeleteStore(store="x", keep_volumes=True))
    assert set(volumes(cluster)) == {"payroll", "x-index", "x-set-1"}


@pytest.mark.long
@simulated(hosts=2, disk_bytes=2 * GIB)
async def test_an_unverified_volume_is_not_deleted_with_its_set_or_store(
    cluster: SimCluster,
) -> None:
    before = await prepare(cluster)
    for host in cluster.world.hosts.values():
        host.kernel.unservable.add(cluster.state_of("payroll").id)
    job = await cluster.job(await cluster.start_job(adoption(**MISTAKES["set"])))
    assert "cannot be served" in job.message
    for request in (
        requests.RemoveStoreSet(store="x", set_id=2),
        requests.DeleteStore(store="x"),
        requests.StopServing(volume="x-set-2"),
    ):
        with pytest.raises(ConflictError) as refused:
            await cluster.ask(request)
        assert "--keep-volumes" in refused.value.hint
    job = await cluster.start_job(requests.DeleteStore(store="x", keep_volumes=True))
    cluster.world.kill_daemon(cluster.manager)
    assert (await cluster.job(job)).state == "done"
    assert volumes(cluster) == before
