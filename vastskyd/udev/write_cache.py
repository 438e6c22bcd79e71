"""Disables, restores or flushes the volatile write caches of disks.

The kernel's iSCSI and NVMe targets acknowledge a write that is still in the disk's cache, and md
ignores a failed flush (drivers/md/md.c, md_end_flush). Either way a leg could lose acknowledged
writes unnoticed. The NBD export servers flush each write instead, unless a head asks for
write-back.

A reset can enable the cache again, so the disk is asked each time, and the kernel keeps sending
flushes to it.
"""

import ctypes
import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl
from vastskyd.model.device_names import parse_extent_uuid
from vastskyd.model.errors import DeviceError

_CLASS = Path("/sys/class/block")
# Has a file for each SCSI disk whose cache vastskyd has disabled since the boot.
_DISABLED = Path("/run/vastsky/disabled-caches")
_THROUGH = "write through"
# Changes only what the kernel assumes (drivers/scsi/sd.c, cache_type_store).
_KEEP_FLUSHING = "temporary write back"

# struct nvme_admin_cmd and NVME_IOCTL_ADMIN_CMD of linux/nvme_ioctl.h; the commands and the number
# of the feature are those of the NVM Express Base Specification, "Volatile Write Cache".
_NVME_COMMAND = struct.Struct("<BBHIIIQQ10I")
_NVME_ADMIN = 0xC0484E41
_SET_FEATURES, _GET_FEATURES = 0x09, 0x0A
_WRITE_CACHE = 0x06

# struct sg_io_hdr and SG_IO of scsi/sg.h. MODE SENSE(10) is defined in SPC, the caching mode page
# and its WCE bit in SBC.
_SG_HEADER = struct.Struct("@iiBBHIPPPIIiPBBBBHHiII0P")
_SG_IO, _SG_FROM_DEVICE, _SG_INFO_CHECK = 0x2285, -3, 1
_MODE_SENSE, _CACHING_PAGE, _WCE = 0x5A, 0x08, 0x04
_MODE_HEADER_BYTES, _MODE_BYTES = 8, 64
_SCSI_TIMEOUT_MS = 10_000


def turn_off(path: str) -> None:
    """Makes the disk complete a write only when it is durable. Raises DeviceError if it cannot."""
    device = _CLASS / sysfs.kernel_name(path)
    disk = sysfs.whole(device)
    scsi = _scsi_setting(disk)
    if scsi is not None:
        is_off = _turn_off_scsi(disk, scsi)
    elif disk.name.startswith("nvme"):
        is_off = _is_through(disk) or _turn_off_nvme(disk)
    else:
        if not _is_through(disk) and (disk / "cache_type").exists():  # virtio
            sysfs.write_attribute(disk / "cache_type", _THROUGH)
        is_off = _is_through(disk)
    if not _is_through(disk):
        _pass_flushes(device)
    if not is_off:
        raise DeviceError(
            f"{path} has a volatile write cache that cannot be disabled, which only NBD supports",
            hint="move the volumes to other disks, or use NBD:"
            " `vastskyctl volume set NAME --transport nbd`",
        )


def restore(path: str) -> None:
    """Enables the cache of a SCSI disk if `turn_off` has disabled it. sysfs cannot tell, because it
    also misses an administrator's sdparm (drivers/scsi/sd.c, cache_type_show).

    If the kernel has since learned that the cache is off, writes in flight have lost their FUA
    flag (block/blk-core.c, submit_bio_noacct).
    """
    disk = _CLASS / sysfs.kernel_name(path)
    setting = _scsi_setting(disk)
    if setting is None or not _mark(disk).exists() or _is_through(disk):
        return
    _mark(disk).unlink()
    with _opened(disk) as fd:
        if _scsi_cache_is_on(fd) is not False:
            return
    _pass_flushes(disk)
    sysfs.write_attribute(setting, "write back")
    if _is_through(disk):  # also if the kernel could not read the result back
        sysfs.write_attribute(setting, _KEEP_FLUSHING)
        raise DeviceError(f"{path} did not enable its write cache")


def _mark(disk: Path) -> Path:
    return _DISABLED / f"{disk.name}-{sysfs.sequence(disk)}"


def is_present(disk: Path) -> bool:
    """A virtio disk looks as if it had no cache from `turn_off` until the next boot."""
    return not _is_through(disk) or (disk / "cache_type").exists()


