"""Two heads with the default settings, a standby manager, and a served volume on each."""

import asyncio
import contextlib
import math

import pytest

from tests.sim import runs
from tests.sim.certified import CertifiedCluster
from tests.sim.disaster import ledger, site
from tests.sim.moves import add_disk
from tests.sim.shapes import all_roles
from vastskyd.config.settings import Timeouts
from vastskyd.manager.state.cluster_state import Transaction, load, read
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import ExtentState
from vastskyd.model.cluster.pairs import FenceDevice
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.units import GIB
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator import loop
from vastskyd.simulator.loop import Signal, SimClock

NETWORK = "192.0.2.0/24"
OTHER = {"n1": "n2", "n2": "n1"}
BOOT_S = 20.0
# Longer than every hold, window and fence.
LONG_S = 90.0


def device_of(host, agent="fence_ipmilan"):
    return FenceDevice(agent=agent, options={"plug": host, "password": "secret-of-the-device"})


class PairSite(site.Site):
    """n1 is the first manager, and `manager` the present one. `stores` adds storage hosts. A story
    that ends the pair for good clears `is_paired`, and adds lost hosts to `destroyed`."""

    def __init__(self, seed=1, *, stores=0):
        shape = all_roles(2, disks=1) | {f"s{n + 1}": ((Role.STORAGE,), 1) for n in range(stores)}
        tuning = Tuning(Timeouts().leg_timeout_s, 600.0)
        CertifiedCluster.__init__(
            self, seed, shape, policy=Policy(), tuning=tuning, disk_bytes=GIB // 2,
            auto_managers=True,
        )  # fmt: skip
        records = Transaction(load(self.records.load()))
        for node in list(records.nodes.values()):
            records.update(node, key=f"key 0 of {node.id}")
        self.records.commit(records.puts(), records.deletes())
        self.destroyed, self.changed_s, self._restarted_s = set(), 0.0, 0.0
        self.recovering, self._clock = Signal(), SimClock(self.world.rng("idempotency keys"))
        self.ledger = ledger.Ledger(self.world, ("a", "b"), ())
        self.is_paired, self.last_status = True, None
        self.devices = self.world.fence_devices
        self.devices.switch_on = lambda host: self.world.spawn(self._boot_later(host))
        for name in OTHER:
            self.world.hosts[name].kernel.networks = (NETWORK,)

    @property
    def standby(self):
        return OTHER[self.manager]

    @property
    def records(self):
        """A former manager that is lost keeps its database, also after the end of the pair."""
        own = self.world.stores[self.manager]
        return own if own.records else super().records

    def boot(self, host):
        if not self.world.hosts[host].powered:
            super().boot(host)
            self.world.hosts[host].kernel.networks = (NETWORK,)

    async def _boot_later(self, host):
        await asyncio.sleep(BOOT_S)
        self.boot(host)

    async def set_up(self, *, fenced=False, volumes=True):
        """With `fenced`, the tests of the devices leave n2 as the manager."""
        await self.enrol_all()
        await self.answer("n1", requests.SetStandbyManager(node="n2"))
        await self.await_health()
        for host in ("n2", "n1") if fenced else ():
            await self.answer("n1", requests.SetFenceDevices(node=host, devices=(device_of(host),)))
        for host in ("n2", "n1") if fenced else ():
            await self.answer(OTHER[host], requests.FenceNode(node=host))
            await self.until(f"{host} is back", 120, self.is_synchronized)
        self.devices.fences.clear()
        if volumes:
            await self.add_service("a", self.manager, 10)
            await self.add_service("b", self.standby, 11, "--thin")
        await self.await_health()

    async def add_service(self, name, head, number, options=""):
        for command in (
            f"volume create {name} 16M --standby n1 --standby n2 --attach {head} {options}",
            f"volume serve {name} --mount --mkfs --address 192.0.2.{number}/24",
        ):
            result = await self.run(head, command)
            assert not result.code, result.output

    async def shown_status(self):
        """Returns the status on the manager, or None if it does not answer."""
        with contextlib.suppress(VastskyError):
            return await self.answer(self.manager, requests.ShowStatus())
        return None

    async def is_synchronized(self):
        status = await self.shown_status()
        return status is not None and status.standby_copy == "synchronized"

    async def await_health(self, within_s=300):
        async def is_healthy():
            self.last_status = status = await self.shown_status()
            is_whole = status and status.nodes_online == len(self.world.hosts) - len(self.destroyed)
            copy = "synchronized" if self.is_paired else ""
            is_whole = is_whole and self._are_legs_in_sync()
            return is_whole and not status.problems and status.standby_copy == copy

        try:
            await self.until("the pair is healthy", within_s, is_healthy)
        except AssertionError as error:
            raise AssertionError(f"not healthy: {self.last_status}") from error

    def _are_legs_in_sync(self):
        """A commit reaches the standby manager's copy a moment after the manager's database."""
        state = self.state()
        volumes = [*state.volumes.values()]
        if standby := state.the_cluster().standby_manager:
            volumes += read(self.world.pair_disks[standby].copy.rows("volumes")).volumes.values()
        segments = (each for volume in volumes for each in volume.segments)
        return all(len(each.in_sync()) == len(each.legs) for each in segments)

    async def ctl(self, command, host=""):
        result = await self.run(host or self.manager, command)
        assert not result.code, result.output
        return result.output

    async def refusal(self, host, request, kind=ConflictError):
        """Returns the message and the hint."""
        with pytest.raises(kind) as raised:
            await self.answer(host, request)
        return f"{raised.value.message}; {raised.value.hint}"

    async def await_problem(self, kind, within_s=120):
        async def find():
            self.last_status = status = await self.shown_status()
            return [each for each in status.worst_problems if each.kind == kind] if status else []

        try:
            await self.until(f"status reports {kind}", within_s, find)
        except AssertionError as error:
            raise AssertionError(f"no problem {kind}: {self.last_status}") from error
        return next(each for each in self.last_status.worst_problems if each.kind == kind)

    async def reboot(self, host):
        """Resets the host, and waits until its daemon runs."""
        self.world.power_cut(host)
        await asyncio.sleep(5)
        self.boot(host)
        await asyncio.sleep(1)

    async def stop_daemon(self, host, down_s=0.0):
        """Stops vastskyd cleanly, as `systemctl restart` and an upgrade do."""
        if (daemon := self.world.daemons.get(host)) and (pair := self.members[host].pair):
            await asyncio.wait([daemon.door.spawn(pair.prepare_stop())])
        self.world.kill_daemon(host, down_s)

    async def hang(self, host, for_s=math.inf):
        """Hangs the host's disks and its vastskyd, but not its kernel, until it is reset."""
        machine, end_s = self.world.hosts[host], self.world.now_s() + for_s
        kernel = machine.kernel
        self.world.kill_daemon(host, down_s=1e6)
        for each in machine.media:
            each.slow_s = min(for_s, 1e5)
        while self.world.now_s() < end_s:
            if not (machine.powered and machine.kernel is kernel):
                break
            await asyncio.sleep(0.5)
        for each in machine.media:
            each.slow_s = 0.0
        self.world.start_again(host)

    async def fail_disk(self, host):
        """Returns the disk's ID once no volume relies on it."""
        (disk,) = self.state().disks_of(host)
        self.world.hosts[host].media[0].failed = True

        def is_noted():
            records = self.state()
            legs = (
                leg for v in records.volumes.values() for s in v.segments for leg in s.in_sync()
            )
            return all(records.disk_of(leg).id != disk.id for leg in legs)

        for name in self.ledger.volumes:
            await self.write_on(self.attached_on(name), name)
        await self.until("the legs have left their sets", 120, is_noted)
        return disk.id

    async def replace_disk(self, host, disk):
        await add_disk(self, host)
        await self.until("its legs are rebuilt", 300, lambda: not self._has_needed_legs(disk))
        await self.ctl(f"disk retire {disk} --no-wait")

    def _has_needed_legs(self, disk):
        extents = self.state().extents_on(disk)
        return any(each.kept_at or each.state is not ExtentState.RELEASED for each in extents)

    async def outage(self, duration_s, *, with_devices=False):
        """Interrupts the network between the hosts, which keep their carrier."""
        self.devices.dead.update(OTHER if with_devices else ())
        self.world.partition(self.standby)
        await asyncio.sleep(duration_s)
        self.devices.dead.clear()
        self.world.heal()

    async def take_over(self, host, *, force=False):
        """Like the real command, it returns when the host leads."""
        taken = await self.answer(host, requests.TakeOver(force=force))
        await self.until(f"{host} leads", 30, lambda: self.leads(host))
        return taken

    async def crash_and_take_over(self):
        """Moves the manager to its standby, and waits until the former manager has returned."""
        former, standby = self.manager, self.state().the_cluster().standby_manager
        self.world.power_cut(former)
        assert not (await self.take_over(standby)).risks
        await self.write_on(standby, "a", "b")
        self.boot(former)
        await self.await_health()

    async def leads(self, host):
        with contextlib.suppress(VastskyError):
            return (await self.answer(host, requests.ShowStatus())).manager == host
        return False

    async def stays_passive(self, host, for_s=LONG_S):
        """Checks that the host neither leads nor acknowledges a write."""
        before = len(self.ledger.writes)
        for volume in self.ledger.volumes:
            self.world.spawn(self._write_until_acknowledged(host, volume, for_s))
        await asyncio.sleep(for_s)
        writes = list(self.ledger.writes.values())[before:]
        assert not [each for each in writes if each.is_acknowledged and each.head == host]
        assert not await self.leads(host)

    async def _write_until_acknowledged(self, host, volume, for_s):
        end_s = self.world.now_s() + for_s
        while self.world.now_s() < end_s:
            before = len(self.ledger.writes)
            if host in self.ledger.heads_of(volume):
                await self.ledger.write(host, volume, 0)
            recent = list(self.ledger.writes.values())[before:]
            if any(w.is_acknowledged and (w.head, w.volume) == (host, volume) for w in recent):
                return True
            await asyncio.sleep(0.1)
        return False

    async def write_once(self, host, volume):
        """Returns whether a write is acknowledged."""
        return await self._write_until_acknowledged(host, volume, 0.05)

    async def write_on(self, host, *volumes, within_s=60):
        """Returns how long it takes until the host has acknowledged a write to each volume."""
        began_s = self.world.now_s()
        writes = [
            self.world.spawn(self._write_until_acknowledged(host, volume, math.inf))
            for volume in volumes
        ]
        _, pending = await asyncio.wait(writes, timeout=within_s)
        for each in pending:
            each.cancel()
        assert not pending, f"{host} does not write to {volumes}: {await self.shown_status()}"
        return self.world.now_s() - began_s

    async def longest_pause_s(self, event):
        """Writes to both volumes, wherever they are, until 20 s after the event. Returns the
        longest time without an acknowledgement."""

        async def watch(volume):
            longest_s, last_s = 0.0, self.world.now_s()
            while not ending.done():
                for head in self.ledger.heads_of(volume):
                    if await self._write_until_acknowledged(head, volume, 0.05):
                        longest_s = max(longest_s, self.world.now_s() - last_s)
                        last_s = self.world.now_s()
                await asyncio.sleep(0.1)
            return max(longest_s, self.world.now_s() - last_s)

        async def happen():
            await event
            await asyncio.sleep(20)

        ending = self.world.spawn(happen())
        *pauses_s, _ = await asyncio.gather(*map(watch, self.ledger.volumes), ending)
        return max(pauses_s)

    async def check_writes(self):
        for volume in self.ledger.volumes:
            await self.ledger.check(volume, self.ledger.heads_of(volume)[0])
        self.world.check()

    def event_kinds(self):
        return [each.kind for each in self.state().events.values()]

    async def second_volume(self, name):
        """Waits until `status` reports the volume's split brain. Returns the other history's name,
        and the writes that it has."""
        await self.await_problem("split-brain")
        first = self.state_of(name)
        (other,) = (v.name for v in self.state().volumes.values() if v.split_from == first.id)
        assert any(other in each for each in (await self.shown_status()).problems)
        await self.ctl(f"volume attach {other} {self.manager}")
        tag = await self.world.hosts[self.manager].read(other, 0)
        assert await self.ledger.inspect(other, self.manager)
        await self.ctl(f"volume detach {other}")
        return other, self.ledger.writes[tag]

    def last_write(self, host, volume):
        writes = (w for w in reversed(self.ledger.writes.values()) if w.is_acknowledged)
        return next(each for each in writes if (each.head, each.volume) == (host, volume))


def scenario(story, *, stores=0, unexpected=("split-brain", "leg-replaced"), **options):
    """Runs the story on a pair with data, which must then become healthy and have every write."""

    async def main():
        site = PairSite(stores=stores)
        site.world.slow_commits = 0  # they would add to the measured pauses at random
        await site.set_up(**options)
        await site.write_on(site.manager, "a")
        await site.write_on(site.standby, "b")
        await story(site)
        await site.await_health()
        await site.check_writes()
        assert not set(unexpected) & set(site.event_kinds())

    loop.run(main(), limit_s=4 * 3600)


paired = runs.decorator(scenario)
