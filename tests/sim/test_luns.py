"""The followers of an iSCSI export are its LUNs, and initiators keep the names that they know."""

import asyncio
import json
import re
from pathlib import Path

import pytest
from msgspec.structs import replace

from tests.sim import backups
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.groups import until_hint
from tests.sim.fixtures.moves import FIRST, SOURCE, STANDBY, ctl, must, three_hosts
from tests.sim.fixtures.releases import run_previous
from tests.sim.served import ADDRESS, kernel_of
from tests.sim.shapes import all_roles, simulate, simulated
from vastskyd.head.volume_services import POLL_S
from vastskyd.manager.rebuild.groups import settle_groups
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.device_names import volume_dm_name
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget

IQN, TARGET = "iqn.2026-01.org.example:a", "iqn.2019-08.org.example:esx"
SERVE = f"volume serve v --initiator {IQN} --address {ADDRESS}"


def offered(cluster: SimCluster, head: str = SOURCE) -> dict[int, str]:
    """Returns the serial numbers that an initiator finds on the head, by LUN."""
    kernel = kernel_of(cluster, head)
    reachable = (each for each in kernel.served.values() if kernel.steps[each.volume].reachable)
    disks = (disk for each in reachable for disk in each.disks)
    return {each.lun.number: each.lun.serial or each.volume for each in disks}


async def until_offered(cluster: SimCluster, *numbers: int, head: str = SOURCE) -> None:
    await cluster.until(f"LUNs {numbers}", 90, lambda: {*offered(cluster, head)} == {*numbers})


async def export(cluster: SimCluster, create: str = "") -> None:
    await must(cluster, f"volume create v 8M {STANDBY} --attach {SOURCE} {create}")
    await must(cluster, f"volume create w 8M --follow v {create}")
    await must(cluster, SERVE)
    await until_offered(cluster, 0, 1)


async def log_in(cluster: SimCluster) -> None:
    kernel_of(cluster, SOURCE).initiators[cluster.state_of("v").id] = (IQN,)
    await asyncio.sleep(2 * POLL_S)


def is_logged_in(cluster: SimCluster) -> bool:
    return bool(kernel_of(cluster, SOURCE).initiators.get(cluster.state_of("v").id))


async def known(cluster: SimCluster) -> dict[str, object]:
    """Returns what an initiator has been told."""
    return json.loads(await must(cluster, "volume serve v --json"))


async def refused(cluster: SimCluster, command: str, text: str) -> None:
    before = await must(cluster, "cluster config")
    result = await ctl(cluster, command)
    assert result.code
    assert text in " ".join(result.output.split())
    assert await must(cluster, "cluster config") == before


@simulated(three_hosts)
async def test_luns_are_added_and_released_under_a_session(
    cluster: SimCluster, tmp_path: Path
) -> None:
    await export(cluster)
    await log_in(cluster)
    await must(cluster, "volume create x 8M --follow v --lun 7 --serial 9f2c41d7")
    assert "it is LUN 2 of iqn." in await must(cluster, "volume create y 8M --follow v")
    await until_offered(cluster, 0, 1, 2, 7)
    assert offered(cluster)[7] == "9f2c41d7"
    view = await cluster.volume("x")
    assert (view.lun, view.wwid, view.exported) == (7, f"360014059f2c41d7{'0' * 17}", True)
    for command in ("set w --no-follow", "set w --lun 3", f"serve v --target {TARGET}"):
        await refused(cluster, f"volume {command}", "initiators are logged in")
    await refused(cluster, "volume set w --cache write-back", "it is served")
    await must(cluster, "volume set w --no-follow --force")
    await must(cluster, "volume detach w")
    await until_offered(cluster, 0, 2, 7)
    assert "it is LUN 3 of" in await must(cluster, "volume create z 8M --follow v")
    (secret := tmp_path / "secret").write_text("correct-horse-1\n")
    await must(cluster, f"volume serve v --chap-user esx --chap-secret-file {secret}")
    cluster.world.kill_daemon(SOURCE, down_s=1)
    await asyncio.sleep(4 * POLL_S)
    (served,) = kernel_of(cluster, SOURCE).served.values()
    assert (served.serving.user, served.serving.secret) == ("esx", "correct-horse-1")
    assert is_logged_in(cluster)


@simulated(three_hosts)
async def test_refusals_change_nothing(cluster: SimCluster) -> None:
    await export(cluster)
    for command in (
        f"serve v --target {TARGET}", "set w --serial db-01", "create other 8M",
        f"serve other --initiator {IQN}", "create db 8M", "create wal 8M --follow db",
        "serve wal --mount",
    ):  # fmt: skip
        await must(cluster, f"volume {command}")
    for command, text in {
        "create x 8M --follow v --lun 1": "cannot both be LUN 1",
        "set w --lun 0": "cannot both be LUN 0",
        "set v --lun 1": "cannot both be LUN 1",
        "create x 8M --follow v --serial db-01": "volume w already has the WWID",
        "set other --serial LOG-DB-010": "volume w already has the WWID",
        "set other --serial 'a b'": "not a serial number",
        f"serve other --target {TARGET}": "volume v already has the target name",
        f"serve other --target {TARGET.upper()}": "lower case",
        "serve other --target esx": "not the name of an iSCSI target",
        "serve other --chap-user NULL": "CHAP user name is not valid",
        "serve w": "follows v",
        f"serve w --initiator {IQN}": "follows v",
        "serve w --mount": "cannot be both a LUN",
        f"serve db --initiator {IQN}": "cannot be both a LUN",
        "set wal --follow v": "cannot be both a LUN",
        "set other --follow v": "export of its own",
    }.items():
        await refused(cluster, f"volume {command}", text)


