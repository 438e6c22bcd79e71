"""Runs a simulated cluster in its own thread, as the backend of the D-Bus service."""

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, Self

from vastskyd import __version__
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId, check_rack
from vastskyd.model.record import Record
from vastskyd.simulator.cluster import CLUSTER, Shape
from vastskyd.simulator.faults import DaemonCrash
from vastskyd.simulator.live.cluster import DISK_BYTES, THREE_HOSTS, LiveCluster
from vastskyd.simulator.live.loop import PacedLoop, in_thread

_ADDRESSES = ("10.0.0.1", "10.0.1.1")  # of a world's first host
_REAL_CLUSTER = "this needs a real cluster"
_CALL_TIMEOUT_S = 120.0


class SimulatedHost:
    """Implements dbus.backend.Cluster. With `founded`, the cluster exists from the start and its
    disks are enrolled; otherwise `init` creates it."""

    def __init__(
        self,
        shape: Shape = THREE_HOSTS,
        *,
        founded: bool = True,
        one_manager: bool = False,
        auto_copies: bool = True,
        speed: float = 1.0,
        disk_bytes: int = DISK_BYTES,
    ) -> None:
        self._disk_bytes = disk_bytes
        self._shape = shape
        self._auto_copies = auto_copies
        self._founding = requests.InitCluster(name="demo", one_manager=one_manager)
        self._founded = founded
        self._cluster: LiveCluster | None = None
        self._loop = PacedLoop(speed)
        self._view_changed = asyncio.Event()
        self._view = views.LocalView(
            version=__version__, node="", cluster_name="", roles=(), connected=False
        )

    @contextlib.contextmanager
    def running(self) -> Iterator[Self]:
        with in_thread(self._loop, "simulated cluster"):
            if self._founded:
                self._call(self._init(self._founding))
                self.do(LiveCluster.enrol_all)
            yield self

    def do(self, action: Callable[[LiveCluster], Any]) -> Any:
        """Runs a function or coroutine function in the cluster's thread and returns its result."""
        return self._call(self._apply(action))

    def _call[T](self, coro: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(coro, self._loop).result(_CALL_TIMEOUT_S)

    # --- in the cluster's thread -----------------------------------------------------------------

    async def _apply(self, action: Callable[[LiveCluster], Any]) -> Any:
        if self._cluster is None:
            raise ConflictError(
                "this host belongs to no cluster", hint="`vastskyctl cluster init` creates one"
            )
        result = action(self._cluster)
        return await result if asyncio.iscoroutine(result) else result

    async def _init(self, request: requests.InitCluster) -> views.Initialised:
        check_rack(request.rack)
        if self._cluster is not None:
            raise ConflictError(f"this host is already a node of {self._cluster.name}")
        if request.from_disks:
            raise ConflictError("the simulated disks are empty", hint=_REAL_CLUSTER)
        if not request.dry_run:
            apart = FailureDomain.DISK if request.single else FailureDomain.HOST
            self._cluster = LiveCluster(
                self._shape,
                request.name,
                apart,
                self._refresh_view,
                self._disk_bytes,
                one_manager=request.one_manager,
                auto_copies=self._auto_copies,
            )
            await self._cluster.wait_for_disks()
        return views.Initialised(
            cluster=CLUSTER,
            cluster_name=request.name,
            node=NodeId(next(iter(self._shape))),
            roles=tuple(Role),
            addresses=_ADDRESSES,
        )

    def _refresh_view(self) -> None:
        assert self._cluster is not None
        member = self._cluster.members[self._cluster.local_host]
        with contextlib.suppress(DaemonCrash):  # the last view stays until the daemon is back
            view = views.LocalView(
                version=__version__,
                node=member.identity.node,
                cluster_name=self._cluster.name,
                roles=member.identity.roles,
                connected=member.connected,
                volumes=member.local_volumes(),
                disks=member.local_disks(),
                problems=member.pair.problems() if member.pair else (),
                standby_manager=member.identity.standby_manager,
            )
            if view != self._view:
                self._view = view
                self._view_changed.set()

    async def _wait_for_change(self) -> None:
        await self._view_changed.wait()
        self._view_changed.clear()

    # --- in the D-Bus service's thread -----------------------------------------------------------

    async def _forward[T](self, coro: Coroutine[Any, Any, T]) -> T:
        return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(coro, self._loop))

    async def apply(self, action: Callable[[LiveCluster], Any]) -> Any:
        """Like `do`, for callers in another event loop."""
        return await self._forward(self._apply(action))

    async def forward(self, request: Record) -> Record:
        if isinstance(request, requests.RenewCa):
            raise ConflictError("the simulated cluster has no certificates", hint=_REAL_CLUSTER)
        answer: Record = await self.apply(lambda cluster: cluster.ask(request, Record))
        return answer

    async def init(self, request: requests.InitCluster) -> views.Initialised:
        return await self._forward(self._init(request))

    async def join(self, request: requests.JoinCluster) -> views.Initialised:
        raise ConflictError("a simulated host cannot join another cluster", hint=_REAL_CLUSTER)

    async def list_changes(self, request: requests.ListChanges) -> views.ChangeList:
        raise ConflictError("simulated volumes have no changes to list", hint=_REAL_CLUSTER)

    async def load_key(self, request: requests.LoadKey) -> views.LoadedKey:
        """Loads the key on all running heads, since commands run on only one of them."""
        loaded: views.LoadedKey = await self.apply(lambda cluster: cluster.load_key(request))
        return loaded

    async def take_over(self, request: requests.TakeOver) -> views.Takeover:
        taken: views.Takeover = await self.apply(lambda cluster: cluster.take_over(request))
        return taken

    async def fence_node(self, request: requests.FenceNode) -> views.FenceTest:
        tested: views.FenceTest = await self.apply(lambda cluster: cluster.fence_node(request))
        return tested

    def local(self) -> views.LocalView:
        return self._view

    async def changed(self) -> None:
        await self._forward(self._wait_for_change())
