"""Policies give new volumes their settings, and `any` stands for all suitable standby heads."""

import asyncio
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from tests.sim import backups, shapes, stores
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import Driver, run_drivers
from tests.sim.fixtures.recovery import RECORDED_S, heard, lose, recover
from tests.sim.shares import new_share
from tests.sim.sharing import TWO_HOSTS
from vastskyd.model.api import requests
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.cluster.records import CacheMode, Role
from vastskyd.model.errors import (
    ExistsError,
    InvalidError,
    NotFoundError,
    UnreachableError,
)
from vastskyd.model.units import MIB

DAY_S = 86400.0
ALL = {"snapshot_every_s": 3600.0, "backup_every_s": DAY_S, "standby": ("any",), "protected": True}


async def policy(cluster: SimCluster, name: str = "all", **settings: Any) -> None:
    await cluster.ask(requests.CreatePolicy(policy=VolumePolicy(name=name, **settings)))


def volume(name: str = "v", **options: Any) -> requests.CreateVolume:
    return requests.CreateVolume(name=name, size_bytes=8 * MIB, **options)


async def sources(cluster: SimCluster, name: str = "v") -> dict[str, str]:
    return {
        each.setting: each.error or each.policy for each in (await cluster.volume(name)).policies
    }


async def problems(cluster: SimCluster) -> list[str]:
    return [each.kind for each in (await cluster.status()).worst_problems]


@stores.simulated(hosts=2)
async def test_options_win_and_then_the_policy_with_more_labels(cluster: SimCluster) -> None:
    await backups.add_target(cluster)
    await policy(cluster, **ALL, keep_daily=7)
    await policy(cluster, "z", labels=("env=test", "db"), snapshot_every_s=60, snapshot_keep=2)
    await policy(cluster, "test", labels=("env=test",), snapshot_every_s=0, protected=False)
    await policy(cluster, "y", labels=("env",), protected=True, backup_every_s=0)
    await cluster.do(volume())
    view = await cluster.volume("v")
    assert (view.snapshot_every_s, view.standby, view.protected) == (3600, ("any",), True)
    assert [(each.target, each.keep_daily) for each in view.backups] == [("nas", 7)]
    assert list((await sources(cluster)).values()) == ["all"] * 4
    await cluster.do(volume("t", labels=("db=pg", "env=test"), standby=("n2",)))
    view = await cluster.volume("t")
    assert (view.snapshot_keep, view.standby, view.protected) == (2, ("n2",), False)
    assert await sources(cluster, "t") == {"snapshots": "z", "backups": "y", "protected": "test"}
    assert not view.backups
    await cluster.do(volume("u", protected=False))
    assert not (await cluster.volume("u")).protected
    await cluster.do(volume("w", labels=("no-policy",)))
    assert not await sources(cluster, "w")
    await cluster.do(requests.SetVolume(volume="v", snapshot_every_s=60, protected=False))
    await cluster.ask(requests.DeletePolicy(name="all"))
    assert await sources(cluster) == {"backups": "all", "standby": "all"}


@stores.simulated(hosts=2)
async def test_invalid_policies_are_refused(cluster: SimCluster) -> None:
    await policy(cluster)
    for error, settings in (
        (ExistsError, {"name": "all"}),
        (InvalidError, {"name": "A B"}),
        (InvalidError, {"labels": ("a b",)}),
        (InvalidError, {"snapshot_every_s": 1}),
        (InvalidError, {"backup_every_s": 1}),
        (InvalidError, {"keep_daily": 7}),
        (NotFoundError, {"backup_every_s": DAY_S}),
        (NotFoundError, {"standby": ("n9",)}),
    ):
        with pytest.raises(error):
            await policy(cluster, **{"name": "new"} | settings)
    again = requests.CreatePolicy(policy=VolumePolicy(name="all"), replace=True)
    assert not (await cluster.ask(again)).changed


