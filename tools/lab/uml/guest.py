"""A guest on User Mode Linux. qemu-storage-daemon serves its disks; its agent listens on TCP."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import subprocess
import threading
import time

from tools.lab.agent import TCP_PORT
from tools.lab.emulator import COMMON_KERNEL_OPTIONS, block_options, flat, root_block_options
from tools.lab.guest import BOOT_LIMIT_S, Guest
from tools.lab.host import SPAWNER, LabError
from tools.lab.lines import Monitor, connect_socket
from tools.lab.network import agent_link
from tools.lab.progress import CLOCK, Deadline, poll

from .affinity import keep_together
from .mappings import raise_mapping_limit
from .root import EARLY_TARGET

RESTARTING = "reboot: Restarting system"
VIRTIO_ID_BLOCK = 2
# A nested SIGIO overwrites the kernel's list of edge-triggered events (arch/um/os-Linux/irq.c,
# epoll_events, in 7.3). Without polling, a disk whose interrupt is lost never completes a request.
POLL_INTERRUPTS = "irqpoll"
DISK_DRIVER = "/sys/bus/platform/drivers/virtio-uml"


def _throttle_options(disk: str) -> dict[str, object]:
    return {
        "driver": "throttle",
        "node-name": f"throttle-{disk}",
        "throttle-group": f"limits-{disk}",
        "file": f"file-{disk}",
        "discard": "unmap",
    }


class UmlGuest(Guest):
    """Has no monitor, and hence no new disks, bad sectors, SMART or carrier loss."""

    _storage: subprocess.Popen[bytes] | None = None
    _served: tuple[str, ...] = ()
    _paused = False

    @property
    def monitor(self) -> Monitor:
        raise self._needs_qemu()

    def _needs_qemu(self) -> LabError:
        return LabError(f"{self.name}: this operation needs QEMU; give the test the marker `qemu`")

    def state(self) -> str:
        return "off" if not self.is_running else "paused" if self._paused else "running"

    def disk_link(self, name: str) -> str:
        return f"/dev/disk/by-id/virtio-{self.serial(name)}"

    def unplug_disk(self, name: str, timeout_s: float = 20) -> None:
        self.slow_disk(name, 0)  # the driver first waits for its requests
        self.run(f"echo {self._removable(name)} >{DISK_DRIVER}/unbind", timeout_s)
        del self._plugged[name]

    def insert_disk(self, name: str) -> None:
        self.run(f"echo {self._removable(name)} >{DISK_DRIVER}/bind")

    def _removable(self, name: str) -> str:
        """Returns the platform device of a disk that was present at boot, and has no cache."""
        if name not in self._served or self._disks[name].has_cache:
            raise self._needs_qemu()
        return f"virtio-uml.{self._served.index(name) + 1}"

    def slow_disk(self, name: str, bytes_per_s: int, requests_per_s: int = 0) -> None:
        limits = {"bps-total": bytes_per_s, "iops-total": requests_per_s}
        client = connect_socket(self.folder / "qmp.sock", lambda: self.is_running, 10)
        with contextlib.closing(Monitor(f"{self.name}: qemu-storage-daemon", client)) as monitor:
            monitor.execute("qom-set", path=f"limits-{name}", property="limits", value=limits)
            # This drains the node. Its queued requests would otherwise wait at the former rate.
            monitor.execute("blockdev-reopen", options=[_throttle_options(name)])
        self._slow.discard(name)
        if bytes_per_s:
            self._slow.add(name)

    def _launch(self, incoming: bool) -> None:
        """With `incoming`, the boot ends before the services, which need the host's identity."""
        raise_mapping_limit()
        self._serve_disks()
        argv = [*self.segments.prefix, *self._command_line()]
        argv += [f"systemd.unit={EARLY_TARGET}"] if incoming else []
        # The guest's memory is a file in TMPDIR.
        self._process = SPAWNER.start(argv, self.folder / "console.log", {"TMPDIR": "/dev/shm"})
        threading.Thread(target=keep_together, args=(self._process,), daemon=True).start()
        self._paused = False
        CLOCK.watch(self._process.pid)

    def _serve_disks(self) -> None:
        ready = self.folder / "storage.pid"
        ready.unlink(missing_ok=True)
        nodes = [(root_block_options(self.machine), 512)]
        argv = [*self._emulator.storage_daemon, "--pidfile", str(ready)]
        argv += ["--chardev", f"socket,id=qmp,path={self.folder}/qmp.sock,server=on,wait=off"]
        argv += ["--monitor", "chardev=qmp"]
        self._served = tuple(self.disks)
        for disk in map(self._plug_of, self._served):
            argv += ["--object", f"throttle-group,id=limits-{disk.name}"]
            argv += ["--blockdev", flat(block_options(disk))]
            nodes.append((_throttle_options(disk.name), disk.sector_bytes))
        for number, (node, sector_bytes) in enumerate(nodes):
            export = {
                "type": "vhost-user-blk",
                "id": f"export{number}",
                "node-name": node["node-name"],
                "addr": {"type": "unix", "path": self.folder / f"blk{number}.sock"},
                "logical-block-size": sector_bytes,
                "writable": True,
                # The guest never flushes the root disk, and qcow2 caches its tables until a flush.
                "writethrough": number == 0,
            }
            argv += ["--blockdev", flat(node), "--export", flat(export)]
        self._storage = SPAWNER.start(argv, self.folder / "qemu.log", self._emulator.environment)
        if not poll(ready.exists, 30):
            raise LabError(f"{self.name}: qemu-storage-daemon did not start\n{self.last_words()}")

    def _command_line(self) -> list[str]:
        link = agent_link(self.number)
        argv = [
            str(self.machine.image.kernel), f"mem={self.machine.memory_mib}M", "seccomp=on",
            "con=null", "con0=null,fd:1", f"uml_dir={self.folder}", POLL_INTERRUPTS,
            *COMMON_KERNEL_OPTIONS.split(), f"systemd.setenv=LAB_AGENT_ADDRESS={link.guest}",
        ]  # fmt: skip
        for number, nic in enumerate((*self.machine.nics, link.nic)):
            # Without gro, the driver drops the large frames of other guests.
            options = f"depth=128,gro=1,mtu={self.segments.mtu}"
            argv.append(f"vec{number}:transport=tap,ifname={nic.tap},mac={nic.mac},{options}")
        for number in range(1 + len(self.disks)):
            argv.append(f"virtio_uml.device={self.folder}/blk{number}.sock:{VIRTIO_ID_BLOCK}")
        for number, disk in enumerate(self.disks, 1):
            argv.append(f"lab_disk{number}={self.serial(disk)}")
        return argv

    def _agent_socket(self, deadline: Deadline) -> socket.socket:
        while self.is_running and not deadline.expired:
            client = self.segments.new_socket()
            client.settimeout(0.5)
            if client.connect_ex((agent_link(self.number).guest, TCP_PORT)) == 0:
                client.settimeout(None)
                client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                return client
            client.close()
            time.sleep(0.1)
        raise LabError(f"{self.name}: no connection to the agent\n{self.last_words()}")

    def _signal(self, number: signal.Signals) -> None:
        """Signals the kernel and the guest's processes, which are its process group."""
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, number)

    def _kill_processes(self) -> None:
        self._signal(signal.SIGKILL)
        storage, self._storage = self._storage, None
        if storage is not None:
            storage.kill()
            storage.wait()
        super()._kill_processes()

    def reboot(self, timeout_s: float = BOOT_LIMIT_S) -> None:
        """Starts a new kernel, because one that executes itself again reuses its command line."""
        restarts = self.console().count(RESTARTING)
        self.run("systemctl --no-block reboot", timeout_s=20)
        if not poll(lambda: self.console().count(RESTARTING) > restarts, timeout_s):
            raise LabError(f"{self.name}: no reboot within {timeout_s:.0f} s\n{self.last_words()}")
        self._kill_processes()
        self._boot(timeout_s)

    def pause(self) -> None:
        self._signal(signal.SIGSTOP)
        self._paused = True

    def resume(self, set_clock: bool = True) -> None:
        """Continues a paused guest, whose clocks have kept running."""
        self._signal(signal.SIGCONT)
        self._paused = False
