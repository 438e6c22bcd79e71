"""However the signals of a UPS fall within five seconds, each volume is stopped with all legs."""

import asyncio
import random

import pytest

from tests.sim.fixtures.hosts import begin_shutdown, shut_down
from tests.sim.fixtures.pauses import measure
from tests.sim.fixtures.reboots import HOSTS, device, on_three
from tests.sim.fixtures.ups import add_volumes, start_without, verify_with
from tests.sim.served import kernel_of, mounted, until_state
from tests.tiers import long_except
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import LegState
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import ANY_HEAD
from vastskyd.model.state.reliance import JOINT_STOP_S, RESYNC_S
from vastskyd.simulator.faults import Fault, FaultKind, NoFaults

SPREAD_S = 5.0
LEAVE_S = 20.0


class Delays:
    """Delays each call by what `delay_s` returns for its point."""

    def __init__(self, delay_s):
        self._delay_s = delay_s

    def at(self, host, point, now_s):
        delay_s = 0 if point.endswith(".done") else self._delay_s(point)
        return Fault(FaultKind.DELAY, delay_s) if delay_s else None


class Host:
    """Uses its volumes from now until `stop_s` after its signal, and writes to them last. With
    `has_units`, vastsky-attach@.service then detaches them."""

    def __init__(self, writers, name, signal_s, stop_s=0.0, *, has_units=False, reboots=False):
        self.cluster, self.name, self.reboots = writers.cluster, name, reboots
        self.signal_s, self.stop_s = signal_s, stop_s
        found = {volume: device(self.cluster, name, volume) for volume in writers.names}
        self.blocks = {volume: block for volume, block in found.items() if block}
        self.unit_volumes = list(self.blocks) if has_units else []
        for block in self.blocks.values():
            block.open("a program")

    async def shut_down(self):
        cluster, kernel = self.cluster, kernel_of(self.cluster, self.name)
        await asyncio.sleep(self.signal_s)
        kernel.stopping_units += 1
        cluster.members[self.name].departure.unit_volumes = self.unit_volumes
        begin_shutdown(cluster, self.name, reboots=self.reboots)
        await asyncio.sleep(self.stop_s)
        for volume, block in self.blocks.items():
            assert await cluster.checker.write(self.name, volume, 2)
            block.close("a program")
        await asyncio.wait_for(asyncio.gather(*map(self._leave, self.unit_volumes)), LEAVE_S)
        kernel.stopping_units -= 1
        await shut_down(cluster, [self.name], reboots=self.reboots)

    async def _leave(self, volume):
        """Like `volume leave`, it asks again after a change of leader."""
        while True:
            try:
                return await self.cluster.do(requests.DetachVolume(volume=volume))
            except VastskyError:
                await asyncio.sleep(0.5)


async def stop_all(writers, hosts, plan=None):
    """Returns the volumes that lack a leg in the manager's last records."""
    cluster, short = writers.cluster, set()
    cluster.world.plan = plan or NoFaults()
    limit_s = max(each.signal_s + each.stop_s for each in hosts) + JOINT_STOP_S
    shutdowns = asyncio.gather(*(each.shut_down() for each in hosts))
    async with asyncio.timeout(limit_s):
        while not shutdowns.done():
            if len(cluster.world.daemons) == len(HOSTS):
                short = set(filter(None, map(name_if_short, cluster.state().volumes.values())))
            await asyncio.wait([shutdowns], timeout=0.25)
    await shutdowns
    cluster.world.plan = NoFaults()
    return short


def name_if_short(volume):
    legs = (leg for segment in volume.segments for leg in segment.legs)
    return volume.name if any(leg.state is not LegState.IN_SYNC for leg in legs) else ""


async def restart(writers, late, hosts):
    """Attaches the units' volumes again, and expects all volumes to run without the late host."""
    cluster = writers.cluster
    detached = [volume for host in hosts for volume in host.unit_volumes]
    writers.names = [name for name in writers.names if name not in detached]
    assert await start_without(writers, late) == {}
    for name in detached:
        head = next(host for host in HOSTS if host != late)
        await cluster.attach(name, head)
        await cluster.checker.read_all(head, name)
    writers.names += detached
    await verify_with(writers, [late])


def simulate(body):
    on_three(body, [], "n1", compared=False)


