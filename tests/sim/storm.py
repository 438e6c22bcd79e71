"""A run of random operations in random weather, of which a seed is all there is to know.

Daemons crash, hosts lose power and networks part, between any two steps. When the weather has
cleared, everything asked for must come to an end, and everything acknowledged must be there.
"""

import asyncio
import random
from functools import partial

from tests.sim import runs
from tests.sim.cluster import (
    APART,
    TOGETHER,
    SimCluster,
    encryption_of,
    has_defaults,
    kept_apart,
    with_managers,
)
from tests.sim.fixtures.fault_plans import RandomFaults
from tests.sim.fixtures.saturation import saturate
from tests.sim.invariants import Invariants
from tests.sim.shapes import mix_flush_speeds, varied, varied_for_parity, varied_tuning
from tests.sim.survey import Watch
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import (
    AUTO_COPIES,
    CacheMode,
    Layout,
    Role,
    Transport,
    VolumeState,
)
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import MIB, format_size
from vastskyd.simulator.faults import Fault, FaultKind

STORM_S = 60.0
CALM_S = 300.0
LIMIT_S = 4000.0
NAMES = ("v", "w")
GRAINS = 24
PLAIN_LAYOUTS = (Layout.RAID1, Layout.MIRROR, Layout.LINEAR)
# Of every volume a leg, and one more of each that is worth nothing any more, with snapshots.
DISK_BYTES = 512 * MIB
PROBABILITIES = {
    FaultKind.CRASH: 0.0015,
    FaultKind.POWER_CUT: 0.0004,
    FaultKind.FAIL: 0.002,
    FaultKind.DELAY: 0.004,
}


class Weather(RandomFaults):
    """A store that fails and a host that cannot hear of changes end the daemon, and a disk that
    refuses its description twice has failed for good: no such calls fail here."""

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        fault = super().at(host, point, now_s)
        spared = fault is not None and fault.kind is FaultKind.FAIL
        if spared and point.startswith(("store.", "kernel.wait_change", "disks.write_slot")):
            return None
        return fault


