"""A served volume is mounted where its heads permit, and a change that fails is undone."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.recovery import RECORDED_S, lose, recover
from tests.sim.served import (
    N1,
    N2,
    OTHER_UNIT,
    UNIT,
    WITH_UNITS,
    break_unit,
    hosts,
    kernel_of,
    mounted,
    problem_kinds,
    serve,
    served_on,
    service,
    steps_on,
    until_state,
)
from tests.sim.shapes import simulate, simulated
from vastskyd.head.standby_checks import MOUNT_POINTS_AGAIN_S
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.state.needs import MountPointFault, MountPointState
from vastskyd.model.units import MIB

DEFAULT, MYSQL, WWW, HTML = "/srv/vastsky/v", "/var/lib/mysql", "/var/www", "/var/www/html"
WITH_PATHS = replace(WITH_UNITS, allowed_mount_points=(MYSQL, WWW, HTML))
LINK = MountPointState(path=WWW, fault=MountPointFault.LINK, at=WWW)


def heads() -> SimCluster:
    return hosts(tuning=WITH_PATHS)


async def report(cluster: SimCluster, head: str, state: MountPointState) -> None:
    kernel_of(cluster, head).mount_points[state.path] = state
    await asyncio.sleep(MOUNT_POINTS_AGAIN_S + 1)


@simulated(heads)
async def test_the_mount_point_and_the_options_follow_the_volume(cluster: SimCluster) -> None:
    await mounted(cluster, mount_point=f"{MYSQL}/", mount_options="noexec,noatime,nodev")
    await cluster.do(requests.MoveVolume(volume="v", head=N1))
    view, served = await service(cluster), served_on(cluster, "n1")
    assert (view.mount_point, view.mount_options) == (MYSQL, ("noatime", "noexec"))
    assert (served.mount_point, served.serving.mount_options) == (MYSQL, ("noatime", "noexec"))


@simulated(heads)
async def test_returning_to_the_defaults_restores_the_settings(cluster: SimCluster) -> None:
    await mounted(cluster)
    before = cluster.state_of("v").serving
    for default in ("", DEFAULT):
        await serve(cluster, mount_point=MYSQL, mount_options="noatime")
        await until_state(cluster, "serving")
        await serve(cluster, mount_point=default, mount_options="")
        await until_state(cluster, "serving")
        assert served_on(cluster, "n2").mount_point == DEFAULT
        assert cluster.state_of("v").serving.digest() == before.digest()
    await cluster.until("the change is final", 5, lambda: not cluster.state_of("v").remount)


@simulated(heads)
async def test_a_refusal_changes_nothing(cluster: SimCluster) -> None:
    await mounted(cluster, mount_point=MYSQL)
    await cluster.create("w")
    await serve(cluster, "w", mount_point=HTML)
    before, starts = cluster.state_of("v"), steps_on(cluster, "n2").starts
    for settings, error, message in (
        ({"mount_point": "/etc"}, InvalidError, "heads need /etc/vastsky"),
        ({"mount_point": "/srv/vastsky/w"}, InvalidError, "heads need /srv/vastsky"),
        ({"mount_point": "/opt/db"}, ConflictError, "n2 does not allow the mount point /opt/db"),
        ({"mount_point": WWW}, ConflictError, f"volume w is served at {HTML}"),
        ({"mount_point": HTML}, ConflictError, f"volume w is served at {HTML}"),
        ({"mount_options": "noatime,nobarrier"}, InvalidError, "'nobarrier' is not supported"),
    ):
        with pytest.raises(error, match=message):
            await serve(cluster, **settings)
    await cluster.ask(requests.StopServing(volume="w"))
    await report(cluster, "n1", LINK)
    with pytest.raises(ConflictError, match=f"n1 cannot mount .* {WWW} is a symbolic link"):
        await serve(cluster, mount_point=WWW)
    assert (cluster.state_of("v"), steps_on(cluster, "n2").starts) == (before, starts)


@simulated(heads)
async def test_hidden_files_are_noted(cluster: SimCluster) -> None:
    await mounted(cluster)
    await report(cluster, "n2", MountPointState(path=MYSQL, has_files=True))
    done = await cluster.ask(requests.ServeMount(volume="v", mount_point=MYSQL))
    assert done.warnings[0].startswith(f"the files in {MYSQL} on n2 are hidden")
    assert not (await cluster.ask(requests.ServeMount(volume="v", mount_point=WWW))).warnings


@pytest.mark.parametrize(
    ("fault", "change", "cause"),
    [
        ("option", {"mount_options": "prjquota"}, "bad option"),
        ("unit", {"mount_point": WWW, "units": (OTHER_UNIT,)}, f"{OTHER_UNIT} has failed"),
        ("link", {"mount_point": WWW}, "is a symbolic link"),
        ("shell", {"mount_point": WWW}, "is in use by bash"),
    ],
)
def test_a_change_that_fails_is_undone(fault: str, change: dict[str, object], cause: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await mounted(cluster, mount_point=MYSQL)
        before, kernel = cluster.state_of("v").serving, kernel_of(cluster, "n2")
        kernel.rejected_options.add("prjquota")
        kernel.broken_units.add(OTHER_UNIT)
        if fault == "shell":
            steps_on(cluster, "n2").programs = ("bash",)
        if fault == "link":  # too late for the head's report
            kernel.mount_points[WWW] = LINK
        await serve(cluster, **change)
        view = await until_state(cluster, "serving", within_s=5)
        assert cause in view.undone
        assert (view.mount_point, view.mount_options, view.units) == (MYSQL, (), (UNIT,))
        assert served_on(cluster, "n2").serving == before
        assert steps_on(cluster, "n2").running
        await serve(cluster, owner="db")
        assert not (await service(cluster)).undone

    simulate(body, heads)


@simulated(heads)
async def test_a_later_failure_does_not_undo_the_change(cluster: SimCluster) -> None:
    await mounted(cluster)
    await serve(cluster, mount_point=MYSQL)
    await until_state(cluster, "serving")
    break_unit(cluster)
    assert (await until_state(cluster, "failed")).mount_point == MYSQL


@simulated(heads)
async def test_a_head_mounts_only_at_the_paths_that_it_lists(cluster: SimCluster) -> None:
    await mounted(cluster, mount_point=MYSQL)
    cluster.members["n2"].retune(POLICY, WITH_UNITS)
    view = await until_state(cluster, "failed")
    assert view.problem == f"serve.mount_points in this head's vastskyd.toml does not list {MYSQL}"
    await cluster.until("unmounted", 5, lambda: served_on(cluster, "n2").mount_point == DEFAULT)
    assert not served_on(cluster, "n2").serving.units
    await cluster.do(requests.FailoverVolume(volume="v", head=N1))
    with pytest.raises(ConflictError, match="n2 does not allow the mount point"):
        await cluster.ask(requests.MoveVolume(volume="v", head=N2))
    with pytest.raises(ConflictError, match="no standby head"):
        await cluster.ask(requests.FailoverVolume(volume="v"))


@simulated(heads)
async def test_a_standby_head_that_cannot_use_the_path_is_reported(cluster: SimCluster) -> None:
    await mounted(cluster, "n2", "a", address="", units=(), mount_point=MYSQL)
    await mounted(cluster, "n2", "b", address="", units=(), mount_point=WWW)
    await report(cluster, "n1", MountPointState(path=MYSQL, has_files=True))
    assert "standby-unready" not in await problem_kinds(cluster)
    await report(cluster, "n1", LINK)
    message = (await problem_kinds(cluster))["standby-unready"]
    assert f"n1 is not ready for b: n1 cannot mount a volume at {WWW}" in message
    cluster.members["n1"].retune(POLICY, WITH_UNITS)
    await asyncio.sleep(MOUNT_POINTS_AGAIN_S + 1)
    message = (await problem_kinds(cluster))["standby-unready"]
    assert f"n1 does not allow the mount point {MYSQL}" in message


@simulated(heads)
async def test_a_volume_with_its_own_mount_point_can_be_renamed(cluster: SimCluster) -> None:
    await mounted(cluster, mount_point=MYSQL)
    await cluster.ask(requests.RenameVolume(volume="v", name="w"))
    await cluster.until("renamed", 10, lambda: served_on(cluster, "n2", "w").name == "w")
    assert (await until_state(cluster, "serving", "w")).mount_point == MYSQL


@simulated(lambda: SimCluster(5))
async def test_a_recovery_gives_a_recorded_path_to_one_volume(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="old", size_bytes=8 * MIB, copies=1))
    await serve(cluster, "old", mount_point=WWW)
    await asyncio.sleep(RECORDED_S)
    host = (await cluster.volume("old")).segments[0].legs[0].node
    cluster.world.power_cut(host)
    await asyncio.sleep(15)
    await cluster.ask(requests.StopServing(volume="old"))
    await cluster.create("new")
    await serve(cluster, "new", mount_point=HTML, mount_options="noatime")
    before = cluster.state_of("new").serving
    await asyncio.sleep(RECORDED_S)
    await lose(cluster)
    cluster.power_on(host)
    (note,) = (await recover(cluster)).notes
    assert note.startswith(f"volume old is no longer served at {WWW}, because volume new")
    assert (cluster.state_of("old").serving, cluster.state_of("new").serving) == (None, before)
