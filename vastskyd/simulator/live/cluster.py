"""A simulated cluster whose hosts show the real time of day."""

import asyncio
import dataclasses
import math
import random
import time
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from msgspec.structs import replace

from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.errors import ConflictError, FailedError, InvalidError, UnreachableError
from vastskyd.model.ids import node_id
from vastskyd.model.record import Record
from vastskyd.model.units import GIB
from vastskyd.node.cluster_node import ClusterNode, Tuning
from vastskyd.node.manager_client import across_restarts, with_key
from vastskyd.simulator.cluster import DaemonCluster, Shape, with_default_managers
from vastskyd.simulator.kernel.disk_port import FakeDisks
from vastskyd.simulator.kernel.disks import DiskBlock, FakeMedia
from vastskyd.simulator.loop import EPOCH_S, SimClock
from vastskyd.simulator.world import DaemonPorts, World

ALL_ROLES = (Role.MANAGER, Role.STORAGE, Role.HEAD)
_HOSTS_MAX = 16
DISK_BYTES = 128 * GIB
POLICY = Policy(rebuild_delay_s=30.0)
TUNING = Tuning(leg_timeout_s=3.0, smart_interval_s=10.0, allowed_units=("my-db.service",))
_START_TIMEOUT_S = 60.0
_PERMIT_TIMEOUT_S = 10.0
_BOOT_S = 10.0
_ALLOWED_MAX = 64
_POLL_S = 0.02


def shape_of(hosts: str) -> Shape:
    """Parses a number of hosts, or their names. The first one founds the cluster."""
    names = hosts.split(",")
    if hosts.isdecimal():
        names = [f"host{number + 1}" for number in range(int(hosts[:3]))]
    if not 0 < len(names) == len(set(names)) <= _HOSTS_MAX:
        raise InvalidError(f"--hosts takes 1 to {_HOSTS_MAX} different hosts")
    return {node_id(name): (ALL_ROLES if name == names[0] else JOINING_ROLES, 2) for name in names}


THREE_HOSTS = shape_of("3")


class _FastDisks(FakeDisks):
    """Wipes a range in one step instead of grain by grain, since volumes have realistic sizes."""

    async def _wipe(self, block: DiskBlock, first: int, count: int) -> None:
        media = block.media
        await self._clear(block, first)
        for grain in sorted({*media.data, *media.meta}):
            if first <= grain < first + count:
                media.clear(grain)
        media.flush()


