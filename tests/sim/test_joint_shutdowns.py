"""A host closes its own volumes, and then stays for as long as other heads need it."""

import asyncio
import math
from itertools import permutations, product

import pytest

from tests.sim.fixtures.hosts import SlowStep, begin_shutdown, shut_down
from tests.sim.fixtures.pass_costs import charge_passes
from tests.sim.fixtures.pauses import KINDS, SHAPE, measure
from tests.sim.fixtures.reboots import HOSTS, device, is_on, on_three, set_standby
from tests.sim.served import kernel_of
from tests.sim.shapes import all_roles
from tests.tiers import long_except
from vastskyd.head.blocked_volumes import BLOCKED_S
from vastskyd.model.api import requests
from vastskyd.model.errors import InvalidError
from vastskyd.model.state.reliance import CLOSING_HEAD_S, ONLY_COPY_S, RUNNING_HEAD_S
from vastskyd.model.units import MIB
from vastskyd.node.shutdown.departure import REPEAT_S

# How long the fixture takes for a host that nobody needs.
PROMPT_S = 4.0


async def power_off(cluster, host, names=(), *, after_s=0.0, stop_s=0.0, grains=16, reboots=False):
    """Shuts the host down after `after_s`. A program writes to the volumes until `stop_s` later,
    in a unit that is not ordered after vastskyd. Returns how long the shutdown took."""
    now_s, kernel = cluster.world.now_s, kernel_of(cluster, host)
    began_s = now_s() + after_s

    async def program():
        kernel.stopping_units += 1
        blocks = [device(cluster, host, name) for name in names]
        for block in blocks:
            block.open("a program")
        number = 0
        while now_s() < began_s + stop_s:
            for name in names:
                assert await cluster.checker.write(host, name, number % grains), f"{host}: {name}"
            number += 1
            await asyncio.sleep(min(2.0, 30 / grains))
        for block in blocks:
            block.close("a program")
        kernel.stopping_units -= 1

    async def systemd():
        await asyncio.sleep(after_s)
        await shut_down(cluster, [host], reboots=reboots)

    await asyncio.gather(program(), systemd())
    return now_s() - began_s


async def verify_after_boot(writers):
    cluster = writers.cluster
    for host in cluster.world.hosts:
        cluster.power_on(host)
    await asyncio.sleep(20)
    for name in writers.names:
        await cluster.until("redundant", 300, lambda name=name: cluster.redundant(name))
        await cluster.checker.read_all(cluster.attached_on(name), name)


async def add_remote(writers, kind="two", **fields):
    """Returns a new volume, its head, and the hosts of its legs, which exclude the head."""
    name = await writers.add(kind, **fields)
    stores = writers.hosts_of(name)
    head = min(set(HOSTS) - set(stores))
    await writers.cluster.do(requests.DetachVolume(volume=name))
    await writers.cluster.attach(name, head)
    return name, head, stores


ORDERS = [("123", 0), *product(map("".join, permutations("123")), (1, 7, 40))]
DURATIONS = [*map("-".join, permutations(("0", "20", "100"))), "0-0-0", "60-60-60", "0-400-0"]


@pytest.mark.default_cases("0-20-100-123-0")
@pytest.mark.parametrize(("order", "apart_s"), ORDERS)
@pytest.mark.parametrize("durations", DURATIONS)
def test_no_write_fails_in_any_order(order, apart_s, durations):
    async def body(writers, cluster):
        names = {}
        for host, kinds in zip(HOSTS, (["raid5"], ["thin", "mirror"], ["cached"]), strict=True):
            writers.head = host
            names[host] = [await writers.add(kind) for kind in kinds]
        remote, head, _ = await add_remote(writers)
        names[head].append(remote)
        stops_s, began_s = [*map(int, durations.split("-"))], cluster.world.now_s()
        shutdowns = (
            power_off(cluster, h, names[h], after_s=order.index(h[1]) * apart_s, stop_s=stop_s)
            for h, stop_s in zip(HOSTS, stops_s, strict=True)
        )
        await asyncio.gather(*shutdowns)
        assert cluster.world.now_s() - began_s < 2 * apart_s + max(stops_s) + 30
        await verify_after_boot(writers)

    on_three(body, [], "n1", compared=False)


