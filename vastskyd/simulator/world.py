"""Simulates a cluster: hosts, network, clock and daemons, and the faults that happen to them.

Create a World inside `loop.run`. A factory builds each daemon from its `DaemonPorts`. A crash or a
power failure kills the daemon with all of its tasks, and a restart calls the factory again.
"""

import asyncio
import contextvars
import random
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from dataclasses import dataclass
from functools import partial
from typing import Any, Protocol, cast

from vastskyd.model.cluster.manager_records import Access
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import DamagedError, DeviceError, NoSpaceError, NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.route_faults import Finding, Symptom
from vastskyd.ports.store import DatabaseFile, Store
from vastskyd.ports.volume_target import WITHDRAWAL_S
from vastskyd.simulator.backup_targets import FakeBackupRunner, FakeTarget
from vastskyd.simulator.faults import DaemonCrash, Door, FaultPlan, NoFaults
from vastskyd.simulator.head_memory import FakeDesiredStateMemory, FakeLegStartMemory
from vastskyd.simulator.kernel.contents import Contents
from vastskyd.simulator.kernel.disk_port import FakeDisks
from vastskyd.simulator.kernel.disks import FAST_ZERO_BYTES_S, FakeMedia
from vastskyd.simulator.kernel.exports import FakeExports
from vastskyd.simulator.kernel.host import FakeHost, FakeKernel
from vastskyd.simulator.kernel.smart import FakeSmart
from vastskyd.simulator.kernel.volume_target import withdraw_addresses
from vastskyd.simulator.kernel.write_cache import WriteCache
from vastskyd.simulator.loop import SimClock, SimLoop, context_of
from vastskyd.simulator.network import FakeNetwork
from vastskyd.simulator.pair import FakeFenceAgents, FakePairFiles, FenceDevices, PairDisk
from vastskyd.simulator.peers import PORT, SimPeers, keep_session
from vastskyd.simulator.shared_records import (
    FakeGenerationMemory,
    FakeManagerMembers,
    FakeSharedRecords,
    SharedMembers,
)
from vastskyd.simulator.store import MemoryStore

_OWNER: contextvars.ContextVar["Daemon"] = contextvars.ContextVar("owner")


@dataclass(frozen=True)
class Hardware:
    """What all hosts of a world are like.

    `zero_bytes_s`: how fast their disks are wiped.
    `cached_heads`: the disks of heads have a volatile write cache too, so programs have to flush.
    `shuffled_addresses`: addresses sort, as text or as numbers, neither by host nor by network.
    """

    zero_bytes_s: float = FAST_ZERO_BYTES_S
    cached_heads: bool = False
    shuffled_addresses: bool = False


PLAIN_HARDWARE = Hardware()
_SHUFFLED_NETWORKS = ("192.168.1", "10.9.0", "10.10.0", "172.16.0")


@dataclass(frozen=True)
class DaemonPorts:
    node: NodeId
    roles: tuple[Role, ...]
    addresses: tuple[str, ...]
    kernel: FakeKernel
    exports: FakeExports
    disks: FakeDisks
    smart: FakeSmart
    backups: FakeBackupRunner
    database: DatabaseFile
    shared: FakeSharedRecords
    members: FakeManagerMembers
    generation: FakeGenerationMemory
    head_memory: FakeDesiredStateMemory
    leg_starts: FakeLegStartMemory
    peers: SimPeers
    clock: SimClock
    pair_files: FakePairFiles
    fence_agents: FakeFenceAgents


class Program(Protocol):
    async def run(self) -> None:
        """Runs until it is killed; returning or raising is a bug."""


Factory = Callable[[DaemonPorts], Program]


class Daemon:
    """A process of a host's vastskyd, from its start to its end."""

    def __init__(self, world: "World", host: FakeHost, factory: Factory) -> None:
        self.factory = factory
        self.tasks: dict[asyncio.Task[Any], None] = {}
        context = context_of(host.name)
        context.run(_OWNER.set, self)
        self.door = Door(world, host.name, context)
        self.ports = world.ports(host.name, self.door)

    def kill(self) -> None:
        self.door.closed = True
        for task in list(self.tasks):
            task.cancel()

    def ended(self, task: asyncio.Task[Any]) -> None:
        self.tasks.pop(task, None)
        if self.door.closed and not task.cancelled():
            task.exception()


