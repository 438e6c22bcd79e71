"""Mirrors a segment with device-mapper's mirror target.

See drivers/md/dm-raid1.c and dm-log.c. With the feature handle_errors alone, a write that fails on
one leg is held until the table is replaced. Without it, or with keep_log, the write would be
acknowledged although a leg lacks it.

A mirror resyncs from its first leg to all others. A new leg is therefore not added to the existing
ones, but rebuilt by a second mirror, whose first leg is the device of the in-sync copies.
"""

import errno
import struct

import msgspec

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Command, Flag, Target
from vastskyd.kernel.devicemapper.tables import MirrorLegs
from vastskyd.model.device_names import MirrorName
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import MIB
from vastskyd.ports.devicemapper import MirrorStatus, MirrorTable

# The kernel's log begins at the leg's start, and takes one block.
MARK_OFFSET_BYTES = MIB
_MARK = struct.Struct("<8sQ?")
_MAGIC = b"VSMIRROR"


class Mark(msgspec.Struct, frozen=True):
    """A generation mark, stored on each leg.

    The legs with the highest number have every acknowledged write. `logged`: this leg's log is
    valid for all legs with this number.
    """

    number: int = 0
    logged: bool = False


FILLING = Mark(0, logged=True)
"""The mark of a leg whose rebuild has begun. A complete leg with a log has a higher number."""


def ensure_copies(name: MirrorName, table: MirrorTable) -> None:
    """Implements the first half of DeviceMapper.ensure_mirror.

    It may be interrupted between any two steps, and is then called again.
    """
    copies = _copies(name)
    if not copies.legs:
        _start(name, table)
    elif copies.unlogged or set(copies.legs) != {sysfs.device_number(leg) for leg in table.legs}:
        _change(name, table)


def status(name: MirrorName) -> MirrorStatus:
    answer = active_table.own(name.copies_dm_name(), name.copies_dm_uuid())
    table = active_table.read(name.copies_dm_name()) if _is_active(answer) else ()
    copies = tables.read_copies(table)
    failed, equal, regions = tables.read_mirror_status(_shown(name.copies_dm_name()))
    mirror, filled = _mirror(name), _filled(name)
    if filled:
        refused, equal, regions = tables.read_mirror_status(_shown(name.dm_name()))
        if refused:
            failed = (*failed, filled if filled in refused else copies.legs[0])
    size_bytes = tables.size_bytes(table)
    return MirrorStatus(
        device="" if mirror is None else f"/dev/dm-{mirror.minor}",
        legs=tuple(sysfs.number_name(number) for number in copies.legs),
        filled=sysfs.number_name(filled) if filled else "",
        failed=frozenset(sysfs.number_name(number) for number in failed),
        equal_bytes=size_bytes * equal // regions,
        size_bytes=size_bytes,
        unfinished=copies.unlogged,
    )


def newest(legs: tuple[str, ...]) -> tuple[str, ...]:
    numbers = [_read_mark(leg).number for leg in legs]
    return tuple(leg for leg, number in zip(legs, numbers, strict=True) if number == max(numbers))


def is_filling(disk: str, offset_bytes: int) -> bool:
    """Returns whether the rebuild of the leg at this offset has begun, but not ended."""
    return _read_mark(disk, offset_bytes) == FILLING


def fail(name: MirrorName) -> None:
    """Fails all I/O. The copies device fails first, or the mirror would wait for its held I/O."""
    names = [name.copies_dm_name()]
    names += [name.dm_name()] if _mirror(name) is not None else []
    for dm_name in names:
        size_bytes = tables.size_bytes(active_table.read(dm_name))
        active_table.swap(dm_name, tables.error(size_bytes), ioctl.INTERNAL)


# --- queries ----------------------------------------------------------------------------------


def _is_active(answer: ioctl.Answer) -> bool:
    return bool(answer.flags & Flag.ACTIVE_PRESENT)


def _found(dm_name: str, dm_uuid: str) -> ioctl.Answer | None:
    """Returns the device's state, None if there is none or if it has no table yet."""
    try:
        answer = active_table.own(dm_name, dm_uuid)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return None
    return answer if _is_active(answer) else None


def _mirror(name: MirrorName) -> ioctl.Answer | None:
    return _found(name.dm_name(), name.dm_uuid())


def _copies(name: MirrorName) -> MirrorLegs:
    if _found(name.copies_dm_name(), name.copies_dm_uuid()) is None:
        return MirrorLegs()
    return tables.read_copies(active_table.read(name.copies_dm_name()))


