"""A group survives new names and ids of its members, and the loss of the manager's database."""

import asyncio
from collections.abc import Iterable
from typing import Any

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures import majorities
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover, says_so
from tests.sim.served import UNIT, hosts, serve, until_state
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.model.api import requests as r
from vastskyd.model.errors import BusyError, ConflictError
from vastskyd.model.units import MIB

WHOLE = {"db": ("", ("wal",)), "wal": ("db", ())}
MISSING = "the main volume of wal is missing"


def three_hosts() -> SimCluster:
    return hosts(3)


async def create(cluster: SimCluster, name: str, **options: Any) -> None:
    await cluster.do(r.CreateVolume(name=name, size_bytes=16 * MIB, **options))


async def group(cluster: SimCluster, **options: Any) -> None:
    await create(cluster, "db", standby=("n1", "n2"), **options)
    await create(cluster, "wal", follow="db", **options)


async def groups(cluster: SimCluster) -> dict[str, tuple[str, tuple[str, ...]]]:
    volumes = (await cluster.ask(r.ListVolumes())).volumes
    return {v.name: (v.follows, v.followers) for v in volumes if v.follows or v.followers}


async def notes(cluster: SimCluster) -> str:
    return "\n".join((await cluster.status()).notes)


async def recovered(cluster: SimCluster, **options: Any) -> str:
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    return "\n".join((await recover(cluster, **options)).notes)


@simulated(hosts)
async def test_rename(cluster: SimCluster) -> None:
    await group(cluster)
    for old, name in (("db", "x"), ("wal", "db"), ("x", "wal")):
        await cluster.ask(r.RenameVolume(volume=old, name=name))
    assert await groups(cluster) == {"wal": ("", ("db",)), "db": ("wal", ())}


@pytest.mark.parametrize("name", long_except(list(WHOLE), "db"))
@simulated(hosts)
async def test_compaction(cluster: SimCluster, name: str) -> None:
    await group(cluster, thin=True)
    await cluster.attach(name, "n1")
    await cluster.detach(name)
    old, job = cluster.state_of(name).id, await cluster.start_job(r.CompactVolume(volume=name))
    with pytest.raises(BusyError, match=f"compaction of volume {name}"):
        await cluster.ask(r.AttachVolume(volume="db", head="n1"))

    async def has_ended() -> bool:
        assert await groups(cluster) == WHOLE
        return cluster.state().jobs[job.id].state == "done"

    await cluster.until("the compaction has ended", 120, has_ended)
    assert cluster.state_of(name).id != old
    assert not await recovered(cluster)
    assert await groups(cluster) == WHOLE


@simulated(hosts)
async def test_a_compacted_follower_has_the_present_standby_heads(cluster: SimCluster) -> None:
    await group(cluster, thin=True)
    await cluster.attach("wal", "n1")
    await cluster.detach("wal")
    job = await cluster.start_job(r.CompactVolume(volume="wal"))
    await cluster.ask(r.SetStandby(volume="db", heads=("n2",)))
    await cluster.until("it has ended", 120, lambda: cluster.state().jobs[job.id].state == "done")
    assert cluster.state_of("wal").standby == ("n2",)


@pytest.mark.parametrize("name", WHOLE)
@simulated(hosts)
async def test_replacement(cluster: SimCluster, name: str) -> None:
    await group(cluster)
    await create(cluster, "new")
    new = cluster.state_of("new").id
    done = await cluster.ask(r.ReplaceVolume(volume=name, replacement="new"))
    assert "all members must have data of the same time" in "".join(done.warnings)
    assert (await groups(cluster), cluster.state_of(name).id) == (WHOLE, new)
    assert not await recovered(cluster)
    assert await groups(cluster) == WHOLE


@simulated(hosts)
async def test_a_replacement_leaves_its_own_group(cluster: SimCluster) -> None:
    await group(cluster)
    await create(cluster, "old")
    with pytest.raises(ConflictError, match="db is followed by wal"):
        await cluster.ask(r.ReplaceVolume(volume="wal", replacement="db"))
    done = await cluster.ask(r.ReplaceVolume(volume="old", replacement="wal"))
    assert "volume wal no longer follows db" in done.warnings
    assert not await groups(cluster)


@simulated(hosts)
async def test_a_replacement_brings_its_followers(cluster: SimCluster) -> None:
    await group(cluster)
    await create(cluster, "old")
    await cluster.ask(r.ReplaceVolume(volume="old", replacement="db"))
    assert await groups(cluster) == {"old": ("", ("wal",)), "wal": ("old", ())}


@simulated(hosts)
async def test_the_disks_outrank_an_older_cluster_backup(cluster: SimCluster) -> None:
    await group(cluster)
    await create(cluster, "former", follow="db")
    store = cluster.world.stores[cluster.manager]
    backup = store.load()
    await cluster.ask(r.SetFollow(volume="former", main=""))
    await create(cluster, "later", follow="db")
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    cluster.world.kill_daemon(cluster.manager)
    store.restored = backup
    await cluster.until("the manager is in recovery mode", 20, lambda: says_so(cluster))
    await recover(cluster)
    assert (await groups(cluster))["db"] == ("", ("later", "wal"))


