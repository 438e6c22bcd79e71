"""Runs the simulated cluster at the pace of the wall clock, and answers for one of its hosts.

What a page shows of it are the manager's own answers and sentences: only the hosts' kernels, disks
and network are simulated.
"""

import asyncio
import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from concurrent.futures import Future
from typing import Any

import msgspec

from tests.sim.cluster import CLUSTER, POLICY, Shape, SimCluster
from vastskyd import __version__
from vastskyd.manager.state.context import Policy
from vastskyd.model import requests, views
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.records import FailureDomain, Role
from vastskyd.model.units import GIB
from vastskyd.simulator.faults import DaemonCrash
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.simulator.loop import EPOCH_S, SimLoop

ALL_ROLES = (Role.MANAGER, Role.STORAGE, Role.HEAD)
MEMBER_ROLES = (Role.STORAGE, Role.HEAD)
THREE_HOSTS: Shape = {
    "host1": (ALL_ROLES, 2),
    "host2": (MEMBER_ROLES, 2),
    "host3": (MEMBER_ROLES, 1),
}
ONE_HOST: Shape = {"host1": (ALL_ROLES, 3)}
ADDRESSES = ("10.0.0.1", "10.0.1.1")  # of a world's first host
DISK_BYTES = 4 * GIB
LIMIT_S = 30.0
_LOOK_S = 0.2


class PacedLoop(SimLoop):
    """Lets virtual time run `speed` times as fast as the wall clock, not as fast as it can."""

    def __init__(self, speed: float) -> None:
        super().__init__()
        self._speed = speed
        self._began_s = time.monotonic()
        self._posted: deque[Callable[[], object]] = deque()
        self._wake = threading.Condition()

    def post(self, callback: Callable[[], object]) -> None:
        """Has it called soon, for other threads."""
        with self._wake:
            self._posted.append(callback)
            self._wake.notify()

    def _advance(self) -> None:
        super()._advance()
        with self._wake:
            passed_s = (time.monotonic() - self._began_s) * self._speed
            if passed_s < self.time():
                self._wake.wait_for(
                    lambda: bool(self._posted), (self.time() - passed_s) / self._speed
                )
            while self._posted:
                self.call_soon(self._posted.popleft())


