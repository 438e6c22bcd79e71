"""Simulates a host: disks that persist, and a kernel and export servers that end with the power.

Tests can use its volumes like a program on the host.
"""

import asyncio
import random
from collections.abc import Awaitable, Callable, Mapping

from vastskyd.model.cluster.records import Role
from vastskyd.model.device_names import snapshot_dm_name, volume_dm_name
from vastskyd.model.errors import NotFoundError
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import DeviceActivity
from vastskyd.simulator.backup_targets import FakeRun
from vastskyd.simulator.faults import Door
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.kernel.blocks import Bio, Block, KernelState, Op, PowerLostError
from vastskyd.simulator.kernel.contents import Contents
from vastskyd.simulator.kernel.devicemapper.cipher import UNWRITTEN
from vastskyd.simulator.kernel.devicemapper.copies import FakeCopyDm
from vastskyd.simulator.kernel.devicemapper.crypt import FakeCrypt
from vastskyd.simulator.kernel.devicemapper.device import DmBlock
from vastskyd.simulator.kernel.devicemapper.pools import FakeThinPools
from vastskyd.simulator.kernel.disk_port import FakeDisks
from vastskyd.simulator.kernel.disks import DiskBlock, FakeMedia
from vastskyd.simulator.kernel.export_server import Network, ServerProcess
from vastskyd.simulator.kernel.exports import FakeExports
from vastskyd.simulator.kernel.nbd import FakeNbd, NbdBlock
from vastskyd.simulator.kernel.parity_md import FakeParityMd
from vastskyd.simulator.kernel.shutdown import FakeShutdown
from vastskyd.simulator.kernel.smart import FakeSmart
from vastskyd.simulator.kernel.statistics import FakeBlockStatistics
from vastskyd.simulator.kernel.use_servers import FakeUseServers
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget

UDEV_S = 0.7


