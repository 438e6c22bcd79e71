"""A command that names a main volume and its followers deletes all of them, or none."""

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.moves import ctl, must, three_hosts
from tests.sim.shapes import simulated

OBSTACLES = {
    "main volume attached": ("volume attach db n1", "attached"),
    "follower attached": ("volume attach raw n1", "attached"),
    "protected": ("volume set db --protect", "protected"),
    "further follower": ("volume create log 8M --shared --follow db", "is followed by"),
}


async def group(cluster: SimCluster) -> None:
    await must(cluster, "volume create db 8M --shared")
    for name in ("wal", "raw"):
        await must(cluster, f"volume create {name} 8M --shared --follow db")


def names(cluster: SimCluster) -> set[str]:
    return {each.name for each in cluster.state().volumes.values()}


@pytest.mark.parametrize("obstacle", OBSTACLES)
@simulated(three_hosts)
async def test_one_refusal_keeps_all_members(cluster: SimCluster, obstacle: str) -> None:
    command, reason = OBSTACLES[obstacle]
    await group(cluster)
    await must(cluster, command)
    before = names(cluster)
    for option in ("--dry-run", "--yes"):
        done = await ctl(cluster, f"volume delete db wal raw {option}")
        assert done.code
        assert reason in done.output
        assert names(cluster) == before


@simulated(three_hosts)
async def test_a_whole_group_is_deleted(cluster: SimCluster) -> None:
    await group(cluster)
    for option in ("--dry-run", "--yes"):
        await must(cluster, f"volume delete {cluster.state_of('db').id} wal raw {option}")
    assert not names(cluster)
