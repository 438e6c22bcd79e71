"""A cluster with one volume in use, and what that volume is expected to be like."""

import asyncio
import copy
from dataclasses import dataclass, field
from functools import partial

from msgspec.structs import replace

from tests.sim.cluster import POLICY, Grain, SimCluster, Write
from tests.sim.health import faults
from tests.sim.invariants import Invariants
from tests.sim.necessities import managers
from tests.sim.shapes import INSTANT, ROTATING, converged
from tools.cluster.pauses import LIMIT_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import ExtentState
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Encryption, Layout, Transport
from vastskyd.model.ids import NodeId
from vastskyd.model.units import GIB, MIB, TIB

IQN = "iqn.2020-01.org.example:client"
SETTLE_S = 600.0
PLACES_MAX = 64
LARGE_PLACES = 12
WRITE_EVERY_S = 0.5
# So that a resync is still running when a volume is used again.
_SLOW_COPIES = replace(POLICY, sync_rate_max_kib_s=32_768)


@dataclass(frozen=True)
class Setup:
    """A cluster whose hosts have all roles, and the volume in it. With parity, `copies` is the
    number of legs."""

    hosts: int
    copies: int
    managers: int = 1
    layout: Layout = Layout.RAID1
    thin: bool = False
    for_guest: bool = False
    encrypted: bool = False
    write_back: bool = False
    shared: bool = False
    size_bytes: int = 48 * MIB
    disks: int = 1
    # The names of its operations, if not all of them are worth their time.
    only: tuple[str, ...] = ()

    @property
    def is_large(self) -> bool:
        return self.size_bytes > GIB

    @property
    def has_parity(self) -> bool:
        return bool(LAYOUTS[self.layout].parity_legs)

    @property
    def mirrors(self) -> int:
        """The number of copies for other, mirrored volumes."""
        return min(self.copies, 3)

    @property
    def failure_domains(self) -> int:
        return self.disks if self.hosts == 1 else self.hosts

    def build(self, seed: int) -> SimCluster:
        options = {} if self.is_large else {"policy": _SLOW_COPIES}
        cluster = converged(
            seed,
            self.hosts,
            disks=self.disks,
            managers=self.managers,
            auto_managers=self.managers > 1,
            disk_bytes=5 * self.size_bytes if self.is_large else 768 * MIB,
            hardware=INSTANT if self.is_large else ROTATING,
            encryption=Encryption.NONE,  # the other transports need that
            **options,
        )
        cluster.encrypted = self.encrypted
        cluster.write_back = self.write_back
        return cluster


_RESHAPING = ("grow", "layout", "widen", "narrow", "rebalance", "class")
_SNAPSHOTS = ("snapshot", "snapshot-group", "rollback")
_ON_SEGMENTS = (*_RESHAPING, *_SNAPSHOTS, "clone", "backup", "restore", "transport")
_ON_HOSTS = ("maintain-head", "maintain-peer", "empty-head")
_OF_GUESTS = (*_ON_SEGMENTS, "larger-clone", "rename", "serve", "maintain-head")
SETUPS = {
    "one-host": Setup(hosts=1, copies=2, disks=3),
    "two-hosts": Setup(hosts=2, copies=2),
    "two-hosts-mirror": Setup(hosts=2, copies=2, layout=Layout.MIRROR),
    "two-hosts-thin": Setup(hosts=2, copies=2, thin=True),
    "two-hosts-16t": Setup(hosts=2, copies=2, size_bytes=16 * TIB),
    "two-hosts-guest": Setup(2, 2, for_guest=True, size_bytes=48 * MIB + 1024, only=_OF_GUESTS),
    "two-hosts-encrypted": Setup(hosts=2, copies=2, encrypted=True),
    "two-hosts-encrypted-16t": Setup(
        2, 2, encrypted=True, size_bytes=16 * TIB, only=("grow", "snapshot", "clone")
    ),
    "three-hosts": Setup(hosts=3, copies=3),
    "three-hosts-two-copies": Setup(hosts=3, copies=2),
    "three-managers": Setup(hosts=3, copies=3, managers=3),
    "three-hosts-write-back": Setup(hosts=3, copies=3, write_back=True),
    "two-hosts-write-back-16t": Setup(
        2, 2, write_back=True, size_bytes=16 * TIB, only=("grow", "cache", "maintain-peer")
    ),
    "two-hosts-shared": Setup(hosts=2, copies=2, shared=True),
    "three-managers-shared": Setup(
        3, 3, managers=3, shared=True, thin=True, only=("move", "managers", *_ON_HOSTS)
    ),
    "two-hosts-shared-16t": Setup(2, 2, shared=True, size_bytes=16 * TIB, only=("move",)),
    "three-hosts-raid5": Setup(3, 3, layout=Layout.RAID5, only=(*_ON_SEGMENTS, *_ON_HOSTS)),
    "four-hosts-raid5-thin": Setup(
        4, 3, layout=Layout.RAID5, thin=True, only=("widen", "empty-head")
    ),
    "four-hosts-raid5-16t": Setup(4, 4, layout=Layout.RAID5, size_bytes=16 * TIB, only=("narrow",)),
    "six-hosts-raid6": Setup(6, 5, layout=Layout.RAID6, only=(*_RESHAPING, "maintain-peer")),
}