@backups.simulated()
async def test_clones_and_restores_get_policies_and_are_backed_up(cluster: SimCluster) -> None:
    await backups.prepare(cluster)
    await policy(cluster, backup_every_s=300, protected=True)
    assert (await cluster.status()).volumes_without_backup == 1
    await cluster.do(backups.BACK_UP)
    await cluster.do(requests.CloneVolume(volume="v", name="c"))
    await cluster.do(requests.RestoreBackup(backup="v", name="r"))
    await cluster.do(requests.RestoreBackup(backup="v", name="s", every_s=DAY_S))
    assert not await sources(cluster, "v") | await sources(cluster, "s")
    assert (await cluster.status()).volumes_without_backup == 2
    await cluster.do(requests.PromoteVolume(volume="s"))
    assert [(await cluster.volume(name)).protected for name in "crs"] == [True] * 3

    async def is_covered() -> bool:
        assert not await backups.problems(cluster)
        return not (await cluster.status()).volumes_without_backup

    await asyncio.sleep(280)
    await cluster.until("all have a backup", 120, is_covered)
    for name in "crs":
        await cluster.ask(requests.SetBackupSchedule(volume=name, every_s=0))


@pytest.mark.long
@stores.simulated(hosts=2)
async def test_compaction_applies_no_policy(cluster: SimCluster) -> None:
    await cluster.do(volume(thin=True))
    await policy(cluster, protected=True)
    await cluster.do(requests.CompactVolume(volume="v"))
    assert not (await cluster.volume("v")).protected


def test_removed_target_and_head_are_reported() -> None:
    async def body(cluster: SimCluster) -> None:
        await backups.add_target(cluster)
        await policy(cluster, **ALL | {"standby": ("h", "n2")})
        await cluster.ask(requests.RemoveBackupTarget(name="nas"))
        await cluster.ask(requests.RemoveNode(node="h"))
        assert await problems(cluster) == ["bad-policy"]
        assert len((await cluster.ask(volume())).important_warnings) == 2
        view = await cluster.volume("v")
        assert (view.standby, view.backups, view.protected) == (("n2",), (), True)
        found = await sources(cluster)
        assert found["backups"] == "the cluster has no backup target"
        assert found["standby"] == "there is no node h"

    shape = shapes.all_roles(2, 1) | {"h": ((Role.HEAD,), 0)}
    shapes.simulate(body, lambda: SimCluster(1, shape, hardware=shapes.INSTANT))


@pytest.mark.long
@stores.simulated()
async def test_shares_and_stores_get_policies(cluster: SimCluster) -> None:
    await backups.add_target(cluster)
    await policy(cluster, **ALL)
    await cluster.do(new_share(head="n2"))
    await cluster.do(new_share("alone", address="192.0.2.77/24", standby=()))
    await cluster.do(stores.new_store())
    await asyncio.sleep(100)
    await cluster.do(stores.new_set())
    assert cluster.state_of("docs").standby == ("n2", "any")
    assert len(cluster.state_of("alone").standby) == 1
    parts = [cluster.state_of(f"media-{each}") for each in ("index", "set-1", "set-2")]
    assert all(each.protected and each.standby[1:] == ("any",) for each in parts)
    assert len({each.backups[0].schedule for each in parts}) == 1
    cluster.world.power_cut("n2")
    await cluster.until("it fails over", 120, lambda: cluster.attached_on("docs") in ("n1", "n3"))


@pytest.mark.long
@stores.simulated()
async def test_store_finds_its_locations_among_any_heads(cluster: SimCluster) -> None:
    await cluster.do(stores.new_store(standby=("any",), locations=2))
    assert cluster.attached_on("media-set-1") != cluster.attached_on("media-set-2")


@stores.simulated()
async def test_any_includes_a_later_head(cluster: SimCluster) -> None:
    for node in ("n1", "n3"):
        await cluster.do(requests.SetNode(node=node, roles=(Role.STORAGE,)))
    await cluster.do(volume(copies=3, standby=("any",), cache=CacheMode.WRITE_BACK))
    await cluster.attach(head="n2")
    assert await problems(cluster) == ["failover-missing"]
    await cluster.do(requests.SetNode(node="n3", roles=(Role.STORAGE, Role.HEAD)))
    assert not await problems(cluster)
    cluster.world.power_cut("n2")
    await cluster.until("it fails over", 120, lambda: cluster.attached_on("v") == "n3")