@pytest.mark.parametrize("how", ["restore", "compaction"])
@simulated(three_hosts)
async def test_names_outlast_the_ids(cluster: SimCluster, how: str) -> None:
    await export(cluster, "--thin")
    before, serials = await known(cluster), offered(cluster)
    ids = {cluster.state_of(each).id for each in "vw"}
    assert {*serials.values()} == ids
    commands = ["volume detach v", "volume compact v", "volume compact w"]
    if how == "restore":
        await backups.add_target(cluster)
        restore = ["backup restore v restored", "volume replace v restored"]
        commands = ["backup create v", "volume detach v", *restore]
    for each in (*commands, f"volume attach v {SOURCE}"):
        assert "volume v: serial" not in await must(cluster, each)
    await until_offered(cluster, 0, 1)
    assert ids.isdisjoint(cluster.state_of(each).id for each in "vw")
    assert (await known(cluster), offered(cluster)) == (before, serials)
    assert [e.target for e in kernel_of(cluster, SOURCE).served.values()] == [before["target"]]
    if how == "restore":
        former = await must(cluster, f"volume serve replaced-{serials[0]} --initiator {IQN}")
        assert before["target"] not in former


@simulated(three_hosts)
async def test_a_deleted_lun_is_restored_with_its_names(cluster: SimCluster) -> None:
    await export(cluster, "--thin")
    await backups.add_target(cluster)
    for command in ("volume create x 8M --thin --follow v --lun 7", "backup create v"):
        await must(cluster, command)
    await until_offered(cluster, 0, 1, 7)
    serials = offered(cluster)
    for command in (
        "volume detach v", "volume delete x --yes", "backup restore v r", "backup restore v copy",
    ):  # fmt: skip
        await must(cluster, command)
    assert [each.name for each in cluster.state().volumes.values() if each.serial] == ["r-x"]
    assert "for a new disk" in await must(cluster, "volume replace v copy --dry-run")
    assert "for a new disk" not in await must(cluster, "volume replace v r")
    await must(cluster, f"volume attach v {SOURCE}")
    await until_offered(cluster, 0, 1, 7)
    assert offered(cluster) == serials

    for command in (
        "volume set w --no-follow", "volume detach w", "volume delete w --yes",
        "backup restore w w", "volume set w --follow v",
    ):  # fmt: skip
        await must(cluster, command)
    await until_offered(cluster, 0, 1, 7)
    assert offered(cluster) == serials


def test_another_cluster_gets_the_names_only_from_the_printed_commands() -> None:
    """The original may still exist, and have the same initiators."""
    found = {}

    async def original(cluster: SimCluster) -> None:
        await export(cluster, "--thin")
        await backups.add_target(cluster)
        for command in ("volume set w --lun 7", "backup create v"):
            await must(cluster, command)
        await until_offered(cluster, 0, 7)
        found.update(serials=offered(cluster), targets=cluster.world.backup_targets)

    async def restored(cluster: SimCluster) -> None:
        cluster.world.backup_targets.update(found["targets"])
        for each in found["targets"][backups.URL].backups:  # all simulated clusters have one id
            each.volume = replace(each.volume, cluster="d" * 16)
        await backups.add_target(cluster)
        output = await must(cluster, "backup restore v v")
        assert not any(each.serial for each in cluster.state().volumes.values())
        for command in output.split("\nvastskyctl ")[1:]:
            await must(cluster, command)
        await until_offered(cluster, 0, 7)
        assert offered(cluster) == found["serials"]

    simulate(original, three_hosts)
    simulate(restored, lambda: three_hosts(2))


@simulated(three_hosts)
async def test_status_says_how_to_serve_the_other_luns(cluster: SimCluster) -> None:
    await must(cluster, f"volume create w 8M --copies 1 --near {SOURCE}")
    for command in (f"create v 8M {STANDBY} --attach {SOURCE}", "set w --follow v"):
        await must(cluster, f"volume {command}")
    await must(cluster, SERVE)
    await until_offered(cluster, 0, 1)
    serials = offered(cluster)
    cluster.world.power_cut(SOURCE)
    hint = await until_hint(cluster, f"volume v does not run on {FIRST}: volume w")
    assert offered(cluster, FIRST) == {}
    release, restore = re.findall(r"`vastskyctl (volume set [^`]*)`", hint)
    await must(cluster, release)
    await until_offered(cluster, 0, head=FIRST)
    kernel_of(cluster, FIRST).initiators[cluster.state_of("v").id] = (IQN,)
    cluster.power_on(SOURCE)
    await asyncio.sleep(2 * POLL_S)
    await must(cluster, restore)
    await until_offered(cluster, 0, 1, head=FIRST)
    assert offered(cluster, FIRST) == serials


