"""The hosts that a recovery has missed have continued with epochs and exports of their own."""

import asyncio
import contextlib

import pytest

from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import HOSTS, power_cut, preview, read, rejoined, write
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.recovery import RECORDED_S
from tests.sim.shapes import simulated
from vastskyd.manager.state.context import DEAD_S
from vastskyd.model.api import requests
from vastskyd.model.errors import RefusedError
from vastskyd.simulator.kernel.blocks import PowerLostError

FIRST, THEIRS, OURS = 1, 2, 3
LONG_S = 3600.0


async def run(site, command):
    result = await site.run(site.manager, command)
    assert not result.code, result.output
    return result.output


async def create(site, hosts, options):
    """Creates the volume v with a leg on each of these hosts."""
    await settle_on(site, *HOSTS)
    for disk in [each for each in site.state().disks.values() if each.node in hosts]:
        await site.ask(requests.SetDiskClass(disk=disk.id, disk_class="chosen"))
    await run(site, f"volume create v 8M --copies {len(hosts)} --class chosen {options}")
    await write(site, site.attached_on("v"), FIRST)
    await asyncio.sleep(RECORDED_S)


async def fail_over(site, head, *cut_off):
    site.world.partition(*cut_off)
    await site.until("v fails over", 120, lambda: site.attached_on("v") == head)
    await write(site, head, THEIRS)


async def recover(site, host):
    await asyncio.sleep(2 * DEAD_S)
    await preview(site, host)
    await run(site, "cluster recover --again --allow-missing")


async def found_again(site, host, *others):
    site.manager = host
    await run(site, "cluster init --from-disks")
    await join(site, *others)
    await run(site, "cluster recover --allow-missing")


async def join(site, *hosts):
    for host in hosts:
        token = (await run(site, "cluster token")).split()[-1]
        site.world.spawn(site.run(host, f"join {token} --replace"))


async def release(site, head, blocked):
    """The leg that is still unseen may have been enough for a failover."""
    force = f"volume attach v {head} --force"

    async def is_advised():
        return force in (await site.volume("v")).message

    await site.until("only --force is left to do", 60, is_advised)
    assert "continues on" in await run(site, force)
    await site.until("the write completes", 60, blocked.done)


async def move_at_once(site, head):
    """The head has no time to remove the devices of its last attachment."""
    async with asyncio.timeout(120):
        while True:
            with contextlib.suppress(RefusedError):
                return await site.ask(requests.MoveVolume(volume="v", head=head))
            await asyncio.sleep(0.005)


@pytest.mark.parametrize("head", ["n2", "n4"], ids=["with a leg", "without a leg"])
@simulated(lambda: Site(1, hosts=4))
async def test_a_move_to_a_returning_head_does_not_reuse_its_epoch(site, head):
    await create(site, ("n1", "n2"), f"--attach n1 --standby {head}")
    await run(site, "disk retire n4:/dev/disk/by-id/n4-0")  # it would get the replacement leg
    await fail_over(site, head, "n1")
    used = site.state_of("v").epoch
    site.world.hosts[head].mount("v")
    await recover(site, "n1")
    await run(site, "volume attach v n1 --force")
    await write(site, "n1", OURS)
    power_cut(site, *{"n2", "n3", "n4"} - {head})
    site.world.heal()
    await move_at_once(site, head)
    await site.until("v has moved", 60, lambda: site.attached_on("v") == head)
    assert site.state_of("v").epoch > used
    assert await read(site, head) == {OURS}


@pytest.mark.default_cases("False")
@pytest.mark.parametrize("founds", [False, True])
@simulated(lambda: Site(1, hosts=6))
async def test_a_volume_does_not_leave_one_unseen_leg_for_another(site, founds):
    """n5 has missed the failover to the leg on n1, and still exports its own to the former head."""

    async def write_or_be_fenced():
        with contextlib.suppress(PowerLostError):
            await site.world.hosts["n4"].write("v", 0, OURS)
            acknowledged.add(OURS)

    acknowledged = {THEIRS}
    await create(site, ("n1", "n5", "n6"), "--attach n4 --standby n1")
    power_cut(site, "n6")
    await write(site, "n4", FIRST)
    await asyncio.sleep(RECORDED_S)
    await fail_over(site, "n1", "n4", "n5")
    site.world.kill_daemon("n5", down_s=LONG_S)
    power_cut(site, "n1", "n2", *["n3"] * founds)
    site.world.heal()
    site.boot("n6")
    await (found_again(site, "n4", "n6") if founds else recover(site, "n3"))
    site.world.spawn(write_or_be_fenced())
    await asyncio.sleep(40)
    site.world.start_again("n5")
    if founds:
        site.reinstall("n1")
        await join(site, "n1", "n5")
    else:
        site.boot("n1")
        site.boot("n2")
    await rejoined(site, "n1")
    await site.until("v is redundant", 120, site.redundant)
    assert await read(site, "n4") == acknowledged == {THEIRS}


