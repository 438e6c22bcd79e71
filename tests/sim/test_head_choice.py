"""Wherever the cluster chooses a head, volumes stay together and the tiebreaker comes last."""

from collections.abc import Awaitable, Callable, Sequence

import pytest

from tests.sim.backups import add_target
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import skip
from tests.sim.fixtures.managers import default_cluster
from tests.sim.shapes import all_roles, simulated
from tests.sim.shares import new_share
from tests.sim.stores import new_store
from tests.tiers import long_except
from vastskyd.model.api import requests as r
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.cluster.records import Role
from vastskyd.model.units import GIB, MIB

OLD, TIEBREAKER = "n3", "a"  # which would be first by its name and by its load
VOLUMES = ("db", "log")
Move = Callable[[SimCluster], Awaitable[object]]


def servers(count: int = 3) -> SimCluster:
    return SimCluster(1, all_roles(count, disks=1))


def with_tiebreaker(count: int = 3) -> SimCluster:
    shape = {**all_roles(count, disks=1), TIEBREAKER: ((Role.HEAD,), 0)}
    racks = dict.fromkeys(shape, "main") | {TIEBREAKER: "other"}
    return SimCluster(1, shape, racks=racks, disk_bytes=4 * GIB)


async def attach(cluster: SimCluster, *names: str, head: str = OLD, **settings: object) -> None:
    for name in names:
        options = {"standby": ("any",)} | settings
        await cluster.do(r.CreateVolume(name=name, size_bytes=8 * MIB, **options))
        await cluster.attach(name, head)


async def new_heads(
    cluster: SimCluster, names: Sequence[str] = VOLUMES, old: str = OLD
) -> set[str]:
    def heads() -> set[str]:
        return set(map(cluster.attached_on, names))

    await cluster.until("all have moved", 300, lambda: heads().isdisjoint(("", old)))
    return heads()


async def power_cut(cluster: SimCluster) -> None:
    cluster.world.power_cut(OLD)


async def one_by_one(cluster: SimCluster) -> None:
    for name in VOLUMES:
        await cluster.do(r.FailoverVolume(volume=name))


MOVES: dict[str, Move] = {
    "failure": power_cut,
    "failover": one_by_one,
    "maintenance": lambda cluster: cluster.ask(r.MaintainNode(node=OLD)),
    "replacement": lambda cluster: cluster.ask(r.ReplaceNode(node=OLD)),
}


@pytest.mark.parametrize("move", long_except(MOVES, "failure", "maintenance"))
@simulated(with_tiebreaker)
async def test_volumes_move_together_to_the_emptiest_server(cluster: SimCluster, move: str) -> None:
    await attach(cluster, "other", head="n1")
    await attach(cluster, *VOLUMES, standby=() if move == "replacement" else ("any",))
    await MOVES[move](cluster)
    assert await new_heads(cluster) == {"n2"}


@pytest.mark.parametrize("move", long_except(MOVES, "failover"))
@pytest.mark.parametrize("limit", [{"encrypt": True}, {"standby": ("n2",)}], ids=["key", "named"])
@simulated(servers)
async def test_head_suits_all_volumes(
    cluster: SimCluster, limit: dict[str, object], move: str
) -> None:
    for head in ("n2", OLD):
        await cluster.load_key(head)
    await attach(cluster, "db")
    await attach(cluster, "log", **limit)
    await MOVES[move](cluster)
    assert await new_heads(cluster) == {"n2"}


@simulated(servers)
async def test_volume_follows_one_that_moved_under_another_manager(cluster: SimCluster) -> None:
    await attach(cluster, "db", standby=("n2",))
    await attach(cluster, "log", standby=())
    await cluster.do(r.MaintainNode(node=OLD, force=True))
    cluster.world.kill_daemon("n1", down_s=1.0)
    await cluster.ask(r.SetStandby(volume="log", heads=("any",)))
    assert await new_heads(cluster) == {"n2"}


LATER: dict[str, Move] = {
    "shutdown": lambda cluster: cluster.ask(r.MaintainNode(node=OLD, shutting_down=True)),
    "repetition": MOVES["maintenance"],
    "failure": power_cut,
}


