"""An address has one holder, even if the head's vastskyd stays away."""

import asyncio

import pytest

from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.pair.site import paired
from tests.sim.shapes import simulated
from tests.sim.shares import new_share, served


async def holders(cluster: SimCluster, for_s: int) -> list[tuple[str, ...]]:
    """Returns the successive sets of heads that answer."""
    found: list[tuple[str, ...]] = []
    for _ in range(for_s):
        now = tuple(each for each in ("n1", "n2", "n3") if served(cluster, each))
        found += [now] if [now] != found[-1:] else []
        await asyncio.sleep(1)
    return found


@simulated(lambda: SimCluster(1, TOGETHER))
async def test_the_address_is_withdrawn_before_the_failover(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="n2", standby=("n3",)))
    cluster.world.kill_daemon("n2", down_s=40)
    assert await holders(cluster, 60) == [("n2",)], "a restart is harmless"
    cluster.world.kill_daemon("n2", down_s=53)
    assert await holders(cluster, 70) == [("n2",), (), ("n2",)]
    cluster.world.kill_daemon("n2", down_s=100)
    assert await holders(cluster, 130) == [("n2",), (), ("n3",)]


@pytest.mark.parametrize(
    ("head", "standby"), [("n2", ()), ("n1", ("n2",))], ids=["no-standby", "only-manager"]
)
@simulated(lambda: SimCluster(1, TOGETHER))
async def test_an_address_that_no_other_head_can_get_stays(cluster, head, standby) -> None:
    await cluster.do(new_share(head=head, standby=standby))
    cluster.world.kill_daemon(head, down_s=70)
    assert await holders(cluster, 90) == [(head,)]


@paired()
async def test_in_a_pair_only_the_standby_manager_withdraws_its_addresses(site) -> None:
    """A stopped vastskyd is no reason for a takeover."""

    def addresses(host: str) -> int:
        return sum(each.reachable for each in site.world.hosts[host].kernel.steps.values())

    await site.stop_daemon("n1", down_s=80)
    await asyncio.sleep(75)
    assert (addresses("n1"), addresses("n2")) == (1, 1)
    await asyncio.sleep(10)
    await site.await_health()
    await site.stop_daemon("n2", down_s=100)
    await asyncio.sleep(90)
    assert (addresses("n1"), addresses("n2")) == (2, 0)
