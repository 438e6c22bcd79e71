"""An address has one holder, even if the head's vastskyd stays away."""

import asyncio

import pytest

from tests.sim.cluster import TOGETHER, SimCluster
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
