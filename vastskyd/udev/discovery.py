"""Finds the host's disks, and reads and writes vastskyd's data on them. Implements ports.Disks."""

import asyncio
import errno
import json
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from vastskyd.kernel import device_users, direct_io, idle_zeroing, subprocesses, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.devicemapper import loops, mirrors, rewrites
from vastskyd.kernel.md import stored_log, superblock
from vastskyd.model.device_names import ISCSI_VENDOR
from vastskyd.model.errors import ConflictError, DeviceError, VastskyError
from vastskyd.model.export_names import NQN_PREFIX
from vastskyd.model.ids import ExtentId
from vastskyd.model.ondisk.disk_metadata import (
    AREA_START_BYTES,
    SCRATCH_OFFSET_BYTES,
    SLOT_BYTES,
    SLOT_MAGIC,
    SLOT_OFFSETS_BYTES,
)
from vastskyd.model.protocol.host_inventory import ArrayMember
from vastskyd.model.protocol.peer_requests import ExtentRanges, StoredLog
from vastskyd.model.units import MIB, format_size
from vastskyd.ports.disks import Activity, BlockDevice, SlotBytes
from vastskyd.udev import activity, parent_disk, removable_media, udev_names, write_cache
from vastskyd.udev.change_detection import WriteCounters, write_counters

CALL_TIMEOUT_S = 20.0
_SUPERBLOCK_TIMEOUT_S = 10.0  # ends before its caller's limit, so that further reads are refused
_BAD_SECTOR_TIMEOUT_S = 45.0
WIPE_TIMEOUT_S = 120.0
TOOL_TIMEOUT_S = 20.0

# Devices that are not local disks: stacked devices, RAM disks, and optical and floppy drives.
_NOT_DISKS = ("dm-", "md", "nbd", "zram", "ram", "sr", "fd", "drbd")
_SIZE_MIN_BYTES = 64 * MIB
_OURS = "(vastsky-extent-"  # device-mapper names of our extents, as in "held by dm-3 (NAME)"
_TAKEN = ("mounted on ", "used as swap", "held by md")
_PROBES_AT_ONCE = 4
_UNREADABLE = "unreadable"

# multipathd claims a path before it creates the device over it.
_PATH_OF_ANOTHER = "a path of multipathd"

_CLASS = Path("/sys/class/block")

_KINDS = {
    "gpt": "GPT partition table",
    "PMBR": "GPT partition table",
    "dos": "DOS partition table",
    "LVM2_member": "LVM physical volume",
    "linux_raid_member": "md member",
    "crypto_LUKS": "LUKS encrypted data",
    "swap": "swap space",
    "zfs_member": "ZFS member",
}


class _Content(msgspec.Struct, frozen=True):
    """What the last probe of a disk found, and the write counters at that time."""

    write_counters: WriteCounters
    member: bool
    found: str