@dataclass
class Expected:
    """What the accepted operations have asked for."""

    name: str
    size_bytes: int
    copies: int
    layout: Layout
    managers: tuple[str, ...]
    transport: Transport = Transport.NBD
    served: bool = False
    has_standby_manager: bool = False
    snapshots: list[str] = field(default_factory=list)
    clones: list[str] = field(default_factory=list)


class Scenario:
    """`head` has the volume at first. `other` is the host that a state affects: it has a copy, and
    of several managers it leads. `peer` is a third host if there is one, else `other`."""

    def __init__(self, cluster: SimCluster, setup: Setup) -> None:
        self.cluster = cluster
        self.setup = setup
        self.world = cluster.world
        self.checker = cluster.checker
        self.faults = Invariants(cluster).faults
        self.rng = self.world.rng("scenario")
        self.expected = Expected(
            "v", setup.size_bytes, setup.copies, setup.layout, tuple(cluster.managers)
        )
        self.head = self.other = self.peer = "n1"
        count = setup.size_bytes // MIB
        step = count // LARGE_PLACES if count > PLACES_MAX else 1
        self.places = list(range(count - 1, -1, -step))
        self._is_writing = True
        self._is_reading = False

    @property
    def name(self) -> str:
        return self.expected.name

    async def start(self) -> None:
        cluster, setup = self.cluster, self.setup
        request = requests.CreateVolume(
            name=self.name,
            size_bytes=setup.size_bytes,
            copies=2 if setup.has_parity else setup.copies,
            legs=setup.copies if setup.has_parity else 0,
            layout=setup.layout,
            thin=setup.thin,
            for_guest=setup.for_guest,
            shared=setup.shared,
            standby=tuple(map(NodeId, cluster.heads)) if setup.hosts > 1 else (),
        )
        await cluster.do(request, SETTLE_S)
        self._choose_hosts()
        await cluster.attach(self.name, self.head)
        await self._add_users()
        # A thin volume keeps unwritten blocks, so that later writes need space. More writes here
        # would make its pool grow to the full size at once.
        await self.overwrite(self.places[::12] if setup.thin else self.places)
        cluster.spawn(self._keep_writing())

    async def _add_users(self) -> None:
        """Attaches a shared volume on all hosts, including those that have lost it by fencing."""
        for host in map(NodeId, self.cluster.heads if self.setup.shared else ()):
            await self.cluster.do(requests.AttachVolume(volume=self.name, head=host, also=True))

    def _choose_hosts(self) -> None:
        if self.setup.hosts == 1:
            return
        legs = self.cluster.state_of(self.name).segments[0].legs
        with_copy = {self.cluster.state().disk_of(leg.extent).node for leg in legs}
        self.other = self.world.shared.leader or max(with_copy)
        *rest, self.head = (name for name in self.cluster.heads if name != self.other)
        self.peer = rest[0] if rest else self.other

    # --- programs -------------------------------------------------------------------------------

    async def _keep_writing(self) -> None:
        while True:
            await asyncio.sleep(WRITE_EVERY_S)
            head = self.cluster.attached_on(self.name)
            if not (self._is_writing and head):
                continue
            if self.setup.shared:
                users = (n for n, host in self.world.hosts.items() if host.has_volume(self.name))
                head = self.rng.choice([head, *users])
            await self.checker.write(head, self.name, self.rng.choice(self.places))
            self._is_reading = True
            try:
                await self.checker.read(head, self.name, self.rng.choice(self.places))
            except AssertionError as error:
                self.world.failures.append(str(error))
            self._is_reading = False

    def pause_writing(self) -> None:
        self._is_writing = False

    async def finish_io(self) -> None:
        """Gives I/O that is in flight the time to complete, unless it is blocked for good."""
        for _ in range(int(LIMIT_S * 10)):
            await asyncio.sleep(0.1)
            if not (self.checker.pending or self._is_reading):
                return

    def resume_writing(self) -> None:
        self._is_writing = True

    async def device_host(self, name: str = "") -> str:
        """Waits until the volume has its device on the head that owns it, and returns that head."""
        name = name or self.name

        def is_there() -> bool:
            head = self.cluster.attached_on(name)
            return bool(head) and self.world.hosts[head].has_volume(name)

        await self.cluster.until(f"{name} has a device", 120, is_there)
        return self.cluster.attached_on(name)

    async def overwrite(self, places: list[int]) -> None:
        """Writes to all places at once. They have to succeed."""
        head = await self.device_host()
        idle = [each for each in places if not self.checker.grain(self.name, each).busy]
        writes = asyncio.gather(*(self.checker.write(head, self.name, each) for each in idle))
        await self.cluster.until("the writes complete", 120, writes.done)
        assert all(writes.result()), f"writes to {self.name} on {head} failed"

    async def read_back(self, name: str = "", rounds: int = 1) -> None:
        """Reads every place. Successive reads go to different legs."""
        name = name or self.name
        head = await self.device_host(name)

        async def read(place: int) -> bool:
            return all([await self.checker.read(head, name, place) for _ in range(rounds)])

        reads = asyncio.gather(*map(read, sorted(self.checker.grains[name])))
        await self.cluster.until("the reads complete", 120, reads.done)
        assert all(reads.result()), f"reads of {name} on {head} failed"

    # --- the checker's knowledge ----------------------------------------------------------------

    def expect_contents(self, name: str, values: dict[int, int]) -> None:
        """Records that the volume has these contents now, as if a program had written them."""
        now_s = self.world.now_s()
        for place in self.places:
            grain: Grain = self.checker.grain(name, place)
            grain.acked, grain.maybe = values.get(place, 0), set()
            grain.writes.append(Write(grain.acked, "", name, now_s, now_s, acked=True))

    def renamed(self, name: str) -> None:
        checker, old = self.checker, self.name
        checker.grains[name] = checker.grains[old]
        for key, contents in list(checker.snapshots.known.items()):
            checker.snapshots.known[key.replace(f"{old}@", f"{name}@")] = copy.copy(contents)
        self.expected.name = name

    # --- verification ---------------------------------------------------------------------------

    async def settle(self, *ignored: str) -> None:
        """Waits until no job runs, and only the `ignored` kinds of faults remain."""

        async def is_settled() -> bool:
            state = self.cluster.state()
            if any(job.state is JobState.RUNNING for job in state.jobs.values()):
                return False
            if any(extent.state is not ExtentState.READY for extent in state.extents.values()):
                return False
            return all(each.kind in ignored for each in faults(await self.cluster.status()))

        try:
            await self.cluster.until("the cluster is healthy", SETTLE_S, is_settled)
        except AssertionError as error:
            async with asyncio.timeout(60):
                status = await self.cluster.status()
                jobs = await self.cluster.ask(requests.ListJobs(running=True))
            running = [f"{job.kind}: {job.message}" for job in jobs.jobs]
            raise AssertionError(f"unhealthy: {status.problems}, jobs {running}") from error
        await self._add_users()

    async def verify(self) -> None:
        """Compares the volume, its snapshots and its clones with what is expected of them."""
        await self.cluster.until("the volume is as expected", 120, self._is_as_expected)
        await self.read_back(rounds=self.expected.copies)
        head = await self.device_host()
        for snapshot in self.expected.snapshots:
            await self.checker.snapshots.check(head, self.name, snapshot)
        for clone in self.expected.clones:
            await self.read_back(clone)

    async def _is_as_expected(self) -> bool:
        cluster, expected = self.cluster, self.expected
        head = await self.device_host()
        volume, kernel = cluster.state_of(self.name), self.world.hosts[head].kernel
        legs = [leg for segment in volume.active_segments() for leg in segment.legs]
        view = await cluster.volume(self.name)
        return (
            (view.size_bytes, volume.layout) == (expected.size_bytes, expected.layout)
            and all(len(segment.in_sync()) == expected.copies for segment in volume.segments)
            and all(len(journal.in_sync()) == journal.copies for journal in volume.journals)
            and len(volume.journals) == sum(bool(each.parity) for each in volume.segments)
            and {leg.transport for leg in legs} == {expected.transport}
            and {each.name for each in view.snapshots} == set(expected.snapshots)
            and (volume.id in kernel.served) == expected.served == await self.is_served()
            and set(managers(cluster.state())) == set(expected.managers)
            and (not expected.has_standby_manager or await self._has_copy())
        )

    async def _has_copy(self) -> bool:
        return (await self.cluster.status()).standby_copy == "synchronized"

    async def is_served(self) -> bool:
        """Returns whether the volume is reported as served, and its head has its current name and
        size mounted."""
        view = await self.cluster.volume(self.name)
        if view.service is None or view.service.state != "serving":
            return False
        served = self.world.hosts[view.head].kernel.served.get(view.id)
        mounted = (view.name, view.size_bytes) if view.service.mount_point else ("", 0)
        return served is not None and (served.name, served.size_bytes) == mounted

    async def crash_head(self) -> None:
        """Cuts the head's power during writes, and reads those places again and again from the
        moment that the volume is back."""
        head = await self.device_host()
        self.pause_writing()
        places = self.places[:8]
        await self.overwrite(places)  # sets their bits in md's bitmap
        if self.rng.random() < 0.7:
            self.world.partition(head)  # the writes reach only the head's own legs
        for place in places:
            self.cluster.spawn(self.checker.write(head, self.name, place))
            await asyncio.sleep(0.001)
        await asyncio.sleep(self.rng.choice((0.0, 0.02)))
        self.world.power_cut(head)
        self.world.heal()
        await asyncio.sleep(1)
        self.cluster.power_on(head)
        head = await self._first_device()
        for pause_s in (0.0, 0.0, 0.1, 1.0, 1.0):
            await asyncio.sleep(pause_s)
            await asyncio.gather(*map(partial(self.checker.read, head, self.name), places))
        self.resume_writing()

    async def _first_device(self) -> str:
        """Returns the first host to have the volume's device, sooner than the manager knows."""
        async with asyncio.timeout(SETTLE_S):
            while True:
                for host in self.world.hosts.values():
                    if host.has_volume(self.name):
                        return host.name
                await asyncio.sleep(0.02)

    async def fail_over(self) -> None:
        head = await self.device_host()
        other = next(name for name in self.cluster.heads if name != head)
        with self.faults.during(head):
            await self.cluster.do(requests.FailoverVolume(volume=self.name, head=other))
