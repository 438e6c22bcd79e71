"""Drives each driver at random as its caller may: with steps that are omitted, repeated or
abandoned, with restarts, and with nodes that fail and return.

Every workload must start in time and read all acknowledged data. One on a healthy node must keep
its volume, a replaced one must not write any more, and in the end nothing may be left.
"""

import asyncio
import itertools
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.drivers.csi_client import BLOCK, MOUNT, SHARED
from tests.sim import shapes
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.csi import SLOW_POLICY, Driver, restoring, slow_clones
from tests.sim.hypervisors import SimHost
from tests.sim.sharing import HEADS
from tests.tiers import long_except
from vastskyd.drivers.csi.service import status_of
from vastskyd.drivers.proxmox import handle
from vastskyd.model.api import requests
from vastskyd.model.errors import VastskyError
from vastskyd.model.units import GIB, MIB

NODES = ("h1", "h2", "h3")
RUNS = long_except([(0, 3), *((seed, 14) for seed in range(12))], (0, 3))
SIZE_MIB = 16


class Caller:
    """At most one node is down at a time. `running` has the node of each volume's workload."""

    def __init__(self, cluster: SimCluster) -> None:
        self.cluster, self.world = cluster, cluster.world
        self.rng = cluster.world.rng("caller")
        self.down = ""
        self.running: dict[str, str] = {}
        self.numbers = itertools.count()

    def node(self, but: str = "") -> str:
        return self.rng.choice([each for each in NODES if each not in (self.down, but)])

    async def abandon(self, call: Awaitable[Any]) -> None:
        with suppress(TimeoutError, VastskyError):
            await asyncio.wait_for(call, self.rng.choice((0.001, 0.02, 0.1, 1)))

    async def use(self, volume: str, node: str) -> None:
        self.running[volume] = node
        await self.cluster.checker.read_all(node, volume)
        assert await self.cluster.checker.write(node, volume, self.rng.randrange(SIZE_MIB))

    async def run(self, count: int, steps: list[Callable[[str], Awaitable[None]]]) -> None:
        for _ in range(count):
            step, volume = self.rng.choice(steps), self.rng.choice(sorted(self.running))
            self.world.log(f"{step.__name__} {volume}")
            async with asyncio.timeout(900):
                await step(volume)
                for each in self.running.items():
                    await self.use(*each)


