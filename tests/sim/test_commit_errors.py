"""A commit that fails for another reason than a full disk: the manager reads its records anew."""

from dataclasses import dataclass

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.legs import host_of, segment
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import simulate
from tests.tiers import long_except
from vastskyd.model.errors import ConflictError
from vastskyd.simulator.faults import Fault, FaultKind


@dataclass
class FirstCommits:
    """faults.FaultPlan: the next commits of the manager end so, `left` times."""

    point: str
    kind: FaultKind
    left: int

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if not self.left or (host, point) != ("h1", self.point):
            return None
        self.left -= 1
        return Fault(self.kind)


@pytest.mark.parametrize("kind", long_except([FaultKind.FAIL, FaultKind.ODD], FaultKind.FAIL))
@pytest.mark.parametrize("point", ["store.commit", "store.commit.done"])
@pytest.mark.parametrize("times", long_except([1, 3], 3))
def test_failed_commit_stops_neither_the_manager_nor_its_work(
    kind: FaultKind, point: str, times: int
) -> None:
    async def body(cluster: SimCluster) -> None:
        await attached(cluster)
        await cluster.until("all is well", 60, cluster.redundant)
        life = cluster.world.daemons["h1"]
        cluster.world.plan = plan = FirstCommits(point, kind, times)
        victim = host_of(cluster, segment(cluster).legs[0].extent)
        cluster.world.power_cut(victim)
        await cluster.until("its leg is out of the set", 120, lambda: behind(cluster))
        cluster.power_on(victim)
        await cluster.until("all is well again", 120, lambda: is_well(cluster))
        assert plan.left == 0
        assert cluster.world.daemons["h1"] is life
        await at_the_end(cluster)

    simulate(body, lambda: SimCluster(times))


def behind(cluster: SimCluster) -> bool:
    return len(segment(cluster).in_sync()) == 1


async def is_well(cluster: SimCluster) -> bool:
    """The manager waits half a minute if it cannot begin anew either."""
    try:
        return await cluster.redundant()
    except ConflictError:
        return False
