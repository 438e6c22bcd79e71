"""Runs random faults against a manager and its standby manager, and checks what they promise.

    python -m tests.sim.pair.storm MODE FIRST_SEED COUNT

In the mode `manual`, a truthful administrator takes over, and in `fenced` the fence devices do too.
In `wrong`, the administrator forces a takeover whenever the other host is silent, so a write may
end in a second volume. `python -m tests.sim --mode pair-MODE --only SEED` prints a trace.
"""

import argparse
import asyncio
import contextlib
import gc
import logging
import math
import random
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Coroutine
from enum import StrEnum
from typing import Any

from tests.sim.disaster.ledger import GRAINS, READ_WITHIN_S, Ledger, Write
from tests.sim.fixtures.hosts import shut_down
from tests.sim.pair.site import OTHER, PairSite
from tests.sim.pair.storm_administrator import Administrator
from tests.sim.pair.storm_invariants import FloatingAddresses, Managers
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import VastskyError
from vastskyd.model.record import Record
from vastskyd.simulator import loop
from vastskyd.simulator.faults import DaemonCrash, Fault, FaultKind, NoFaults

STORM_S = 300.0
HEALTHY_WITHIN_S = 600.0
SERVED, SHARED = ("a", "b"), "c"
# Each user of the shared volume has a grain of its own, because the ledger reads before it writes.
_OWN_GRAIN = dict(zip(OTHER, GRAINS, strict=False))
_SHUTDOWN_MAX_S = 90.0


class Mode(StrEnum):
    MANUAL = "manual"
    FENCED = "fenced"
    WRONG = "wrong"


def some_s(rng: random.Random, least_s: float, most_s: float) -> float:
    """Draws a duration, of which each order of magnitude is equally likely."""
    return math.exp(rng.uniform(math.log(least_s), math.log(most_s)))


class Interruptions:
    """A fault plan for the steps of commits, copies, fences and takeovers."""

    # The first matching prefix applies. Rare steps get high rates.
    _RATES = (
        ("pair.copy", 0.003),
        ("store.commit", 0.002),
        ("fence.status", 0.005),
        (("pair.", "fence.", "store."), 0.02),
    )

    def __init__(self, rng: random.Random, note_commit: Callable[[str], None]) -> None:
        self._rng = rng
        self._note_commit = note_commit
        self.force = rng.choice((0.0, 0.5, 1.0, 2.0))

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        if not point.startswith(("pair.", "fence.", "store.")):
            return None
        if point == "store.commit.done":
            self._note_commit(host)
        rate = next(rate for prefix, rate in self._RATES if point.startswith(prefix))
        if self._rng.random() >= rate * self.force:
            return None
        kinds = [FaultKind.CRASH, FaultKind.CRASH, FaultKind.POWER_CUT]
        if not point.startswith("store."):
            kinds += [FaultKind.DELAY, FaultKind.FAIL]
        return Fault(self._rng.choice(kinds), self._rng.uniform(1, 8))