@pytest.mark.parametrize("move", long_except(LATER, "shutdown"))
@simulated(servers)
async def test_open_volume_follows_later_in_the_maintenance(cluster: SimCluster, move: str) -> None:
    await attach(cluster, *VOLUMES)
    cluster.world.hosts[OLD].mount("db")
    job = await cluster.do(r.MaintainNode(node=OLD))
    (first,) = await new_heads(cluster, ["log"])
    assert "; db could not be moved away" in str((await cluster.status()).notes)
    await skip(cluster, 5400)
    cluster.world.hosts[OLD].unmount("db")
    await LATER[move](cluster)
    assert await new_heads(cluster) == {first}
    assert f"Moved to {first}: log. To move db, close it and repeat" in job.message


@pytest.mark.long
@simulated(lambda: servers(4))
async def test_volumes_stay_together_if_their_target_fails(cluster: SimCluster) -> None:
    await attach(cluster, "other", head="n1")
    await attach(cluster, *VOLUMES, copies=3)
    await cluster.ask(r.MaintainNode(node=OLD))
    cluster.world.power_cut("n2")
    assert await new_heads(cluster) == {"n4"}


@pytest.mark.long
@pytest.mark.parametrize("move", ["failure", "maintenance", "detach"])
@simulated(servers)
async def test_shared_volumes_move_to_the_same_user(cluster: SimCluster, move: str) -> None:
    await attach(cluster, *VOLUMES, shared=True, standby=())
    for name, user in (("db", "n1"), ("db", "n2"), ("log", "n2"), ("log", "n1")):
        await cluster.do(r.AttachVolume(volume=name, head=user, also=True))
    if move == "detach":
        for name in VOLUMES:
            await cluster.do(r.DetachVolume(volume=name, head=OLD))
    else:
        await MOVES[move](cluster)
    assert len(await new_heads(cluster)) == 1


@pytest.mark.long
@simulated(lambda: default_cluster(all_roles(3, disks=1), disk_bytes=2 * GIB))
async def test_volumes_leave_the_leader_together(cluster: SimCluster) -> None:
    names = [f"v{number}" for number in range(10)]
    await attach(cluster, *names, head="n1")
    cluster.world.power_cut("n1")
    assert len(await new_heads(cluster, names, "n1")) == 1


@simulated(lambda: with_tiebreaker(4))
async def test_replaced_standby_head_has_one_successor(cluster: SimCluster) -> None:
    for head in ("n2", OLD, "n4", TIEBREAKER):
        await cluster.load_key(head)
    await attach(cluster, "db", standby=("n2",))
    await attach(cluster, "log", standby=("n2",), encrypt=True)
    await cluster.ask(r.CreatePolicy(policy=VolumePolicy(name="all", standby=("n2",))))
    await cluster.ask(r.ReplaceNode(node="n2"))
    assert cluster.state().the_cluster().policies[0].standby == ("n4",)
    assert {cluster.state_of(name).standby for name in VOLUMES} == {("n4",)}


@simulated(lambda: with_tiebreaker(2))
async def test_services_are_spread_over_the_servers(cluster: SimCluster) -> None:
    await cluster.do(new_share())
    assert cluster.state_of("docs").standby == ("n1", "n2", TIEBREAKER)
    await cluster.ask(new_store())
    lists = {each.standby for each in cluster.state().volumes.values() if each.name != "docs"}
    assert lists == {("n2", "n1", TIEBREAKER)}


@pytest.mark.parametrize(
    "work", [r.CreateBackup(volume="v"), r.SetCopies(volume="v", copies=2)], ids=["backup", "copy"]
)
@simulated(lambda: with_tiebreaker(2))
async def test_server_works_on_a_detached_volume(cluster: SimCluster, work: r.JobRequest) -> None:
    await add_target(cluster)
    await attach(cluster, "v", head="n2", copies=1)
    await cluster.detach()
    await cluster.ask(work)
    await cluster.until("a head has it", 60, lambda: cluster.state_of("v").attachment)
    assert cluster.state_of("v").attachment.head == "n1"


@simulated(lambda: with_tiebreaker(1))
async def test_tiebreaker_is_the_last_resort(cluster: SimCluster) -> None:
    await attach(cluster, *VOLUMES, head="n1", copies=1)
    await one_by_one(cluster)
    assert await new_heads(cluster) == {TIEBREAKER}