@simulated(three_hosts)
async def test_a_former_export_keeps_its_wwid(cluster: SimCluster) -> None:
    for command in ("create v 8M", "create copy 8M", f"serve v --initiator {IQN}"):
        await must(cluster, f"volume {command}")
    before = await known(cluster)
    for command in ("serve v --stop", "replace v copy", f"serve v --initiator {IQN}"):
        await must(cluster, f"volume {command}")
    assert (await known(cluster))["luns"] == before["luns"]


@simulated(three_hosts)
async def test_luns_stay_while_initiators_may_be_waiting_for_a_head(cluster: SimCluster) -> None:
    await export(cluster)
    await must(cluster, "volume set v --no-standby")
    cluster.world.power_cut(SOURCE)
    await asyncio.sleep(30)
    for command in ("set w --no-follow", "set w --lun 3"):
        await refused(cluster, f"volume {command}", "initiators may be waiting")


@pytest.mark.parametrize("how", ["move", "failover", "power cut"])
@simulated(three_hosts)
async def test_the_next_head_offers_all_luns_or_none(
    cluster: SimCluster, how: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    await export(cluster)
    await log_in(cluster)
    counts, serve = set(), FakeVolumeTarget.serve

    async def counting(self, volume):
        counts.add(len(volume.disks))
        return await serve(self, volume)

    monkeypatch.setattr(FakeVolumeTarget, "serve", counting)
    serials = offered(cluster)
    if how == "power cut":
        cluster.world.power_cut(SOURCE)
    else:
        await must(cluster, f"volume {how} v {FIRST}" + " --yes" * (how == "failover"))
    await until_offered(cluster, 0, 1, head=FIRST)
    assert (offered(cluster, FIRST), counts) == (serials, {2})
    if how != "power cut":
        await until_offered(cluster)


@simulated(three_hosts)
async def test_a_follower_that_is_in_use_on_the_head_interrupts_nobody(cluster: SimCluster) -> None:
    await export(cluster)
    await log_in(cluster)
    await must(cluster, f"volume create x 8M --attach {SOURCE}")
    blocks = kernel_of(cluster, SOURCE).blocks.values()
    (device,) = (each for each in blocks if getattr(each, "dm_name", "") == volume_dm_name("x"))
    device.open("mounted")
    await must(cluster, "volume set x --follow v")
    await asyncio.sleep(120)
    service = (await cluster.volume("v")).service
    assert (service.state, service.problem) == (ServiceState.FAILED, "LUN 2 cannot be opened")
    device.close("mounted")
    await until_offered(cluster, 0, 1, 2)
    assert is_logged_in(cluster)


@simulated(three_hosts)
async def test_a_rebuild_leaves_no_name_to_two_volumes(cluster: SimCluster) -> None:
    await export(cluster)
    for command in ("create x 8M --follow v", "create other 8M", f"serve other --initiator {IQN}"):
        await must(cluster, f"volume {command}")
    records, (w, x, other) = (
        Transaction(cluster.state()),
        map(cluster.state_of, ("w", "x", "other")),
    )
    records.put(replace(x, lun=w.lun))
    records.put(replace(other, serial=w.id))
    assert len([*settle_groups(records, returned={x.id, other.id})]) == 2
    assert records.volumes[w.id] == w
    assert (records.volumes[x.id].follows, records.volumes[other.id].serving) == ("", None)


@simulated(three_hosts)
async def test_a_returned_follower_whose_wwid_is_taken_is_released(cluster: SimCluster) -> None:
    await export(cluster)
    for command in ("create x 8M --follow v", "create other 8M", f"serve other --initiator {IQN}"):
        await must(cluster, f"volume {command}")
    v, x = map(cluster.state_of, ("v", "x"))
    for owner in map(cluster.state_of, ("w", "other")):
        records = Transaction(cluster.state())
        records.put(replace(owner, serial=x.id))
        restored = records.volumes[owner.id]
        notes = [*settle_groups(records, returned={x.id})]
        assert notes == [f"volume x no longer follows v: {owner.name} has its WWID"]
        assert (records.volumes[x.id].follows, records.volumes[owner.id]) == ("", restored)
        assert records.volumes[v.id].serving == v.serving


def test_beside_the_previous_release_nothing_new_is_stored(monkeypatch: pytest.MonkeyPatch) -> None:
    async def body(cluster: SimCluster) -> None:
        for command in ("create v 8M", "create copy 8M", f"serve v --initiator {IQN}"):
            await must(cluster, f"volume {command}")
        result = await ctl(cluster, "volume create w 8M --follow v")
        assert "an iSCSI export with followers is new" in result.output
        assert "gets a new target name" in await must(cluster, "volume replace v copy")
        volume = cluster.state_of("v")
        assert (volume.serial, volume.serving.target) == ("", "")
        assert not cluster.state().minimum_level

    run_previous(monkeypatch, {"n3"})
    simulate(body, lambda: SimCluster(1, all_roles(3, disks=1), auto_managers=False))