class PairStorm(PairSite):
    """`counts` has the statistics of the run."""

    def __init__(self, mode: Mode, seed: int) -> None:
        self.rng = rng = random.Random(f"{seed}:pair")
        super().__init__(seed, stores=int(rng.random() < 0.3))
        self.mode, self.counts = mode, Counter[str]()
        self.is_truthful = mode is not Mode.WRONG
        self.ledger = Ledger(self.world, (*SERVED, SHARED)[: rng.choice((2, 3))], ())
        self.has_disk_faults = rng.random() < 0.3
        self._has_failed_disk = self.has_disk_faults and self.is_truthful and seed % 2 == 0
        self._failed_disk = ("", "")  # its host and its ID
        self._managers = Managers(self, self.counts, may_split=not self.is_truthful)
        self._repairs: list[asyncio.Task[None]] = []
        self._kept_off: set[str] = set()
        self._clones: dict[str, list[Write]] = {}
        self._labels: set[str] = set()

    @classmethod
    def run_seed(cls, mode: Mode, seed: int, trace: list[str] | None = None) -> Counter[str]:
        """Returns the statistics of the run, or raises its failure. `trace` receives its events."""

        async def main() -> Counter[str]:
            storm = cls(mode, seed)
            storm.world.tracing = trace is not None
            try:
                await storm.run_storm()
            finally:
                if trace is not None:
                    trace.extend(storm.world.trace)
            return storm.counts

        return loop.run(main())

    async def run_storm(self) -> None:
        await self._set_up()
        extents = set(self.state().extents)
        self.world.plan = plan = Interruptions(self.world.rng("plan"), self._managers.note_commit)
        administrator = Administrator(self, self.counts, is_truthful=self.is_truthful)
        addresses = FloatingAddresses(self, may_split=not self.is_truthful)
        tasks = [self._start(administrator.attend(host)) for host in OTHER]
        tasks += [self._start(addresses.watch(name)) for name in SERVED]
        tasks += [self._start(self._keep_writing()), self._start(self._boot_hosts())]
        await self.strike()
        plan.force = 0.0
        await self._calm()
        for task in tasks:
            task.cancel()
        self.world.plan = NoFaults()
        await self._verify(extents)

    async def _set_up(self) -> None:
        rng = self.rng
        await self.set_up(fenced=self.mode is Mode.FENCED, volumes=False)
        await self.add_service("a", self.manager, 10)
        await self.add_service("b", self.standby, 11, "--thin")
        if SHARED in self.ledger.volumes:
            head, cache = rng.choice(list(OTHER)), rng.choice(("write-through", "write-back"))
            for command in (
                f"volume create {SHARED} 16M --shared --cache {cache} --attach {head}",
                f"volume attach {SHARED} {OTHER[head]} --also",
            ):
                result = await self.run(head, command)
                assert not result.code, result.output
        await self.await_health()
        self.counts.clear()
        if self._has_failed_disk:
            host = rng.choice(list(OTHER))
            self._failed_disk = host, await self.fail_disk(host)
            self.counts["failed disks"] += 1
        self.devices.take_s = lambda: (some_s(rng, 0.2, 50), some_s(rng, 0.2, 8))

    def _change_identity(self, identity: Identity) -> None:
        before = self.members[identity.node].identity
        if identity.node == identity.manager != before.manager:
            self._managers.note_takeover(identity.node)
        super()._change_identity(identity)

    def boot(self, host: str) -> None:
        if not (self.world.hosts[host].powered or host in self._kept_off):
            super().boot(host)

    def _start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Starts a task whose exception fails the run."""

        def ended(task: asyncio.Task[None]) -> None:
            if not task.cancelled() and (error := task.exception()):
                self.world.failures.append(f"at {task.get_loop().time():.1f} s: {error!r}")

        task = self.spawn(work)
        task.add_done_callback(ended)
        return task

    # --- programs and people ----------------------------------------------------------------------

    async def _keep_writing(self) -> None:
        rng, programs = self.world.rng("writes"), {}
        while True:
            for volume in self.ledger.volumes:
                for head in self.ledger.heads_of(volume):
                    if (last := programs.get((head, volume))) is None or last.done():
                        grain = _OWN_GRAIN[head] if volume == SHARED else rng.choice(GRAINS)
                        programs[head, volume] = self._start(self.ledger.write(head, volume, grain))
            await asyncio.sleep(rng.uniform(0.3, 2.5))

    async def _boot_hosts(self) -> None:
        """Switches hosts on after a while, whatever has switched them off."""
        rng, boots = self.world.rng("boots"), {}
        while True:
            await asyncio.sleep(2)
            for name, host in self.world.hosts.items():
                if not host.powered and (name not in boots or boots[name].done()):
                    boots[name] = self._start(_after(some_s(rng, 6, 150), self.boot, name))

    async def _request(self, host: str, request: Record) -> Record | None:
        with contextlib.suppress(VastskyError):
            answer = await self.answer(host, request)
            self.world.log(f"storm: {host} has accepted {request}")
            return answer
        return None

    # --- faults -----------------------------------------------------------------------------------

    def _faults(self) -> dict[Callable[[str], Awaitable[None]], int]:
        """Returns each fault with its weight."""
        is_fenced, has_store = self.mode is Mode.FENCED, "s1" in self.world.hosts
        return {
            self._crash: 6,
            self._cut_power: 2,
            self._cut_all_power: 2,
            self._cut_cable: 4,
            self._cut_control: 2,
            self._cut_cable_and_crash: 3,
            self._boot_in_isolation: 3,
            self._kill_daemon: 2,
            self._stop_daemon: 1,
            self._hang: 2,
            self._maintain: 2,
            self._cut_switch: 3 * is_fenced,
            self._freeze: 2,
            self._shut_down: 3,
            self._shut_down_both: 2,
            self._fill_system_disk: 2,
            self._slow_system_disk: 2,
            self._break_device: 2 * is_fenced,
            self._disturb_store: 3 * has_store,
            self._pull_disk: 3 * self.has_disk_faults,
            self._slow_disk: 2 * self.has_disk_faults,
        }

    async def strike(self) -> None:
        """Returns when every fault has been repaired. Faults and requests overlap."""
        rng, faults = self.rng, self._faults()
        changes = (self._move, self._share, self._snapshot, self._clone, self._relabel)
        end_s = self.world.now_s() + STORM_S
        while self.world.now_s() < end_s:
            await asyncio.sleep(some_s(rng, 2, 90))
            self._start(rng.choice(changes)(rng.choice(list(OTHER))))
            await asyncio.sleep(some_s(rng, 0.005, 5))
            (fault,) = rng.choices([*faults], [*faults.values()])
            host = self.manager if rng.random() < 0.6 else self.standby
            self.world.log(f"storm: {fault.__name__} {host}")
            self._repairs.append(self._start(fault(host)))
            self.world.check()
        await asyncio.wait(self._repairs)

    async def _pause(self, least_s: float = 2, most_s: float = 120) -> None:
        await asyncio.sleep(some_s(self.rng, least_s, most_s))

    async def _crash(self, host: str) -> None:
        self.world.power_cut(host)

    async def _cut_power(self, host: str) -> None:
        """The fence device shares the host's power supply."""
        self.world.power_cut(host)
        self._kept_off.add(host)
        await self._break_device(host)
        self._kept_off.discard(host)

    async def _cut_all_power(self, host: str) -> None:
        first = self._start(self._cut_power(host))
        await self._pause(0.001, 20)
        await self._cut_power(OTHER[host])
        await first

    async def _break_device(self, host: str) -> None:
        self.devices.dead.add(host)
        await self._pause(10)
        self.devices.dead.discard(host)

    async def _cut_cable(self, host: str) -> None:
        self.world.partition(host)
        await self._pause()
        self.world.heal()

    async def _cut_control(self, host: str) -> None:
        self.world.network.cut_control(host, OTHER[host])
        await self._pause()
        self.world.heal()

    async def _cut_cable_and_crash(self, host: str) -> None:
        """The fence devices are cut off too, and return before the network does."""
        self.devices.dead.update(OTHER)
        self.world.partition(host)
        await asyncio.sleep(self.rng.uniform(1, 70))
        self.devices.dead.discard(host)
        if self.rng.random() < 0.6:
            self.world.power_cut(host)
        await self._pause(10, 60)
        self.devices.dead.clear()
        self.world.heal()

    async def _boot_in_isolation(self, host: str) -> None:
        await self.rng.choice((self._crash, self._shut_down))(host)
        await self._pause(5, 50)
        self.world.partition(host)
        self.boot(host)
        await self._pause(20, 70)
        self.world.heal()

    async def _kill_daemon(self, host: str) -> None:
        self.world.kill_daemon(host, some_s(self.rng, 0.1, 60))

    async def _stop_daemon(self, host: str) -> None:
        await self.stop_daemon(host, some_s(self.rng, 0.1, 60))

    async def _hang(self, host: str) -> None:
        await self.hang(host, some_s(self.rng, 5, 120))

    async def _maintain(self, host: str) -> None:
        """The window is short, because the manager may be unreachable when it should end."""
        await self.run(host, f"node maintain {host} --duration 2m --no-wait")

    async def _cut_switch(self, _: str) -> None:
        await self.outage(some_s(self.rng, 2, 60), with_devices=True)

    async def _freeze(self, host: str) -> None:
        self.world.freeze(host)
        await self._pause(1, 90)
        self.world.thaw(host)

    async def _shut_down(self, host: str) -> None:
        """systemd continues even if vastskyd crashes or hangs."""
        if host not in self.world.daemons or self.world.hosts[host].kernel.is_shutting_down:
            return
        kernel = self.world.hosts[host].kernel

        async def stop() -> None:
            with contextlib.suppress(DaemonCrash):
                await shut_down(self, [host], reboots=self.rng.random() < 0.5)

        work = kernel.spawn(stop())  # it ends with the power
        await asyncio.wait((work,), timeout=_SHUTDOWN_MAX_S)
        if not (work.cancel() or work.cancelled()):
            work.result()
        if kernel is self.world.hosts[host].kernel:
            self.world.power_cut(host)

    async def _shut_down_both(self, host: str) -> None:
        first = self._start(self._shut_down(host))
        await self._pause(0.01, 15)
        await self._shut_down(OTHER[host])
        await first

    async def _fill_system_disk(self, _: str) -> None:
        host = self.standby
        self.world.full_stores[host] = None
        await self._pause(10)
        self.world.full_stores.pop(host, None)

    async def _slow_system_disk(self, _: str) -> None:
        disk = self.world.pair_disks[self.standby]
        rng, most_s = self.world.rng(f"disk at {self.world.now_s()}"), self.rng.choice((3, 40))
        disk.store_s = lambda: some_s(rng, 0.5, most_s)
        await self._pause(10)
        disk.store_s = lambda: 0.005

    async def _disturb_store(self, _: str) -> None:
        await self.rng.choice((self._crash, self._cut_cable, self._kill_daemon))("s1")

    async def _pull_disk(self, _: str) -> None:
        host = self.rng.choice(list(self.world.hosts.values()))
        for media in host.media[:1]:
            host.pull(media.serial)
            await self._pause(1, 60)
            host.insert(media)

    async def _slow_disk(self, host: str) -> None:
        for media in self.world.hosts[host].media[:1]:
            media.slow_s = some_s(self.rng, 0.1, 5)
            await self._pause(5, 60)
            media.slow_s = 0.0

    # --- requests ---------------------------------------------------------------------------------

    async def _move(self, host: str) -> None:
        volume = self.rng.choice(self.ledger.volumes)
        await self._request(host, requests.MoveVolume(volume=volume, head=host))

    async def _share(self, host: str) -> None:
        if SHARED not in self.ledger.volumes:
            await self._move(host)
            return
        await self._request(host, requests.AttachVolume(volume=SHARED, head=host, also=True))

    async def _snapshot(self, host: str) -> None:
        name = f"s{self.world.now_s():.0f}"
        await self._request(host, requests.CreateSnapshot(volume="b", name=name))

    async def _clone(self, host: str) -> None:
        name = f"copy{len(self._clones)}"
        if len(self._clones) < 2:
            writes = self.ledger.writes.values()
            self._clones[name] = [w for w in writes if w.volume == "b" and w.is_acknowledged]
            await self._request(host, requests.CloneVolume(volume="b", name=name))

    async def _relabel(self, host: str) -> None:
        """No disk needs a label, so only the copy of the records preserves it."""
        label = f"t{self.world.now_s():.0f}"
        if await self._request(host, requests.SetLabels(volume="a", add=(label,), remove=())):
            self._labels.add(label)

    # --- the end ----------------------------------------------------------------------------------

    async def _calm(self) -> None:
        """Returns when the pair was healthy for longer than a late fence takes."""
        self.devices.take_s = lambda: (1.0, 1.0)
        healthy_s = began_s = self.world.now_s()
        while self.world.now_s() < max(began_s + 55, healthy_s + 10):
            for host in self.world.hosts:
                self.boot(host)
            await asyncio.sleep(5)
            self.world.check()
            await self._restore_settings()
            await self._replace_failed_disk()
            status = await self.shown_status()
            await self._delete_lost_clones(status)
            await self._recover_again(status)
            if problem := self._problem_in(status):
                healthy_s = self.world.now_s()
                assert healthy_s - began_s < HEALTHY_WITHIN_S, f"not healthy: {problem}"

    async def _restore_settings(self) -> None:
        """A shutdown detaches a volume without standby heads, and a recovery any that no host is
        known to use. One that was interrupted has lost the database, and with it the pair."""
        if self.counts["recoveries"] and not self.members[self.manager].identity.is_in_pair:
            await self._request(self.manager, requests.SetStandbyManager(node=self.standby))
        for name in self.ledger.volumes:
            if (name == SHARED or self.counts["recoveries"]) and not self.owner(name):
                await self._request(self.manager, requests.AttachVolume(volume=name, head="n1"))

    async def _replace_failed_disk(self) -> None:
        host, disk = self._failed_disk
        if disk and await self.is_synchronized():
            self._failed_disk = ("", "")
            await self.replace_disk(host, disk)

    async def _delete_lost_clones(self, status: views.ClusterStatus | None) -> None:
        """After a wrong answer, the source may have continued without the clone's snapshot."""
        for name in () if self.is_truthful or status is None else self._clones:
            advice = f"`vastskyctl volume delete {name}`"
            if any("without its snapshot" in each and advice in each for each in status.problems):
                await self._request(self.manager, requests.DeleteVolume(volume=name))

    async def _recover_again(self, status: views.ClusterStatus | None) -> None:
        """A recovery that has lost the database knows a missing host only by its name."""
        problems = status.problems if status and self.counts["recoveries"] else ()
        if any("`vastskyctl cluster recover --again`" in each for each in problems):
            await self._request(self.manager, requests.BeginRecovery())
            await asyncio.sleep(30)
            await self._request(self.manager, requests.FinishRecovery())

    def _problem_in(self, status: views.ClusterStatus | None) -> str:
        if status is None:
            return f"{self.manager} does not answer"
        problems = [
            each.message
            for each in status.worst_problems
            if self.is_truthful or each.kind != "split-brain"
        ]
        if status.nodes_online < len(self.world.hosts) or status.standby_copy != "synchronized":
            problems.append(f"{status.nodes_online} hosts online, copy {status.standby_copy}")
        for name in self.ledger.volumes:
            volume, found = self.state_of(name), self.ledger.heads_of(name)
            users = sorted(use.node for use in volume.uses) or self.attached_on(name).split()
            if not found or found != users:
                problems.append(f"{name} is attached on {users}, and is a device on {found}")
        return "; ".join(problems)

    async def _verify(self, extents: set[str]) -> None:
        state = self.state()
        for second in (each for each in state.volumes.values() if each.split_from):
            assert not self.is_truthful, f"a split brain: {second.name}"
            self.counts["second volumes"] += 1
            head = await self._attach(second.name)
            assert await self.ledger.inspect(second.name, head), f"{second.name} cannot be read"
        async with asyncio.timeout(READ_WITHIN_S):
            for name in self.ledger.volumes:
                await self.ledger.check(name, self.ledger.heads_of(name)[0])
        if self.is_truthful:
            await self._verify_requests()
        if self.is_truthful and not self.has_disk_faults:
            assert extents <= state.extents.keys(), "a leg was copied in full"
        self.world.check()
        self.counts["fences"] = len(self.devices.fences)
        self.counts["writes"] = sum(each.is_acknowledged for each in self.ledger.writes.values())

    async def _verify_requests(self) -> None:
        if not self.counts["recoveries"]:
            lost = self._labels.difference(self.state_of("a").labels)
            assert not lost, f"accepted labels are lost: {lost}"
        for name, due in self._clones.items():
            if self.state().volume_named(name):
                self.counts["clones"] += 1
                kept = await self.ledger.history_of(name, await self._attach(name))
                lost = [each for each in due if each.tag not in kept]
                assert not lost, f"the clone {name} lacks {lost[-1]}"

    async def _attach(self, name: str) -> str:
        if not self.attached_on(name):
            result = await self.run(self.manager, f"volume attach {name} {self.manager}")
            assert not result.code, result.output
        return self.attached_on(name)


async def _after(delay_s: float, action: Callable[[str], None], host: str) -> None:
    await asyncio.sleep(delay_s)
    action(host)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m tests.sim.pair.storm")
    parser.add_argument("mode", type=Mode, choices=list(Mode))
    parser.add_argument("first_seed", type=int)
    parser.add_argument("count", type=int)
    options = parser.parse_args()
    logging.disable(logging.CRITICAL)
    totals, began_s = Counter[str](), time.process_time()
    for seed in range(options.first_seed, options.first_seed + options.count):
        try:
            totals += PairStorm.run_seed(options.mode, seed) + Counter(passed=1)
        except Exception as error:  # noqa: BLE001 - the other seeds must still run
            totals["failed"] += 1
            print(f"seed {seed}: {error!r:.700}", flush=True)
        gc.collect()
    each_s = (time.process_time() - began_s) / max(1, options.count)
    counts = ", ".join(f"{count} {name}" for name, count in sorted(totals.items()))
    print(f"{counts}; {each_s:.2f} CPU seconds per seed")
    return 1 if totals["failed"] else 0


if __name__ == "__main__":
    sys.exit(main())
