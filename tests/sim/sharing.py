"""A shared volume, and programs that keep it open on its users and verify what they read."""

import asyncio
from collections.abc import Awaitable, Callable

from msgspec.structs import replace

from tests.sim import runs
from tests.sim.cluster import POLICY, SimCluster
from tests.sim.shapes import simulate
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Role
from vastskyd.model.device_names import volume_dm_name
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.cluster import Shape
from vastskyd.simulator.kernel.devicemapper.dm import DmBlock

# No user is the manager, so that each can fail on its own.
HEADS: Shape = {
    "m": ((Role.MANAGER,), 0),
    "h1": ((Role.HEAD,), 0),
    "h2": ((Role.HEAD,), 0),
    "h3": ((Role.HEAD,), 0),
    "s1": ((Role.STORAGE,), 1),
    "s2": ((Role.STORAGE,), 1),
    "s3": ((Role.STORAGE,), 1),
}
TWO_HOSTS: Shape = {
    "h1": ((Role.STORAGE, Role.HEAD), 1),
    "h2": ((Role.MANAGER, Role.STORAGE, Role.HEAD), 1),
}
GRAINS = 24
SLOW_COPIES = replace(POLICY, sync_rate_max_kib_s=1024, sync_rate_min_kib_s=1024)
_WRITERS = 2


def attach(host: str, name: str = "v", *, also: bool = False) -> requests.AttachVolume:
    return requests.AttachVolume(volume=name, head=NodeId(host), also=also)


def detach(host: str = "", name: str = "v") -> requests.DetachVolume:
    return requests.DetachVolume(volume=name, head=host)


def move(host: str, name: str = "v") -> requests.MoveVolume:
    return requests.MoveVolume(volume=name, head=NodeId(host))


def device_of(cluster: SimCluster, host: str, name: str = "v") -> DmBlock | None:
    blocks = cluster.world.hosts[host].kernel.blocks.values()
    found = (each for each in blocks if isinstance(each, DmBlock))
    return next((each for each in found if each.dm_name == volume_dm_name(name)), None)


class Program:
    """Writes its own grains, and reads those of all programs, until it is stopped or killed. An I/O
    error or a wrong block fails the run.

    A head that is cut off may read old data from its own disks, so with `own_reads` a program
    reads only what it writes."""

    def __init__(
        self,
        cluster: SimCluster,
        host: str,
        grains: range,
        name: str = "v",
        *,
        pause_s: float = 0.05,
        own_reads: bool = False,
    ) -> None:
        self.host = host
        self.name = name
        self.acknowledged = 0
        self.may_fail: Callable[[], bool] = lambda: False
        self._cluster = cluster
        self.pause_s = pause_s
        self._reads = grains if own_reads else range(GRAINS)
        self._kernel = cluster.world.hosts[host].kernel
        self._device = device_of(cluster, host, name)
        assert self._device is not None, f"{host} has no device for {name}"
        self._label = f"verifier (pid {grains.start})"
        self._was_killed = self._is_stopping = False
        self._device.users.append(f"opened by {self._label}")
        self._device.programs[self._label] = self._kill
        writers = (self._write(grains[n::_WRITERS]) for n in range(_WRITERS))
        self._task = cluster.spawn(self._run([cluster.spawn(each) for each in writers]))

    @property
    def is_dead(self) -> bool:
        return self._was_killed or self._kernel.dead

    async def ended(self) -> None:
        await asyncio.wait((self._task,))

    def _kill(self) -> None:
        self._was_killed = True

    async def _run(self, writers: "list[asyncio.Task[None]]") -> None:
        await asyncio.gather(*writers)
        self._device.users.remove(f"opened by {self._label}")
        self._device.programs.pop(self._label, None)

    async def _write(self, grains: range) -> None:
        checker, world = self._cluster.checker, self._cluster.world
        rng = world.rng(f"program:{self.host}:{grains}")
        while not (self.is_dead or self._is_stopping):
            try:
                works = await checker.write(self.host, self.name, rng.choice(grains))
                self.acknowledged += works
                if works and not self.is_dead:
                    works = await checker.read(self.host, self.name, rng.choice(self._reads))
                assert works or self.is_dead or self.may_fail(), (
                    f"{self.host}: an I/O error on {self.name}"
                )
            except AssertionError as error:
                world.failures.append(f"at {world.now_s():.1f} s: {error}")
                return
            await asyncio.sleep(self.pause_s)

    async def proceeds(self, within_s: float = 60.0) -> None:
        enough = self.acknowledged + 2 * _WRITERS + 1

        def has_written() -> bool:
            self._cluster.world.check()
            assert not self.is_dead, f"the program on {self.host} was killed"
            return self.acknowledged >= enough

        await self._cluster.until(f"writes proceed on {self.host}", within_s, has_written)

    def ask_to_stop(self) -> None:
        self._is_stopping = True

    async def stop(self, within_s: float = 120.0) -> None:
        self.ask_to_stop()
        await self._cluster.until(f"the program on {self.host} exits", within_s, self._task.done)


class Rig:
    """The shared volume v, with a program on each of its users."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster = cluster
        self.world = cluster.world
        self.programs: dict[str, Program] = {}

    async def start(self, *users: str, **settings: object) -> None:
        settings = {"size_bytes": GRAINS * MIB} | settings
        await self.cluster.do(requests.CreateVolume(name="v", shared=True, **settings))
        for host in users:
            await self.use(host)
        await self.all_proceed()

    async def use(self, host: str, *, also: bool = True) -> None:
        await self.cluster.do(attach(host, also=also))
        self.programs[host] = Program(self.cluster, host, range(int(host[1]) - 1, GRAINS, 3))

    async def leave(self, host: str) -> None:
        await self.programs.pop(host).stop()
        await self.cluster.do(detach(host))

    async def all_proceed(self, *, but: tuple[str, ...] = (), within_s: float = 60.0) -> None:
        for program in self.programs.values():
            if program.host not in but:
                await program.proceeds(within_s)

    async def head_is(self, host: str, within_s: float = 60.0) -> None:
        await self.cluster.until(
            f"{host} is the head", within_s, lambda: self.cluster.attached_on("v") == host
        )

    async def users(self) -> dict[str, str]:
        return {user.node: user.state for user in (await self.cluster.volume("v")).users}

    async def finish(self) -> None:
        """Verifies the volume on every user, and checks that deleting it leaves nothing behind."""
        cluster = self.cluster
        for program in self.programs.values():
            await program.stop()

        async def are_attached() -> bool:
            return set((await self.users()).values()) == {"attached"}

        await cluster.until("all users are attached", 120, are_attached)
        for host in await self.users():
            await cluster.checker.read_all(host, "v")
        await cluster.do(detach())
        await cluster.delete()
        await cluster.nothing_left()
        assert not any(host.use_servers for host in self.world.hosts.values())


def run(
    body: Callable[[Rig], Awaitable[None]], shape: Shape = HEADS, seed: int = 1, **options: object
) -> None:
    options = {"disk_bytes": 512 * MIB} | options
    simulate(lambda cluster: body(Rig(cluster)), lambda: SimCluster(seed, shape, **options))


simulated = runs.decorator(run)
