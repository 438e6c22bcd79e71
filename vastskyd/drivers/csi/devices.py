"""Formats, mounts and throttles the volumes on this host.

Mounts are looked up in mountinfo, because a fenced file system fails or blocks a stat.
"""

import asyncio
import errno
import os
import re
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from vastskyd.kernel.mounts import Mount, read_mounts, unescape
from vastskyd.kernel.subprocesses import run
from vastskyd.model.device_names import is_abandoned
from vastskyd.model.errors import DeviceError, InvalidError

_READ_TIMEOUT_S = 30.0
_MOUNT_TIMEOUT_S = 600.0
_SHARE_TIMEOUT_S = 100.0  # less than kubelet's
_TOOL_TIMEOUT_S = 3600.0
_MKFS = {
    "ext4": ("mkfs.ext4", "-qF", "-T", "default", "-m", "0", "-e", "remount-ro", "-E", "nodiscard"),
    "xfs": ("mkfs.xfs", "-q", "-f", "-K"),
}
_XFS_IN_PROGRESS = 126  # the offset of sb_inprogress, which mkfs.xfs clears last
_NO_SIGNATURE = 2
# A process, because the read can hang. Rust's dd does not align its buffer.
_READ_BLOCK = """import mmap, os, sys
os.readv(os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECT), [mmap.mmap(-1, 4096)])"""


def _mounts() -> list[Mount]:
    return read_mounts(os.fsdecode(Path("/proc/self/mountinfo").read_bytes()))


def _is_held(device: str) -> bool:
    """Returns whether the device is mounted in any namespace, in which case e2fsck refuses it."""
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        return error.errno == errno.EBUSY
    return False


async def _has_fast_commits(device: str) -> bool:
    """Returns whether Linux must replay the journal, which e2fsck 1.47 might discard."""
    superblock = await run(("tune2fs", "-l", device), _READ_TIMEOUT_S, ok=(0, 1))
    if superblock.status:
        hint = f"if the superblock is damaged, repair it with `fsck {device}` on this host"
        raise DeviceError(superblock.failure().message, hint=hint)
    return bool(re.search("fast_commit.*needs_recovery", superblock.output))


