"""One of two data networks fails, again and again: no write waits for long, and no leg is lost."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import spread
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.ids import NodeId

STORES = ("s1", "s2", "s3", "s4")


@simulated(spread)
async def test_repeated_cuts_stall_no_longer_than_the_first(cluster: SimCluster) -> None:
    await cluster.create(copies=2)
    await cluster.attach(head="h1")
    network = cluster.world.network
    loop = asyncio.get_running_loop()
    for cut in range(6):
        for store in STORES:
            network.cut_data("h1", store, cut % 2)
        began_s = loop.time()
        for grain in range(0, 40, 5):
            assert await cluster.checker.write("h1", "v", grain)
        assert loop.time() - began_s < 3, f"cut {cut}"
        await asyncio.sleep(5)
        for store in STORES:
            network.heal_data("h1", store, cut % 2)
    assert "leg-lost" not in await cluster.events()
    assert await cluster.redundant()


@simulated(spread)
async def test_failed_network_is_reported_with_its_host(cluster: SimCluster) -> None:
    await cluster.create(copies=2)
    await cluster.attach(head="h1")
    address = cluster.state().nodes[NodeId("s1")].addresses[1]

    async def noted(*, down: bool) -> bool:
        status = await cluster.status()
        notes = [note for note in status.notes if f"s1 has been unreachable at {address}" in note]
        (view,) = (await cluster.ask(requests.ListNodes(node="s1"))).nodes
        assert view.unreached == ((address,) if notes else ())
        assert status.health == "ok"
        return bool(notes) == down

    cluster.world.network.cut_data(cluster.manager, "s1", 1)
    await cluster.until("it is noted", 60, lambda: noted(down=True))
    cluster.world.network.heal_data(cluster.manager, "s1", 1)
    await cluster.until("it is no longer noted", 60, lambda: noted(down=False))
    events = await cluster.events()
    assert [each for each in events if "network" in each] == ["network-down", "network-up"]
    cluster.world.network.cut_data(cluster.manager, "s1", 1)
    await cluster.until("it is noted again", 60, lambda: noted(down=True))
    cluster.world.power_cut("s1")
    await asyncio.sleep(90)
    assert (await cluster.events()).count("network-up") == 1, "nothing reaches it"