class LiveCluster(DaemonCluster):
    """`changed` is called when a host's local view may have changed. `pulled` maps the serial
    numbers of unplugged disks to their host and medium."""

    def __init__(
        self,
        shape: Shape,
        name: str,
        copies_apart: FailureDomain,
        changed: Callable[[], None],
        disk_bytes: int = DISK_BYTES,
        *,
        one_manager: bool = False,
        auto_copies: bool = True,
    ) -> None:
        world = World(seed=1, restart_s=1.0)
        world.tracing = False
        world.slow_commits = world.shared.lost_answers = 0.0
        shape = shape if one_manager else with_default_managers(shape)
        self.changed = changed
        self._clocks: dict[str, SimClock] = {}
        self._restarted_s = -math.inf
        self.pulled: dict[str, tuple[str, FakeMedia]] = {}
        faster = max(1, disk_bytes // DISK_BYTES) ** 2  # terabytes must not take hours
        policy = replace(POLICY, sync_rate_max_kib_s=POLICY.sync_rate_max_kib_s * faster)
        tuning = replace(TUNING, wipe_chunk_bytes=TUNING.wipe_chunk_bytes * faster)
        super().__init__(
            world, shape, policy=policy, tuning=tuning, disk_bytes=disk_bytes, name=name,
            copies_apart=copies_apart, auto_managers=not one_manager, auto_copies=auto_copies,
        )  # fmt: skip
        world.fence_devices.switch_on = self._boot_soon

    def _boot_soon(self, name: str) -> None:
        async def boot() -> None:
            await asyncio.sleep(_BOOT_S)
            if not self.world.hosts[name].powered:
                self.power_on(name)
                self.changed()

        self.changed()
        self.world.spawn(boot())

    def member(self, ports: DaemonPorts) -> ClusterNode:
        loop = asyncio.get_running_loop()
        rng = random.Random(ports.clock.new_token(16))
        clock = SimClock(rng, lambda: time.time() - EPOCH_S - loop.time())
        self._clocks[ports.node] = clock
        disks = _FastDisks(self.world.hosts[ports.node].kernel, ports.peers.door)
        member = super().member(dataclasses.replace(ports, clock=clock, disks=disks))
        member.tell(self.changed)
        return member

    async def _restart(self, name: str) -> None:
        self._restarted_s = asyncio.get_running_loop().time()
        await super()._restart(name)

    @property
    def local_host(self) -> str:
        """The host that clients talk to: the first one that has power."""
        powered = (name for name, host in self.world.hosts.items() if host.powered)
        return next(powered, self.manager)

    async def in_daemon[T](
        self, call: Callable[[ClusterNode], Coroutine[Any, Any, T]], host: str = ""
    ) -> T:
        """Runs `call` as a task of a host's daemon, so that it dies with the daemon. The default is
        the local host."""
        name = host or self.local_host
        if name in self.world.daemons and name in self.members:
            task: asyncio.Task[T] = self.world.daemons[name].door.spawn(call(self.members[name]))
            try:
                await asyncio.wait((task,))
            finally:
                task.cancel()
            if not task.cancelled():
                return task.result()
        off = not self.world.hosts[name].powered
        raise UnreachableError(f"{name} is down", hint=f"`sim poweron {name}`" if off else "")

    async def ask[R: Record](self, request: Record, answer_type: type[R]) -> R:
        """Repeats the request across the restarts of a change of managers, like node.daemon."""
        if isinstance(request, requests.ServeMount):
            await self._permit(request.units, request.mount_point)
        clock = self._clocks.get(self.local_host)
        keyed = with_key(request, clock) if clock else request
        attempt = partial(self.in_daemon, lambda member: member.forward(keyed))
        answer = await across_restarts(attempt, lambda: self._restarted_s)
        assert isinstance(answer, answer_type)
        return answer

    async def _permit(self, units: tuple[str, ...], mount_point: str | None) -> None:
        """Adds to each head's `[serve]` lists, since simulated hosts have no settings."""
        paths, old = (mount_point,) if mount_point else (), self.tuning
        if {*units} <= {*old.allowed_units} and {*paths} <= {*old.allowed_mount_points}:
            return
        self.tuning = replace(
            old,
            allowed_units=_joined(units, old.allowed_units),
            allowed_mount_points=_joined(paths, old.allowed_mount_points),
        )

        async def reload(member: ClusterNode) -> None:
            member.retune(self.policy, self.tuning)

        running = [name for name in self.heads if name in self.world.daemons]
        for name in running:
            self.world.daemons[name].door.spawn(reload(self.members[name]))
        with suppress(TimeoutError):  # the manager then refuses the request
            async with asyncio.timeout(_PERMIT_TIMEOUT_S):
                while not await self._have_reported(running):  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_S)

    async def _have_reported(self, heads: list[str]) -> bool:
        nodes = (await self.ask(requests.ListNodes(), views.NodeList)).nodes
        online = (each for each in nodes if each.id in heads and each.state == "online")
        allowed = {*self.tuning.allowed_units, *self.tuning.allowed_mount_points}
        return all({*each.allowed_units, *each.allowed_mount_points} == allowed for each in online)

    async def load_key(self, request: requests.LoadKey) -> views.LoadedKey:
        loads = [
            self.world.daemons[head].door.spawn(self.members[head].load_key(request))
            for head in self.heads
            if head in self.world.daemons and head != self.local_host
        ]
        await asyncio.gather(*loads, return_exceptions=True)
        return await self.in_daemon(lambda member: member.load_key(request))

    async def take_over(self, request: requests.TakeOver) -> views.Takeover:
        host = self._host_of_pair()
        taken = await self.in_daemon(lambda member: member.in_pair().take_over(request), host)
        if taken.changed and not request.dry_run:
            await self._await_manager()
        return taken

    async def fence_node(self, request: requests.FenceNode) -> views.FenceTest:
        """Runs the test on the other host of the pair, since the user cannot choose a host."""
        host = self._host_of_pair(but=request.node)
        tested = await self.in_daemon(lambda member: member.in_pair().test_fence(request), host)
        if tested.took_over and not request.dry_run:
            await self._await_manager()
        return tested

    def _host_of_pair(self, but: str = "") -> str:
        """Returns a running host of the pair. Without one, the local host explains the refusal."""
        known = self.members[self.local_host].identity
        pair = (known.manager, known.standby_manager) if known.standby_manager else ()
        hosts = [name for name in self.world.hosts if name in pair and name != but]
        host = next((name for name in hosts if self.world.hosts[name].powered), None)
        return host or (hosts[0] if hosts and but else self.local_host)

    async def _await_manager(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(_START_TIMEOUT_S):
                while not await self._is_local_host_online():  # noqa: ASYNC110
                    await asyncio.sleep(_POLL_S)

    async def _is_local_host_online(self) -> bool:
        try:
            nodes = (await self.ask(requests.ListNodes(), views.NodeList)).nodes
        except UnreachableError:
            return False
        except ConflictError:  # the manager awaits a recovery
            return True
        return any(each.id == self.local_host and each.state == "online" for each in nodes)

    async def run_job(self, request: Record) -> None:
        """Waits for the job that the request starts. Raises FailedError if it fails."""
        job = (await self.ask(request, requests.JobStarted)).job
        while job.state is JobState.RUNNING:
            (job,) = (await self.ask(requests.ShowJob(job=job.id, wait_s=5.0), views.JobList)).jobs
        if job.state is not JobState.DONE:
            raise FailedError(job.message, hint=job.hint)

    async def wait_for_disks(self) -> tuple[views.DiskView, ...]:
        """Returns the disks once all hosts have reported theirs."""
        count = sum(len(host.media) for host in self.world.hosts.values())
        disks: tuple[views.DiskView, ...] = ()
        async with asyncio.timeout(_START_TIMEOUT_S):
            while len(disks) < count:
                await asyncio.sleep(_POLL_S)
                disks = (await self.ask(requests.ListDisks(), views.DiskList)).disks
        return disks

    async def enrol_all(self) -> None:
        disks = await self.wait_for_disks()
        await asyncio.gather(
            *(self.run_job(requests.EnrolDisk(node=disk.node, path=disk.path)) for disk in disks)
        )


def _joined(new: tuple[str, ...], old: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys((*new, *old)))[:_ALLOWED_MAX]
