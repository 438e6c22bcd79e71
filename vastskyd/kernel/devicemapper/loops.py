"""Sets up the loop devices of masks, wrecks and gates. Each disappears with its last user."""

import errno
import fcntl
import os
import struct
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from vastskyd.kernel import direct_io, sysfs
from vastskyd.model.device_names import GATE_FILE, MASK_FILE, WRECK_FILE, GateName
from vastskyd.model.errors import BusyError

# include/uapi/linux/loop.h; of struct loop_config, `fd`, `block_size` and `info.lo_flags`
_LOOP_CTL_GET_FREE, _LOOP_CONFIGURE, _AUTOCLEAR, _DIRECT_IO = 0x4C82, 0x4C0A, 4, 16
_LOOP_CONFIG = struct.Struct("=II52xI240x")
# LOOP_GET_STATUS64, with lo_rdevice of struct loop_info64
_LOOP_STATUS, _LOOP_INFO = 0x4C05, struct.Struct("=16xQ208x")
# The kernel does not reserve the free device that it names, so another program can take it.
_ATTEMPTS_MAX = 10
_choosing = threading.Lock()

_SHARED_BYTES = 1 << 50  # more than any array has
_sharing = threading.Lock()
_shared: list[str] = []  # the kernel name of the latest device from `shared_zeros`


@contextmanager
def zeros(file_name: str, size_bytes: int) -> Iterator[str]:
    """Yields the number of a new loop device on an empty file in memory."""
    with open(os.memfd_create(file_name), "wb") as file:
        file.truncate(size_bytes)
        with attached(file.fileno()) as number:
            yield number


@contextmanager
def shared_zeros() -> Iterator[str]:
    """Like `zeros`, but yields the previous call's device if that still exists."""
    with ExitStack() as opened:
        with _sharing:
            is_known = bool(_shared) and has_file(_shared[0], GATE_FILE)
            number = _held_zeros(_shared[0], opened) if is_known else ""
            number = number or opened.enter_context(zeros(GATE_FILE, _SHARED_BYTES))
            _shared[:] = [sysfs.number_name(number)]
        yield number


def _held_zeros(kernel_name: str, opened: ExitStack) -> str:
    try:
        _open(device := f"/dev/{kernel_name}", os.O_RDONLY, opened)
    except OSError:
        return ""
    return sysfs.device_number(device) if has_file(kernel_name, GATE_FILE) else ""


@contextmanager
def attached(file: int, *, direct_sector_bytes: int = 0) -> Iterator[str]:
    """Yields the number of a new loop device. With a sector size, it uses direct I/O."""
    flags = _AUTOCLEAR | (_DIRECT_IO if direct_sector_bytes else 0)
    with ExitStack() as opened:
        with _choosing:
            device = _attach(_LOOP_CONFIG.pack(file, direct_sector_bytes, flags), opened)
        yield sysfs.device_number(device)


def has_file(kernel_name: str, file_name: str) -> bool:
    """Returns whether a device is a loop device from `zeros`, with this name of its file."""
    return _file(kernel_name).startswith(f"/memfd:{file_name} ")


def gate_of(kernel_name: str) -> GateName | None:
    """Returns the gate to which a loop device belongs."""
    backing = _file(kernel_name).rpartition("/")[2]
    uuid = sysfs.attribute(sysfs.BLOCK / backing / "dm/uuid") if backing.startswith("dm-") else ""
    return GateName.parse(uuid or "")


def of_gates() -> dict[GateName, str]:
    """Returns the kernel name of each gate's loop device."""
    return {gate: each for each in sysfs.names(sysfs.BLOCK) if (gate := gate_of(each))}


@contextmanager
def held(kernel_name: str, gate: GateName) -> Iterator[str]:
    """Keeps a gate's loop device, and yields its number; nothing if it has just disappeared."""
    with ExitStack() as opened:
        number = ""
        with suppress(OSError):
            loop = _open(device := f"/dev/{kernel_name}", os.O_RDONLY, opened)
            # `gate_of` relies on the name of its file, which another file can have too.
            (backing,) = _LOOP_INFO.unpack(fcntl.ioctl(loop, _LOOP_STATUS, bytes(_LOOP_INFO.size)))
            uuid = f"/sys/dev/block/{os.major(backing)}:{os.minor(backing)}/dm/uuid"
            if GateName.parse(sysfs.attribute(uuid) or "") == gate:
                number = sysfs.device_number(device)
        yield number


def is_internal(kernel_name: str) -> bool:
    """Returns whether a device is any of these loop devices."""
    in_memory = (has_file(kernel_name, each) for each in (GATE_FILE, MASK_FILE, WRECK_FILE))
    return any(in_memory) or gate_of(kernel_name) is not None


def _file(kernel_name: str) -> str:
    if not kernel_name.startswith("loop"):
        return ""
    return sysfs.attribute(sysfs.BLOCK / kernel_name / "loop" / "backing_file") or ""


def _open(device: str, flags: int, opened: ExitStack) -> int:
    descriptor = os.open(device, flags)
    opened.callback(os.close, descriptor)
    return descriptor


def _attach(config: bytes, opened: ExitStack) -> str:
    for _ in range(_ATTEMPTS_MAX):
        with direct_io.opened("/dev/loop-control", os.O_RDWR) as control:
            device = f"/dev/loop{fcntl.ioctl(control, _LOOP_CTL_GET_FREE)}"
        try:
            fcntl.ioctl(_open(device, os.O_RDWR, opened), _LOOP_CONFIGURE, config)
        except OSError as error:
            if error.errno not in (errno.EBUSY, errno.ENOENT, errno.ENXIO):
                raise
        else:
            return device
    raise BusyError("other programs have taken each free loop device")
