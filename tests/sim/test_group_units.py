"""A head runs a main volume's units only together with its followers.

The unit of `v` needs the mounted volume `wal` and the device of `raw`.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from unittest.mock import patch

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.served import (
    N1,
    N2,
    OTHER_UNIT,
    UNIT,
    hosts,
    kernel_of,
    mounted,
    serve,
    served_on,
    service,
    steps_on,
    until_state,
)
from tests.sim.shapes import simulate, simulated
from vastskyd.head.volume_services import POLL_S
from vastskyd.manager.derived import desired_state
from vastskyd.model.api import requests
from vastskyd.model.device_names import volume_dm_name
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB

FOLLOWERS = ("wal", "raw")
STOP_S = 10.0


async def members(cluster: SimCluster) -> None:
    await mounted(cluster, name="wal", address="", units=())
    await cluster.create("raw")
    await cluster.attach("raw", "n2")


async def follow(cluster: SimCluster, *names: str, main: str = "v") -> None:
    for name in names:
        await cluster.ask(requests.SetFollow(volume=name, main=main))


async def until_bound(cluster: SimCluster, count: int = len(FOLLOWERS)) -> None:
    def is_bound() -> bool:
        served = served_on(cluster, "n2")
        return served is not None and len(served.followers) == count and runs(cluster)

    await cluster.until(f"the unit runs with {count} followers", 60, is_bound)
    await until_state(cluster, "serving")


async def group(cluster: SimCluster) -> None:
    await members(cluster)
    await mounted(cluster)
    await follow(cluster, *FOLLOWERS)
    await until_bound(cluster)


@contextmanager
def known_only_to_the_head() -> Iterator[None]:
    """Lets a test detach and fence followers, which the manager does only with their group."""

    def with_followers(records, volume):
        return [volume, *(each for each in records.volumes.values() if each.name in FOLLOWERS)]

    with patch.object(desired_state, "with_followers", with_followers):
        yield


def runs(cluster: SimCluster) -> bool:
    """Returns whether the unit runs or is starting."""
    served = served_on(cluster, "n2")
    return bool(served and served.serving.units) and steps_on(cluster, "n2").may_answer


def has_device(cluster: SimCluster, name: str) -> bool:
    blocks = kernel_of(cluster, "n2").blocks.values()
    return any(getattr(each, "dm_name", "") == volume_dm_name(name) for each in blocks)


@pytest.mark.default_cases("reboot")
@pytest.mark.parametrize("event", ["reboot", "restart"])
def test_the_unit_waits_for_a_follower_that_cannot_be_mounted(event: str) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await group(cluster)
        wal = cluster.state_of("wal").id

        await cluster.ask(requests.SetStandby(volume="v", heads=()))
        if event == "reboot":
            cluster.world.power_cut("n2")
            cluster.power_on("n2")
        else:
            cluster.world.kill_daemon("n2", down_s=1)
            steps_on(cluster, "n2").job = steps_on(cluster, "n2", "wal").job = None
            steps_on(cluster, "n2").running = steps_on(cluster, "n2", "wal").running = False
        kernel_of(cluster, "n2").needs_fsck.add(wal)
        await until_state(cluster, "failed", "wal", 60)
        for _ in range(40):
            assert not runs(cluster)
            await asyncio.sleep(0.5)
        kernel_of(cluster, "n2").needs_fsck.clear()
        await until_bound(cluster)

    simulate(scenario, hosts)


@simulated(hosts)
async def test_a_follower_is_added_grown_and_removed_without_a_stop(cluster: SimCluster) -> None:
    await group(cluster)
    mount_points = {each.mount_point for each in served_on(cluster, "n2").followers}
    assert mount_points == {"/srv/vastsky/wal", ""}
    await cluster.do(requests.GrowVolume(volume="wal", size_bytes=48 * MIB))
    await follow(cluster, "wal", main="")
    await until_bound(cluster, 1)
    await cluster.detach("wal")
    assert runs(cluster)
    assert [host for host, call, _ in cluster.world.plan.seen if call == "stop"] == ["n2"]


@simulated(hosts)
async def test_running_units_outlast_an_unready_follower_and_a_restart(cluster: SimCluster) -> None:
    await members(cluster)
    await mounted(cluster)
    kernel_of(cluster, "n2").needs_fsck.add(cluster.state_of("wal").id)
    steps_on(cluster, "n2", "wal").running = False
    await until_state(cluster, "failed", "wal")
    starts = steps_on(cluster, "n2").starts
    await follow(cluster, "wal")
    cluster.world.kill_daemon("n2", down_s=1)
    await asyncio.sleep(4 * POLL_S)
    assert runs(cluster)
    assert (steps_on(cluster, "n2").starts, (await service(cluster)).state) == (starts, "serving")
    await serve(cluster, units=(OTHER_UNIT,))
    await asyncio.sleep(POLL_S)
    assert served_on(cluster, "n2").serving.units == (UNIT,)
    await serve(cluster, no_units=True)
    await until_state(cluster, "serving")


@simulated(hosts)
async def test_a_restart_of_vastskyd_starts_nothing(cluster: SimCluster) -> None:
    await group(cluster)
    starts = steps_on(cluster, "n2").starts
    cluster.world.kill_daemon("n2", down_s=1)
    await asyncio.sleep(4 * POLL_S)
    assert (steps_on(cluster, "n2").starts, (await service(cluster)).state) == (starts, "serving")


@pytest.mark.default_cases("False")
@pytest.mark.parametrize("is_busy", [False, True])
def test_the_units_resume_at_once_after_a_follower_was_mounted_again(is_busy: bool) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await group(cluster)
        steps_on(cluster, "n2", "wal").programs += ["bash"] * is_busy
        for owner in ("a", "b", "c"):
            starts = steps_on(cluster, "n2").starts
            await serve(cluster, "wal", owner=owner)
            await cluster.until(
                "the unit has started again",
                POLL_S / 2,
                lambda old=starts: steps_on(cluster, "n2").starts > old and runs(cluster),
            )
            await asyncio.sleep(2 * POLL_S)
        view = await until_state(cluster, "serving")
        assert view.restarts == 0

    simulate(scenario, hosts)


@pytest.mark.default_cases("raw")
@pytest.mark.parametrize("name", FOLLOWERS)
def test_the_units_stop_before_a_follower_leaves(name: str) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await members(cluster)
        await mounted(cluster)
        await until_bound(cluster)
        kernel_of(cluster, "n2").service_stop_s = STOP_S
        steps_on(cluster, "n2").programs.append("bash")
        detach = cluster.spawn(cluster.detach(name))
        await asyncio.sleep(STOP_S - 1)
        assert has_device(cluster, name)
        await detach
        assert not runs(cluster)
        assert (await service(cluster)).state == "starting"
        await cluster.attach(name, "n2")
        await until_bound(cluster)

    with known_only_to_the_head():
        simulate(scenario, hosts)


@pytest.mark.default_cases("raw")
@pytest.mark.parametrize("name", FOLLOWERS)
def test_a_fenced_follower_cuts_the_clients_off_before_its_io_fails(name: str) -> None:
    async def scenario(cluster: SimCluster) -> None:
        await members(cluster)
        await mounted(cluster)
        await until_bound(cluster)
        steps = steps_on(cluster, "n2")
        await cluster.do(requests.FailoverVolume(volume=name, head=N1))
        await cluster.until("n2 lets go", 30, lambda: not has_device(cluster, name))
        assert steps.cut
        assert not runs(cluster)
        await cluster.do(requests.MoveVolume(volume=name, head=N2))
        await until_bound(cluster)

    with known_only_to_the_head():
        simulate(scenario, hosts)


@simulated(hosts)
async def test_the_units_wait_for_the_address_of_a_follower(cluster: SimCluster) -> None:
    await members(cluster)
    await mounted(cluster, host_network=True, units=())
    await follow(cluster, "wal")
    kernel_of(cluster, "n2").service_start_s = 5.0
    steps_on(cluster, "n2", "wal").running = False
    await serve(cluster, "wal", address="192.0.2.11/24", host_network=True)
    await serve(cluster, units=(UNIT,))
    await cluster.until("the unit starts", 30, lambda: runs(cluster))
    assert steps_on(cluster, "n2", "wal").running
    assert served_on(cluster, "n2", "wal").serving.ip == "192.0.2.11"


@simulated(hosts)
async def test_the_address_of_a_follower_needs_the_network_of_the_host(cluster: SimCluster) -> None:
    def refused(name: str):
        return pytest.raises(ConflictError, match=f"volume {name} needs --host-network")

    await cluster.create()
    await cluster.create("wal")
    await serve(cluster, address="192.0.2.10/24")
    await serve(cluster, "wal", address="192.0.2.11/24", host_network=True)
    with refused("v"):
        await follow(cluster, "wal")
    await serve(cluster, host_network=True)
    await follow(cluster, "wal")
    for name in ("v", "wal"):
        with refused(name):
            await serve(cluster, name, host_network=False)
    await serve(cluster, "wal", no_address=True)
    await serve(cluster, host_network=False)