async def apart(cluster: SimCluster) -> None:
    """Stores db only on n2, and wal only on n3."""
    await create(cluster, "db", copies=1, near="n2", standby=("n1",))
    await create(cluster, "wal", copies=1, near="n3", follow="db")
    await asyncio.sleep(RECORDED_S)


@simulated(three_hosts)
async def test_a_follower_waits_for_its_missing_main_volume(cluster: SimCluster) -> None:
    await apart(cluster)
    cluster.world.power_cut("n2")
    assert MISSING in await recovered(cluster, without=("n2",))
    assert MISSING in await notes(cluster)
    assert "its main volume is missing" in (await cluster.volume("wal")).message
    await cluster.attach("wal", "n1")
    await cluster.detach("wal")
    with pytest.raises(ConflictError, match="wal follows a missing volume"):
        await cluster.ask(r.SetShared(volume="wal", shared=True))
    assert (await cluster.ask(r.SetFollow(volume="wal", main="", dry_run=True))).changed
    cluster.power_on("n2")
    await cluster.ask(r.BeginRecovery())
    await recover(cluster)
    assert await groups(cluster) == WHOLE
    assert MISSING not in await notes(cluster)


@pytest.mark.parametrize("returns", long_except([False, True], False))
@simulated(three_hosts)
async def test_units_wait_for_a_missing_follower(cluster: SimCluster, returns: bool) -> None:
    await create(cluster, "v", copies=1, near="n2", standby=("n1", "n2"))
    await create(cluster, "wal", copies=1, near="n3", follow="v")
    await serve(cluster, "wal", mkfs=True)
    await serve(cluster, "v", units=(UNIT,), mkfs=True)
    await cluster.attach("v", "n2")
    await until_state(cluster, "serving")
    await asyncio.sleep(RECORDED_S)
    for host in ("n3", "n2"):
        cluster.world.power_cut(host)
    cluster.power_on("n2")
    said = await recovered(cluster, without=("n3",))
    await asyncio.sleep(90)
    assert (await cluster.volume("v")).service.state == "starting"
    assert "volume v is missing 1 of its followers" in said
    assert "follower-missing" in await problem_kinds(cluster)
    if returns:
        cluster.power_on("n3")
        await cluster.ask(r.BeginRecovery())
        await recover(cluster)
    else:
        await cluster.ask(r.SetFollow(volume="v", main=""))
    await until_state(cluster, "serving")
    assert "follower-missing" not in await problem_kinds(cluster)


@simulated(hosts)
async def test_former_followers_are_not_missed(cluster: SimCluster) -> None:
    await group(cluster)
    await create(cluster, "left", follow="db")
    await asyncio.sleep(RECORDED_S)
    await cluster.ask(r.SetFollow(volume="left", main=""))
    for name in ("left", "wal"):
        await cluster.delete(name)
    assert "followers" not in await recovered(cluster)
    assert "follower-missing" not in await problem_kinds(cluster)


async def problem_kinds(cluster: SimCluster) -> set[str]:
    return {each.kind for each in (await cluster.status()).worst_problems}


async def change_main_volume(cluster: SimCluster, change: str) -> None:
    await cluster.ask(r.SetStandby(volume="db", heads=("n2",)))
    await cluster.ask(r.SetShared(volume="db", shared=change == "shared"))


async def assert_settled(cluster: SimCluster, change: str, said: Iterable[str]) -> None:
    if change == "shared":
        assert "wal no longer follows db: volume db is shared, but wal is not" in "".join(said)
        assert not await groups(cluster)
    else:
        assert (await groups(cluster), cluster.state_of("wal").standby) == (WHOLE, ("n2",))


@pytest.mark.parametrize("change", ["standby", "shared"])
@simulated(three_hosts)
async def test_a_follower_with_outdated_settings(cluster: SimCluster, change: str) -> None:
    await apart(cluster)
    cluster.world.power_cut("n3")
    await asyncio.sleep(15)
    await cluster.ask(r.SetFollow(volume="wal", main=""))
    await change_main_volume(cluster, change)
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    cluster.power_on("n3")
    await assert_settled(cluster, change, (await recover(cluster)).notes)


@pytest.mark.parametrize("change", long_except(["standby", "shared"], "shared"))
@simulated(majorities.three_hosts)
async def test_a_follower_returns_to_a_recovered_cluster(cluster: SimCluster, change: str) -> None:
    await settle_on(cluster, "n1", "n2", "n3")
    await create(cluster, "db", copies=1, near="n3")
    await majorities.copied(cluster, "n3")
    majorities.power_cut(cluster, "n3")
    await asyncio.sleep(15)
    await create(cluster, "wal", copies=1, near="n2", follow="db")
    await asyncio.sleep(RECORDED_S)
    majorities.power_cut(cluster, "n1", "n2")
    cluster.power_on("n3")
    await majorities.recover_on(cluster, "n3")
    await change_main_volume(cluster, change)
    cluster.power_on("n1", "n2")
    await majorities.rejoined(cluster, "n2")
    events = cluster.state().events.values()
    await assert_settled(cluster, change, (each.message for each in events))