class Devices:
    def __init__(
        self, links: Path = Path("/dev/vastsky"), cgroups: Path = Path("/sys/fs/cgroup")
    ) -> None:
        self._links = links
        self._cgroups = cgroups
        self._held: dict[str, int] = {}

    def _device(self, volume: str) -> str:
        return str(self._links / volume)

    def _number(self, volume: str) -> str:
        number = os.stat(self._device(volume)).st_rdev
        return f"{os.major(number)}:{os.minor(number)}"

    def mount_at(self, path: Path) -> Mount | None:
        point = str(path.parent.resolve() / path.name)
        return next((each for each in reversed(_mounts()) if each.point == point), None)

    def mounts_of(self, volume: str) -> list[Mount]:
        """Returns the mounts of the volume's file system and of its device node."""
        if not os.path.exists(device := self._device(volume)):
            return []
        number, node = self._number(volume), os.path.realpath(device).removeprefix("/dev")
        return [each for each in _mounts() if each.number == number or each.root == node]

    def share_mounts(self) -> dict[str, str]:
        """Returns the source of each NFS mount, by mount point."""
        lines = os.fsdecode(Path("/proc/self/mounts").read_bytes()).split("\n")
        rows = (line.split(" ") for line in lines)
        return {unescape(row[1]): row[0] for row in rows if ":/" in row[0] and row[0][0] != "/"}

    def is_fenced(self, path: Path) -> bool:
        """Returns whether vastskyd has abandoned the mounted device, whose I/O then fails."""
        if (mount := self.mount_at(path)) is None:
            return False
        device = f"block{mount.root}" if mount.kind == "devtmpfs" else f"dev/block/{mount.number}"
        name = Path("/sys", device, "dm/name")
        return name.exists() and is_abandoned(name.read_text())

    def hold_published(self) -> None:
        """Keeps published block devices open. A bind mount does not, so after fencing it could
        lead to another volume that has received the same device number."""
        ours = {os.path.realpath(link) for link in self._links.glob("*")}
        published = {f"/dev{each.root}" for each in _mounts()}
        for node in self._held.keys() - published:
            os.close(self._held.pop(node))
        for node in (published & ours) - self._held.keys():
            self._held[node] = os.open(node, os.O_RDONLY)

    def size_bytes(self, volume: str) -> int:
        return int(Path(f"/sys/dev/block/{self._number(volume)}/size").read_text()) * 512

    async def is_readable(self, volume: str) -> bool:
        read = (sys.executable, "-ISc", _READ_BLOCK, self._device(volume))
        return (await run(read, _READ_TIMEOUT_S, ok=(0, 1))).status == 0

    async def format(self, volume: str, kind: str) -> None:
        """Creates a file system, unless the volume has a signature or cannot be read."""
        device = self._device(volume)
        # blkid reports a read error as a missing signature. While the device is open, it gets
        # these blocks from the page cache.
        with await asyncio.to_thread(open, device, "rb") as file:
            start = await asyncio.to_thread(file.read, 128 * 1024)
            probe = await run(("blkid", "--probe", device), _READ_TIMEOUT_S, ok=(0, _NO_SIGNATURE))
        if start.startswith(b"XFSB"):
            is_blank = bool(start[_XFS_IN_PROGRESS])
        else:
            is_blank = probe.status == _NO_SIGNATURE
        if is_blank:
            await run((*_MKFS[kind], device), _TOOL_TIMEOUT_S)

    async def mount(self, volume: str, path: Path, kind: str, flags: Sequence[str]) -> None:
        device = self._device(volume)
        if kind != "ext4":
            flags = ("nouuid", *flags)  # a clone has its source's UUID
        elif not await asyncio.to_thread(_is_held, device):
            if await _has_fast_commits(device):
                await self._mount(device, path, kind, ("X-mount.mkdir=0750", *flags))
                await self.unmount_everywhere(path)
            if not await _has_fast_commits(device):  # the flag noload prevents the replay
                await run(("e2fsck", "-p", device), _TOOL_TIMEOUT_S, ok=(0, 1, 2, 3))
        await self._mount(device, path, kind, ("X-mount.mkdir=0750", *flags))

    async def bind(self, volume: str, source: Path | None, path: Path, *, readonly: bool) -> None:
        """Mounts the directory `source` at the path, or else the volume's device node."""
        os.makedirs(path if source else path.parent, 0o750, exist_ok=True)
        if source is None:
            with suppress(FileExistsError):
                os.mknod(path)
        else:
            # vastskyd unmounts a fenced volume. A restarted container must not write here instead.
            await run(("chattr", "+i", str(path)), _READ_TIMEOUT_S, ok=(0, 1))
        flags = ("bind", "ro") if readonly else ("bind",)
        await self._mount(str(source or self._device(volume)), path, "none", flags)
        self.hold_published()

    async def mount_share(self, source: str, path: Path, flags: Sequence[str]) -> None:
        """Omits mount.nfs, because the driver's unit has no IP sockets. NFSv4 needs only the
        kernel's, which a worker creates (xs_tcp_setup_socket in net/sunrpc/xprtsock.c)."""
        os.makedirs(path, 0o750, exist_ok=True)
        ip = source.partition(":/")[0].strip("[]")
        options = ",".join(("_netdev", "vers=4.2", "hard", *flags, f"addr={ip}"))
        command = ("mount", "--internal-only", "-t", "nfs4", "-o", options, source, str(path))
        try:
            await run(command, _SHARE_TIMEOUT_S)
        except DeviceError as error:
            hint = "check that this node is among the NFS clients in `vastskyctl share show NAME`"
            raise DeviceError(error.message, hint=hint) from error

    async def _mount(self, source: str, path: Path, kind: str, flags: Sequence[str]) -> None:
        options = ",".join(("_netdev", *flags))  # systemd unmounts it before the network stops
        await run(("mount", "-t", kind, "-o", options, source, str(path)), _MOUNT_TIMEOUT_S)

    async def unmount(self, path: Path) -> None:
        if mount := self.mount_at(path):
            command = ("umount", "--internal-only", "--no-canonicalize", mount.point)
            await run(command, _MOUNT_TIMEOUT_S)
        self.hold_published()

    async def unmount_everywhere(self, path: Path) -> None:
        """A pod with a hostPath may have a private copy of the mount. Only removing the directory
        unmounts that (detach_mounts in fs/namespace.c). The caller expects it to remain."""
        await self.unmount(path)
        with suppress(OSError):
            os.rmdir(path)
            os.mkdir(path, 0o750)

    async def unbind(self, path: Path) -> None:
        await self.unmount(path)
        if os.path.isdir(path):  # noqa: ASYNC240 - it is on the node's own disk
            await run(("chattr", "-i", str(path)), _READ_TIMEOUT_S, ok=(0, 1))

    async def grow(self, volume: str) -> None:
        """Grows the volume's file system, if that is mounted for writing."""
        mount = next((each for each in self.mounts_of(volume) if not each.readonly), None)
        if mount and mount.kind == "ext4":
            await run(("resize2fs", self._device(volume)), _TOOL_TIMEOUT_S)
        elif mount and mount.kind == "xfs":
            await run(("xfs_growfs", "-d", mount.point), _TOOL_TIMEOUT_S)

    def limit(self, volume: str, pod: str, limits: Mapping[str, int]) -> None:
        """Writes io.max in the pod's cgroup, which kubelet creates before it mounts volumes."""
        if not re.fullmatch(r"[0-9a-f-]{32,36}", pod):
            raise InvalidError("I/O limits need Kubernetes, with podInfoOnMount in the CSIDriver")
        values = " ".join(f"{key}={value}" for key, value in limits.items())
        # The depth depends on the QoS class and cgroupRoot; the systemd driver uses underscores.
        for parent in ("kubepods*", "kubepods*/*", "*/*kubepods*", "*/*kubepods*/*"):
            for file in self._cgroups.glob(f"{parent}/*pod{pod.replace('-', '[-_]')}*/io.max"):
                file.write_text(f"{self._number(volume)} {values}\n")
                return
        hint = "I/O limits need cgroup v2 with the io controller"
        raise DeviceError(f"pod {pod} has no cgroup with io.max", hint=hint)