@pytest.mark.parametrize("kind", long_except(KINDS, "raid5"))
def test_separate_storage_hosts_wait_and_need_no_resync(kind):
    async def body(writers):
        others = (power_off(writers.cluster, host) for host in SHAPE if host != "h1")
        head = power_off(writers.cluster, "h1", writers.names, stop_s=40)
        assert max(await asyncio.gather(head, *others)) < 55
        await verify_after_boot(writers)
        assert not await writers.lost_legs()

    measure(body, [kind])


@pytest.mark.parametrize("after_s", long_except([0, 3, 6, 30], 0, 3))
def test_the_user_of_a_shared_volume_outlasts_its_head(after_s):
    async def body(writers, cluster):
        await cluster.do(requests.AttachVolume(volume="shared-0", head="n3", also=True))
        await asyncio.gather(
            power_off(cluster, "n2"),
            power_off(cluster, "n1", after_s=after_s),
            power_off(cluster, "n3", writers.names, after_s=after_s, stop_s=50),
        )
        await verify_after_boot(writers)

    on_three(body, ["shared"], "n2")


@pytest.mark.parametrize("shape", long_except(["three", "two", "separate"], "three"))
def test_a_pool_grows_while_all_hosts_shut_down(shape):
    async def body(writers, *_):
        cluster, head = writers.cluster, writers.head
        name = await writers.add("thin", size_bytes=256 * MIB)
        await asyncio.sleep(10)
        before = len(cluster.state_of(name).segments)
        others = (power_off(cluster, host) for host in cluster.world.hosts if host != head)
        await asyncio.gather(power_off(cluster, head, [name], stop_s=40, grains=100), *others)
        await verify_after_boot(writers)
        assert len(cluster.state_of(name).segments) > before

    if shape == "three":
        on_three(body, [], "n1", compared=False)
    elif shape == "two":
        measure(body, [], shape=all_roles(2, disks=1), head="n2")
    else:
        measure(body, [])


@pytest.mark.parametrize("kind", long_except(["thin", "shared"], "shared"))
def test_separate_hosts_wait_for_a_user_that_is_signalled_later(kind):
    async def body(writers):
        cluster, name = writers.cluster, await writers.add(kind, size_bytes=256 * MIB)
        user = "h2" if kind == "shared" else "h1"
        if kind == "shared":
            await cluster.do(requests.AttachVolume(volume=name, head=user, also=True))
        others = (power_off(cluster, host) for host in SHAPE if host != user)
        late = power_off(cluster, user, [name], after_s=3, stop_s=30, grains=80)
        await asyncio.gather(late, *others)

    measure(body, [], compared=False)


def test_a_head_that_answers_slowly_is_waited_for():
    async def body(writers, cluster):
        name, head, stores = await add_remote(writers)
        cluster.world.plan = slow = SlowStep(head, "peers.handle:check_reliance")
        others = (power_off(cluster, host) for host in stores)
        await asyncio.gather(power_off(cluster, head, [name], stop_s=60), *others)
        assert slow.hits

    on_three(body, [], "n1")


def test_a_pool_that_cannot_grow_does_not_block_the_shutdown():
    async def body(writers):
        cluster, name = writers.cluster, await writers.add("thin", size_bytes=256 * MIB)
        cluster.world.power_cut("m")
        begin_shutdown(cluster, "h1")
        grain, began_s = 0, cluster.world.now_s()
        async with asyncio.timeout(3 * BLOCKED_S):
            while await cluster.checker.write("h1", name, grain):
                grain += 1
        assert cluster.world.now_s() - began_s > 2 * BLOCKED_S

    measure(body, [])


def test_a_guest_migrates_from_a_host_that_is_shutting_down():
    async def body(writers, cluster):
        begin_shutdown(cluster, "n2")
        await asyncio.sleep(5)
        await cluster.do(requests.AttachVolume(volume="shared-0", head="n3", also=True))
        await writers.start(head="n3")
        await cluster.do(requests.DetachVolume(volume="shared-0", head="n2"))
        await shut_down(cluster, ["n2"])
        assert is_on(cluster, "shared-0", "n3")
        assert writers.longest_s() < PROMPT_S

    on_three(body, ["shared"], "n2")


# --- limits and false alarms ----------------------------------------------------------------


