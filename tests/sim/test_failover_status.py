"""A volume that has lost its standby heads is reported, and no command causes that silently."""

import asyncio

import pytest

from tests.sim import shares
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.protection import has_problems, hosts
from tests.sim.served import problem_kinds
from tests.sim.shapes import simulate, simulated
from tests.tiers import long_except
from vastskyd.manager.derived import protection
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB

REMOVE = requests.RemoveNode(node="spare")


async def with_standby(cluster: SimCluster, *heads: str) -> None:
    await cluster.join("spare", Role.HEAD, disk_bytes=0)
    await settle_on(cluster, "n1", "n2", "spare")
    await cluster.create("v", 16 * MIB)
    await cluster.ask(requests.SetStandby(volume="v", heads=heads))
    await cluster.attach(head="n2")
    assert not await problem_kinds(cluster)


@pytest.mark.parametrize("examined_max", long_except([1000, 0], 1000))
def test_standby_head_is_away(examined_max: int, monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        await with_standby(cluster, "n2", "spare")
        for restarted in ("n1", "spare"):
            cluster.world.kill_daemon(restarted)
            for _ in range(15):
                assert "failover-missing" not in await problem_kinds(cluster)
                await asyncio.sleep(0.2)
        cluster.world.power_cut("spare")
        found = await has_problems(cluster, "node-unreachable", "manager-away", "failover-missing")
        assert found["failover-missing"].endswith("for v while a standby head is unreachable")
        cluster.power_on("spare")
        await has_problems(cluster)
        await cluster.do(maintain("spare"))
        await has_problems(cluster, "failover-paused")
        await cluster.detach()
        await has_problems(cluster)

    monkeypatch.setattr(protection, "_EXAMINED_MAX", examined_max)
    simulate(body, lambda: hosts(2))


@simulated(lambda: hosts(2))
async def test_the_only_standby_head_has_taken_over(cluster: SimCluster) -> None:
    await with_standby(cluster, "spare")
    await cluster.do(requests.FailoverVolume(volume="v"))
    await has_problems(cluster, "failover-missing")


@simulated(lambda: hosts(2))
async def test_removing_the_only_standby_head(cluster: SimCluster) -> None:
    await with_standby(cluster, "spare")
    await cluster.do(shares.new_share(head="n2", standby=("spare",)))
    with pytest.raises(ConflictError, match="spare is the only standby head of docs and v"):
        await cluster.ask(REMOVE)
    cluster.world.power_cut("spare")
    await asyncio.sleep(45)
    (warning,) = (
        each for each in (await cluster.ask(REMOVE)).important_warnings if "standby" in each
    )
    assert warning.startswith("no standby head is left for docs and v;")
    assert "docs and v" in (await has_problems(cluster, "failover-missing"))["failover-missing"]
    await cluster.ask(requests.SetStandby(volume="v", heads=()))
    await cluster.do(requests.SetShare(volume="docs", standby=()))
    await has_problems(cluster)


@simulated(lambda: hosts(2))
async def test_one_of_two_standby_heads_can_be_removed(cluster: SimCluster) -> None:
    await with_standby(cluster, "spare", "n1")
    done = await cluster.ask(requests.RemoveNode(node="spare", dry_run=True))
    assert not any("standby" in each for each in done.warnings)


@simulated(lambda: hosts(2))
async def test_volume_without_its_head_names_the_next_step(cluster: SimCluster) -> None:
    await cluster.create("v", 8 * MIB)
    await cluster.attach("v", "n2")
    cluster.world.power_cut("n2")
    await has_problems(cluster, "node-unreachable", "volume-unknown")
    assert (
        "the state of volume v is unknown: its head n2 is unreachable; start its head, or run"
        " `vastskyctl volume failover v HEAD`"
    ) in (await cluster.status()).problems
