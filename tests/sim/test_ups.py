"""After all hosts have shut down on a UPS, any two of three start the volumes."""

import asyncio
from itertools import permutations

import pytest

from tests.sim.cluster import data_grain
from tests.sim.fixtures.hosts import begin_shutdown, maintain, shut_down
from tests.sim.fixtures.pauses import KINDS, measure
from tests.sim.fixtures.reboots import HOSTS, device, is_on, on_three
from tests.sim.fixtures.releases import no_adapters  # noqa: F401
from tests.sim.fixtures.ups import (
    add_volumes,
    power_all_off,
    power_off,
    start_without,
    verify_with,
)
from tests.sim.served import kernel_of, mounted, until_state
from tests.sim.shapes import all_roles
from tests.tiers import long_except
from vastskyd.head.blocked_volumes import BLOCKED_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.maintenance import SHUTDOWN_S, JointStage
from vastskyd.model.ids import ANY_HEAD
from vastskyd.model.state.reliance import JOINT_STOP_S, SIGNALS_S
from vastskyd.node.shutdown.departure import REPEAT_S

# n1 is the leader.
ORDERS = list(map("".join, permutations("123")))


def simulate(body, *, compared=False):
    on_three(body, [], "n1", compared=compared)


async def restart(writers, late):
    assert await start_without(writers, late) == {}
    await verify_with(writers, [late])


def assert_named(waiting, late):
    assert waiting
    for why in waiting.values():
        assert f"waiting for {late}" in why or f"wait for {late}" in why


def refuse_writes(cluster, name, host, block):
    """Makes one block of the host's leg unwritable."""
    state = cluster.state()
    legs = state.volume(name).segments[0].legs
    (extent,) = (leg.extent for leg in legs if state.disk_of(leg.extent).node == host)
    (disk,) = cluster.world.hosts[host].media
    disk.unwritable[data_grain(state.extents[extent]) + block] = None


@pytest.mark.default_cases("n2-None")
@pytest.mark.parametrize("stop_s", [None, 0, 20])
@pytest.mark.parametrize("late", HOSTS)
def test_simultaneous_signals_keep_all_legs_of_every_layout(late, stop_s):
    async def body(writers, cluster):
        await add_volumes(writers, *KINDS)
        assert max(await power_all_off(cluster, "123", 0, stop_s)) < (stop_s or 0) + 5
        await restart(writers, late)

    simulate(body)


@pytest.mark.default_cases("123-2.5-n2")
@pytest.mark.parametrize("late", HOSTS)
@pytest.mark.parametrize("apart_s", [1, 2.5, 5])
@pytest.mark.parametrize("order", ["123", "321"])
def test_written_volumes_keep_their_legs_if_the_first_host_is_still_up(order, apart_s, late):
    async def body(writers, cluster):
        await add_volumes(writers, *KINDS, standby=False)
        assert max(await power_all_off(cluster, order, apart_s, stop_s=12)) < 2 * apart_s + 22
        await restart(writers, late)

    simulate(body)


async def unmount_and_power_off(cluster, host, after_s):
    """An unmount writes to each volume that the host has at its signal."""
    await asyncio.sleep(after_s)
    began_s = cluster.world.now_s()
    names = [each.name for each in cluster.state().volumes.values()]
    blocks = {name: block for name in names if (block := device(cluster, host, name))}
    for block in blocks.values():
        block.open("umount")
    begin_shutdown(cluster, host, reboots=False)
    for name, block in blocks.items():
        assert await cluster.checker.write(host, name, 2), f"{host}: {name}"
        block.close("umount")
    await shut_down(cluster, [host])
    return cluster.world.now_s() - began_s


@pytest.mark.default_cases("123-5-n3-False", "231-3-n1-True")
@pytest.mark.parametrize("standby", [False, True])
@pytest.mark.parametrize("late", HOSTS)
@pytest.mark.parametrize("apart_s", [0, 1, 3, 5])
@pytest.mark.parametrize("order", ORDERS)
def test_mounted_and_served_volumes_start_without_a_host(order, apart_s, late, standby):
    async def body(writers, cluster):
        await add_volumes(writers, "two", "raid5", standby=standby)
        for name in writers.names:
            cluster.world.hosts[cluster.attached_on(name)].mount(name)
        await mounted(cluster, f"n{order[0]}", units=())
        took_s = await asyncio.gather(*(
            unmount_and_power_off(cluster, f"n{number}", turn * apart_s)
            for turn, number in enumerate(order)
        ))  # fmt: skip
        assert max(took_s) < 2 * apart_s + 10
        assert await start_without(writers, late) == {}
        await until_state(cluster, "serving")
        await cluster.checker.read_all(cluster.attached_on("v"), "v")
        await verify_with(writers, [late])

    simulate(body)