class Kubernetes(Caller):
    """kubelet and the sidecars repeat a call until it succeeds, or its object is deleted."""

    def __init__(self, cluster: SimCluster, folder: Path) -> None:
        super().__init__(cluster)
        self.drivers = {node: Driver(cluster, node, folder) for node in NODES}
        self.tasks = {node: self._background(node) for node in NODES}
        self.claims: dict[str, Any] = {}
        self.staged: set[tuple[str, str]] = set()  # in kubelet's opinion
        self.snapshots: list[Any] = []
        self.size_mib = SIZE_MIB

    def _background(self, node: str) -> "asyncio.Task[None]":
        async def run(driver: Driver) -> None:
            await self.insist(driver.node.release_after_boot)
            await driver.service.unstage_forgotten()

        return self.cluster.spawn(run(self.drivers[node]))

    def restart_driver(self, node: str) -> None:
        self.tasks[node].cancel()
        self.drivers[node].kill()
        self.drivers[node].restart()
        self.tasks[node] = self._background(node)

    async def insist(self, call: Callable[[], Awaitable[Any]]) -> Any:
        while True:
            with suppress(VastskyError):
                return await call()
            await asyncio.sleep(5)

    async def call(self, node: str, call: Callable[[Driver], Awaitable[Any]]) -> Any:
        driver, mishap = self.drivers[node], self.rng.randrange(6)
        if mishap == 0:
            driver.fails_at = driver.asked + self.rng.randint(1, 6)
        elif mishap < 3:
            await self.abandon(call(driver))
            if mishap == 1:
                self.restart_driver(node)
        answer = await self.insist(partial(call, driver))
        return await self.insist(partial(call, driver)) if mishap == 3 else answer

    async def control(self, method: str, **fields: Any) -> Any:
        async def call(driver: Driver) -> Any:
            try:
                return await driver(method, **fields)
            except VastskyError as error:
                is_final = status_of(method, error).name not in ("ABORTED", "UNAVAILABLE")
                if is_final and method != "DeleteVolume":
                    raise AssertionError(f"{method} must not end with: {error}") from error
                raise

        return await self.call(self.node(), call)

    async def create(self, capability: Any, **more: Any) -> str:
        self.claims[name := f"pvc-{next(self.numbers)}"] = capability
        size = {"required_bytes": self.size_mib * MIB}
        fields = {"volume_capabilities": [capability], "capacity_range": size}
        await self.control("CreateVolume", name=name, **fields, **more)
        return name

    async def start(self, volume: str, node: str) -> None:
        if (volume, node) not in self.staged:
            await self.call(node, lambda driver: driver.stage(volume, self.claims[volume]))
        self.staged.add((volume, node))
        await self.call(node, lambda driver: driver.publish(volume, self.claims[volume]))
        await self.use(volume, node)

    async def stop(self, volume: str, node: str) -> None:
        await self.call(node, lambda driver: driver.unpublish(volume))
        if self.rng.random() < 0.6:
            await self.call(node, lambda driver: driver.unstage(volume))
            self.staged.discard((volume, node))

    async def move(self, volume: str) -> None:
        old = self.running[volume]
        if self.claims[volume] is SHARED:  # a live migration
            await self.start(volume, self.node(but=old))
            await self.stop(volume, old)
        else:
            await self.stop(volume, old)
            await self.start(volume, self.node())

    async def delete_starting_pod(self, volume: str) -> None:
        await self.stop(volume, self.running[volume])
        await self.abandon(self.drivers[self.node()].stage(volume, self.claims[volume]))
        await self.start(volume, self.node())

    async def fail_node(self, volume: str) -> None:
        """The replacements start first, so that the old pods meet them when the node returns."""
        node = self.down = self.running[volume]
        is_cut_off = self.rng.random() < 0.5
        if is_cut_off:
            self.world.partition(node)
        else:
            self.world.power_cut(node)
            self.tasks[node].cancel()
            self.drivers[node].kill()
        lost = [name for name, where in self.running.items() if where == node]
        await asyncio.sleep(self.rng.choice((10, 60, 340)))
        if self.rng.random() < 0.5:
            await self.rng.choice((self.snapshot, self.expand))(volume)
        for each in self.rng.sample(lost, len(lost)):
            await self.start(each, self.node())
        if is_cut_off:
            await self._reconnect(node, lost)
        else:
            self.world.power_on(node, self.world._factories[node])
            self.drivers[node].boot()
            self.restart_driver(node)
            self.staged = {each for each in self.staged if each[1] != node}
        self.down = ""

    async def _reconnect(self, node: str, lost: list[str]) -> None:
        late = [self.cluster.spawn(self.cluster.checker.write(node, name, 0)) for name in lost]
        self.world.heal()
        assert not any(await asyncio.gather(*late))
        for volume in lost:
            await self.stop(volume, node)

    async def snapshot(self, volume: str) -> None:
        name = f"snapshot-{next(self.numbers)}"
        answer = await self.control("CreateSnapshot", name=name, source_volume_id=volume)
        self.snapshots.append(answer)

    async def restore(self, volume: str) -> None:
        await self.snapshot(volume)
        if len(self.running) < 4:
            copy = await self.create(self.claims[volume], **restoring(self.snapshots[-1]))
            for number, grain in self.cluster.checker.grains[volume].items():
                self.cluster.checker.grain(copy, number).acked = grain.acked
                self.cluster.checker.grain(copy, number).maybe = set(grain.maybe)
            await self.start(copy, self.node())

    async def expand(self, volume: str) -> None:
        self.size_mib += 4
        size = {"required_bytes": self.size_mib * MIB}
        await self.control("ControllerExpandVolume", volume_id=volume, capacity_range=size)

    async def delete(self, volume: str) -> None:
        await self.stop(volume, self.running.pop(volume))
        await self.control("DeleteVolume", volume_id=volume)

    async def replace(self, volume: str) -> None:
        await self.delete(volume)
        await self.start(await self.create(self.rng.choice((MOUNT, BLOCK, SHARED))), self.node())

    async def main(self, count: int) -> None:
        for capability in (MOUNT, SHARED):
            await self.start(await self.create(capability), self.node())
        changes = [self.restore, self.expand, self.replace, self.delete_starting_pod]
        await self.run(count, [self.move, self.fail_node] * 2 + changes)
        for volume in list(self.running):
            await self.delete(volume)
        for each in self.snapshots:
            await self.control("DeleteSnapshot", snapshot_id=each["snapshot"]["snapshot_id"])
        await self.cluster.nothing_left(300)