@simulated(lambda: Site(1, hosts=5))
async def test_blocked_writes_name_the_unseen_host_that_can_release_them(site):
    """n4 is lost, and the export of n5 has all the data."""
    await create(site, ("n2", "n4", "n5"), "--attach n3")
    for host in ("n4", "n5"):
        site.world.kill_daemon(host, down_s=LONG_S)
    await asyncio.sleep(2 * DEAD_S)
    await run(site, "cluster recover --again --allow-missing")
    await asyncio.sleep(2 * DEAD_S)
    power_cut(site, "n2")
    await write(site, "n3", FIRST)
    power_cut(site, "n4")
    blocked = site.world.spawn(site.world.hosts["n3"].write("v", 0, OURS))
    await asyncio.sleep(60)
    assert not blocked.done()
    assert "let n5 rejoin" in (await site.volume("v")).message
    refusal = (await site.run(site.manager, "node remove n4")).output
    assert "let n5 rejoin" in refusal
    assert "volume delete" not in refusal
    disk = next(each.id for each in site.state().disks.values() if each.node == "n4")
    assert "being rebuilt" not in (await site.run(site.manager, f"disk fail {disk}")).output
    assert "let n5 rejoin" in (await site.run(site.manager, f"disk retire {disk}")).output
    site.world.start_again("n5")
    await release(site, "n3", blocked)
    assert await read(site, "n3") == {OURS}


@simulated(lambda: Site(1, hosts=7))
async def test_the_advice_for_blocked_writes_holds_in_a_cluster_from_disks(site):
    """vastskyd runs on n5, but in the former cluster."""
    await create(site, ("n5", "n6", "n7"), "--attach n4")
    power_cut(site, *HOSTS)
    await asyncio.sleep(60)
    await found_again(site, "n4", "n7")
    await asyncio.sleep(60)
    power_cut(site, "n7")
    await write(site, "n4", FIRST)
    power_cut(site, "n6")
    blocked = site.world.spawn(site.world.hosts["n4"].write("v", 0, OURS))
    await asyncio.sleep(60)
    assert not blocked.done()
    status = " ".join((await site.run(site.manager, "status")).output.split())
    assert "let n5 rejoin" in status
    assert "join TOKEN --replace" in status
    await join(site, "n5")
    await release(site, "n4", blocked)


@simulated(lambda: Site(1, hosts=4))
async def test_a_volume_leaves_a_found_leg_for_an_unseen_one(site):
    """No other head can have continued on the leg that was found."""
    await create(site, ("n2", "n4"), "--attach n3")
    site.world.kill_daemon("n4", down_s=LONG_S)
    await asyncio.sleep(2 * DEAD_S)
    await run(site, "cluster recover --again --allow-missing")
    await asyncio.sleep(2 * DEAD_S)
    power_cut(site, "n2")
    await write(site, "n3", OURS)
    site.boot("n2")
    site.world.start_again("n4")
    await rejoined(site, "n4")
    await site.until("v is redundant", 120, site.redundant)
    assert await read(site, "n3") == {OURS}


@simulated(lambda: Site(1, hosts=4))
async def test_a_leg_that_cannot_enter_the_set_gives_no_redundancy(site):
    """A disk of the set must record it first."""
    await create(site, ("n2", "n4"), "--attach n3")
    power_cut(site, "n2")
    await write(site, "n3", OURS)
    site.world.kill_daemon("n4", down_s=LONG_S)
    site.boot("n2")

    async def is_joining():
        return "joining" in await run(site, "volume show v")

    await site.until("the leg is resynchronized", 60, is_joining)
    await asyncio.sleep(2 * DEAD_S)
    cause = "waiting for n4, which is unreachable"
    status = (await site.run("n3", "status")).output
    assert "0 of 1 healthy" in status
    assert f"the leg on n2:/dev/disk/by-id/n2-0 does not count yet: {cause}" in status
    assert cause in await run(site, "job list")
    site.world.start_again("n4")
    await site.until("v is redundant", 60, site.redundant)