def _filled(name: MirrorName) -> str:
    """Returns the device number of the leg that is being rebuilt; empty if there is none."""
    if _mirror(name) is None:
        return ""
    legs = tables.read_copies(active_table.read(name.dm_name())).legs
    return legs[1] if len(legs) > 1 else ""


def _shown(dm_name: str) -> tuple[Target, ...]:
    return ioctl.call(Command.TABLE_STATUS, dm_name, flags=Flag.NOFLUSH).targets


# --- setting up -------------------------------------------------------------------------------


def _start(name: MirrorName, table: MirrorTable) -> None:
    """Creates the copies device. The log is trusted only if it was kept for exactly these legs."""
    marks = [_read_mark(leg) for leg in table.legs]
    if all(mark == FILLING for mark in marks):
        raise DeviceError(f"{name.dm_name()}: the rebuild of its only leg was not completed")
    logged = marks[table.legs.index(table.log)]
    known = logged.logged and all(mark.number == logged.number for mark in marks)
    if len(marks) > 1 and not table.writable:
        # The log will no longer cover what the missing legs lack.
        _write_mark(table.log, Mark(logged.number))
    active_table.created(name.copies_dm_name(), name.copies_dm_uuid())
    _load_copies(name, table, "nosync" if table.new else "" if known else "sync")


def _change(name: MirrorName, table: MirrorTable) -> None:
    """Changes the legs of the copies device.

    The kernel first waits for all I/O in flight, and then resubmits held I/O to the new legs. If
    the power fails at that moment, they may differ in regions that no log records. So no log is
    trusted until those writes have completed.
    """
    resyncs = _is_resyncing(name)
    _raise_marks(table, logged=False)
    if len(table.legs) > 1 and not resyncs:
        _load_copies(name, table, "nosync", logged=False)
    _load_copies(name, table, "sync" if resyncs else "nosync")
    if len(table.legs) > 1:
        _write_mark(table.log, Mark(_read_mark(table.log).number, logged=True))


def _is_resyncing(name: MirrorName) -> bool:
    """Returns whether the resync after an unclean stop is unfinished. "nosync" would discard the
    log (dm-log.c, disk_resume). The mirror is not opened before that resync has ended; afterwards
    a region is out of sync only while its write is held."""
    mirror = _mirror(name)
    _, equal, regions = tables.read_mirror_status(_shown(name.copies_dm_name()))
    return equal < regions and (mirror is None or mirror.open_count == 0)


def _load_copies(name: MirrorName, table: MirrorTable, sync: str, *, logged: bool = True) -> None:
    numbers = tuple(sysfs.device_number(leg) for leg in table.legs)
    log = sysfs.device_number(table.log) if logged else ""
    targets = tables.copies(numbers, table.size_bytes, log, sync)
    active_table.swap(name.copies_dm_name(), targets, ioctl.INTERNAL)


def set_up_mirror(name: MirrorName, table: MirrorTable) -> None:
    """Creates the mirror over the copies device and the leg that is being rebuilt, if any."""
    if _mirror(name) is None:
        _raise_marks(table, logged=True)
    copies = active_table.own(name.copies_dm_name(), name.copies_dm_uuid())
    source = sysfs.device_number(f"/dev/dm-{copies.minor}")
    if table.filled:
        filled = sysfs.device_number(table.filled)
        if _filled(name) != filled:
            _write_mark(table.filled, FILLING)
        targets = tables.filling(source, filled, table.size_bytes)
    else:
        targets = tables.linear(((source, 0, table.size_bytes),))
    active_table.ensure(name.dm_name(), name.dm_uuid(), targets, ioctl.INTERNAL)


# --- marks ------------------------------------------------------------------------------------


def _raise_marks(table: MirrorTable, *, logged: bool) -> None:
    """Marks these legs as the newest, before the first write that the other legs miss."""
    number = max(_read_mark(leg).number for leg in table.legs) + 1
    for leg in table.legs:
        _write_mark(leg, Mark(number, logged=logged and leg == table.log))


def _read_mark(leg: str, offset_bytes: int = 0) -> Mark:
    block = direct_io.read(leg, offset_bytes + MARK_OFFSET_BYTES, direct_io.BLOCK_BYTES)
    magic, number, logged = _MARK.unpack_from(block)
    return Mark(number, logged) if magic == _MAGIC else Mark()


def _write_mark(leg: str, mark: Mark) -> None:
    direct_io.write(leg, MARK_OFFSET_BYTES, _MARK.pack(_MAGIC, mark.number, mark.logged))
