"""Helpers for the simulation tests of object stores."""

from collections.abc import Awaitable, Callable
from typing import Any

from tests.sim import runs, shapes
from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.objects.services import ObjectService
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator.kernel.gateways import FakeGateways

ADDRESS = "192.0.2.20/24"
SECRET = "0123456789abcdefSECRET"
SIZE_BYTES = 128 * MIB


def simulate(
    body: Callable[[SimCluster], Awaitable[None]], hosts: int = 3, seed: int = 1, **options: Any
) -> None:
    """Runs the body on hosts with all roles, and checks the invariants of scaling."""
    defaults = {"disks": 1, "disk_bytes": GIB, "hardware": shapes.INSTANT}
    shapes.simulate(body, lambda: shapes.converged(seed, hosts, **defaults | options))


simulated = runs.decorator(simulate)


def new_store(name: str = "media", **changes: Any) -> requests.CreateStore:
    defaults = {"size_bytes": SIZE_BYTES, "index_size_bytes": SIZE_BYTES, "address": ADDRESS}
    return requests.CreateStore(name=name, **defaults | changes)


def new_set(**changes: Any) -> requests.AddStoreSet:
    return requests.AddStoreSet(**{"store": "media", "size_bytes": SIZE_BYTES} | changes)


def new_key(name: str = "alice", **changes: Any) -> requests.AddStoreKey:
    defaults = {"store": "media", "key_id": f"ID{name}", "secret": SECRET}
    return requests.AddStoreKey(name=name, **defaults | changes)


def removal(set_id: int, **changes: Any) -> requests.RemoveStoreSet:
    return requests.RemoveStoreSet(store="media", set_id=set_id, **changes)


async def store_view(cluster: SimCluster, name: str = "media") -> views.StoreView:
    found: views.StoreList = await cluster.ask(requests.ListStores(store=name))
    return found.stores[0]


async def until_state(
    cluster: SimCluster, state: str, within_s: float = 120, name: str = "media"
) -> views.StoreView:
    async def has_it() -> bool:
        return (await store_view(cluster, name)).state == state

    await cluster.until(f"the store is {state}", within_s, has_it)
    return await store_view(cluster, name)


def gateways(cluster: SimCluster) -> dict[str, tuple[str, ObjectService]]:
    """Returns the head and the settings of each running gateway, by its volume's name."""
    return {
        each.name: (host.name, each.objects)
        for host in cluster.world.hosts.values()
        for each in host.kernel.served.values()
        if host.powered and each.objects is not None and host.kernel.steps[each.volume].may_answer
    }


def put(cluster: SimCluster, key: str, through: str = "media-index") -> None:
    head, service = gateways(cluster)[through]
    fake = FakeGateways(cluster.world.hosts[head].kernel, cluster.world.network)
    fake.put(service, "bucket", key, MIB)


async def sets_of(cluster: SimCluster, key: str) -> list[int]:
    """Returns the sets that hold the key's newest version."""
    request = requests.LocateObject(store="media", bucket="bucket", key=key)
    found: views.ObjectVersionList = await cluster.ask(request)
    return [place.set_id for place in found.versions[0].places]
