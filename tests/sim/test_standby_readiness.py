"""Standby heads check what a failover would need, and `status` reports what they lack."""

import asyncio

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.managers import leader
from tests.sim.served import hosts, kernel_of, mounted
from tests.sim.shapes import simulated
from vastskyd.manager.rules.readiness import has_client_link, obstacles

LAN, DATA = "192.0.2.0/24", "198.51.100.0/24"


def known(cluster: SimCluster, head: str = "n3") -> tuple[bool | None, list[str]]:
    """Returns what the rules for moves see."""
    context = cluster.members[leader(cluster) or "n1"].manager._current._context()
    about = context, cluster.state_of("v"), head
    return has_client_link(*about), [each.message for each in obstacles(*about)]


@simulated(lambda: hosts(3))
async def test_the_manager_knows_a_link_within_five_seconds(cluster: SimCluster) -> None:
    await mounted(cluster)
    assert known(cluster) == (None, [])
    kernel = kernel_of(cluster, "n3")
    kernel.networks = (LAN, DATA)
    for down, expected in ((DATA, (True, [])), (LAN, (False, [f"n3 has no carrier in {LAN}"]))):
        kernel.without_carrier = {down}
        await asyncio.sleep(5)
        assert known(cluster) == expected
    cluster.world.power_cut("n3")
    await asyncio.sleep(10)
    assert known(cluster) == (None, [])
