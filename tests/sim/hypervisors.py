"""Simulates libvirt: it calls the real hook in libvirt's order, and runs guests that write.

The order is that of qemuProcessStart, qemuProcessStop and qemuMigrationDstPrepareFresh in
libvirt 11.3.
"""

import asyncio
from pathlib import Path
from typing import Any

from tests.sim.cluster import SimCluster
from tests.sim.sharing import Program, device_of
from vastskyd.drivers.libvirt.domain import parse_domain
from vastskyd.drivers.libvirt.hook import handle
from vastskyd.drivers.libvirt.migrations import Migrations
from vastskyd.model.errors import UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record


def disk(volume: str, more: str = "") -> str:
    return f"<disk type='block'><source dev='/dev/vastsky/{volume}'/>{more}</disk>"


def domain_xml(name: str, devices: str) -> bytes:
    return f"<domain><name>{name}</name><devices>{devices}</devices></domain>".encode()


class SimHost:
    """The hook's view of a simulated host."""

    def __init__(self, cluster: SimCluster, name: str) -> None:
        self._cluster = cluster
        self._name = name

    async def name(self) -> NodeId:
        return NodeId(self._name)

    async def ask(self, request: Record, answer: type[Record]) -> Any:
        found = await self._cluster._ask_once(request, self._name)
        if found is None:
            raise UnreachableError("the manager cannot be reached")
        return found

    def has_device(self, volume: str) -> bool:
        return self._cluster.world.hosts[self._name].has_volume(volume)


class Guest:
    """A domain that is defined on all hosts. It verifies its first disk, the volume v."""

    def __init__(
        self, cluster: SimCluster, root: Path, devices: str = disk("v"), name: str = "vm"
    ) -> None:
        self.domain = parse_domain(domain_xml(name, devices))
        self.root = root
        self.grains = range(24)
        self.program: Program | None = None
        self._cluster = cluster

    async def hook(self, host: str, operation: str, extra: str = "-") -> None:
        notes = Migrations(self.root / host)
        await handle(SimHost(self._cluster, host), notes, self.domain, operation, extra)

    async def launch(self, host: str, *, incoming: bool = False) -> None:
        """Starts QEMU, which opens the disks. Raises the hook's error."""
        try:
            await self.hook(host, "prepare")
            self._write_process(host, incoming=incoming)
            await self.hook(host, "started")
        except VastskyError:
            await self._release(host, "failed")
            raise
        for volume in self.domain.volumes:
            self._cluster.world.hosts[host].mount(volume, self.domain.name)

    async def start(self, host: str) -> None:
        await self.launch(host)
        await self._run(host)

    async def receive(self, host: str) -> None:
        """Prepares the target of a live migration."""
        await self.hook(host, "migrate")
        await self.launch(host, incoming=True)

    async def migrate(self, host: str) -> None:
        await self.receive(host)
        await self.is_writing()
        source = self.program.host
        await self.program.stop()
        await self._run(host)
        await self.kill(source, "migrated")

    async def shut_down(self) -> None:
        await self.program.stop()
        await self.kill(self.program.host, "shutdown")

    async def kill(self, host: str, reason: str) -> None:
        for volume in self.domain.volumes:
            if device_of(self._cluster, host, volume) is not None:
                self._cluster.world.hosts[host].unmount(volume, self.domain.name)
        await self._release(host, reason)

    async def is_writing(self) -> None:
        before = self.program.acknowledged
        await self._cluster.until("it writes", 60, lambda: self.program.acknowledged > before + 5)

    async def _run(self, host: str) -> None:
        self.program = Program(self._cluster, host, self.grains)
        await asyncio.sleep(0)

    async def _release(self, host: str, reason: str) -> None:
        try:
            await self.hook(host, "release", reason)
        except VastskyError as error:  # libvirt only logs it
            self._cluster.world.log(f"{host}: {error.message}")

    def _write_process(self, host: str, *, incoming: bool) -> None:
        for name, content in {
            f"run/libvirt/qemu/{self.domain.name}.pid": "17",
            "proc/17/cmdline": "qemu\0-S\0" + "-incoming\0defer\0" * incoming,
        }.items():
            path = self.root / host / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)
