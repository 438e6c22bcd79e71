"""Provides a real kernel for the contract suites. Runs inside a guest of the lab, as root, on its
spare disks."""

import asyncio
import contextlib
import glob
import mmap
import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from tests.contract.world import Served
from vastskyd.kernel import sysfs
from vastskyd.kernel.call_client import CallClient, Calls
from vastskyd.kernel.call_worker import start
from vastskyd.kernel.devicemapper import adapters, alignment
from vastskyd.kernel.key_files import KeyFiles
from vastskyd.kernel.md import mdadm
from vastskyd.kernel.subprocesses import run
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.device_names import AdapterName, ChangeName, LegName, LinkName
from vastskyd.model.errors import BusyError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.node.kernel import HostKernel
from vastskyd.peers import private_files
from vastskyd.transports.iscsi import configfs as iscsi_targets
from vastskyd.transports.kernel_target import KernelTarget
from vastskyd.transports.nvme import configfs as nvme_targets
from vastskyd.udev.discovery import LinuxDisks
from vastskyd.udev.smartctl import LinuxSmart

MIB = 1024 * 1024
TLS = Path("/run/contract-tls")
SERVER = NodeId("store1")
PORT = 10900
ROUNDS = 20


# mdadm treats arrays with high numbers differently, and a head with many volumes has some.
ARRAYS_FROM = 5000


def sh(command: str) -> str:
    done = subprocess.run(
        command, shell=True, capture_output=True, text=True, timeout=90, check=False
    )
    if done.returncode:
        raise AssertionError(f"{command}: {done.stderr or done.stdout}")
    return done.stdout


async def aside(command: str) -> str:
    return await asyncio.to_thread(sh, command)


class Process:
    def __init__(self, pid: int) -> None:
        self._stat = Path(f"/proc/{pid}/stat")

    def lives(self) -> bool:
        try:
            return self._stat.read_text().rpartition(")")[2].split()[0] != "Z"
        except FileNotFoundError:
            return False