class LinuxDisks:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self._probing = asyncio.Semaphore(_PROBES_AT_ONCE)
        self._found: dict[str, _Content] = {}
        self._links: dict[str, tuple[str, ...]] = {}
        self._last: dict[str, BlockDevice] = {}

    async def list(self, *, reread: bool | tuple[str, ...] = False) -> tuple[BlockDevice, ...]:
        names = await self._calls.call(_kernel_names, CALL_TIMEOUT_S, "list disks")
        await self._read_links()
        known = {} if reread is True else self._found
        self._found = {name: known[name] for name in names if name in known}
        paths = () if isinstance(reread, bool) else reread
        looked = await asyncio.gather(*(self._try_inspect(name, paths) for name in names))
        self._last = {device.kernel_name: device for device in looked if device is not None}
        return tuple(self._last.values())

    async def activity(self) -> dict[str, Activity]:
        act = partial(activity.of_disks, tuple(self._last))
        return await self._calls.call(act, CALL_TIMEOUT_S, "read the counters of the disks")

    async def drive_activity(self, kernel_name: str) -> Activity:
        what = f"read the counters of {kernel_name}"
        return await self._calls.call(partial(activity.of_drive, kernel_name), CALL_TIMEOUT_S, what)

    async def read_slots(self, path: str) -> SlotBytes:
        what = f"read the slots of {path}"
        act = partial(_read_at_slots, path, SLOT_BYTES, settled=True)
        return SlotBytes(await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=path))

    async def read_member(self, path: str, offset_bytes: int) -> ArrayMember | None:
        at = offset_bytes + superblock.OFFSET_BYTES
        act = partial(direct_io.read, path, at, superblock.READ_BYTES)
        what = f"read a superblock on {path}"
        block = await self._calls.call(act, _SUPERBLOCK_TIMEOUT_S, what, exclusive_key=what)
        found = superblock.details(block)
        if found is None or not superblock.is_intact(block):
            return None
        return ArrayMember(number=found.number, working=tuple(sorted(found.places)))

    async def is_partial_leg(self, path: str, offset_bytes: int) -> bool:
        act = partial(_is_partial_leg, path, offset_bytes)
        what = f"read the marks of a leg on {path}"
        return await self._calls.call(act, _SUPERBLOCK_TIMEOUT_S, what, exclusive_key=what)

    async def try_read(self, path: str, offset_bytes: int, length_bytes: int) -> bytes | None:
        act = partial(direct_io.try_read, path, offset_bytes, length_bytes)
        what = f"read data on {path}"
        return await self._calls.call(act, _BAD_SECTOR_TIMEOUT_S, what, exclusive_key=what)

    async def read_log(self, path: str, offset_bytes: int) -> StoredLog:
        act = partial(stored_log.read, path, offset_bytes)
        what = f"read data on {path}"
        return await self._calls.call(act, _BAD_SECTOR_TIMEOUT_S, what, exclusive_key=what)

    async def rewrite(
        self, path: str, extent: ExtentId, start: int, content: bytes
    ) -> ExtentRanges:
        act = partial(rewrites.rewrite, path, extent, start, content)
        what = f"rewrite sectors on {path}"
        return await self._calls.call(act, _BAD_SECTOR_TIMEOUT_S, what, exclusive_key=what)

    async def resume_extent(self, path: str, extent: ExtentId) -> None:
        act = partial(rewrites.resume, path, extent)
        what = f"rewrite sectors on {path}"
        await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def write_slot(self, path: str, slot: int, content: bytes) -> None:
        if len(content) > SLOT_BYTES:
            raise DeviceError(f"disk metadata of {len(content)} bytes does not fit in its slot")
        what = f"write slot {slot} of {path}"
        offset = SLOT_OFFSETS_BYTES[slot]
        await self._calls.call(
            partial(_write_ours, path, offset, content), CALL_TIMEOUT_S, what, exclusive_key=path
        )

    async def remnants(self, path: str) -> str:
        return await self._calls.call(
            partial(_remnants, path),
            CALL_TIMEOUT_S,
            f"check whether {path} is new",
            exclusive_key=path,
        )

    async def erase_signatures(self, path: str) -> None:
        # wipefs does not notice every use of a disk, so the kernel is asked first.
        await self._calls.call(partial(_refuse_used, path), CALL_TIMEOUT_S, f"check {path}")
        await subprocesses.run(["wipefs", "--all", "--quiet", path], TOOL_TIMEOUT_S)
        await self._calls.call(
            partial(_zero_ends, path), WIPE_TIMEOUT_S, f"erase {path}", exclusive_key=path
        )

    async def wipe(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        await self._call_in_turn(_zero_ours, path, offset_bytes, length_bytes)

    async def zero_idle(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        await self._call_in_turn(_zero_ours_idle, path, offset_bytes, length_bytes)

    async def end_zeroing(self, path: str) -> None:
        await self._calls.call(partial(idle_zeroing.close, path), CALL_TIMEOUT_S, f"close {path}")

    async def wait_for_wipes(self, path: str, offset_bytes: int, length_bytes: int) -> None:
        await self._call_in_turn(direct_io.wait_for_writers, path, offset_bytes, length_bytes)

    async def _call_in_turn(
        self, act: Callable[[str, int, int], None], path: str, offset_bytes: int, length_bytes: int
    ) -> None:
        """Runs a disk's wipes one at a time: one that has timed out may not hold its lock yet."""
        await self._calls.call(
            partial(act, path, offset_bytes, length_bytes),
            WIPE_TIMEOUT_S,
            f"wipe {path}",
            exclusive_key=f"wipe {path}",
        )

    async def turn_off_write_cache(self, path: str) -> None:
        what = f"set the write cache of {path}"
        act = partial(write_cache.turn_off, path)
        await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def restore_write_cache(self, path: str) -> None:
        what = f"set the write cache of {path}"  # the same key, so that a late call cannot win
        act = partial(write_cache.restore, path)
        await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def is_same_disk(self, path: str, other: str) -> bool:
        what = f"compare {path} with another device"
        act = partial(_is_same_disk, path, other)
        return await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def time_flush(self, path: str) -> tuple[float, float]:
        what = f"measure the flush latency of {path}"
        act = partial(_time_flush, path)
        return await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def flush_extent(self, device: str) -> str:
        what = f"flush {device}"
        act = partial(write_cache.flush_extent, device)
        return await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def _read_links(self) -> None:
        """Reads the disks' persistent names. If that fails, the previous names stay."""
        what = "list disk links"
        try:
            self._links = await self._calls.call(udev_names.by_preference, CALL_TIMEOUT_S, what)
        except Exception as error:  # noqa: BLE001  # see _report_bug
            _report_bug(what, error)

    async def _try_inspect(self, name: str, reread: tuple[str, ...]) -> BlockDevice | None:
        """Returns the disk; None if it is gone or cannot be used. A disk that cannot be inspected
        is returned as last seen, or as unreadable, so that it does not hide the others."""
        try:
            return await self._inspect(name, reread)
        except Exception as error:  # noqa: BLE001  # see _report_bug
            _report_bug(f"inspect {name}", error)
            return self._last_seen(name, str(error))

    def _last_seen(self, name: str, why: str) -> BlockDevice | None:
        try:
            directory = _CLASS / name
            sequence, size = sysfs.sequence(directory), sysfs.size_bytes(directory)
        except (VastskyError, OSError, ValueError):
            return self._last.get(name)
        if not size:
            return None
        last = self._last.get(name)
        if last is not None and (last.sequence, last.size_bytes) == (sequence, size):
            return last
        path, *others = self._paths(name)
        return BlockDevice(
            path=path,
            kernel_name=name,
            serial="",
            size_bytes=size,
            found=f"{_UNREADABLE}: {why}",
            member=False,
            aliases=tuple(others),
            sequence=sequence,
        )

    def _paths(self, name: str) -> tuple[str, ...]:
        return (*self._links.get(name, ()), f"/dev/{name}")

    async def _inspect(self, name: str, reread: tuple[str, ...]) -> BlockDevice | None:
        path, *others = self._paths(name)
        directory = _CLASS / name
        size = sysfs.size_bytes(directory)
        known = await self._calls.call(
            partial(udev_names.udev_properties, name), CALL_TIMEOUT_S, f"query udev for {name}"
        )
        below = parent_disk.below(name)
        aliases = (*others, *([below.file] if below.file else ()))
        if any(each in reread for each in (path, *aliases)):
            self._found.pop(name, None)
        used = device_users.of_whole(name)
        if known.multipath and not used:
            used = (_PATH_OF_ANOTHER,)
        ours = [word for word in used if _OURS in word]
        member = bool(ours) and any(_OURS in word for word in device_users.of_itself(name))
        found = "vastsky member" if member else ""
        if not member and ours:
            found = "in use: a partition of it is a vastsky member"
        elif not member and used:
            found = f"in use: {used[0]}"
        elif not member:
            member, found = await self._content(name, path, below.file)
        not_ours = not member and not found.startswith(_UNREADABLE)
        if not directory.exists() or (not_ours and removable_media.is_removable(name)):
            return None
        return BlockDevice(
            path=path,
            kernel_name=name,
            serial=known.serial,
            size_bytes=size,
            found=found,
            member=member,
            in_use=bool(used) and not member,
            aliases=aliases,
            partition=(directory / "partition").exists(),
            drive=self._paths(below.drive)[0] if below.drive else "",
            file=below.file,
            sector_bytes=sysfs.sector_bytes(directory),
            sequence=sysfs.sequence(directory),
            rotational=sysfs.is_rotational(directory),
            integrity=sysfs.has_integrity(directory),
            has_cache=write_cache.is_present(sysfs.whole(directory)),
            fua=sysfs.attribute(sysfs.whole(directory) / "queue" / "fua") == "1",
            below_swap=device_users.below_swap() if member else frozenset(),
            has_extents=member and bool(ours),
        )

    async def _content(self, name: str, path: str, file: str) -> tuple[bool, str]:
        """Returns whether the disk has vastsky metadata, and what else is on it. Probes it only if
        it may have been written to since the last time, so that idle disks can sleep."""
        known = self._found.get(name)
        now = await self._calls.call(
            partial(write_counters, name, file), CALL_TIMEOUT_S, f"read the counters of {name}"
        )
        if known is not None and known.write_counters == now:
            return known.member, known.found
        async with self._probing:
            member, found = await self._probe(path)
        self._found.pop(name, None)
        if now is not None and not found.startswith(_UNREADABLE):
            self._found[name] = _Content(now, member, found)
        return member, found

    async def _probe(self, path: str) -> tuple[bool, str]:
        """Reads the disk, and returns the same as `_content`. An unreadable disk counts as not
        empty, so that it is not offered for enrolment."""
        try:
            starts = await self._calls.call(
                partial(_read_at_slots, path, direct_io.BLOCK_BYTES),
                CALL_TIMEOUT_S,
                f"probe {path}",
                exclusive_key=path,
            )
            if any(start.startswith(SLOT_MAGIC) for start in starts):
                return True, "vastsky member"
            outcome = await subprocesses.run(["wipefs", "--json", path], TOOL_TIMEOUT_S)
            return False, describe_signatures(outcome.output)
        except VastskyError as error:
            return False, f"{_UNREADABLE}: {error.message}"


def _report_bug(what: str, error: Exception) -> None:
    """Passes errors that only a bug can cause to the event loop's exception handler."""
    if not isinstance(error, VastskyError | OSError):
        asyncio.get_running_loop().call_exception_handler(
            {"message": f"{what}: unexpected error", "exception": error}
        )


def describe_signatures(wipefs_json: str) -> str:
    """Returns the output of `wipefs --json` as text, such as "GPT partition table", or empty."""
    if not wipefs_json.strip():
        return ""
    try:
        signatures = json.loads(wipefs_json)["signatures"]
        kinds = [str(signature["type"]) for signature in signatures]
    except (ValueError, KeyError, TypeError) as error:
        raise DeviceError(f"unexpected output of wipefs: {wipefs_json[:200]}") from error
    words = [_KINDS.get(kind, f"{kind} filesystem") for kind in kinds]
    return ", ".join(dict.fromkeys(words))


def _kernel_names() -> tuple[str, ...]:
    """Lists whole disks and their partitions. Leaves out hidden devices, such as a controller's
    path to an NVMe disk: they cannot be opened (Documentation/ABI/stable/sysfs-block)."""
    found: list[str] = []
    for name in sorted(os.listdir(sysfs.BLOCK)):
        if name.startswith(_NOT_DISKS):
            continue
        directory = sysfs.BLOCK / name
        if sysfs.attribute(directory / "hidden") == "1":
            continue
        if _is_leg(directory / "device"):
            continue
        if name.startswith("loop") and not _has_file(directory):
            continue
        for device in (name, *device_users.partitions(name)):
            if sysfs.size_bytes(_CLASS / device) >= _SIZE_MIN_BYTES:
                found.append(device)
    return tuple(found)


def _has_file(loop: Path) -> bool:
    file = sysfs.attribute(loop / "loop" / "backing_file")
    return file is not None and not loops.is_internal(loop.name)


def _is_leg(device: Path) -> bool:
    """Returns whether the device is a volume's leg, imported from another host."""
    subsystem = sysfs.attribute(device / "subsysnqn") or ""
    return subsystem.startswith(NQN_PREFIX) or sysfs.attribute(device / "vendor") == ISCSI_VENDOR


def _is_partial_leg(path: str, offset_bytes: int) -> bool:
    block = direct_io.read(path, offset_bytes + superblock.OFFSET_BYTES, superblock.READ_BYTES)
    return superblock.is_partial(block) or mirrors.is_filling(path, offset_bytes)


def _read_at_slots(path: str, length_bytes: int, *, settled: bool = False) -> tuple[bytes, ...]:
    return tuple(
        direct_io.read(path, offset, length_bytes, settled=settled) for offset in SLOT_OFFSETS_BYTES
    )


def _remnants(path: str) -> str:
    name = sysfs.kernel_name(path)
    if found := device_users.without_udev(device_users.of_device(name)):
        return found[0]
    try:
        _refuse_used(path, os.O_RDONLY)
    except ConflictError as error:
        return error.message
    size = sysfs.size_bytes(_CLASS / name)
    last = max(0, size - MIB) // direct_io.BLOCK_BYTES * direct_io.BLOCK_BYTES
    if direct_io.read(path, 0, AREA_START_BYTES).strip(b"\0"):
        return f"its first {format_size(AREA_START_BYTES)} do not read as zeros"
    if direct_io.read(path, last, MIB).strip(b"\0"):
        return f"its last {format_size(MIB)} do not read as zeros"
    return ""


def _refuse_used(path: str, mode: int = os.O_RDWR) -> None:
    """Raises ConflictError if a program or device uses the disk or a partition exclusively."""
    name = sysfs.kernel_name(path)
    try:
        os.close(os.open(path, mode | os.O_EXCL | os.O_CLOEXEC))
    except OSError as error:
        if error.errno != errno.EBUSY:
            raise DeviceError(f"{path} cannot be opened: {error.strerror}") from error
        by = ", ".join(device_users.of_whole(name)) or "by an unknown user"
        raise ConflictError(
            f"{path} is in use: {by}",
            hint=f"`lsblk -f {path}` shows what uses it; release it first",
        ) from error


def _refuse_others(path: str, mode: int = os.O_RDWR) -> None:
    """Raises ConflictError if anything but vastskyd's extents uses the disk exclusively."""
    try:
        _refuse_used(path, mode)  # also finds users that only the kernel knows, such as btrfs
    except ConflictError:
        if not _has_extents(path):  # checked last, because the first extent may be new
            raise


def _write_ours(path: str, offset_bytes: int, content: bytes) -> None:
    _refuse_taken(path)
    _refuse_others(path)
    direct_io.write(path, offset_bytes, content)


def _is_same_disk(path: str, other: str) -> bool:
    mark = os.urandom(direct_io.BLOCK_BYTES)
    _write_ours(path, SCRATCH_OFFSET_BYTES, mark)
    there, here = (direct_io.read(each, SCRATCH_OFFSET_BYTES, len(mark)) for each in (other, path))
    if here != mark:
        raise ConflictError(f"another program or host writes to {path}")
    return there == mark


def _time_flush(path: str) -> tuple[float, float]:
    _refuse_taken(path)
    _refuse_others(path)
    return direct_io.time_block(path, SCRATCH_OFFSET_BYTES)


def _zero_ours_idle(path: str, offset_bytes: int, length_bytes: int) -> None:
    _refuse_others(path, os.O_RDONLY)  # udev would probe the disk after an open for writing
    idle_zeroing.zero(path, offset_bytes, length_bytes)


def _zero_ours(path: str, offset_bytes: int, length_bytes: int) -> None:
    _refuse_taken(path)
    direct_io.zero(path, offset_bytes, length_bytes)


def _has_extents(path: str) -> bool:
    return any(_OURS in word for word in device_users.of_itself(sysfs.kernel_name(path)))


def _refuse_taken(path: str) -> None:
    """Raises ConflictError if an enrolled disk is mounted, used as swap or part of an md array.
    Nothing prevents that while the disk has no extents."""
    taken = [
        word for word in device_users.of_whole(sysfs.kernel_name(path)) if word.startswith(_TAKEN)
    ]
    if taken:
        raise ConflictError(
            f"{path} is in use: {taken[0]}",
            hint=f"the disk is enrolled, but something else uses it; see `lsblk -f {path}`",
        )


def _zero_ends(path: str) -> None:
    """Overwrites everything before the extents, including old disk metadata, and the last MiB."""
    size = sysfs.size_bytes(_CLASS / sysfs.kernel_name(path))
    with direct_io.opened(path, os.O_RDWR | os.O_EXCL) as fd:
        for offset, end in ((0, min(AREA_START_BYTES, size)), (max(0, size - MIB), size)):
            direct_io.lock_exclusive(fd, offset, end - offset)
            direct_io.zero_open(fd, offset, end - offset)
        os.fsync(fd)
