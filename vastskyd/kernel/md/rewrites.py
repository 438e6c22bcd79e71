"""Makes md repair the bad blocks of a running raid1 array.

These functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

import mmap
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import gates, ioctl
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.kernel.md import attributes, bad_blocks
from vastskyd.model.errors import DeviceError
from vastskyd.model.ranges import Range
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, MIB
from vastskyd.ports.md import Part


def reread(device: str, ranges: tuple[Range, ...]) -> None:
    """md logs only the first lost block of a request (fix_read_error), so single blocks follow."""
    with direct_io.opened(device, os.O_RDONLY | os.O_DIRECT) as fd:
        for size in (MIB, BLOCK_BYTES):
            for start, end in ranges:
                for at in range(start, end, size):
                    with mmap.mmap(-1, min(size, end - at)) as buffer, suppress(OSError):
                        os.preadv(fd, [buffer], at)


def suspend_users(array: str) -> None:
    """`array` is a kernel name, as in the following functions."""
    with _locked(array):
        for user in _users(array):
            flags = Flag.SUSPEND | Flag.NOFLUSH | Flag.SKIP_LOCKFS
            ioctl.call(Command.DEV_SUSPEND, _dm(user, "name"), flags=flags)


def resume_users(array: str) -> None:
    for user in _users(array):
        with ExitStack() as locks:
            for below in sorted(sysfs.names(sysfs.BLOCK / user / "slaves")):
                if below.startswith("md"):  # the rewrite may be in another segment
                    locks.enter_context(_locked(below))
            if _dm(user, "suspended") == "1":
                udev = ioctl.udev_flags(_dm(user, "uuid"))
                ioctl.call(Command.DEV_SUSPEND, _dm(user, "name"), udev=udev)


def rewrite(array: str, parts: tuple[Part, ...]) -> None:
    """Tries each leg without md first. If a write fails in a logged block, Linux 6.12 fails the
    leg, or else the array (drivers/md/raid1.c, handle_write_finished)."""
    with _locked(array):
        if any(_dm(user, "suspended") != "1" for user in _users(array)):
            raise DeviceError(f"the users of {array} are not suspended")
        takers = [each for each in attributes.in_sync(array) if _accepts(array, each, parts)]
        if not takers:
            raise DeviceError(f"no leg of {array} accepts the write")
        # md leaves out the logged blocks of a leg with write_error (raid1_write_request).
        refused = [each for each in takers if "want_replacement" in attributes.flags(array, each)]
        for member in refused:
            bad_blocks.set_state(array, member, "-write_error")
        try:
            _write(f"/dev/{array}", parts, MD_DATA_OFFSET_BYTES)
        finally:
            for member in refused:
                word = "write_error" if attributes.logged(array, member) else "-want_replacement"
                bad_blocks.set_state(array, member, word)
        bad_blocks.store(array)


def _accepts(array: str, member: str, parts: tuple[Part, ...]) -> bool:
    try:
        _write(f"/dev/{member}", parts, 0)
    except DeviceError:
        for word in ("want_replacement", "write_error"):
            bad_blocks.set_state(array, member, word)
        return False
    return True


def _write(device: str, parts: tuple[Part, ...], base_bytes: int) -> None:
    with direct_io.opened(device, os.O_WRONLY | os.O_DIRECT) as fd:
        for at, content in parts:
            with mmap.mmap(-1, len(content)) as buffer:
                buffer[:] = content
                if os.pwrite(fd, buffer, at - base_bytes) != len(content):
                    raise DeviceError(f"a write to {device} was incomplete")
        os.fsync(fd)


@contextmanager
def _locked(array: str) -> Iterator[None]:
    """The kernel keeps the lock of a killed process until its system call has returned."""
    with direct_io.opened(f"/dev/{array}", os.O_WRONLY) as fd:
        direct_io.lock_exclusive(fd, 0, 1)
        yield


def _users(array: str) -> tuple[str, ...]:
    """Omits the array's gate, through which the requests of the others must still complete."""
    holders = sysfs.names(sysfs.BLOCK / array / "holders")
    return tuple(each for each in holders if not gates.is_part(each))


def _dm(device: str, attribute: str) -> str:
    return sysfs.attribute(sysfs.BLOCK / device / "dm" / attribute) or ""