class FakeHost:
    """A simulated host. `kernel` is the running kernel, or the last one while the host is off."""

    def __init__(
        self,
        name: str,
        roles: tuple[Role, ...],
        addresses: tuple[str, ...],
        media: tuple[FakeMedia, ...],
        network: Network,
        rng: random.Random,
        contents: Contents,
    ) -> None:
        self.name = name
        self.node = NodeId(name)
        self.roles = roles
        self.addresses = addresses
        self.media = list(media)
        self.network = network
        self.powered = True
        self.skew_s = 0.0
        # How long its disks delay each request of an export server; None for no delay.
        self.late: Callable[[], float] | None = None
        self.servers: dict[NodeId, ServerProcess] = {}
        self.servers_ended: dict[NodeId, None] = {}
        self.use_servers: dict[str, ServerProcess] = {}
        self.backup_runs: dict[str, FakeRun] = {}
        self.key_ids: set[str] = set()
        self._rng = rng
        self._contents = contents
        self._pids = 1000
        self.kernel = self._boot()
        network.hosts[name] = self

    def _boot(self) -> KernelState:
        boot_id = f"{self._rng.getrandbits(128):032x}"
        kernel = KernelState(self.name, boot_id, self._rng, self._contents)
        for media in self.media:
            block = _plug(kernel, media)
            kernel.links[block.stable_path] = block.name
        return kernel

    # --- power, disks, processes -----------------------------------------------------------

    def power_cut(self) -> None:
        """Discards all volatile state: device-mapper, md, connections, export servers and I/O in
        flight. Disks keep their contents.
        """
        if not self.powered:
            return
        self.powered = False
        kernel = self.kernel
        blocks = tuple(kernel.blocks.values())
        for server in (*self.servers.values(), *self.use_servers.values()):
            server.die()
        self.use_servers.clear()
        self.servers.clear()
        self.servers_ended.clear()
        self.backup_runs.clear()
        kernel.die()
        for block in blocks:
            if isinstance(block, DiskBlock):
                block.power_cut(self._rng)
        self.network.changed.fire()

    def power_on(self) -> None:
        if not self.powered:
            self.kernel = self._boot()
            self.powered = True
            self.network.changed.fire()

    def pull(self, serial: str) -> FakeMedia:
        """Removes the disk from the host, even if it is in use."""
        media = next(m for m in self.media if m.serial == serial)
        self.media.remove(media)
        for block in tuple(self.kernel.blocks.values()):
            if isinstance(block, DiskBlock) and block.media is media:
                block.pulled = True
                block.media.power_cut(self._rng)
                self.kernel.pulled.append(block)
                self.kernel.blocks.pop(block.name)
                self.kernel.links.pop(block.stable_path, None)
        self.kernel.notify(disks=True)
        return media

    def insert(self, media: FakeMedia, *, told: bool = True) -> None:
        """Adds a disk. Unless `told`, the kernel's uevents are lost."""
        self.media.append(media)
        if not self.powered:
            return
        block = _plug(self.kernel, media)
        if told:
            self.kernel.notify(disks=True)
            self.kernel.spawn(_name(self.kernel, block))
        else:
            self.kernel.links[block.stable_path] = block.name

    def kill_export_server(self, head: NodeId, *, asked: bool = False) -> None:
        """Kills a server's process.

        Its clients notice, and so does vastskyd unless it `asked` for that. Only ensure_server
        starts it again.
        """
        server = self.servers.pop(head, None)
        if server is not None:
            server.die()
            if not asked:
                self.servers_ended[head] = None
            self.network.changed.fire()

    # --- what programs on the host do -------------------------------------------------------

    def _volume(self, name: str) -> DmBlock:
        found = self._find_volume(name)
        if found is None:
            raise NotFoundError(f"{self.name}: there is no volume {name}")
        return found

    def _find_volume(self, name: str) -> DmBlock | None:
        """Returns a volume's device, or that of a snapshot VOLUME@SNAPSHOT."""
        dm_name = snapshot_dm_name(name) if "@" in name else volume_dm_name(name)
        for block in self.kernel.blocks.values():
            if isinstance(block, DmBlock) and block.dm_name == dm_name:
                return block
        return None

    def has_volume(self, name: str) -> bool:
        return self.powered and self._find_volume(name) is not None

    async def write(self, volume: str, grain: int, tag: int) -> None:
        """Writes a grain, and returns when the write is acknowledged. After an IoError from the
        device, or a PowerLostError, any of the legs may have the write."""
        await self.user_io(self._volume(volume), Bio(Op.WRITE, grain, tag))

    async def flush(self, volume: str) -> None:
        """Makes all acknowledged writes durable."""
        await self.user_io(self._volume(volume), Bio(Op.FLUSH, 0))

    async def read(self, volume: str, grain: int) -> int:
        """Returns 0 for a grain that was never written, even if the volume is encrypted."""
        value = await self.user_io(self._volume(volume), Bio(Op.READ, grain))
        if not isinstance(value, int):
            raise TypeError(f"grain {grain} reads as {value!r}")
        return 0 if value == UNWRITTEN else value

    async def user_io(self, block: Block, bio: Bio) -> object:
        """Performs one read or write of a program, on any device."""
        label = "opened by checker (pid 4711)"
        kernel = self.kernel
        block.open(label)
        task = kernel.spawn(block.submit(bio))
        # If the caller is cancelled, the I/O continues in the kernel and holds the device open. No
        # change is signalled: the kernel has no event for a program's open and close.
        task.add_done_callback(lambda _: block.users.remove(label))
        self._pids += 1
        program, killed = f"checker (pid {self._pids})", asyncio.Event()
        if isinstance(block, DmBlock) and bio.op is not Op.READ:
            block.programs[program] = killed.set
        await asyncio.wait((task,))
        if isinstance(block, DmBlock):
            block.programs.pop(program, None)
        if task.cancelled() or killed.is_set():
            raise PowerLostError(self.name)
        return task.result()

    async def keep_open(self, volume: str, pause: Awaitable[None]) -> None:
        """Keeps the volume open for writing during the pause. Raises PowerLostError if the program
        is killed meanwhile."""
        block, kernel, killed = self._volume(volume), self.kernel, asyncio.Event()
        self._pids += 1
        program = f"checker (pid {self._pids})"
        block.users.append(f"opened by {program}")
        block.programs[program] = killed.set
        try:
            await pause
        finally:
            block.users.remove(f"opened by {program}")
            block.programs.pop(program, None)
        if kernel.dead or killed.is_set() or self._find_volume(volume) is not block:
            raise PowerLostError(self.name)

    def start_server(self, volume: str, name: str) -> None:
        """Opens the volume for a server in the kernel, which cannot be killed."""
        self._volume(volume).open(name)

    async def serve_write(self, volume: str, grain: int, tag: int) -> None:
        """Writes and flushes a grain for the remote client of such a server."""
        block = self._volume(volume)
        for bio in (Bio(Op.WRITE, grain, tag), Bio(Op.FLUSH, 0)):
            await asyncio.wait((task := self.kernel.spawn(block.submit(bio)),))
            if task.cancelled():
                raise PowerLostError(self.name)
            task.result()

    def mount(self, volume: str, where: str = "/srv") -> None:
        """Keeps the volume in use until it is unmounted."""
        self._volume(volume).open(f"mounted on {where}")

    def unmount(self, volume: str, where: str = "/srv") -> None:
        self._volume(volume).close(f"mounted on {where}")