@pytest.mark.parametrize("order", long_except(["123", "321"], "321"))
@pytest.mark.parametrize("off_s", long_except([0, 2 * SHUTDOWN_S], 2 * SHUTDOWN_S))
def test_volumes_return_to_their_heads_without_a_resync(order, off_s):
    async def body(writers, cluster):
        await add_volumes(writers, "raid5", standby=False)
        await power_all_off(cluster, "123", 0)
        await asyncio.sleep(off_s)
        for number in order:
            cluster.power_on(f"n{number}")
            await asyncio.sleep(15)
        await verify_with(writers, [])
        assert all(is_on(cluster, *each) for each in zip(writers.names, HOSTS, strict=True))
        assert not await writers.lost_legs()
        assert not any(node.maintenance for node in cluster.state().nodes.values())

    simulate(body, compared=True)


# --- the first host is gone before the second signal ----------------------------------------


@pytest.mark.parametrize("late", long_except(["n2", "n3"], "n2"))
def test_a_volume_names_the_host_of_its_last_leg(late):
    async def body(writers, cluster):
        await add_volumes(writers, "two", "two")
        await power_off(cluster, "n1")
        await power_all_off(cluster, "23", 0)
        waiting = await start_without(writers, late)
        assert waiting.keys() == {
            name for name in writers.names if set(writers.hosts_of(name)) == {"n1", late}
        }
        assert_named(waiting, late)
        await verify_with(writers, [late])

    simulate(body)


async def restart_with_refused_block(writers, name, late):
    """md's superblocks and bitmap do not show that one leg lacks the block."""
    if waiting := await start_without(writers, late):  # unless the leg was rebuilt in time
        assert_named(waiting, late)
    await verify_with(writers, [late])
    assert not writers.cluster.state_of(name).lost_ranges


@pytest.mark.usefixtures("no_adapters")
def test_a_write_that_the_first_hosts_own_leg_has_refused_is_kept():
    async def body(writers, cluster):
        name = await writers.add("two")
        (late,) = set(writers.hosts_of(name)) - {"n1"}
        assert await cluster.checker.write("n1", name, 3)
        begin_shutdown(cluster, "n1")
        await asyncio.sleep(2)
        cluster.world.kill_daemon("n1", down_s=3600)
        refuse_writes(cluster, name, "n1", 3)
        assert await cluster.checker.write("n1", name, 3)
        cluster.world.power_cut("n1")
        await asyncio.sleep(5)
        await power_all_off(cluster, "23", 0)
        await restart_with_refused_block(writers, name, late)

    simulate(body)


@pytest.mark.default_cases("0-True")
@pytest.mark.parametrize("is_head", [True, False])
@pytest.mark.parametrize("write_s", [0, 0.05, 2])
def test_a_write_that_a_dropped_leg_has_refused_is_kept(write_s, is_head):
    async def body(writers, cluster):
        writers.head = "n2"
        name = await writers.add("two")
        (other,) = set(writers.hosts_of(name)) - {"n2"}
        first, late = ("n2", other) if is_head else (other, "n2")
        await cluster.ask(requests.SetStandby(volume=name, heads=(ANY_HEAD,)))
        assert await cluster.checker.write("n2", name, 3)
        device(cluster, "n2", name).open("a program")
        refuse_writes(cluster, name, first, 3)
        begin_shutdown(cluster, first)
        await asyncio.sleep(write_s)
        assert await cluster.checker.write("n2", name, 3)
        await asyncio.sleep(0.3)
        device(cluster, "n2", name).close("a program")
        await power_off(cluster, first, reboots=True)
        await asyncio.sleep(5)
        await power_all_off(cluster, "123".replace(first[1], ""), 0)
        await restart_with_refused_block(writers, name, late)

    simulate(body)


# --- the cost for other shutdowns -----------------------------------------------------------


@pytest.mark.parametrize(
    ("host", "stop_s", "released_s"),
    long_except(
        [
            ("n1", None, 1.56),
            ("n2", None, 1.56),
            ("n1", 2, 4.05),
            ("n2", 2, 4.05),
            ("n2", 20, 22.06),
        ],
        ("n1", 2, 4.05),
    ),
)
def test_a_single_reboot_takes_no_longer_than_in_0_9_0(host, stop_s, released_s):
    """`released_s` is what this test measures on that release. The margin is for the simulated
    latencies, and is a tenth of the host's polling interval."""

    async def body(writers, cluster):
        await add_volumes(writers, "two", "three", "raid5")
        assert await power_off(cluster, host, stop_s=stop_s, reboots=True) < released_s + 0.05
        await verify_with(writers, [host])

    simulate(body)


@pytest.mark.parametrize("is_maintained", [False, True])
def test_a_single_power_off_waits_for_other_signals_unless_it_was_planned(is_maintained):
    async def body(writers, cluster):
        await add_volumes(writers, "two")
        if is_maintained:
            await cluster.do(maintain("n2"))
        wait_s = 0 if is_maintained else SIGNALS_S
        assert wait_s < await power_off(cluster, "n2") < wait_s + 3
        await verify_with(writers, ["n2"])

    simulate(body)


