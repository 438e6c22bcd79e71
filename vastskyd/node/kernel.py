"""Combines the parts of this host's kernel interface. Implements ports.Kernel."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

from vastskyd.kernel import subprocesses
from vastskyd.kernel.block_counters import LinuxBlockStatistics
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.devicemapper import ioctl
from vastskyd.kernel.devicemapper.crypt import LinuxCrypt
from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper
from vastskyd.kernel.devicemapper.thin_pools import LinuxThinPools
from vastskyd.kernel.key_files import KeyFiles
from vastskyd.kernel.md.arrays import LinuxMd
from vastskyd.kernel.shutdown.systemd import SystemdShutdown
from vastskyd.model.ids import NodeId
from vastskyd.node.kernel_events import KernelEvents
from vastskyd.node.transports import CREDENTIALS, HostInitiator
from vastskyd.ports.host import DeviceActivity
from vastskyd.services.target import ServedVolumes
from vastskyd.services.units.systemd import Systemd
from vastskyd.transports.iscsi.volume_target import IscsiVolumes
from vastskyd.transports.nbd.use_servers import QemuUseServers
from vastskyd.transports.queue_monitor import QueueMonitor

_NOBODY = NodeId("")
_BOOT_ID = Path("/proc/sys/kernel/random/boot_id")
_DISKSTATS = Path("/proc/diskstats")
# The name and the fields of DeviceActivity: Documentation/admin-guide/iostats.rst in the kernel.
_ACTIVITY = re.compile(r" (dm-\d+) (\d+)(?: \d+){3} (\d+)(?: \d+){3} (\d+)")
_RUNTIME = Path("/run/vastsky")


class HostKernel:
    """`tls_dir` contains ca-cert.pem, client-cert.pem and client-key.pem. `node` is this host's
    name, which only a head needs, to connect. Only a head needs `keys` too."""

    def __init__(
        self,
        calls: Calls,
        tls_dir: Path,
        node: NodeId = _NOBODY,
        runtime_dir: Path = _RUNTIME,
        keys: KeyFiles | None = None,
    ) -> None:
        self.dm = LinuxDeviceMapper(calls)
        self.pools = LinuxThinPools(self.dm)
        self.crypt = LinuxCrypt(self.dm, keys)
        self.md = LinuxMd(calls)
        self.initiator = HostInitiator(calls, tls_dir, runtime_dir, node, self._note)
        self.volume_target = ServedVolumes(IscsiVolumes(calls), Systemd())
        self.use_servers = QemuUseServers(runtime_dir, CREDENTIALS, subprocesses.run)
        self.statistics = LinuxBlockStatistics(calls)
        self.shutdown = SystemdShutdown(calls)
        self._queues = QueueMonitor(calls)
        self._events = KernelEvents(self.initiator)
        self._activity: set[tuple[str, ...]] = set()

    def _note(self, device: str) -> None:
        self._events.note(device)

    def boot_id(self) -> str:
        return _BOOT_ID.read_text(encoding="ascii").strip()

    def cpu_count(self) -> int:
        return os.process_cpu_count() or 1

    async def wait_change(self, timeout_s: float) -> bool:
        return await self._events.wait(timeout_s)

    async def device_events(self) -> Mapping[str, object]:
        return {**await self.dm.ask("list events", ioctl.event_numbers), **self._events.counts()}

    async def device_activity(self) -> Mapping[str, DeviceActivity]:
        text = await self.dm.ask(f"read {_DISKSTATS}", _DISKSTATS.read_text)
        before, self._activity = self._activity, set(_ACTIVITY.findall(text))
        changed = self._activity - before
        return {f"/dev/{name}": DeviceActivity(*map(int, counts)) for name, *counts in changed}

    def disks_changed(self) -> bool:
        return self._events.disks_changed()

    def queue_problem(self) -> str:
        return self._queues.problem()

    async def trace_errors(self) -> None:
        """Collects failed disk requests for the search for bad sectors, until it is cancelled."""
        await self.dm.sectors.trace.run()

    def close(self) -> None:
        self._queues.close()
        self._events.close()
        self.initiator.close()