@dataclass(eq=False)
class GuardedStore:
    """Implements ports.Store for one daemon, which may crash during a commit.

    `full` returns whether its file system is full, and `take_s` draws a commit's duration.
    """

    store: MemoryStore
    door: Door
    full: Callable[[], bool]
    take_s: Callable[[], float]

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        self.door.point_now("store.load")
        return self.store.rows(kind)

    def commit(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        self.door.point_now("store.commit")
        if self.full():
            raise NoSpaceError("cluster.db: database or disk is full", hint="free some space")
        self.store.commit(puts, deletes)
        self.door.point_now("store.commit.done")

    async def commit_in_thread(
        self, puts: tuple[tuple[str, str, bytes], ...], deletes: tuple[tuple[str, str], ...]
    ) -> None:
        takes_s = self.take_s()
        await asyncio.sleep(takes_s)
        self.commit(puts, deletes)
        await asyncio.sleep(takes_s)  # a daemon that dies now never learns of the commit


@dataclass(eq=False)
class FakeDatabaseFile:
    """Implements ports.DatabaseFile for one daemon, over records that outlive it."""

    store: MemoryStore
    door: Door
    is_full: Callable[[], bool]
    take_s: Callable[[], float]

    def open(self) -> Store:
        self.door.point_now("store.open")
        if self.store.unreadable:
            raise DeviceError(self.store.unreadable)
        if self.store.damage:
            raise DamagedError(f"the database is damaged: {self.store.damage}")
        if self.store.missing:
            raise NotFoundError("the database is missing")
        return GuardedStore(self.store, self.door, self.is_full, self.take_s)

    def restored(self) -> Iterator[tuple[str, str, bytes]]:
        return MemoryStore(self.store.restored).rows()

    def access(self) -> Access | None:
        return self.store.access

    def save_access(self, access: Access) -> None:
        self.store.access = access

    def save_restored(self, puts: tuple[tuple[str, str, bytes], ...]) -> None:
        self.store.restored = {}
        MemoryStore(self.store.restored).commit(puts, ())

    def archive(self, now_s: float) -> str:
        self.door.point_now("store.set_aside")
        return self.store.archive()

    def replace(self, puts: tuple[tuple[str, str, bytes], ...], now_s: float) -> str:
        self.door.point_now("store.renew")
        if self.is_full():
            raise NoSpaceError("the new records cannot be written", hint="free some space")
        kept = self.store.archive()
        self.door.point_now("store.renew.aside")
        self.store.replace(puts)
        self.door.point_now("store.renew.done")
        return kept


class World:
    """The simulated hosts, their network and their daemons.

    While `tracing`, `trace` records every fault point and event. `failures` lists bugs of the
    daemons. `restart_s` is the delay after which systemd restarts a crashed daemon, and `reboot_s`
    the delay after which a host returns from a power cut; None means never. `slow_commits` is the
    fraction of the managers' commits that take seconds.
    """

    def __init__(
        self,
        seed: int,
        plan: FaultPlan | None = None,
        *,
        restart_s: float | None = None,
        reboot_s: float | None = None,
        hardware: Hardware = PLAIN_HARDWARE,
    ) -> None:
        self.seed = seed
        self.hardware = hardware
        self.plan: FaultPlan = NoFaults() if plan is None else plan
        self.restart_s = restart_s
        self.reboot_s = reboot_s
        self.network = FakeNetwork()
        self.contents = Contents()
        self.hosts = self.network.hosts
        self.daemons: dict[str, Daemon] = {}
        self.stores: dict[str, MemoryStore] = {}
        self.pair_disks: dict[str, PairDisk] = {}
        self.fence_devices = FenceDevices()
        self.installations = Counter[str]()
        self.full_stores: dict[str, None] = {}
        self.shared = SharedMembers(self.network, self.spawn)
        self.generations: dict[str, int] = {}
        self._head_memories: dict[str, FakeDesiredStateMemory] = {}
        self._leg_starts: dict[str, FakeLegStartMemory] = {}
        self.backup_targets: dict[str, FakeTarget] = {}
        self.slow_commits = 0.01
        # When each host last lost its power, and when it last got it back.
        self.cut_s: dict[str, float] = {}
        self.restored_s: dict[str, float] = {}
        self.tracing = False
        self._trace: list[str] = []
        self.failures: list[str] = []
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._lives = 0
        self._connected: set[frozenset[str]] = set()
        self._factories: dict[str, Factory] = {}
        # The bound method keeps the world alive until the loop has cancelled its tasks.
        asyncio.get_running_loop().set_task_factory(cast(Any, self._new_task))

    def _new_task(
        self, loop: asyncio.AbstractEventLoop, coro: Coroutine[Any, Any, Any], **options: Any
    ) -> asyncio.Task[Any]:
        """Creates a task, which belongs to the same daemon as its parent task."""
        task = asyncio.Task(coro, loop=loop, **options)
        context: contextvars.Context = options.get("context") or contextvars.copy_context()
        owner = context.get(_OWNER)
        if owner is not None:
            owner.tasks[task] = None
            task.add_done_callback(owner.ended)
            if owner.door.closed:
                task.cancel()
        return task

    def rng(self, purpose: str) -> random.Random:
        """Returns a separate random stream for each purpose, so that a draw in one does not shift
        another.
        """
        return random.Random(f"{self.seed}:{purpose}")

    def now_s(self) -> float:
        return asyncio.get_running_loop().time()

    @property
    def trace(self) -> list[str]:
        if not self.tracing:
            raise RuntimeError("no trace is recorded: set World.tracing first")
        return self._trace

    def log(self, text: str) -> None:
        if self.tracing:
            self._trace.append(f"{self.now_s():.6f} {text}")

    def spawn(self, coro: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Starts a task that belongs to the world and survives all daemons."""
        task = contextvars.Context().run(asyncio.get_running_loop().create_task, coro)
        self._tasks[task] = None
        task.add_done_callback(lambda ended: self._tasks.pop(ended, None))
        return task

    # --- hosts ---------------------------------------------------------------------------------

    def add_host(
        self,
        name: str,
        *roles: Role,
        disks: int = 0,
        disk_bytes: int = 256 << 20,
        networks: int = 2,
    ) -> FakeHost:
        """Adds a host with disks NAME-0, NAME-1, and so on.

        They have a write cache; a head's only with `Hardware.cached_heads`.
        """
        addresses = self._addresses(len(self.hosts) + 1, networks)
        cached = self.hardware.cached_heads or Role.HEAD not in roles
        media = tuple(
            FakeMedia(
                f"{name}-{i}",
                disk_bytes,
                cache=WriteCache() if cached else None,
                zero_bytes_s=self.hardware.zero_bytes_s,
            )
            for i in range(disks)
        )
        rng = self.rng(f"host:{name}")
        host = FakeHost(name, roles, addresses, media, self.network, rng, self.contents)
        self.stores[name], self.pair_disks[name] = MemoryStore(), PairDisk()
        for other in self.hosts.values():
            if Role.MANAGER in (*roles, *other.roles):
                self._connect(name, other.name)
        return host

    def _addresses(self, number: int, networks: int) -> tuple[str, ...]:
        if not self.hardware.shuffled_addresses:
            return tuple(f"10.0.{network}.{number}" for network in range(networks))
        rng = self.rng("addresses")
        prefixes = rng.sample(_SHUFFLED_NETWORKS, networks)
        if prefixes[0] == min(prefixes):
            prefixes.reverse()
        return tuple(f"{prefix}.{rng.sample(range(1, 255), 254)[number]}" for prefix in prefixes)

    def connect(self, name: str) -> None:
        """Connects a host that becomes a manager to all other hosts."""
        for other in self.hosts:
            self._connect(name, other)

    def move_disk(self, media: FakeMedia, to: str) -> None:
        """Inserts a disk from another host.

        In a head it may lose its write cache, as in add_host.
        """
        host = self.hosts[to]
        if Role.HEAD in host.roles and media.cache is not None and not self.hardware.cached_heads:
            media.cache.flush()
            media.cache = None
        host.insert(media)

    def _connect(self, one: str, two: str) -> None:
        pair = frozenset((one, two))
        if one == two or pair in self._connected:
            return
        self._connected.add(pair)

        def ends() -> tuple[SimPeers | None, SimPeers | None]:
            return self._peers(one), self._peers(two)

        rng = self.rng(f"session:{one}:{two}")
        self.spawn(keep_session(self.network, rng, ends))

    def _peers(self, host: str) -> SimPeers | None:
        daemon = self.daemons.get(host)
        return None if daemon is None else daemon.ports.peers

    def _reaches(self, one: str, two: str) -> bool:
        daemon = self._peers(two)
        return daemon is not None and daemon.ready() and self.network.control_ok(one, two)

    def _host_answers(self, name: str, address: str) -> bool:
        host = self.network.host_at(address)
        if host is None or not host.powered:
            return False
        return self.network.data_ok(name, host.name, host.addresses.index(address))

    def _route_finding(self, name: str, address: str, port: int, large: bool) -> Finding | None:
        found = self.network.route_finding(name, address, port, large)
        host = self.network.host_at(address)
        is_down = port == PORT and host is not None and self._peers(host.name) is None
        return found or ((Symptom.REFUSED, 0) if is_down else None)

    def _by_address(
        self, one: str, two: str, addresses: tuple[str, ...]
    ) -> tuple[SimPeers, str] | None:
        """Returns the daemon that answers at one of these addresses, and the first address that
        works.
        """
        daemon, host = self._peers(two), self.hosts[two]
        if daemon is None or not (daemon.ready() and host.powered):
            return None
        for address in addresses:
            if address in host.addresses:
                network = host.addresses.index(address)
                if self.network.data_ok(one, two, network):
                    return daemon, address
        return None

    def door(self, host: str) -> Door:
        """Returns a Door for tests that call a host's ports directly."""
        return Door(self, host, contextvars.Context())

    def ports(self, name: str, door: Door | None = None) -> DaemonPorts:
        """Returns the ports of a host's running kernel. They are invalid after a power cut."""
        host = self.hosts[name]
        door = self.door(name) if door is None else door
        self._lives += 1
        kernel = FakeKernel(host, door)
        peers = SimPeers(host.node, door, lambda: host.powered, self.failures.append)
        peers.listening = self.network.changed.fire
        peers.reaches = lambda other: self._reaches(name, other)
        peers.host_answers = partial(self._host_answers, name)
        peers.route_finding = partial(self._route_finding, name)
        peers.network_changed = self.network.changed
        peers.by_address = lambda other, addresses: self._by_address(name, other, addresses)
        return DaemonPorts(
            node=host.node,
            roles=host.roles,
            addresses=host.addresses,
            kernel=kernel,
            exports=kernel.exports,
            disks=kernel.disks,
            smart=kernel.smart,
            backups=FakeBackupRunner(host.backup_runs, host.kernel, self.backup_targets, door),
            database=FakeDatabaseFile(
                self.stores[name],
                door,
                lambda: name in self.full_stores,
                partial(self._commit_time_s, self.rng(f"store:{name}:{self._lives}")),
            ),
            shared=FakeSharedRecords(
                self.shared,
                host.node,
                door,
                self.rng(f"shared:{name}:{self._lives}"),
                self.stores[name],
            ),
            members=FakeManagerMembers(self.shared, name, door),
            generation=FakeGenerationMemory(self.generations, name, self.failures.append),
            head_memory=self._head_memories.setdefault(name, FakeDesiredStateMemory()),
            leg_starts=self._leg_starts.setdefault(name, FakeLegStartMemory()),
            peers=peers,
            clock=SimClock(self.rng(f"tokens:{name}:{self._lives}"), lambda: host.skew_s),
            pair_files=FakePairFiles(
                self.pair_disks[name],
                self.stores[name],
                door,
                kernel.boot_id(),
                lambda: name in self.full_stores,
            ),
            fence_agents=FakeFenceAgents(self.fence_devices, self, door),
        )

    def _commit_time_s(self, rng: random.Random) -> float:
        """Draws half of the time that a commit takes."""
        slow = rng.random() < self.slow_commits
        return rng.uniform(0.5, 1.5) if slow else rng.uniform(0, 0.01)

    # --- daemons -------------------------------------------------------------------------------

    def start_daemon(self, name: str, factory: Factory) -> Daemon:
        if not self.hosts[name].powered or name in self.daemons:
            raise RuntimeError(f"{name} is off, or its daemon runs")
        self.log(f"{name} daemon starts")
        if timer := self.hosts[name].kernel.withdrawal:
            timer.cancel()
            self.hosts[name].kernel.withdrawal = None
        self._factories[name] = factory
        daemon = self.daemons[name] = Daemon(self, self.hosts[name], factory)
        daemon.door.spawn(self._live(name, daemon))
        return daemon

    async def _live(self, name: str, daemon: Daemon) -> None:
        try:
            await daemon.factory(daemon.ports).run()
            reason = "returned"
        except (asyncio.CancelledError, DaemonCrash):
            raise
        except BaseException as error:  # noqa: BLE001 - whatever ended it is a bug to be told
            reason = repr(error)
        if not daemon.door.closed:
            self.failures.append(f"{name}: the daemon ended by itself: {reason}")
            self.kill_daemon(name)

    def kill_daemon(self, host: str, down_s: float = 0.0) -> None:
        """Kills the daemon like kill -9, if it runs.

        The kernel and the export servers continue. `down_s` delays its restart beyond systemd's own
        delay.
        """
        daemon = self.daemons.pop(host, None)
        if daemon is None:
            return
        self.log(f"{host} daemon killed")
        daemon.kill()
        self.network.changed.fire()
        kernel = self.hosts[host].kernel
        if any(each.may_fail_over for each in kernel.served.values()) and not kernel.withdrawal:
            kernel.withdrawal = _loop().call_later(WITHDRAWAL_S, withdraw_addresses, kernel)
        if self.restart_s is not None:
            self.spawn(self._restart(host, self.restart_s + down_s))

    async def _restart(self, host: str, after_s: float) -> None:
        await asyncio.sleep(after_s)
        self.start_again(host)

    def start_again(self, host: str) -> None:
        """Restarts the daemon, unless it runs, was never started, or its host is off."""
        if self.hosts[host].powered and host not in self.daemons and host in self._factories:
            self.start_daemon(host, self._factories[host])

    # --- power and network ---------------------------------------------------------------

    def power_cut(self, host: str) -> None:
        if not self.hosts[host].powered:
            return
        self.log(f"{host} power cut")
        self.cut_s[host] = self.now_s()
        self.thaw(host)
        daemon = self.daemons.pop(host, None)
        if daemon is not None:
            daemon.kill()
        self.hosts[host].power_cut()
        self.generations.pop(host, None)
        self._head_memories.pop(host, None)
        self._leg_starts.pop(host, None)
        if self.reboot_s is not None:
            self.spawn(self._reboot(host))

    async def _reboot(self, host: str) -> None:
        await asyncio.sleep(self.reboot_s or 0.0)
        self.power_on(host, self._factories.get(host))

    def power_on(self, host: str, factory: Factory | None = None) -> None:
        if self.hosts[host].powered:
            return
        self.log(f"{host} power on")
        self.restored_s[host] = self.now_s()
        self.hosts[host].power_on()
        if factory is not None:
            self.start_daemon(host, factory)

    def reinstall(self, host: str) -> None:
        """Reboots the host without a daemon, and without all that its system disk held."""
        self.power_cut(host)
        self.installations[host] += 1
        self._factories.pop(host, None)
        self.stores[host], self.pair_disks[host] = MemoryStore(), PairDisk()
        if host in self.shared.of(host).running:
            self.shared.unlinked.add(host)
        self.shared.stop(host)
        self.hosts[host].key_ids.clear()
        self.power_on(host)

    def freeze(self, host: str) -> None:
        """Freezes the host: it keeps its memory, but runs nothing and sends nothing."""
        if host not in self.network.frozen and self.hosts[host].powered:
            self.log(f"{host} hangs")
            self.network.frozen[host] = None
            _loop().freeze(host)
            self.network.changed.fire()

    def thaw(self, host: str) -> None:
        if host in self.network.frozen:
            self.log(f"{host} goes on")
            del self.network.frozen[host]
            _loop().thaw(host)
            self.network.changed.fire()

    def partition(self, *hosts: str) -> None:
        """Cuts this group of hosts off from all others."""
        self.log(f"partition {' '.join(hosts)}")
        self.network.partition(hosts)

    def heal(self) -> None:
        self.log("heal")
        self.network.heal()

    def check(self) -> None:
        """Raises if a daemon has shown a bug."""
        if self.failures:
            raise AssertionError("\n".join(self.failures))


def _loop() -> SimLoop:
    return cast(SimLoop, asyncio.get_running_loop())