@pytest.mark.parametrize("hosts", [1, 3])
def test_a_host_without_others_powers_off_at_once(hosts):
    async def body(writers):
        for other in HOSTS[1:hosts]:
            writers.cluster.world.power_cut(other)
        await asyncio.sleep(30)
        assert await power_off(writers.cluster, "n1") < SIGNALS_S / 2

    measure(body, [], shape=all_roles(hosts, disks=1), head="n1")


@pytest.mark.parametrize("apart_s", long_except([0, 3], 0))
def test_two_hosts_wait_briefly_and_leave_the_volumes_to_the_third(apart_s):
    async def body(writers, cluster):
        await add_volumes(writers, "three")
        assert max(await power_all_off(cluster, "12", apart_s)) < 2 * SIGNALS_S + 4
        for name in writers.names:
            assert await asyncio.wait_for(cluster.checker.write("n3", name, 2), 1)
        await verify_with(writers, ["n1", "n2"])

    simulate(body)


# --- shutdowns that go wrong ----------------------------------------------------------------


@pytest.mark.default_cases("123-n3-7.63")
@pytest.mark.parametrize("cut_s", [0.5, 2.1, 2.4, 7.55, 7.63, 8])
@pytest.mark.parametrize(
    ("victims", "late"), [("123", "n3"), ("123", "n2"), ("1", "n2"), ("3", "n3"), ("3", "n1")]
)
def test_a_power_cut_during_the_shutdown_loses_no_write(victims, late, cut_s):
    async def body(writers, cluster):
        await add_volumes(writers, "two", "three")
        shutdowns = {
            host: asyncio.ensure_future(
                power_off(cluster, host, after_s=turn, stop_s=5, may_fail=True)
            )
            for turn, host in enumerate(HOSTS)
        }
        await asyncio.sleep(cut_s)
        for number in victims:
            shutdowns.pop(f"n{number}").cancel()
            cluster.world.power_cut(f"n{number}")
        await asyncio.wait_for(asyncio.gather(*shutdowns.values()), 2 * BLOCKED_S + JOINT_STOP_S)
        if waiting := await start_without(writers, late):
            assert_named(waiting, late)
        await verify_with(writers, [late])

    simulate(body)


@pytest.mark.parametrize("host", long_except(["n1", "n3"], "n3"))
def test_a_cancelled_shutdown_releases_the_other_hosts(host):
    async def body(writers, cluster):
        await add_volumes(writers, "three", standby=False)
        name, others = writers.names[HOSTS.index(host)], sorted(set(HOSTS) - {host})
        begin_shutdown(cluster, host)
        shutdowns = asyncio.gather(*(power_off(cluster, each) for each in others))
        await asyncio.sleep(5)
        assert cluster.state().node(host).maintenance.joint is JointStage.CLOSING
        kernel_of(cluster, host).is_shutting_down = False
        assert max(await shutdowns) < 3 * REPEAT_S
        assert await asyncio.wait_for(cluster.checker.write(host, name, 2), 1)
        await verify_with(writers, others)
        assert not any(node.maintenance for node in cluster.state().nodes.values())

    simulate(body)


@pytest.mark.parametrize("cancel_s", long_except([0.2, 0.5], 0.5))
def test_a_host_keeps_its_closed_volumes_if_its_shutdown_is_cancelled(cancel_s):
    async def body(writers, cluster):
        await add_volumes(writers, "three", standby=False)
        shutdowns = asyncio.gather(power_off(cluster, "n1"), power_off(cluster, "n2"))
        begin_shutdown(cluster, "n3", reboots=False)
        cluster.world.daemons["n3"].door.spawn(cluster.members["n3"].departure.finish())
        await asyncio.sleep(cancel_s)
        kernel_of(cluster, "n3").is_shutting_down = False
        await shutdowns
        await asyncio.sleep(60)
        assert await asyncio.wait_for(cluster.checker.write("n3", "three-2", 2), 1)
        await verify_with(writers, ["n1", "n2"])

    simulate(body)


def test_a_volume_that_cannot_be_closed_does_not_hold_up_the_others():
    async def body(writers, cluster):
        await add_volumes(writers, "two", "two", standby=False)
        device(cluster, "n1", "two-0").open("the kernel")
        assert max(await power_all_off(cluster, "123", 0)) < JOINT_STOP_S
        waiting = await start_without(writers, "n2")
        assert "two-1" not in waiting
        await verify_with(writers, ["n2"])

    simulate(body)


def test_hosts_leave_without_a_manager():
    async def body(writers, cluster):
        await add_volumes(writers, "two")
        begin_shutdown(cluster, "n3")
        cluster.world.power_cut("n1")
        cluster.world.power_cut("n2")
        assert await power_off(cluster, "n3") < JOINT_STOP_S
        await verify_with(writers, HOSTS)

    simulate(body)


def test_the_hosts_of_a_stopped_cluster_do_not_wait():
    async def body(writers, cluster):
        await add_volumes(writers, "two")
        await cluster.do(requests.StopCluster())
        assert max(await power_all_off(cluster, "123", 1)) < SIGNALS_S
        await verify_with(writers, HOSTS)

    simulate(body)
