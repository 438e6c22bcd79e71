"""Keeps misaligned direct I/O from dm-multipath and dm-mirror, on kernels that pass it down.

md checks each request against its queue limits (md_submit_bio in drivers/md/md.c), whereas
device-mapper does not. The alignment filter of a device is therefore an array above it, through
which the devices of a volume read and write. It is created with its first user and removed with its
device, and the ports do not show it. See docs/internals/data-path.md.

These functions run in the threads of the call worker.
"""

import errno
import mmap
import os

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Command, Target
from vastskyd.kernel.md import filter_arrays, mdadm
from vastskyd.model.device_names import (
    FILTER_UUID_PREFIX,
    UUID_PREFIX,
    ChangeName,
    FilterName,
    LegName,
    LinkName,
    MirrorName,
)
from vastskyd.model.units import SECTOR_BYTES

PROBE = "vastskyd-alignment-probe"

_FILTERED = (LinkName, LegName, MirrorName, ChangeName)
# The devices whose tables pass the requests of programs on to a link or a segment.
_USERS = tuple(f"{UUID_PREFIX}{kind}-" for kind in ("VOLUME", "BASE", "CIPHER", "SPACE"))


def kernel_checks() -> bool:
    return _refuses_misaligned_read(_ensure_probe())


def filter_checks() -> bool:
    """Returns whether a filter can be created here, and has its effect."""
    try:
        return _refuses_misaligned_read(ensure_entry(_ensure_probe()))
    except OSError as error:
        if error.errno == errno.EBUSY:  # udev has the remains of an earlier probe open
            raise
        return False


def _ensure_probe() -> str:
    return active_table.ensure(PROBE, PROBE, tables.error(mmap.PAGESIZE), ioctl.INTERNAL)


def _refuses_misaligned_read(device: str) -> bool:
    """EIO shows that the request has reached the error target of the probe."""
    descriptor = os.open(device, os.O_RDONLY | os.O_DIRECT)
    try:
        os.preadv(descriptor, [memoryview(mmap.mmap(-1, SECTOR_BYTES + 1))[1:]], 0)
    except OSError as error:
        return error.errno == errno.EINVAL
    finally:
        os.close(descriptor)
    return False


def is_complete() -> bool:
    """Returns False if a volume lacks a filter, as when an earlier release has attached it."""
    for _, minor in ioctl.list_devices(_USERS):
        slaves = sysfs.names(f"{sysfs.BLOCK}/dm-{minor}/slaves")
        if sum(map(needs_filter, slaves)) > sum(map(mdadm.is_filter, slaves)):
            return False
    return True


def needs_filter(kernel_name: str) -> bool:
    uuid = _dm(kernel_name, "uuid")
    return any(kind.parse(uuid) for kind in _FILTERED)


def with_filters(table: tuple[Target, ...]) -> tuple[Target, ...]:
    """Sets up the filters that the table's linear targets need, and returns a table with them."""
    return tuple(
        _filtered(row) if row.kind == "linear" and needs_filter(_device_of(row)) else row
        for row in table
    )


def ensure_entry(device: str) -> str:
    """Returns a device that maps all of `device` through its filter."""
    below = sysfs.kernel_name(device)
    return _ensure_part(below, "entry", (_filtered(_whole(below)),))


def _filtered(row: Target) -> Target:
    below = _device_of(row)
    padding = _ensure_part(below, "padding", tables.padded(_whole(below)))
    array = sysfs.device_number(f"/dev/{filter_arrays.ensure(sysfs.kernel_name(padding))}")
    return tables.through(array, row)


def _whole(kernel_name: str) -> Target:
    number = sysfs.device_number(f"/dev/{kernel_name}")
    return tables.linear(((number, 0, sysfs.size_bytes(sysfs.BLOCK / kernel_name)),))[0]


def _device_of(row: Target) -> str:
    return sysfs.number_name(row.parameters.split()[0])


def _ensure_part(below: str, part: str, table: tuple[Target, ...]) -> str:
    name = FilterName(_dm(below, "name"))
    return active_table.ensure(name.dm_name(part), name.dm_uuid(part), table, ioctl.INTERNAL, below)


def remove_filter(dm_name: str) -> None:
    """Removes what exists of a device's filter. Fails with EBUSY while the filter is in use."""
    for name in map(FilterName(dm_name).dm_name, ("entry", "padding")):
        try:
            filter_arrays.stop(f"dm-{ioctl.call(Command.DEV_STATUS, name).minor}")
            ioctl.call(Command.DEV_REMOVE, name, udev=ioctl.INTERNAL)
        except OSError as error:
            if error.errno != errno.ENXIO:
                raise


def slaves(kernel_name: str) -> tuple[str, ...]:
    """Returns the devices in a device's table, without the arrays of filters."""
    found = sysfs.names(f"{sysfs.BLOCK}/{kernel_name}/slaves")
    return tuple(name for name in found if not mdadm.is_filter(name))


def holders(kernel_name: str) -> list[str]:
    """Returns the devices that use a device, directly or through its filter."""
    found = []
    for name in sysfs.names(sysfs.BLOCK / kernel_name / "holders"):
        if _dm(name, "uuid").startswith(FILTER_UUID_PREFIX):
            found += holders(name)
        elif not mdadm.is_filter(name):
            found.append(name)
    return found


def _dm(kernel_name: str, attribute: str) -> str:
    return sysfs.attribute(f"{sysfs.BLOCK}/{kernel_name}/dm/{attribute}") or ""
