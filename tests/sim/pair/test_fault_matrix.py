"""In each condition of a pair and after each fault, fence devices delay no service by more than a
confirmed fence takes. Nobody runs a command."""

import asyncio
import math
from itertools import pairwise

import pytest

from tests.sim.pair.site import NETWORK, OTHER, PairSite, paired
from vastskyd.simulator import loop

WATCH_S = 70.0
# From the fault to the confirmation, with a device that takes 2 s.
FENCE_S = {"crash": 14, "panic": 14, "cut cable": 14, "outage": 14, "hang": 30}
_TOLERANCE_S = 2.0


async def healthy(site, host):
    pass


async def failed_disk(site, host):
    await site.fail_disk(host)
    for name in ("a", "b"):
        await site.run(site.manager, f"volume move {name} {OTHER[host]}")


async def maintenance(site, host):
    await site.ctl(f"node maintain {host}")


CONDITIONS = {"healthy": (healthy, "manager")} | {
    f"{each.__name__} of {role}": (each, role)
    for each in (failed_disk, maintenance)
    for role in ("manager", "standby")
}
FAULTS = [
    *(f"{kind} of {role}" for kind in ("crash", "panic", "hang", "kill", "stop")
      for role in ("manager", "standby")),
    "cut cable", "outage", "switch reboot",
]  # fmt: skip


async def strike(site, fault):
    kind, _, role = fault.partition(" of ")
    host = getattr(site, role or "standby")
    match kind:
        case "crash":
            site.world.power_cut(host)
        case "panic":
            site.world.freeze(host)
        case "hang":
            site.spawn(site.hang(host))
        case "kill":
            site.world.kill_daemon(host)
        case "stop":
            await site.stop_daemon(host, down_s=50)
        case "cut cable":
            site.world.partition(host)
        case "outage":
            await site.outage(10)


async def watch(site, volume):
    """Writes twice a second on each head. Returns the longest time without an acknowledgement."""
    times_s, programs = [site.world.now_s()], {}

    async def write(head):
        if await site.write_once(head, volume):
            times_s.append(site.world.now_s())

    while site.world.now_s() < times_s[0] + WATCH_S:
        for head in site.ledger.heads_of(volume):
            if head not in programs or programs[head].done():
                programs[head] = site.spawn(write(head))
        await asyncio.sleep(0.5)
    is_down = site.world.now_s() - times_s[-1] > 5
    return math.inf if is_down else max(b - a for a, b in pairwise(times_s))


def pause_s(condition, fault, *, fenced):
    """Returns the longest pause of a service, or infinity if one stays down, and the fences."""

    async def main():
        site = PairSite()
        site.world.slow_commits = 0
        await site.set_up(fenced=fenced)
        prepare, role = CONDITIONS[condition]
        await prepare(site, getattr(site, role))
        await asyncio.sleep(10)
        if fault == "switch reboot":  # no client is served until it ends
            await site.outage(20, with_devices=True)
        else:
            site.spawn(strike(site, fault))
        longest_s = max(await asyncio.gather(*(watch(site, name) for name in ("a", "b"))))
        site.world.check()
        return longest_s, site.devices.fences

    return loop.run(main())


@pytest.mark.default_cases(
    "healthy-hang of manager",
    "failed_disk of manager-cut cable",
    "maintenance of standby-crash of manager",
)
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("condition", CONDITIONS)
def test_services_return_no_later_with_fence_devices(condition, fault):
    without_s, _ = pause_s(condition, fault, fenced=False)
    with_s, fences = pause_s(condition, fault, fenced=True)
    print(f"{condition}, {fault}: {without_s:.1f} s without, {with_s:.1f} s with, {fences}")
    kind, _, victim = fault.partition(" of ")
    allowed_s = FENCE_S.get(kind, 0) if fences else 0
    assert with_s <= without_s + allowed_s + _TOLERANCE_S
    has_data = not condition.startswith("failed_disk") or condition.endswith(victim)
    assert not has_data or with_s < FENCE_S.get(kind, 0) + 8
    assert len(fences) <= (kind in FENCE_S)


@pytest.mark.default_cases("standby")
@pytest.mark.parametrize("role", ["manager", "standby"])
@paired(fenced=True)
async def test_a_hung_host_loses_its_floating_address(site, role):
    host = getattr(site, role)
    site.spawn(site.hang(host))
    await site.write_on(OTHER[host], "a", "b", within_s=36)
    assert site.devices.fences == [host]


@paired(fenced=True)
async def test_a_manager_whose_commit_hangs_reports_that_to_its_watchdog(site, monkeypatch):
    pair, ended = site.members["n2"].pair, asyncio.Event()
    store = site.members["n2"].pair.active._replication._store
    commit = store.commit_in_thread

    async def hang(*changes):
        await ended.wait()
        await commit(*changes)

    monkeypatch.setattr(store, "commit_in_thread", hang)
    site.spawn(site.run("n2", "volume set a --label hung"))
    await asyncio.sleep(40)
    assert not pair.stuck()
    await site.until("the hang is reported", 10, pair.stuck)
    ended.set()
    await site.until("the report ends", 5, lambda: not pair.stuck())


def test_an_address_that_only_the_manager_can_serve_prevents_no_takeover():
    async def main():
        site = PairSite()
        await site.set_up(fenced=True, volumes=False)
        site.world.hosts["n2"].kernel.networks = (NETWORK, "198.51.100.0/24")
        await asyncio.sleep(40)
        for command in (
            "volume create a 16M --standby n1 --standby n2 --attach n2",
            "volume create scratch 16M --attach n2",
            "volume serve scratch --mount --mkfs --address 198.51.100.7/24",
        ):
            await site.ctl(command)
        assert (await site.shown_status()).automatic_takeover
        site.world.freeze("n2")
        assert await site.write_on("n1", "a") < 18

    loop.run(main())


@pytest.mark.parametrize("fault", ["off", "full disk", "no data"])
def test_status_promises_no_takeover_that_cannot_happen(fault):
    async def main():
        site = PairSite()
        await site.set_up(fenced=True)
        assert "a takeover is automatic" in await site.ctl("status")
        if fault == "off":
            site.devices.switch_on = lambda _: None
            site.world.power_cut("n1")
        elif fault == "full disk":
            site.world.full_stores["n1"] = None
        else:
            await site.fail_disk("n1")
        await site.ctl("volume set a --label changed")
        await asyncio.sleep(15)
        assert "a takeover needs a command" in (await site.run("n2", "status")).output

    loop.run(main())