class Storm:
    """One run."""

    disk_bytes = DISK_BYTES
    with_parity = False
    write_back = False
    storm_s = STORM_S

    def __init__(self, seed: int) -> None:
        self.seed = seed
        rng = random.Random(f"{seed}:shape")
        shape, self.copies_apart = kept_apart(seed, rng.choice((APART, TOGETHER)))
        shape, hardware = varied(seed, shape)
        if self.with_parity:
            (shape, hardware), self.copies_apart = varied_for_parity(seed), FailureDomain.HOST
        self.cluster = SimCluster(
            seed,
            with_managers(seed, shape),
            restart_s=1.0,
            reboot_s=rng.choice((8.0, 60.0)),
            disk_bytes=self.disk_bytes,
            copies_apart=self.copies_apart,
            encryption=encryption_of(seed),
            auto_managers=has_defaults(seed),
            auto_copies=has_defaults(seed),
            hardware=hardware,
            tuning=varied_tuning(seed),
        )
        self.cluster.with_parity = self.with_parity
        self.cluster.write_back = self.write_back
        mix_flush_speeds(self.cluster, seed)
        self.world = self.cluster.world
        self.copies = {name: rng.choice((2, 2, 2, 3, 1)) for name in NAMES}
        force = rng.choice((0.3, 1.0, 3.0))
        self.probabilities = {kind: force * chance for kind, chance in PROBABILITIES.items()}
        self.ends_s = 0.0
        self.lost = False

    def _more(self) -> list[asyncio.Task[None]]:
        """What else goes on."""
        return []

    async def _mend(self) -> None:
        """What somebody does when the weather has cleared."""

    @classmethod
    def run_seed(cls, seed: int, trace: list[str] | None = None) -> None:
        """Runs one storm, and raises its failure. `trace` receives its events."""

        async def main() -> None:
            storm = cls(seed)
            storm.world.tracing = trace is not None
            try:
                await storm.run()
            finally:
                if trace is not None:
                    trace.extend(storm.world.trace)

        runs.run(main(), LIMIT_S)

    async def run(self) -> None:
        await self.cluster.enrol_all()
        with Invariants(self.cluster).faults.during():
            await self._storm()
        self.world.check()
        await self._calm()
        self.world.check()

    async def _storm(self) -> None:
        cluster = self.cluster
        self.ends_s = self.world.now_s() + self.storm_s
        self.world.plan = Weather(
            self.world.rng("plan"), self.probabilities, until_s=self.ends_s, delay_max_s=4.0
        )
        users = [cluster.spawn(self._use(name)) for name in NAMES]
        programs = [
            cluster.spawn(self._program(name, number)) for name in NAMES for number in range(3)
        ]
        weather = [cluster.spawn(self._network()), cluster.spawn(self._hands()), *self._more()]
        weather.append(cluster.spawn(self._load()))
        await asyncio.wait((*users, *weather))
        self.world.heal()
        for name in self.world.hosts:
            cluster.power_on(name)
        await asyncio.sleep(10)
        await self._mend()
        for program in programs:
            program.cancel()
        for task in (*users, *weather):
            task.result()

    # --- the storm ------------------------------------------------------------------------------

    async def _network(self) -> None:
        rng = self.world.rng("network")
        hosts = list(self.world.hosts)
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(5, 40))
            if rng.random() < 0.5:
                self.world.partition(*rng.sample(hosts, rng.randint(1, len(hosts) // 2)))
            else:
                one, two = rng.sample(hosts, 2)
                self.world.log(f"{one} and {two} part")
                self.world.network.cut_data(one, two, rng.randrange(2))
                if rng.random() < 0.5:
                    self.world.network.cut_control(one, two)
            await asyncio.sleep(rng.uniform(1, 20))
            self.world.heal()

    async def _load(self) -> None:
        rng = self.world.rng("load")
        if rng.random() < 0.3:
            hosts = [host for host in self.world.hosts.values() if host.media]
            await asyncio.sleep(rng.uniform(0, self.storm_s / 2))
            host = rng.choice(hosts)
            self.world.log(f"{host.name} is saturated")
            await saturate(host, rng)

    async def _hands(self) -> None:
        """Somebody in the machine room: pulls disks and plugs them in, here or there, and ends
        export servers."""
        rng = self.world.rng("hands")
        hosts = self.world.hosts
        if rng.random() < 0.5:
            return
        keeping = [name for name, host in hosts.items() if host.media]
        home = {media.serial: host for host in hosts.values() for media in host.media}
        while self.world.now_s() < self.ends_s:
            await asyncio.sleep(rng.uniform(5, 30))
            host = hosts[rng.choice(keeping)]
            if rng.random() < 0.3:
                for head in list(host.servers):
                    self.world.log(f"{host.name}: the export server for {head} is killed")
                    host.kill_export_server(head)
            elif host.media:
                media = host.pull(rng.choice(host.media).serial)
                self.world.log(f"{host.name}: {media.serial} is pulled")
                await asyncio.sleep(rng.uniform(0.1, 20))
                other = host if rng.random() < 0.6 else hosts[rng.choice(keeping)]
                self.world.log(f"{other.name}: {media.serial} is plugged in")
                self.world.move_disk(media, other.name)
        for host in hosts.values():
            for media in [media for media in host.media if home[media.serial] is not host]:
                self.world.log(f"{media.serial} goes home")
                home[media.serial].insert(host.pull(media.serial))

    async def _use(self, name: str) -> None:
        """An administrator who changes his mind."""
        rng = self.world.rng(f"user:{name}")
        while self.world.now_s() < self.ends_s:
            if self.lost:  # there is nobody to ask, and no telling what there is
                await asyncio.sleep(1)
                continue
            request = self._request(rng, name)
            self.world.log(f"asks for {request}")
            try:
                async with asyncio.timeout(rng.uniform(1, 30)):
                    self.world.log(f"{name}: {await carry_out(self.cluster, request)}")
            except TimeoutError:
                self.world.log("asks no longer")
            except VastskyError as error:
                self.world.log(f"is answered: {error.message}")
            await asyncio.sleep(rng.uniform(0, 15))

    def _request(self, rng: random.Random, name: str) -> Record:
        return next_request(self.cluster, rng, name, self.copies[name])

    async def _program(self, name: str, number: int) -> None:
        """Writes and reads where the volume is."""
        rng = self.world.rng(f"program:{name}:{number}")
        checker = self.cluster.checker
        while True:
            await asyncio.sleep(rng.uniform(0.05, 0.6))
            head = self.cluster.attached_on(name)
            if not head:
                continue
            grain = rng.randrange(number, self._grains(name), 3)
            try:
                await checker.write(head, name, grain)
                await checker.read(head, name, rng.randrange(number, self._grains(name), 3))
            except AssertionError as error:
                self.world.failures.append(str(error))
                return

    # --- after it -------------------------------------------------------------------------------

    async def _calm(self) -> None:
        cluster = self.cluster
        await cluster.until("all jobs end", CALM_S, self._idle)
        for name in NAMES:
            if cluster.owner(name):
                head = cluster.owner(name)
                await cluster.until(f"{name} is settled", CALM_S, partial(self._settled, name))
                if cluster.attached_on(name):
                    head = cluster.attached_on(name)
                    if "detach it and attach it again" in (await cluster.volume(name)).message:
                        await cluster.detach(name)
                        await cluster.attach(name, head)
                    await cluster.until(
                        f"{name} is redundant", CALM_S, partial(cluster.redundant, name)
                    )
                    await cluster.checker.read_all(head, name)
                    await self._scrub(name)
                    await cluster.detach(name)
            if await cluster.find(name) is None:
                continue
            await cluster.until(f"{name} is made", CALM_S, partial(self._made, name))
            for head in cluster.heads:
                await cluster.attach(name, head)
                await cluster.checker.read_all(head, name)
                await cluster.until(
                    f"{name} is redundant", CALM_S, partial(cluster.redundant, name)
                )
                await cluster.checker.read_all(head, name)
                await cluster.checker.snapshots.check_all(head, name)
                await cluster.detach(name)
            await cluster.delete(name)
        await cluster.nothing_left(CALM_S)
        if found := {"scrub-repaired", "scrub-undecided"} & set(await cluster.events()):
            raise AssertionError(f"nobody flipped a bit: {found}")

    async def _scrub(self, name: str) -> None:
        """No bit was flipped: whatever happened, the copies are the same."""
        if len(self.cluster.state_of(name).segments[0].legs) < 2:
            return
        if self.cluster.state_of(name).layout is Layout.MIRROR:
            if found := Watch(self.cluster).legs_differ():
                raise AssertionError(found)
            return
        job = await self.cluster.do(requests.ScrubVolume(volume=name), CALM_S)
        segments = self.cluster.state_of(name).segments
        size = format_size(sum(segment.length_bytes for segment in segments))
        if job.message != f"no difference in {size}":
            raise AssertionError(f"{name}: {job.message}")

    def _grains(self, name: str) -> int:
        """How many places the volume has now."""
        volumes = self.cluster.state().volumes.values()
        return next((v.usable_bytes // MIB for v in volumes if v.name == name), GRAINS)

    def _idle(self) -> bool:
        jobs = self.cluster.state().jobs.values()
        return not any(job.state == "running" for job in jobs)

    def _made(self, name: str) -> bool:
        """Where its records were lost meanwhile no job says so."""
        return self.cluster.state_of(name).state is VolumeState.AVAILABLE

    def _settled(self, name: str) -> bool:
        attached = self.cluster.attached_on(name) != ""
        return attached or not self.cluster.owner(name)


async def carry_out(cluster: SimCluster, request: Record) -> str:
    """Asks for it, and returns how it ended."""
    if isinstance(request, requests.CreateSnapshot):
        job = await cluster.checker.snapshots.make(request.volume, request.name)
        return f"{job.kind}: {job.state} {job.message}"
    settings = requests.SetVolumeTransport | requests.SetVolumeCache | requests.DeleteSnapshot
    if isinstance(request, settings):
        await cluster.ask(request)
        return "done"
    job = await cluster.job(await cluster.start_job(request))
    return f"{job.kind}: {job.state} {job.message}"


def next_request(cluster: SimCluster, rng: random.Random, name: str, copies: int) -> Record:
    """What an administrator might want of the volume now."""
    heads = cluster.heads
    exists = any(v.name == name for v in cluster.state().volumes.values())
    owner = cluster.owner(name)
    drawn = rng.random()
    if not exists:
        cluster.checker.forget(name)
        standby = tuple(NodeId(head) for head in heads) if rng.random() < 0.5 else ()
        layout, legs = (
            _parity_geometry(cluster, rng) if cluster.with_parity else (cluster.layout, 0)
        )
        if cluster.auto_copies and copies == AUTO_COPIES:
            copies = 0
        return requests.CreateVolume(
            name=name,
            size_bytes=24 * MIB,
            copies=2 if legs else copies,
            standby=standby,
            layout=layout,
            legs=legs,
        )
    if cluster.write_back and rng.random() < cluster.changes:
        return requests.SetVolumeCache(volume=name, cache=rng.choice(list(CacheMode)))
    if cluster.with_parity and rng.random() < cluster.changes:
        layout, legs = _parity_geometry(cluster, rng)
        return requests.SetLayout(volume=name, layout=layout, legs=legs)
    if rng.random() < cluster.changes:
        layout, number = rng.choice(PLAIN_LAYOUTS), rng.randint(1, 3)
        change = rng.random()
        if change < 0.2:
            # Without effect in clusters that encrypt.
            return requests.SetVolumeTransport(volume=name, transport=rng.choice(list(Transport)))
        if change < 0.4:
            return requests.SetCopies(volume=name, copies=number)
        if change < 0.6:
            return _snapshot_request(cluster, rng, name)
        if change < 0.75:
            size_bytes = cluster.state_of(name).size_bytes + 8 * MIB
            return requests.GrowVolume(volume=name, size_bytes=size_bytes)
        copies = 1 if layout is Layout.LINEAR else number
        return requests.SetLayout(volume=name, layout=layout, copies=copies)
    if not owner:
        if drawn < 0.1:
            return requests.DeleteVolume(volume=name)
        return requests.AttachVolume(volume=name, head=NodeId(rng.choice(heads)))
    if drawn < 0.3:
        return requests.AttachVolume(volume=name, head=NodeId(rng.choice(heads)))
    if drawn < 0.5:
        return requests.FailoverVolume(volume=name, head=rng.choice(heads))
    if drawn < 0.75:
        return requests.ScrubVolume(volume=name)
    return requests.DetachVolume(volume=name)


def _parity_geometry(cluster: SimCluster, rng: random.Random) -> tuple[Layout, int]:
    """Returns a layout with parity and a number of legs for which the cluster has enough hosts."""
    hosts = sum(Role.STORAGE in host.roles for host in cluster.world.hosts.values())
    layouts = [
        layout for layout, traits in LAYOUTS.items() if traits.legs and traits.legs[0] <= hosts
    ]
    layout = rng.choice(layouts)
    return layout, rng.choice([legs for legs in LAYOUTS[layout].legs if legs <= hosts])


def _snapshot_request(cluster: SimCluster, rng: random.Random, name: str) -> Record:
    pool = cluster.state_of(name).pool
    if pool is not None and pool.snapshots and rng.random() < 0.5:
        snapshot = rng.choice(pool.snapshots).name
        return requests.DeleteSnapshot(volume=name, snapshot=snapshot)
    return requests.CreateSnapshot(volume=name, name=f"s{rng.randrange(1000)}")


class ParityStorm(Storm):
    disk_bytes = 1024 * MIB  # a journal is large beside these small segments
    with_parity = True


run = Storm.run_seed
