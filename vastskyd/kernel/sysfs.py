"""Reads device attributes from /sys and /proc, without waiting for a device's I/O."""

import contextlib
import errno
import os
import threading
from pathlib import Path

from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.units import KIB, SECTOR_BYTES

BLOCK = Path("/sys/block")

_READ_BYTES = 64 * KIB
_POLL_S = 0.005

# Errors of this process, which do not mean that a file is missing.
_OWN_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM)


def attribute(path: Path | str) -> str | None:
    """Returns the text of an attribute, or None if it cannot be read, for example because its
    device was removed. Raises DeviceError if this process is out of file descriptors or memory."""
    try:
        fd = os.open(
            path, os.O_RDONLY | os.O_CLOEXEC
        )  # the built-in open() makes more system calls
        try:
            content = b""
            while part := os.read(fd, _READ_BYTES):
                content += part
        finally:
            os.close(fd)
    except OSError as error:
        _raise_own_error(path, error)
        return None
    return content.decode(errors="replace").strip()


def first_number(text: str | None) -> int:
    """Returns the number that an attribute's text begins with, 0 without one.

    >>> first_number("4 (3)"), first_number("none")
    (4, 0)
    """
    first = (text or "").split()[:1]
    return int(first[0]) if first and first[0].isdigit() else 0


def _raise_own_error(path: Path | str, error: OSError) -> None:
    if error.errno in _OWN_ERRORS:
        raise DeviceError(f"{path} cannot be read: {error.strerror}") from error


def write_attribute(path: Path, value: str) -> None:
    """Writes to an attribute. May sleep in the kernel: call it through `call_client.py`."""
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)
    try:
        os.write(fd, value.encode())
    finally:
        os.close(fd)


def begin_write(path: Path, value: str) -> None:
    """Writes to an attribute in a thread, and returns once that write has ended or sleeps in the
    kernel. Its result is ignored. Call it through `call_client.py`."""
    fd = os.open(path, os.O_WRONLY | os.O_CLOEXEC)

    def write() -> None:
        with contextlib.suppress(OSError):
            os.write(fd, value.encode())
        os.close(fd)

    thread = threading.Thread(target=write, daemon=True)
    thread.start()
    # The system call of a sleeping thread, followed by its arguments (proc_pid_syscall(5)).
    call = f"/proc/self/task/{thread.native_id}/syscall"
    while thread.is_alive() and (attribute(call) or "").split()[1:2] != [hex(fd)]:
        thread.join(_POLL_S)


def names(directory: Path | str) -> tuple[str, ...]:
    """Returns the sorted names in a directory. The directory may be missing. Raises DeviceError
    like `attribute`."""
    try:
        return tuple(sorted(os.listdir(directory)))
    except OSError as error:
        _raise_own_error(directory, error)
        return ()


def size_bytes(device_directory: Path | str) -> int:
    return int(attribute(f"{device_directory}/size") or 0) * SECTOR_BYTES


def whole(device_directory: Path) -> Path:
    """Returns the sysfs directory of the disk that contains a partition. For a disk, returns the
    disk's own directory."""
    is_part = (device_directory / "partition").exists()
    return device_directory.resolve().parent if is_part else device_directory


def sector_bytes(device_directory: Path) -> int:
    """Returns the logical sector size of a disk or partition, or 0 if the device was removed."""
    return int(attribute(whole(device_directory) / "queue" / "logical_block_size") or 0)


def is_rotational(device_directory: Path) -> bool:
    """Returns whether the kernel takes a disk, or the disk of a partition, for a rotating one."""
    return attribute(whole(device_directory) / "queue" / "rotational") == "1"


def has_integrity(device_directory: Path) -> bool:
    """Returns whether a disk, or the disk of a partition, has an integrity profile."""
    return attribute(whole(device_directory) / "integrity" / "format") not in (None, "none")


def sequence(device_directory: Path) -> str:
    """Returns the disk's sequence number, which the kernel never reuses and which changes with the
    medium. Empty if the disk was removed, or if the kernel is older than 5.15."""
    return attribute(whole(device_directory) / "diskseq") or ""


def kernel_name(device: str) -> str:
    """Returns the kernel's name of a device, as in "nbd0", from any path to the device. Raises
    NotFoundError if the device does not exist."""
    return number_name(device_number(device))


def exists(device: str) -> bool:
    return os.path.exists(device)


def device_number(device: str) -> str:
    """Returns the number of a device, as in "43:0", without opening the device. Raises
    NotFoundError if the device does not exist."""
    try:
        status = os.stat(device)
    except FileNotFoundError as error:
        raise NotFoundError(f"there is no device {device}") from error
    except OSError as error:
        raise DeviceError(f"{device} cannot be examined: {error.strerror}") from error
    return f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"


def number_name(number: str) -> str:
    """Returns the kernel's name of the device with a number like "43:0", or the number itself if
    the device was removed."""
    try:
        return os.path.basename(os.readlink(f"/sys/dev/block/{number}"))
    except OSError:
        return number