@pytest.mark.default_cases("0.2-False", "0.2-True")
@pytest.mark.parametrize("reboots", [False, True])
@pytest.mark.parametrize("last_s", [0.2, 0.5, 1, 1.5])
def test_a_volume_that_moves_at_the_last_signal_keeps_its_legs(last_s, reboots):
    """A host that reboots has its legs dropped, and is still up only because of its program."""

    async def body(writers, cluster):
        await add_volumes(writers, "two", "two")
        hosts = [
            Host(writers, "n3", 0, 3.5 * reboots, reboots=reboots),
            Host(writers, "n2", 3, reboots=reboots),
            Host(writers, "n1", 3 + last_s, reboots=reboots),
        ]
        began_s = cluster.world.now_s()
        assert not await stop_all(writers, hosts, Delays(lambda point: point == "md.stop"))
        assert cluster.world.now_s() - began_s < RESYNC_S
        await restart(writers, "n2", hosts)

    simulate(body)


@pytest.mark.default_cases("n3-20")
@pytest.mark.parametrize("stop_s", [2, 6, 20])
@pytest.mark.parametrize("slow", ["n1", "n3"])
def test_a_host_that_holds_its_notice_back_counts_as_signalled(slow, stop_s):
    async def body(writers, cluster):
        await add_volumes(writers, "two", "two")
        hosts = [Host(writers, host, 0) for host in HOSTS if host != slow]
        hosts.append(Host(writers, slow, 0, stop_s, has_units=True))
        assert not await stop_all(writers, hosts)
        await restart(writers, slow, hosts)

    simulate(body)


@pytest.mark.parametrize("apart_s", long_except([0, 1, 2.5], 1))
def test_a_volume_that_is_detached_between_two_signals_keeps_its_legs(apart_s):
    async def body(writers, cluster):
        await add_volumes(writers, "two", "two", standby=False)
        hosts = [
            Host(writers, host, turn * apart_s, 0.5, has_units=True)
            for turn, host in enumerate(HOSTS)
        ]
        assert not await stop_all(writers, hosts)
        await restart(writers, "n2", hosts)

    simulate(body)


def test_volumes_without_a_head_leave_the_copy_budget_to_others():
    async def body(writers):
        def are_degraded():
            return all(len(cluster.state_of(n).segments[0].in_sync()) < 3 for n in writers.names)

        cluster = writers.cluster
        for writers.head in ["h1"] * 5 + ["h2"] * 2:
            assert await cluster.checker.write(writers.head, await writers.add("three"), 0)
        cluster.world.power_cut("s1")
        for name in writers.names:
            assert await cluster.checker.write(cluster.attached_on(name), name, 1)
        await cluster.until("the manager knows all dropped legs", 30, are_degraded)
        cluster.world.power_cut("h1")
        cluster.power_on("s1")
        for name in writers.names[5:]:
            await cluster.until("resynced", 60, lambda name=name: cluster.redundant(name))

    measure(body, [])


@pytest.mark.parametrize("seed", long_except(range(40), 0, 1, 2))
def test_random_signals_and_delays(seed):
    rng = random.Random(seed)
    middle_s = rng.uniform(0, SPREAD_S)
    last_s = min(SPREAD_S, middle_s + rng.uniform(0, rng.choice([0.5, SPREAD_S])))
    signals_s = rng.sample([0, middle_s, last_s], 3)
    stops_s = [rng.uniform(0, rng.choice([0.1, 2, 15])) for _ in HOSTS]
    mean_s = rng.choice([0.002, 0.02, 0.1])

    async def body(writers, cluster):
        await add_volumes(writers, "two", rng.choice(["two", "thin", "raid5"]), standby=False)
        for name in rng.sample(writers.names, rng.choice([0, 3, 6])):
            await cluster.ask(requests.SetStandby(volume=name, heads=(ANY_HEAD,)))
        await mounted(cluster, rng.choice(HOSTS), units=())
        hosts = [
            Host(writers, *each, has_units=rng.random() < 1 / 3)
            for each in zip(HOSTS, signals_s, stops_s, strict=True)
        ]
        assert not await stop_all(writers, hosts, Delays(lambda _: rng.expovariate(1 / mean_s)))
        await restart(writers, rng.choice(HOSTS), hosts)
        await until_state(cluster, "serving")
        await cluster.checker.read_all(cluster.attached_on("v"), "v")

    simulate(body)
