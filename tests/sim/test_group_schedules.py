"""What the schedules of a main volume mean for the schedules and snapshots of its followers."""

import pytest

from tests.sim.backups import add_target, simulated
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.instants import MEMBERS, join
from tests.sim.fixtures.moves import must

pytestmark = pytest.mark.long


@pytest.mark.parametrize(
    "schedule", ["backup schedule {} --every {}", "volume set {} --snapshot-every {}"]
)
@pytest.mark.parametrize("joins_first", [False, True])
@simulated()
async def test_suspended_schedule_is_reported(
    cluster: SimCluster, schedule: str, joins_first: bool
) -> None:
    await add_target(cluster)
    for name in MEMBERS:
        await join(cluster, name, "", thin=True)
    await must(cluster, schedule.format("wal", "5m"))
    steps = [schedule.format("db", "7d"), "volume set wal --follow db"]
    first, last = reversed(steps) if joins_first else steps
    assert "suspended" not in await must(cluster, first)
    assert "of volume wal is suspended" in await must(cluster, last)
    assert "suspended" not in await must(cluster, "volume set db --label a")