class Proxmox(Caller):
    """Proxmox repeats nothing, except that the HA manager tries a start twice."""

    async def call(self, node: str, operation: str, volume: str, snapshot: str = "") -> None:
        host = SimHost(self.cluster, node)
        if self.rng.random() < 0.2:  # an earlier task was cancelled
            await self.abandon(handle(host, operation, volume, snapshot))
        await handle(host, operation, volume, snapshot)

    async def start(self, disk: str, node: str, operation: str = "claim") -> None:
        await self.call(node, operation, disk)
        self.world.hosts[node].mount(disk, "qemu")

    async def stop(self, disk: str, node: str) -> None:
        """A stop after a cancelled migration does not wait for QEMU to exit."""
        deactivation = self.cluster.spawn(self.call(node, "release", disk))
        await asyncio.sleep(self.rng.choice((0, 3)))
        self.world.hosts[node].unmount(disk, "qemu")
        await deactivation

    async def clone(self, _: str = "") -> None:
        """Nothing deactivates the template afterwards."""
        if len(self.running) < 4:
            disk, node = f"vm-{next(self.numbers)}", self.node()
            await self.call(node, "share", "base")
            request = requests.CloneVolume(volume="base", name=disk, labels=("proxmox=s",))
            await self.cluster.start_job(request)
            self.cluster.checker.grain(disk, SIZE_MIB - 1).acked = self.template_tag
            await self.start(disk, node := self.node())
            await self.use(disk, node)

    async def migrate(self, disk: str) -> None:
        source = self.running[disk]
        await self.start(disk, target := self.node(but=source), "migrate")
        stays, leaves = self.rng.sample((source, target), 2)
        await self.stop(disk, leaves)
        await self.use(disk, stays)
        assert [each.node for each in (await self.cluster.volume(disk)).users] == [stays]

    async def relocate(self, disk: str) -> None:
        """A guest that has crashed, or whose cleanup has failed, is not deactivated."""
        self.world.hosts[self.running[disk]].unmount(disk, "qemu")
        await self.start(disk, node := self.node())
        await self.use(disk, node)

    async def back_up(self, disk: str) -> None:
        node, name = self.running[disk], f"s{next(self.numbers)}"
        await self.call(node, "claim", disk)
        await self.cluster.until(
            "it is copied", 600, lambda: not self.cluster.state_of("base").pool.clones
        )
        await self.cluster.do(requests.CreateSnapshot(volume=disk, name=name))
        await self.call(node, "share", disk, name)
        if self.rng.random() < 0.5:
            await self.call(node, "release", disk, name)

    async def fail_node(self, disk: str) -> None:
        """The watchdog resets the node, which may be back before its guests are recovered."""
        node = self.running[disk]
        if self.rng.random() < 0.3:  # during a migration
            await self.call(self.node(but=node), "migrate", disk)
        self.down = node
        self.world.power_cut(node)
        power_on = partial(self.world.power_on, node, self.world._factories[node])
        asyncio.get_running_loop().call_later(self.rng.choice((20, 119, 121, 150)), power_on)
        await asyncio.sleep(120)
        for each in [name for name, where in self.running.items() if where == node]:
            try:
                await self.start(each, heir := self.node())
            except VastskyError:
                await self.start(each, heir)
            await self.use(each, heir)
        await asyncio.sleep(40)
        self.down = ""

    async def destroy(self, disk: str) -> None:
        if node := self.running.pop(disk, ""):
            self.world.hosts[node].unmount(disk, "qemu")
        await self.call(self.node(), "vacate", disk)
        for each in (await self.cluster.volume(disk)).snapshots:
            await self.cluster.ask(requests.DeleteSnapshot(volume=disk, snapshot=each.name))
        await self.cluster.do(requests.DeleteVolume(volume=disk, when_unused=True))

    async def replace(self, disk: str) -> None:
        await self.destroy(disk)
        await self.clone()

    async def main(self, count: int) -> None:
        options = {"shared": True, "for_guest": True, "labels": ("proxmox=s",)}
        await self.cluster.do(
            requests.CreateVolume(name="base", size_bytes=SIZE_MIB * MIB, **options)
        )
        await self.call("h1", "claim", "base")
        assert await self.cluster.checker.write("h1", "base", SIZE_MIB - 1)
        self.template_tag = self.cluster.checker.last_tag
        await self.clone()
        changes = [self.relocate, self.back_up, self.replace]
        await self.run(count, [self.migrate, self.fail_node, self.clone] * 2 + changes)
        for disk in ("base", *self.running):
            await self.destroy(disk)
        await self.cluster.nothing_left(300)


@slow_clones
def simulate(seed: int, main: Callable[[SimCluster], Awaitable[None]]) -> None:
    shapes.simulate(
        main, lambda: SimCluster(seed, HEADS, disk_bytes=8 * GIB, policy=SLOW_POLICY), 4 * 3600
    )


@pytest.mark.parametrize(("seed", "steps"), RUNS)
def test_csi_driver_survives_its_callers(tmp_path: Path, seed: int, steps: int) -> None:
    simulate(seed, lambda cluster: Kubernetes(cluster, tmp_path).main(steps))


@pytest.mark.parametrize(("seed", "steps"), RUNS)
def test_proxmox_plugin_survives_its_callers(seed: int, steps: int) -> None:
    simulate(seed, lambda cluster: Proxmox(cluster).main(steps))
