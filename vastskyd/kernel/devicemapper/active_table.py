"""Reads and replaces the tables of device-mapper devices that may be in use.

A table is replaced by a single ioctl, which suspends and resumes the device within the kernel
(drivers/md/dm-ioctl.c, do_resume). So killing vastskyd cannot interrupt it halfway.
"""

import errno
from pathlib import Path

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Command, Flag, Target, UdevFlag
from vastskyd.kernel.devicemapper.name_conflicts import taken

# Held I/O must not stop a table swap: do not wait for it, and do not freeze a file system above.
_SWAP = Flag.NOFLUSH | Flag.SKIP_LOCKFS


def ensure(name: str, uuid: str, table: tuple[Target, ...], udev: UdevFlag, below: str = "") -> str:
    """Activates the device with this table, skipping steps that are already done.

    A leg whose queueing was stopped lacks queue_if_no_path, so its table is reloaded, which also
    reinstates its failed paths. So is that of a device that drops the flushes for `below`.
    """
    answer = created(name, uuid)
    have = read(name) if answer.flags & Flag.ACTIVE_PRESENT else ()
    if not tables.same(table, have) or (below and drops_flushes(answer.minor, below)):
        swap(name, table, udev)
    elif answer.flags & Flag.SUSPEND:
        ioctl.call(Command.DEV_SUSPEND, name, udev=udev)
    return f"/dev/dm-{answer.minor}"


def created(name: str, uuid: str) -> ioctl.Answer:
    """Returns the device's state. Creates the device, without a table, if there is none."""
    try:
        return own(name, uuid)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return ioctl.call(Command.DEV_CREATE, name, uuid=uuid)


def own(name: str, uuid: str) -> ioctl.Answer:
    """Returns the device's state. Raises ConflictError if another epoch's attachment has the name,
    and ExistsError if another program's device has it."""
    return _checked(ioctl.call(Command.DEV_STATUS, name), name, uuid)


def read(name: str) -> tuple[Target, ...]:
    """Returns the device's table. It asks for no flush, which would wait for I/O."""
    return _table(name).targets


def read_own(name: str, uuid: str) -> tuple[Target, ...]:
    """Returns the device's table like `read`, and raises the same errors as `own`."""
    return _checked(_table(name), name, uuid).targets


def below_crypt(name: str) -> str:
    """Returns the name of the device below a dm-crypt device, and any other device's own name."""
    table = read(name)
    if len(table) != 1 or table[0].kind != "crypt":
        return name
    below = sysfs.number_name(table[0].parameters.split()[3])
    return sysfs.attribute(sysfs.BLOCK / below / "dm" / "name") or name


def drops_flushes(minor: int, below: str) -> bool:
    """Returns whether a device drops the flushes and FUA that one below it needs. It inherits
    the cache flags only with a new table (drivers/md/dm-table.c, dm_table_set_restrictions)."""
    names = (f"dm-{minor}", Path(below).name)
    modes = [sysfs.attribute(sysfs.BLOCK / name / "queue" / "write_cache") for name in names]
    return modes == ["write through", "write back"]


def misses_flushes(kernel_name: str) -> bool:
    """Returns whether any device that maps this one drops the flushes and FUA that it needs."""
    holders = sysfs.names(f"{sysfs.BLOCK}/{kernel_name}/holders")
    minors = (int(name.removeprefix("dm-")) for name in holders if name.startswith("dm-"))
    return any(drops_flushes(minor, kernel_name) for minor in minors)


def _table(name: str) -> ioctl.Answer:
    flags = Flag.STATUS_TABLE | Flag.NOFLUSH | Flag.SECURE_DATA
    return ioctl.call(Command.TABLE_STATUS, name, flags=flags)


def _checked(answer: ioctl.Answer, name: str, uuid: str) -> ioctl.Answer:
    if answer.uuid != uuid:
        raise taken(name, answer.uuid, uuid)
    return answer


def swap(name: str, table: tuple[Target, ...], udev: UdevFlag, mode: Flag = Flag.NONE) -> None:
    """Replaces the table. With the mode Flag.READONLY, the device becomes read-only."""
    ioctl.call(Command.TABLE_LOAD, name, table=table, flags=mode)
    ioctl.call(Command.DEV_SUSPEND, name, flags=_SWAP, udev=udev)