def _scsi_setting(disk: Path) -> Path | None:
    return next((disk / "device" / "scsi_disk").glob("*/cache_type"), None)  # includes SATA


def flush_extent(device: str) -> str:
    """Flushes the disk below the extent's device, and returns its sequence number; empty if the
    flush fails."""
    with direct_io.opened(device, os.O_RDONLY) as fd:
        try:
            os.fsync(fd)
        except OSError:
            return ""
    below = sysfs.names(_CLASS / sysfs.kernel_name(device) / "slaves")
    return sysfs.sequence(_CLASS / below[0]) if below else ""


def _is_through(device: Path) -> bool:
    """Returns whether the kernel drops flushes to the device."""
    return sysfs.attribute(device / "queue" / "write_cache") == _THROUGH


def _pass_flushes(device: Path) -> None:
    """Reloads the extents that were mapped while the disk had no cache. A table keeps that state
    (drivers/md/dm-table.c, dm_table_set_restrictions)."""
    for name in sysfs.names(device / "holders"):
        holder = _CLASS / name
        dm_name, uuid = (sysfs.attribute(holder / "dm" / each) for each in ("name", "uuid"))
        if dm_name and parse_extent_uuid(uuid or "") and _is_through(holder):
            active_table.swap(dm_name, active_table.read(dm_name), ioctl.INTERNAL)


@contextmanager
def _opened(disk: Path) -> Iterator[int]:
    fd = os.open(f"/dev/{disk.name}", os.O_RDONLY | os.O_CLOEXEC)
    try:
        yield fd
    finally:
        os.close(fd)


def _turn_off_scsi(disk: Path, setting: Path) -> bool:
    with _opened(disk) as fd:
        is_on = _scsi_cache_is_on(fd)
    if is_on is False or (is_on is None and _is_through(disk)):
        return True
    sysfs.write_attribute(setting, _THROUGH)  # the kernel reads the result back from the disk
    is_off = _is_through(disk)
    sysfs.write_attribute(setting, _KEEP_FLUSHING)
    if is_on and is_off:
        with suppress(OSError):  # the cache then merely stays off
            _DISABLED.mkdir(parents=True, exist_ok=True)
            _mark(disk).touch()
    return is_off


def _scsi_cache_is_on(fd: int) -> bool | None:
    """Returns the WCE bit, None if the disk does not report it."""
    cdb = bytes((_MODE_SENSE, 0, _CACHING_PAGE, 0, 0, 0, 0, 0, _MODE_BYTES, 0))
    command, data = ctypes.create_string_buffer(cdb), ctypes.create_string_buffer(_MODE_BYTES)
    lengths = (len(cdb), 0, 0, _MODE_BYTES)
    buffers = (ctypes.addressof(data), ctypes.addressof(command), 0)
    fields = (ord("S"), _SG_FROM_DEVICE, *lengths, *buffers, _SCSI_TIMEOUT_MS, *[0] * 12)
    header = bytearray(_SG_HEADER.pack(*fields))
    fcntl.ioctl(fd, _SG_IO, header)
    descriptor_bytes = int.from_bytes(data.raw[6:_MODE_HEADER_BYTES], "big")
    page = data.raw[_MODE_HEADER_BYTES + descriptor_bytes :]
    failed = _SG_HEADER.unpack(header)[-1] & _SG_INFO_CHECK
    if failed or len(page) < 3 or page[0] & 0x3F != _CACHING_PAGE:
        return None
    return bool(page[2] & _WCE)


def _turn_off_nvme(disk: Path) -> bool:
    with _opened(disk) as fd:
        if _nvme(fd, _GET_FEATURES) == 0:
            return True
        _nvme(fd, _SET_FEATURES)
        return _nvme(fd, _GET_FEATURES) == 0


def _nvme(fd: int, operation: int) -> int:
    """Returns the result of a command for the write cache: 0 if it is disabled, or -1 if the disk
    does not support the command."""
    words = (0, 0, _WRITE_CACHE, 0, 0, 0, 0, 0, 0, 0)
    command = bytearray(_NVME_COMMAND.pack(operation, 0, 0, 0, 0, 0, 0, 0, *words))
    if fcntl.ioctl(fd, _NVME_ADMIN, command) != 0:
        return -1
    *_, result = _NVME_COMMAND.unpack(command)
    return int(result)