async def _name(kernel: KernelState, block: DiskBlock) -> None:
    """Gives the disk its persistent name shortly after its device has appeared, as udev does."""
    await asyncio.sleep(UDEV_S)
    if kernel.blocks.get(block.name) is block:
        kernel.links[block.stable_path] = block.name
        kernel.notify(disks=True)


def _plug(kernel: KernelState, media: FakeMedia) -> DiskBlock:
    # As in Linux, a name is not reused while the old disk still has holders.
    kernel.pulled = [block for block in kernel.pulled if block.users]
    taken = {*kernel.blocks, *(block.name for block in kernel.pulled)}
    letter = next(c for c in "abcdefghijklmnopqrstuvwxyz" if f"sd{c}" not in taken)
    block = DiskBlock(kernel, f"sd{letter}", media)
    kernel.blocks[block.name] = block
    return block


class FakeKernel:
    """Simulates the port for the kernel, as one daemon sees it."""

    def __init__(self, host: FakeHost, door: Door) -> None:
        self._state = host.kernel
        self._door = door
        self._seen = self._state.changes
        self._seen_disks = self._state.disk_changes
        self._activity: Mapping[str, DeviceActivity] = {}
        self.disks = FakeDisks(host.kernel, door)
        self.smart = FakeSmart(host.kernel, door)
        self.exports = FakeExports(host, door)
        self.dm = FakeCopyDm(host.kernel, door)
        self.pools = FakeThinPools(host.kernel, door)
        self.crypt = FakeCrypt(host.kernel, door, host.key_ids)
        self.md = FakeParityMd(host.kernel, door)
        self.initiator = FakeNbd(host, door)
        self.use_servers = FakeUseServers(host, door)
        self.statistics = FakeBlockStatistics(host.kernel, door)
        self.shutdown = FakeShutdown(host.kernel, door)
        self.volume_target = FakeVolumeTarget(host.kernel, host.network, door)

    def boot_id(self) -> str:
        self._door.check()
        return self._state.boot_id

    async def wait_change(self, timeout_s: float) -> bool:
        await self._door.point("kernel.wait_change")
        if self._seen == self._state.changes:
            await self._state.changed.wait_for(timeout_s)
            self._door.check()
        told = self._seen != self._state.changes
        self._seen = self._state.changes
        return told

    async def device_events(self) -> Mapping[str, object]:
        """Returns only the parts of the state for which Linux raises an event."""
        await self._door.point("dm.devices")
        events: dict[str, object] = {}
        for each in self._state.blocks.values():
            if isinstance(each, DmBlock):
                target = each.target_events()
                events[each.uuid] = (each.name, each.uevents, each.dm_name, each.named, target)
            elif isinstance(each, FakeArray):
                events[each.path] = (
                    each.sync_action,
                    each.broken,
                    each.broken and each.clean,
                    [m.state for m in each.devices()],
                    each.log_events,
                )
            elif isinstance(each, NbdBlock):
                events[each.path] = (each.path_name, each.alive)
        return events

    async def device_activity(self) -> Mapping[str, DeviceActivity]:
        blocks = (each for each in self._state.blocks.values() if isinstance(each, DmBlock))
        before = self._activity
        now = {b.path: DeviceActivity(b.io.reads, b.io.writes, b.io.in_flight) for b in blocks}
        self._activity = now
        return {path: now[path] for path in now if before.get(path) != now[path]}

    def cpu_count(self) -> int:
        return self._state.cpu_count

    def queue_problem(self) -> str:
        return ""  # simulated devices have no queue settings

    def disks_changed(self) -> bool:
        self._door.check()
        changed = self._seen_disks != self._state.disk_changes
        self._seen_disks = self._state.disk_changes
        return changed