@pytest.mark.long
@stores.simulated()
async def test_any_keeps_volumes_together_and_raises_no_false_alarm(cluster: SimCluster) -> None:
    for name in "dacb":
        await cluster.do(volume(name, copies=3, standby=("any",)))
        await cluster.attach(name, "n2")
    cluster.world.kill_daemon("n1")
    for _ in range(100):
        await asyncio.sleep(0.1)
        with suppress(UnreachableError):
            assert "failover-missing" not in await problems(cluster)
    cluster.world.power_cut("n2")

    def heads() -> list[str]:
        return sorted(map(cluster.attached_on, "abcd"))

    await cluster.until("they fail over", 120, lambda: heads() in (["n1"] * 4, ["n3"] * 4))


@pytest.mark.long
@stores.simulated(managers=3)
async def test_policies_apply_after_the_loss_of_the_leader(cluster: SimCluster) -> None:
    await policy(cluster, standby=("any",), protected=True)
    cluster.world.power_cut(leader := cluster.manager)
    via = next(each for each in cluster.heads if each != leader)
    await asyncio.sleep(90)
    assert not (await cluster.ask(volume(), via)).warnings
    assert cluster.state_of("v").protected


@pytest.mark.long
@stores.simulated(hosts=2)
async def test_settings_outlive_their_policy_in_a_rebuild(cluster: SimCluster) -> None:
    await policy(cluster, standby=("any",), protected=True, snapshot_every_s=DAY_S)
    await cluster.do(volume())
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    assert "policies" in (await heard(cluster)).notes[-1]
    await recover(cluster)
    view = await cluster.volume("v")
    assert (view.standby, view.protected, view.snapshot_every_s) == (("any",), True, DAY_S)
    assert set(cluster.state().nodes) == {"n1", "n2"}
    await cluster.ask(requests.BeginRecovery())
    assert not (await heard(cluster)).notes, "--again keeps them"


def test_storage_class_selects_a_policy(tmp_path: Path) -> None:
    async def body(cluster: SimCluster, driver: Driver, _: Driver) -> None:
        await policy(cluster, labels=("tier=db",), protected=True, standby=("any",))
        await driver.create("v", parameters={"labels": "tier=db, team=a"})
        view = await cluster.volume("v")
        assert (view.protected, view.standby, "team=a" in view.labels) == (True, (), True)
        assert (await sources(cluster))["standby"] == "Kubernetes chooses its head"
        with pytest.raises(InvalidError, match="reserved"):
            await driver.create("w", parameters={"labels": "csi-unformatted"})

    run_drivers(tmp_path, body, TWO_HOSTS)


@pytest.mark.parametrize(
    ("named", "successor", "then"),
    [
        (("n3", "n1"), "n4", ("n4", "n1")),
        pytest.param(("n3", "n1", "n2"), "", ("n4", "n1", "n2"), marks=pytest.mark.long),
        pytest.param(("n1", "n2", "n3", "n4"), "n4", ("n1", "n2", "n4"), marks=pytest.mark.long),
    ],
)
@shapes.simulated(lambda: shapes.converged(1, 4, disks=1))
async def test_replaced_host_is_replaced_in_policies(
    cluster: SimCluster, named: tuple[str, ...], successor: str, then: tuple[str, ...]
) -> None:
    await policy(cluster, standby=named)
    await cluster.do(requests.ReplaceNode(node="n3", successor=successor))
    await cluster.do(volume())
    assert (await cluster.volume("v")).standby == then
    assert "bad-policy" not in await problems(cluster)
    done = await cluster.ask(requests.CreatePolicy(policy=VolumePolicy(name="k", snapshot_keep=5)))
    assert "--keep has no effect" in done.warnings[0]