class LabWorld:
    def __init__(self, calls: Calls) -> None:
        keys = KeyFiles(Path(tempfile.mkdtemp(dir="/run")), private_files.write)
        self.kernel = HostKernel(calls, TLS / "client", NodeId("head1"), keys=keys)
        self.calls = calls
        self.disks = LinuxDisks(calls)
        self.smart = LinuxSmart()
        self.targets = {
            Transport.ISCSI: KernelTarget(iscsi_targets, calls, run),
            Transport.NVME: KernelTarget(nvme_targets, calls, run),
        }
        self._spare = sorted(glob.glob("/dev/disk/by-id/*store?-d?"))
        # Not from the start: a disk must not look like what a leg on it holds.
        self._used_mib = [8] * len(self._spare)
        self._servers: dict[int, subprocess.Popen[bytes]] = {}
        self._tables: dict[str, str] = {}
        self._ports: dict[str, int] = {}
        self._names = 0

    def _cut(self, size_bytes: int) -> tuple[str, int]:
        """A range of the emptiest spare disk, zeroed: (disk, offset in MiB)."""
        at = self._used_mib.index(min(self._used_mib))
        offset = self._used_mib[at]
        self._used_mib[at] += -(-size_bytes // MIB)
        disk = os.path.realpath(self._spare[at])
        sh(f"blkdiscard --force -z -o {offset * MIB} -l {size_bytes} {disk}")
        return disk, offset

    async def make_legs(self, count: int, size_bytes: int) -> tuple[str, ...]:
        return tuple([await asyncio.to_thread(self._leg, size_bytes) for _ in range(count)])

    def _leg(self, size_bytes: int) -> str:
        disk, offset = self._cut(size_bytes)
        self._names += 1
        name = f"contract-{self._names}"
        table = f"0 {size_bytes // 512} linear {disk} {offset * 2048}"
        sh(f"dmsetup create {name} --table '{table}'")
        device = os.path.realpath(f"/dev/mapper/{name}")
        self._tables[device] = table
        return device

    async def fail_path(self, device: str) -> None:
        await self._load(device, f"0 {self._tables[device].split()[1]} error")

    async def fail_flushes(self, device: str) -> None:
        """An error table will not do: it has no write cache, so its flushes succeed
        (io_err_ctr in drivers/md/dm-target.c)."""
        _, sectors, _, *place = self._tables[device].split()
        await self._load(device, f"0 {sectors} flakey {' '.join(place)} 0 3600 1 error_writes")

    async def refuse_writes(self, device: str, offset_bytes: int) -> None:
        """A loop device over a file that has no room: BLK_STS_NOSPC, which is no path's error to
        dm-multipath, as BLK_STS_MEDIUM is none (blk_path_error, include/linux/blk_types.h)."""
        full = f"/run/contract-full-{os.path.basename(device)}"
        whole = int(self._tables[device].split()[1])
        first = offset_bytes // 512
        loop = await aside(
            f"mkdir -p {full} && mount -t tmpfs -o size=4k none {full} && cd {full}"
            f" && head -c 4096 /dev/zero > room && truncate -s {(whole - first) * 512} file"
            f" && losetup --find --show {full}/file"
        )
        disk, start = self._tables[device].split()[3:]
        good = f"0 {first} linear {disk} {start}"
        await self._load(device, f"{good}\n{first} {whole - first} linear {loop.strip()} 0")
        await self._reinstate(device)

    async def remap(self, device: str, target: str) -> None:
        await self._load(device, f"0 {self._tables[device].split()[1]} {target}")

    @asynccontextmanager
    async def failing_with_target_errors(self, device: str) -> AsyncIterator[None]:
        """All requests fail with BLK_STS_TARGET meanwhile, including flushes."""
        await aside("modprobe scsi_debug dev_size_mb=24 && udevadm settle")
        found = await aside("ls -d /sys/bus/pseudo/drivers/scsi_debug/adapter0/host*/*/*/block/*")
        disk = Path(found.strip())
        errors = f"/sys/kernel/debug/scsi_debug/{disk.parents[1].name}/error"
        await aside("mountpoint -q /sys/kernel/debug || mount -t debugfs none /sys/kernel/debug")
        await self.remap(device, f"linear /dev/{disk.name} 0")
        for command in ("0x2a", "0x8a", "0x35"):  # WRITE(10), WRITE(16), SYNCHRONIZE CACHE(10)
            await aside(f"echo '2 1 {command} 0 0 0x2 0x4 0x44 0' >{errors}")  # HARDWARE ERROR
        try:
            yield
        finally:
            await self.mend_path(device)
            await aside("udevadm settle; modprobe -r scsi_debug")

    async def slow_down_writes(self, device: str, delay_ms: int) -> None:
        _, sectors, _, *place = self._tables[device].split()
        below = " ".join(place)
        await self._load(device, f"0 {sectors} delay {below} 0 {below} {delay_ms}")
        await self._reinstate(device)

    async def mend_path(self, device: str) -> None:
        await self._load(device, self._tables[device])

    async def _reinstate(self, device: str) -> None:
        """A suspended device fails what is read ahead (drivers/md/dm.c, dm_submit_bio), as udev may
        do just then; to dm-multipath above it that is a path's error."""
        for each in await self.kernel.dm.devices():
            name = LegName.parse(each.uuid) or LinkName.parse(each.uuid)
            if name and Path(device).name in each.slaves:
                await self.kernel.dm.retry_leg(name)

    async def _load(self, device: str, table: str) -> None:
        await aside(
            f"dmsetup suspend --noflush --nolockfs {device} && "
            f"echo '{table}' | dmsetup load {device} && dmsetup resume {device}"
        )

    async def serve(self, device: str, encryption: Encryption = Encryption.NONE) -> Served:
        port = self._ports.setdefault(device, PORT + len(self._ports))
        await asyncio.to_thread(self._serve, device, port, encryption)
        size = int(self._tables[device].split()[1]) * 512
        endpoint = Endpoint(network=0, address="127.0.0.1", port=port)
        return Served(endpoint, "the-export", encryption, SERVER, "127.0.0.1", size)

    def _serve(self, device: str, port: int, encryption: Encryption) -> None:
        tls = []
        options = ""
        if encryption is Encryption.TLS:
            make_certificates()
            tls = [
                "--object",
                f"tls-creds-x509,id=tls,endpoint=server,verify-peer=yes,dir={TLS}/server,"
                "priority=NORMAL:%NO_TICKETS",
                "--object",
                '{"qom-type":"authz-list","id":"az","policy":"deny",'
                '"rules":[{"match":"CN=head1","policy":"allow","format":"exact"}]}',
            ]
            options = ",tls-creds=tls,tls-authz=az"
        self._servers[port] = subprocess.Popen(
            [
                "qemu-storage-daemon",
                *tls,
                "--blockdev",
                f"driver=host_device,node-name=n,filename={device},cache.direct=on,aio=native",
                "--nbd-server",
                f"addr.type=inet,addr.host=127.0.0.1,addr.port={port},max-connections=8{options}",
                "--export",
                "type=nbd,id=e,node-name=n,name=the-export,writable=on",
                "--pidfile",
                f"/run/contract-{port}.pid",
            ],
            stdin=subprocess.DEVNULL,
        )
        sh(f"for i in $(seq 400); do ss -ltn | grep -q :{port} && exit 0; sleep 0.1; done; exit 1")

    async def kill_server(self, served: Served) -> None:
        await asyncio.to_thread(self._kill, served.endpoint.port)

    def _kill(self, port: int) -> None:
        server = self._servers.pop(port)
        server.send_signal(signal.SIGKILL)
        server.wait(10)

    def server_pid(self, served: Served) -> int:
        return self._servers[served.endpoint.port].pid

    def disk_below(self, device: str) -> str:
        """The spare disk under a device of make_legs."""
        return self._tables[device].split()[3]

    async def make_smart_disk(self) -> str:
        return self._spare[0]

    async def no_disk(self, leg: str) -> str:
        return leg  # device-mapper's

    async def make_disk(self, size_bytes: int) -> str:
        """A loop device over a part of a spare disk: no link of udev's, so its plain name."""
        disk, offset = await asyncio.to_thread(self._cut, size_bytes)
        device = await aside(
            f"losetup --find --show --offset {offset * MIB} --sizelimit {size_bytes} {disk}"
        )
        return device.strip()

    async def put_filesystem(self, path: str) -> None:
        await aside(f"mke2fs -q -F -t ext4 -O ^has_journal {path}")

    async def write(self, device: str, offset_bytes: int, content: bytes) -> None:
        await asyncio.to_thread(_write, device, offset_bytes, content)

    async def read(self, device: str, offset_bytes: int, length_bytes: int) -> bytes:
        return await asyncio.to_thread(_read, device, offset_bytes, length_bytes)

    async def flush(self, device: str) -> None:
        await asyncio.to_thread(_flush, device)

    async def settle_udev(self) -> None:
        await aside("udevadm settle")

    async def flushes(self, device: str) -> int:
        return _flushes(os.path.basename(self._tables[device].split()[3]))

    @asynccontextmanager
    async def opened(self, device: str, *, to_write: bool = False) -> AsyncIterator["Process"]:
        mode = "os.O_RDWR" if to_write else "os.O_RDONLY"
        code = f"import os; os.open({device!r}, {mode}); print(1, flush=True); input()"
        pipe = asyncio.subprocess.PIPE
        program = await asyncio.create_subprocess_exec(
            sys.executable, "-c", code, stdin=pipe, stdout=pipe
        )
        assert program.stdout is not None
        await program.stdout.readline()
        try:
            yield Process(program.pid)
        finally:
            with contextlib.suppress(ProcessLookupError):
                program.kill()
            await program.wait()

    async def leave_frozen(self, array: str) -> None:
        name = os.path.basename(array)
        await aside(f"echo frozen > /sys/block/{name}/md/sync_action")

    async def leave_without_bitmap(self, array: str) -> None:
        with mdadm.name_of(array) as name:
            await aside(f"mdadm --grow {name} --bitmap=none")

    async def leave_unmade(self) -> str:
        await aside(
            "echo md500 > /sys/module/md_mod/parameters/new_array"
            " && echo 2 > /sys/block/md500/md/raid_disks"
        )
        return "/dev/md500"

    async def leave_suspended(self, device: str) -> None:
        await aside(f"dmsetup suspend {device}")

    async def send_to_pool(self, name: str, message: str) -> None:
        try:
            await aside(f"dmsetup message {name} 0 '{message}'")
        except AssertionError as error:
            raise OSError(str(error)) from error

    async def is_array(self, device: str) -> bool:
        state = f"/sys/block/{os.path.basename(device)}/md/array_state"
        return (await aside(f"cat {state} || echo clear")).strip() != "clear"

    async def mount(self, device: str) -> None:
        place = f"/run/contract-mount-{os.path.basename(device)}"
        await aside(f"mke2fs -q -F -t ext4 {device} && mkdir -p {place} && mount {device} {place}")

    async def clean(self) -> None:
        """Takes everything down, whatever state a test left it in."""
        kernel = self.kernel
        for device in await kernel.dm.devices():
            if device.uuid.startswith(("VASTSKY-LEG", "VASTSKY-LINK")):
                with contextlib.suppress(AssertionError):
                    await aside(f"dmsetup resume {device.name}")
                    await aside(f"dmsetup message {device.name} 0 fail_if_no_path")
        await self._take_down()
        for uuid in sysfs.BLOCK.glob("dm-*/dm/uuid"):
            if adapter := AdapterName.parse(sysfs.attribute(uuid) or ""):
                await asyncio.to_thread(adapters.discard, adapter)
        for nbd in await kernel.initiator.paths():
            await kernel.initiator.disconnect(nbd.device)
        for port in list(self._servers):
            self._kill(port)
        await aside("losetup --detach-all")
        for backing in self._tables:
            await aside(f"dmsetup remove --retry {backing}")
        await aside(
            "losetup --detach-all; for d in /run/contract-full-*/; do umount -l $d; done; true"
        )
        kernel.close()

    async def _take_down(self) -> None:
        """From the top down. Where the machine is busy, udev has a device open for a while."""
        kernel = self.kernel
        why: VastskyError | None = None
        for number in range(ROUNDS):
            try:
                for device in await kernel.dm.devices():
                    name = Path(device.device).name
                    is_filtered = kernel.dm.uses_filters and alignment.needs_filter(name)
                    if ChangeName.parse(device.uuid):  # its gate keeps it open
                        with contextlib.suppress(BusyError):
                            await kernel.dm.remove(device.name)
                    elif device.open_count == 0 or (is_filtered and not alignment.holders(name)):
                        await kernel.dm.remove(device.name)
                # Parity arrays first: they use their journals.
                for array in sorted(await kernel.md.arrays(), key=lambda one: not one.journal):
                    await kernel.md.stop(array.device)
            except VastskyError as error:
                why = error
            if not await kernel.dm.devices() and not await kernel.md.arrays():
                return
            await asyncio.sleep(0.05 * number)
        raise AssertionError(f"left: {await kernel.dm.devices()} {await kernel.md.arrays()}: {why}")


# The devices below the legs are the tests' own, and no business of udev's either.
RULES = Path("/run/udev/rules.d/57-contract.rules")
RULE = (
    'KERNEL=="dm-*", ATTR{dm/name}=="contract-*", ENV{SYSTEMD_READY}="0", '
    'ENV{DM_UDEV_DISABLE_DISK_RULES_FLAG}="1", ENV{DM_UDEV_DISABLE_OTHER_RULES_FLAG}="1"\n'
)


def install_rule() -> None:
    if not RULES.exists():
        RULES.parent.mkdir(exist_ok=True)
        RULES.write_text(RULE)
        sh("udevadm control --reload")


ROOT = Path(__file__).parents[2]
SYNC_UNIT = Path("/run/systemd/system/vastsky-sync@.service")


def install_sync_unit() -> None:
    """The shipped unit, with this tree's program. The unit cannot see /root."""
    if not SYNC_UNIT.exists():
        program = '/usr/bin/python3 -c "from vastskyd.command_line import main; main()"'
        unit = (ROOT / "units" / SYNC_UNIT.name).read_text().replace("/usr/bin/vastskyd", program)
        SYNC_UNIT.write_text(f"{unit}BindReadOnlyPaths={ROOT}:/mnt\nEnvironment=PYTHONPATH=/mnt\n")
        sh("systemctl daemon-reload")


@asynccontextmanager
async def make_world() -> AsyncIterator[LabWorld]:
    install_rule()
    install_sync_unit()
    mdadm._FROM = ARRAYS_FROM
    async with CallClient(start()) as calls:
        world = LabWorld(calls)
        try:
            yield world
        finally:
            await world.clean()


def make_certificates() -> None:
    """A CA, the server's certificate for store1, and the head's for head1."""
    if TLS.exists():
        return
    server, client = TLS / "server", TLS / "client"
    new = "openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30"
    sign = "openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -days 30"
    sh(f"""
    set -e; mkdir -p {server} {client}; cd {TLS}
    {new} -x509 -subj /CN=ca -keyout ca.key -out ca.pem \\
        -addext keyUsage=critical,keyCertSign,cRLSign
    {new} -subj /CN={SERVER} -keyout server/server-key.pem -out s.csr
    {new} -subj /CN=head1 -keyout client/client-key.pem -out c.csr
    printf 'keyUsage=critical,digitalSignature\\nextendedKeyUsage=serverAuth,clientAuth\\n' > ext
    {sign} -extfile ext -in s.csr -out server/server-cert.pem
    {sign} -extfile ext -in c.csr -out client/client-cert.pem
    # Else QEMU makes parameters of its own at every start: 9 s in a guest, 0.2 s with these.
    openssl genpkey -genparam -algorithm DH -pkeyopt group:ffdhe2048 -out server/dh-params.pem
    cp ca.pem server/ca-cert.pem; cp ca.pem client/ca-cert.pem
    """)


def _write(device: str, offset_bytes: int, content: bytes) -> None:
    fd = os.open(device, os.O_WRONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, len(content)) as buffer:
            buffer[:] = content
            os.pwrite(fd, buffer, offset_bytes)
    finally:
        os.close(fd)


def _flushes(disk: str) -> int:
    """Documentation/block/stat.rst; 0 for ever if the disk has no write cache."""
    return int(Path(f"/sys/block/{disk}/stat").read_text().split()[15])


def _flush(device: str) -> None:
    fd = os.open(device, os.O_WRONLY)
    try:
        os.fsync(fd)
    finally:
        os.close(fd)


def _read(device: str, offset_bytes: int, length_bytes: int) -> bytes:
    fd = os.open(device, os.O_RDONLY | os.O_DIRECT)
    try:
        with mmap.mmap(-1, length_bytes) as buffer:
            os.preadv(fd, [buffer], offset_bytes)
            return buffer[:]
    finally:
        os.close(fd)
