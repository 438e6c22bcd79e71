"""Starts raid1 arrays through sysfs, several at once. mdadm's lock allows only one at a time.

Without --force, mdadm writes to no leg. It chooses among the legs, adds them, and starts the array
(Assemble.c). The kernel then takes everything from their metadata, including write-mostly flags and
a pending resync (drivers/md/md.c, analyze_sbs). These steps are repeated here only if the metadata
is *plain*: complete and equal on all given legs, which leaves no choice.

The functions may sleep in the kernel, so run them through kernel/call_client.py.
"""

import os
import struct
from collections import deque
from contextlib import ExitStack
from functools import partial

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.md import array_calls, attributes, bitmap, mdadm, superblock
from vastskyd.model.errors import BusyError, DeviceError, NotFoundError

# The start of struct bitmap_super_s in drivers/md/md-bitmap.h: magic, version, UUID, event count
# and state.
_BITMAP = struct.Struct("<4sI16sQ16xI12x")
_BITMAP_MAGIC = b"bitm"
_BITMAP_VERSION = 4  # mdadm has further steps for clustered and lockless bitmaps
_BITMAP_UNUSABLE = 0b110  # BITMAP_STALE and BITMAP_WRITE_ERROR
_FAILED_MAX = 4096


class PlainStarts:
    """After a failed start, mdadm gets the next attempt. It can leave out a leg that md refuses."""

    def __init__(self, calls: Calls, timeout_s: float) -> None:
        self._calls = calls
        self._timeout_s = timeout_s
        self._failed = deque[str](maxlen=_FAILED_MAX)

    def require_idle(self, uuid: str, name: str) -> None:
        """Unlike mdadm, a start continues after a timeout or a cancellation."""
        if self._calls.at_work(f"md:{uuid}"):
            raise BusyError(f"an earlier attempt to assemble {name} has not completed")

    async def attempt(
        self, uuid: str, name: str, legs: tuple[str, ...], *, with_log: bool
    ) -> str | None:
        """Returns the started array, or None if mdadm must assemble it."""
        if uuid in self._failed:
            self._failed.remove(uuid)
            return None
        act, what = partial(start, uuid, legs, with_log=with_log), f"assemble {name}"
        try:
            return await self._calls.call(act, self._timeout_s, what, exclusive_key=f"md:{uuid}")
        except DeviceError:
            self._failed.append(uuid)
            raise


def start(uuid: str, legs: tuple[str, ...], *, with_log: bool = False) -> str | None:
    """Starts the array read-only with all of these legs, and returns its device. Returns None if
    that is left to mdadm.

    After an error it tries to stop the array, but udev can keep that open. The array may then run
    read-only without a leg. The head's `is_complete` prevents writes until that leg has left the
    in-sync set.
    """
    # Without the file, each of udev's calls of mdadm would read all arrays, and send an event for
    # each (mapfile.c, RebuildMap). An assembly by mdadm creates it.
    if not mdadm.MAP.exists():
        return None
    with ExitStack() as held:
        try:
            for leg in legs:  # while a leg is open, no other device can get its number
                held.callback(os.close, os.open(leg, os.O_RDONLY | os.O_CLOEXEC))
            if not (ordered := in_start_order(uuid, legs)):
                return None
            array = held.enter_context(mdadm.reserved(mdadm.PLAIN_OFFSET))
            array_calls.allocate(array, "1.2")
        except (OSError, DeviceError, NotFoundError):
            return None
        try:
            _run(array, ordered, with_log=with_log)
        except BaseException as error:
            array_calls.stop_after(error, array)
            raise
    return f"/dev/{array}"


def in_start_order(uuid: str, legs: tuple[str, ...]) -> tuple[str, ...]:
    """Returns the legs in mdadm's order, or nothing unless their metadata is plain.

    The lowest slot comes last. md reads only the bitmap of the leg that it got last
    (drivers/md/md-bitmap.c, read_sb_page), and the legs' bits can differ after a crash.
    """
    by_slot, contents = {}, set()
    for leg in legs:
        block = _read(leg, superblock.OFFSET_BYTES)
        if (slot := superblock.plain_slot(block, uuid)) is None:
            return ()
        at = superblock.OFFSET_BYTES + superblock.bitmap_offset_bytes(block)
        header, state = _read(leg, at)[: _BITMAP.size], superblock.state(block)
        if not _is_current_bitmap(header, uuid, state.events):
            return ()
        by_slot[slot] = leg
        contents.add((superblock.array_part(block), state, header))
    if len(contents) != 1 or len(by_slot) != len(legs):
        return ()
    lowest, *others = (by_slot[slot] for slot in sorted(by_slot))
    return (*others, lowest)


def _is_current_bitmap(header: bytes, uuid: str, array_events: int) -> bool:
    """Returns whether md would rely on the bitmap (drivers/md/md-bitmap.c, md_bitmap_read_sb)."""
    if len(header) < _BITMAP.size:
        return False
    magic, version, owner, events, state = _BITMAP.unpack(header)
    is_ours = (magic, version, owner.hex()) == (_BITMAP_MAGIC, _BITMAP_VERSION, uuid)
    return is_ours and events >= array_events and not state & _BITMAP_UNUSABLE


def _run(array: str, legs: tuple[str, ...], *, with_log: bool) -> None:
    md, hint = attributes.directory(array), "see `journalctl -k`"
    for leg in legs:
        try:
            sysfs.write_attribute(md / "new_dev", sysfs.device_number(leg))
        except OSError as error:
            raise DeviceError(f"md refuses the leg {leg}: {error.strerror}", hint=hint) from error
    sysfs.write_attribute(md / "array_state", "readonly")
    if with_log:
        sysfs.write_attribute(md / "max_read_errors", attributes.WITH_LOGS)
    # The first open reads the partition table, which would otherwise delay the array's first user.
    os.close(os.open(f"/dev/{array}", os.O_RDONLY | os.O_CLOEXEC))
    for leg in legs:
        if "in_sync" not in attributes.flags(array, sysfs.kernel_name(leg)):
            raise DeviceError(f"md has left out the leg {leg}", hint=hint)
    if not bitmap.exists(md):
        raise DeviceError(f"md has not loaded the bitmap of {', '.join(legs)}", hint=hint)


def _read(leg: str, offset_bytes: int) -> bytes:
    return direct_io.read(leg, offset_bytes, direct_io.BLOCK_BYTES, settled=True)
