"""Three simulated hosts whose heads serve volumes with real systemd, operated with vastskyctl."""

import asyncio
import functools
import inspect
import time
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path
from unittest.mock import patch

from msgspec.structs import replace

from tests.requirements import require_loop_devices, require_program
from tests.sim.cluster import SimCluster
from tests.sim.disaster.terminal import Result, vastskyctl
from tests.sim.shapes import all_roles
from tests.stories.head_fixtures import Head
from tests.stories.target_fixtures import Images, RealTarget, run_on_head
from vastskyd.config.settings import Config
from vastskyd.kernel import subprocesses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests, views
from vastskyd.model.units import GIB
from vastskyd.node.cluster_node import Tuning
from vastskyd.simulator import loop
from vastskyd.simulator.cluster import with_default_managers
from vastskyd.simulator.kernel import host

MOUNT = "/srv/vastsky/db"
UNITS = ("db.service", "web.service", "paths.service")
_SHAPE = with_default_managers(all_roles(3, disks=1))
# Virtual time passes faster than a unit's process reacts to a signal.
_REAL_PATIENCE_S = 20.0


class Site(SimCluster):
    """Has the default timeouts. `n1`, `n2` and `n3` are the heads, which boot on demand."""

    def __init__(self, systems: dict[str, Head], images: Images, **settings) -> None:
        self.systems, self.images = systems, images
        self.n1, self.n2, self.n3 = systems.values()
        tuning = Tuning(Config().timeouts.leg_timeout_s, 600.0, allowed_units=UNITS)
        super().__init__(
            1, _SHAPE, policy=Policy(), tuning=replace(tuning, **settings), disk_bytes=2 * GIB,
            auto_managers=True,
        )  # fmt: skip
        self.world.tracing, self.world.shared.lost_answers = False, 0

    def real_target(self, kernel, network, door) -> RealTarget:
        return RealTarget(self.systems[door.host], self.images, kernel, network, door)

    async def _answer(self, request):
        name = next(name for name, each in self.world.hosts.items() if each.powered)
        if isinstance(request, requests.ShowLocal):
            roles = self.world.hosts[name].roles
            return views.LocalView(
                version="", node=name, cluster_name="", roles=roles, connected=True
            )
        return await self.ask(request, name)

    async def attempt(self, command: str) -> Result:
        """Runs vastskyctl with these arguments."""
        return await vastskyctl(self._answer, command)

    async def run(self, command: str) -> str:
        """Returns the output of a command that must succeed."""
        result = await self.attempt(command)
        assert result.code == 0, f"{command}: {result.output}"
        return result.output

    async def refused(self, command: str) -> str:
        """Returns the output of a command that must fail."""
        result = await self.attempt(command)
        assert result.code != 0, f"{command}: {result.output}"
        return " ".join(result.output.split())

    def install(self, name: str, text: str) -> None:
        for each in self.systems.values():
            each.install(name, text)

    async def create(self, size: str = "64M", mkfs: str = "") -> None:
        """Creates the volume `db` on n1. `mkfs` is a command for n1, with {} for the device."""
        await self.run(f"volume create db {size} --standby n1 --standby n2 --attach n1")
        if mkfs:
            volume = await self.volume("db")
            with self.images.mapped(self.n1, volume.id, volume.size_bytes) as device:
                self.n1.sh(mkfs.format(device))

    async def serve(self, options: str = "") -> None:
        """Creates, formats and serves the volume `db`."""
        await self.create()
        await self.run(f"volume serve db --mount --mkfs {options}")

    async def reaches(self, state: str, head: str, within_s: float = 180.0) -> None:
        """Waits until the services of `db` have this state on this head."""
        now_s = asyncio.get_running_loop().time
        deadline_s, real_deadline_s = now_s() + within_s, time.monotonic() + _REAL_PATIENCE_S
        while True:
            volume = await self.volume("db")
            if (volume.service and volume.service.state, volume.head) == (state, head):
                return
            is_late = now_s() > deadline_s and time.monotonic() > real_deadline_s
            assert not is_late, f"not {state} on {head}: {volume.service} on {volume.head}"
            await asyncio.sleep(1)

    def power_cut(self, name: str) -> None:
        """Undone by `power_on`."""
        self.world.power_cut(name)
        self.images.power_cut(self.systems[name])


def run_story(directory: Path, tell: Callable[[Site], Awaitable[None]], **settings) -> None:
    require_loop_devices()
    require_program("mkfs.ext4", "e2fsprogs")
    systems, images = {name: Head(directory / name) for name in _SHAPE}, Images(directory)

    def target(kernel, network, door):
        return RealTarget(systems[door.host], images, kernel, network, door)

    async def at_once(function, *arguments):
        return function(*arguments)

    async def main():
        site = Site(systems, images, **settings)
        await site.enrol_all()
        await tell(site)

    with ExitStack() as stack:
        for name, each in systems.items():
            stack.callback(lambda name=name: print(f"--- {name}\n{systems[name].log()}"))
            stack.callback(each.unseal)
            stack.callback(images.power_cut, each)
        stack.enter_context(patch.object(host, "FakeVolumeTarget", target))
        stack.enter_context(patch.object(subprocesses, "run", run_on_head))
        stack.enter_context(patch.object(asyncio, "to_thread", at_once))
        loop.run(main())


def story(test=None, **settings):
    """Turns `async def test(site, ...)` into a test. `settings` are fields of the hosts' Tuning."""
    if test is None:
        return functools.partial(story, **settings)

    def run(tmp_path, **others):
        run_story(tmp_path, lambda site: test(site, **others), **settings)

    site, *others = inspect.signature(test).parameters.values()
    run.__signature__ = inspect.Signature([site.replace(name="tmp_path"), *others])
    run.__name__, run.__doc__ = test.__name__, test.__doc__
    return run