@pytest.mark.parametrize("heads", long_except(["current", "older", "down"], "current"))
def test_a_single_reboot_does_not_wait_for_open_volumes(heads):
    async def refuse(_host):
        raise InvalidError("unknown method")

    async def body(writers, cluster):
        for name in writers.names:
            device(cluster, "n2", name).open("a program")
        if heads == "older":
            cluster.members["n2"].departure.answer = refuse
        elif heads == "down":
            cluster.world.power_cut("n2")
            await asyncio.sleep(20)
        assert await power_off(cluster, "n3", reboots=True) < PROMPT_S + (
            10 if heads == "down" else 0
        )

    on_three(body, list(KINDS), "n2")


def test_a_volume_that_was_mounted_by_hand_moves_cleanly():
    async def body(writers, cluster):
        await set_standby(writers, "n3")
        cluster.world.hosts["n2"].mount("two-0")
        assert await power_off(cluster, "n2", reboots=True) < 2 * PROMPT_S
        assert is_on(cluster, "two-0", "n3")

    on_three(body, ["two"], "n2")


@pytest.mark.parametrize(
    ("case", "limit_s"),
    long_except(
        [
            ("idle", 0),
            ("only-copy", ONLY_COPY_S),
            ("running", RUNNING_HEAD_S),
            ("closing", CLOSING_HEAD_S),
        ],
        ("only-copy", ONLY_COPY_S),
    ),
)
def test_the_host_of_a_last_leg_leaves_at_its_limit(case, limit_s):
    async def body(writers, cluster):
        name, head, stores = await add_remote(writers, copies=1 if case == "only-copy" else 2)
        if case != "idle":
            device(cluster, head, name).open("a program")
        await shut_down(cluster, stores[1:])
        if case == "closing":
            begin_shutdown(cluster, head)
        took_s = await power_off(cluster, stores[0], reboots=True)
        assert limit_s < took_s < limit_s + 2 * PROMPT_S

    on_three(body, [], "n1", compared=False)


@pytest.mark.parametrize("outage_s", long_except([3, math.inf], 3))
def test_only_a_long_silence_of_the_head_ends_the_wait(outage_s):
    async def body(writers, cluster):
        name, head, stores = await add_remote(writers)
        device(cluster, head, name).open("a program")
        begin_shutdown(cluster, head)
        waiting = [cluster.spawn(power_off(cluster, host)) for host in stores]
        await asyncio.sleep(15)
        cluster.world.partition(head)
        await asyncio.sleep(min(outage_s, 40))
        cluster.world.heal()
        await asyncio.sleep(30)
        assert [each.done() for each in waiting] == [outage_s == math.inf] * 2

    on_three(body, [], "n1")


def test_a_reboot_waits_for_a_slow_heads_pass(monkeypatch):
    async def body(writers):
        await writers.start(pause_s=0.2)
        charge_passes(monkeypatch, "h1", 1200 / len(writers.names))  # 3 s
        await shut_down(writers.cluster, ["s1"], reboots=True)
        await asyncio.sleep(15)
        assert await writers.lost_legs()
        assert writers.longest_s() < 0.1

    measure(body, ["two", "two", "three", "raid5"])


@pytest.mark.parametrize("host", long_except(["n1", "n2"], "n1"))
@pytest.mark.parametrize("is_closing", [False, True])
def test_a_cancelled_shutdown_ends_its_maintenance(host, is_closing):
    """n1 is the only manager, so nobody sees it go offline."""

    async def body(writers):
        cluster = writers.cluster
        await writers.start()
        await cluster.do(requests.CreateVolume(name="own", size_bytes=8 * MIB))
        await cluster.attach("own", host)
        cluster.world.hosts[host].mount("own")
        kernel_of(cluster, host).stopping_units = 1
        begin_shutdown(cluster, host)
        if is_closing:
            cluster.world.daemons[host].door.spawn(cluster.members[host].departure.finish())
        await cluster.until("its leg is dropped", 10, writers.lost_legs)
        kernel_of(cluster, host).is_shutting_down = False
        await asyncio.sleep(REPEAT_S * (0.8 if is_closing else 2))
        assert device(cluster, host, "own").users
        assert cluster.state().node(host).maintenance is None
        await writers.verify()

    measure(body, ["two"], shape=all_roles(2, disks=1), head="n2" if host == "n1" else "n1")
