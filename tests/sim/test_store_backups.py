"""The backups of an object store's volumes stay usable together."""

import asyncio
from functools import partial
from unittest import mock

import pytest
from msgspec.structs import replace

from tests.sim.backups import add_target, problems
from tests.sim.cluster import SimCluster
from tests.sim.stores import new_store, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.objects.services import GatewayReport
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import GIB
from vastskyd.simulator.backup_targets import FakeTarget

INDEX, SET = "media-index", "media-set-1"
HOUR_S, DAY_S = 3600, 86400


async def skip(cluster: SimCluster, time_s: float, then_s: float = 120) -> None:
    for host in cluster.world.hosts.values():
        host.skew_s += time_s
    await asyncio.sleep(then_s)


async def scheduled_store(cluster: SimCluster, *names: str, keep: int = 0) -> FakeTarget:
    """Its volumes are on different heads, and have had their first backups."""
    target = await add_target(cluster)
    await cluster.do(new_store(head="n1"), 300)
    await cluster.do(requests.MoveVolume(volume=SET, head="n2"), 300)
    for name in names or (INDEX, SET):
        await cluster.ask(requests.SetBackupSchedule(volume=name, every_s=DAY_S, keep_last=keep))
    await asyncio.sleep(120)
    return target


def times_s(cluster: SimCluster, target: FakeTarget, name: str) -> list[float]:
    return sorted(each.made_s for each in target.found(cluster.state_of(name).id))


def lags_s(cluster: SimCluster, target: FakeTarget) -> list[float]:
    """Returns the lag of each combination of backups, that of the latest ones last."""
    indexes, sets = (times_s(cluster, target, name) for name in (INDEX, SET))
    return [set_s - index_s for index_s in indexes for set_s in sets]


async def is_reported(cluster: SimCluster) -> bool:
    found = (await cluster.status()).worst_problems
    return any(e.kind == "backup-late" and "restored together" in e.message for e in found)


@pytest.mark.default_cases("n2-0", "n1-7200")
@pytest.mark.parametrize("outage_s", [0, 2 * HOUR_S])
@pytest.mark.parametrize("reaching", ["n1", "n2"])
@simulated()
async def test_backups_are_repeated_until_they_match(
    cluster: SimCluster, reaching: str, outage_s: float
) -> None:
    target = await scheduled_store(cluster)
    target.hosts = (reaching,)
    await skip(cluster, DAY_S)
    await skip(cluster, outage_s, 0)
    target.hosts = ()
    await skip(cluster, 1800, 300)
    assert 0 <= lags_s(cluster, target)[-1] <= HOUR_S
    assert await problems(cluster) == []
    count = len(target.backups)
    await skip(cluster, 2 * HOUR_S)
    assert len(target.backups) == count <= 6


@pytest.mark.parametrize("reaching", ["n1", "n2"])
@simulated()
async def test_last_matching_backups_do_not_expire(cluster: SimCluster, reaching: str) -> None:
    target = await scheduled_store(cluster, keep=1)
    target.hosts = (reaching,)
    for _ in range(3):
        await skip(cluster, DAY_S)
        assert any(0 <= each <= HOUR_S for each in lags_s(cluster, target))
    assert await is_reported(cluster)
    target.hosts = ()
    for _ in range(2):
        await skip(cluster, DAY_S, 300)
    assert len(target.backups) == 4
    assert await problems(cluster) == []


@simulated()
async def test_slow_index_is_not_repeated(cluster: SimCluster) -> None:
    target = await scheduled_store(cluster)
    assert await cluster.checker.write("n1", INDEX, 0)
    target.grain_s = 300.0
    await skip(cluster, DAY_S, 60)
    assert [len(times_s(cluster, target, name)) for name in (INDEX, SET)] == [1, 2]
    assert not await is_reported(cluster)
    await skip(cluster, 2 * HOUR_S, 900)
    assert len(target.backups) == 4
    assert await problems(cluster) == []


@simulated()
async def test_set_without_a_schedule_is_reported_and_causes_no_repetition(
    cluster: SimCluster,
) -> None:
    target = await scheduled_store(cluster, INDEX)
    await skip(cluster, 2 * HOUR_S)
    await cluster.do(requests.CreateBackup(volume=SET))
    await asyncio.sleep(120)
    assert len(target.backups) == 2
    assert await is_reported(cluster)


@pytest.mark.parametrize(("index", "own", "matches"), [(0, 0, True), (1, 0, False), (0, 1, False)])
@simulated(disk_bytes=2 * GIB)
async def test_adoption_of_backups_that_do_not_match_needs_force(
    cluster: SimCluster, index: int, own: int, matches: bool
) -> None:
    target = await scheduled_store(cluster)
    await skip(cluster, DAY_S)
    for name, number in ((INDEX, index), (SET, own)):
        backup = sorted(each.name for each in target.found(cluster.state_of(name).id))[number]
        await cluster.do(requests.RestoreBackup(backup=backup, name=f"r-{name}"), 300)
    request = requests.AdoptStore(
        name="r", address="192.0.2.21/24", index=f"r-{INDEX}", sets=(f"1=r-{SET}",)
    )
    if not matches:
        with pytest.raises(ConflictError, match="not from the hour after the index"):
            await cluster.ask(request)
    answer = await cluster.ask(replace(request, force=not matches))
    assert any("may lack their files" in each for each in answer.warnings) != matches
    assert cluster.state_of("r-index").store.name == "r"


@simulated()
async def test_files_that_a_set_lacks_are_shown(cluster: SimCluster) -> None:
    await scheduled_store(cluster)
    lacking = partial(GatewayReport, missing_files=3)
    with mock.patch("vastskyd.simulator.kernel.gateways.GatewayReport", lacking):
        await asyncio.sleep(60)
        (store,) = (await cluster.ask(requests.ListStores())).stores
    assert "lack at least 6 of the files" in store.message  # the sum of two gateways


@simulated()
async def test_backups_of_a_set_expire_if_the_index_has_none(cluster: SimCluster) -> None:
    target = await scheduled_store(cluster, SET, keep=2)
    for _ in range(3):
        await skip(cluster, DAY_S)
    assert len(target.backups) == 2


@simulated()
async def test_index_without_a_schedule_is_reported(cluster: SimCluster) -> None:
    """The set's backups no longer expire, because its later ones do not match."""
    await scheduled_store(cluster, SET)
    await cluster.do(requests.CreateBackup(volume=INDEX))
    await asyncio.sleep(120)
    assert not await is_reported(cluster)
    await skip(cluster, DAY_S)
    assert await is_reported(cluster)