class SimulatedHost:
    """Implements the D-Bus service's access to the cluster, for the first host of the shape.

    Without `founded` the host belongs to no cluster until it is told to make one.
    """

    def __init__(
        self,
        shape: Shape | None = None,
        *,
        founded: bool = True,
        speed: float = 1.0,
        disk_bytes: int = DISK_BYTES,
        policy: Policy = POLICY,
    ) -> None:
        self.shape = shape or THREE_HOSTS
        self.name = next(iter(self.shape))
        self.cluster: SimCluster | None = None
        self.speed = speed
        self._disk_bytes = disk_bytes
        self._policy = msgspec.structs.replace(policy, segment_max_bytes=64 * GIB)
        self._founded = founded
        self._view = views.LocalView(
            version=__version__, node="", cluster_name="", roles=(), connected=False
        )
        self._changed: tuple[asyncio.AbstractEventLoop, asyncio.Event] | None = None
        self._end: asyncio.Event | None = None
        self._loop = PacedLoop(speed)
        self._ready = threading.Event()
        self._thread = threading.Thread(target=self._run, name="simulated cluster")

    @contextlib.contextmanager
    def running(self) -> Iterator["SimulatedHost"]:
        self._thread.start()
        try:
            assert self._ready.wait(LIMIT_S), "the simulated cluster did not start"
            yield self
        finally:
            self._loop.post(lambda: self._end and self._end.set())
            self._thread.join(LIMIT_S)
            assert not self._thread.is_alive(), "the simulated cluster does not end"

    # --- in the cluster's thread -----------------------------------------------------------------

    def _run(self) -> None:
        try:
            self._loop.run_until_complete(self._live())
        finally:
            self._loop.forgive()
            left = asyncio.all_tasks(self._loop)
            for task in left:
                task.cancel()
            if left:
                self._loop.run_until_complete(asyncio.wait(left, timeout=1.0))
            self._loop.close()

    async def _live(self) -> None:
        self._end = asyncio.Event()
        if self._founded:
            self._found()
        self._ready.set()
        while not self._end.is_set():
            self._look()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_LOOK_S):
                    await self._end.wait()

    def _found(self, name: str = "demo", *, alone: bool = False) -> None:
        apart = FailureDomain.DISK if alone else FailureDomain.HOST
        cluster = SimCluster(
            1, self.shape, disk_bytes=self._disk_bytes, copies_apart=apart, policy=self._policy
        )
        cluster.world.tracing = False
        for host in cluster.world.hosts.values():
            host.skew_s = time.time() - EPOCH_S
        self.cluster = cluster
        self._cluster_name = name

    def _look(self) -> None:
        """Notes what this host knows, and tells who waits for a change of that."""
        member = None if self.cluster is None else self.cluster.members.get(self.name)
        if member is None:
            return
        try:
            view = views.LocalView(
                version=__version__,
                node=self.name,
                cluster_name=self._cluster_name,
                roles=member.identity.roles,
                connected=member.connected,
                volumes=member.local_volumes(),
                disks=member.local_disks(),
            )
        except DaemonCrash:
            return  # it is down; what it said last stays
        if view != self._view:
            self._view = view
            if self._changed is not None:
                loop, event = self._changed
                with contextlib.suppress(RuntimeError):  # the service has ended
                    loop.call_soon_threadsafe(event.set)

    async def _ask(self, request: Record) -> Record:
        if self.cluster is None:
            raise ConflictError(
                "this host belongs to no cluster", hint="`vastskyctl cluster init` makes one"
            )
        daemon = self.cluster.world.daemons.get(self.name)
        member = self.cluster.members.get(self.name)
        if daemon is None or member is None:
            raise UnreachableError(f"{self.name} is down")
        task = daemon.door.spawn(member.ask(request))
        await asyncio.wait((task,))
        if task.cancelled():
            raise UnreachableError("the manager did not answer in time")
        answer: Record = task.result()
        return answer

    async def _init(self, request: requests.InitCluster) -> views.Initialised:
        if self.cluster is not None:
            raise ConflictError(f"this host is a node of {self._cluster_name}")
        made = views.Initialised(
            cluster=CLUSTER,
            cluster_name=request.name,
            node=NodeId(self.name),
            roles=ALL_ROLES,
            addresses=ADDRESSES,
        )
        if request.dry_run:
            return made
        self._found(request.name, alone=request.single)
        cluster = self.cluster
        assert cluster is not None
        await cluster.until("the disks are known", 20, lambda: _disks_known(cluster))
        self._look()
        return made

    # --- from other threads ----------------------------------------------------------------------

    def _start(self, coro: Coroutine[Any, Any, Any]) -> "Future[Any]":
        """Runs it in the cluster's thread, as nobody's of its hosts."""
        assert self._thread.is_alive(), "the simulated cluster has ended"
        result: Future[Any] = Future()

        def begin() -> None:
            task = self._loop.create_task(coro)
            task.add_done_callback(finish)

        def finish(task: "asyncio.Task[Any]") -> None:
            if task.cancelled():
                result.set_exception(UnreachableError("the cluster has ended"))
            elif (error := task.exception()) is not None:
                result.set_exception(error)
            else:
                result.set_result(task.result())

        self._loop.post(begin)
        return result

    def do(self, act: Callable[[SimCluster], Any], within_s: float = LIMIT_S) -> Any:
        """Returns what `act` does to the cluster, or what the coroutine returns that it makes."""

        async def body() -> Any:
            assert self.cluster is not None, "this host belongs to no cluster"
            made = act(self.cluster)
            return await made if asyncio.iscoroutine(made) else made

        return self._start(body()).result(within_s)

    # --- as vastskyd.dbus.backend.Cluster, in the service's thread -------------------------------

    async def ask(self, request: Record) -> Record:
        answer: Record = await asyncio.wrap_future(self._start(self._ask(request)))
        return answer

    async def init(self, request: requests.InitCluster) -> views.Initialised:
        made: views.Initialised = await asyncio.wrap_future(self._start(self._init(request)))
        return made

    async def join(self, request: requests.JoinCluster) -> views.Initialised:
        raise UnreachableError(
            "no manager answers at the token's addresses", hint="is the manager running?"
        )

    async def list_changes(self, request: requests.ListChanges) -> views.ChangeList:
        raise ConflictError("the simulated kernel does not list changes")

    def local(self) -> views.LocalView:
        return self._view

    async def changed(self) -> None:
        if self._changed is None:
            self._changed = (asyncio.get_running_loop(), asyncio.Event())
        await self._changed[1].wait()
        self._changed[1].clear()


async def _disks_known(cluster: SimCluster) -> bool:
    answer: views.DiskList = await cluster.ask(requests.ListDisks())
    return bool(answer.disks)


def add_disk(cluster: SimCluster, host: str, found: str = "") -> None:
    """Puts a new disk into the host. `found` is what is on it."""
    there = cluster.world.hosts[host]
    there.insert(FakeMedia(f"{host}-{len(there.media)}", DISK_BYTES, found=found))
