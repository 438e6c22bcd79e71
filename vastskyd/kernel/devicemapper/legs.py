"""Sets up and queries the multipath device of a leg, which queues I/O while no path works.

These functions run in the threads of the call worker.
"""

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.model.device_names import MultipathName
from vastskyd.ports.devicemapper import MultipathStatus, PathCondition

# A sequence lock for each device: its number is odd while `ensure` runs.
_set_ups: dict[str, int] = {}


def ensure(name: MultipathName, paths: tuple[str, ...], size_bytes: int) -> str:
    table = tables.leg(tuple(sysfs.device_number(path) for path in paths), size_bytes)
    dm_name = name.dm_name()
    number = _set_ups[dm_name] = _set_ups.get(dm_name, 0) | 1
    try:
        return active_table.ensure(dm_name, name.dm_uuid(), table, ioctl.INTERNAL)
    finally:
        _set_ups[dm_name] = number + 1


def forget(dm_name: str) -> None:
    """Drops what is remembered about a removed device."""
    _set_ups.pop(dm_name, None)


def status(name: MultipathName) -> MultipathStatus:
    """Returns the state of the paths and of queueing. While its table is replaced, a bio-based leg
    shows no queue_if_no_path (multipath_presuspend in drivers/md/dm-mpath.c), although its I/O is
    requeued. No flag of the device shows that."""
    dm_name = name.dm_name()
    number = _set_ups.get(dm_name, 0)
    table = tables.read_leg(active_table.read_own(dm_name, name.dm_uuid()))
    replaced = number % 2 == 1 or _set_ups.get(dm_name, 0) != number
    return MultipathStatus(
        paths=tuple((sysfs.number_name(path), state) for path, state in _conditions(name)),
        queues_io=table is not None and (table.queues_io or replaced),
    )


def _conditions(name: MultipathName) -> tuple[tuple[str, PathCondition], ...]:
    """Returns the condition of each of the leg's paths, by device number."""
    answer = ioctl.call(Command.TABLE_STATUS, name.dm_name(), flags=Flag.NOFLUSH)
    return tables.read_leg_status(answer.targets)


def stop_queueing(name: MultipathName) -> None:
    if tables.read_leg(active_table.read_own(name.dm_name(), name.dm_uuid())) is not None:
        fail_if_no_path(name.dm_name())


def fail_if_no_path(dm_name: str) -> None:
    ioctl.call(Command.TARGET_MESSAGE, dm_name, message="fail_if_no_path")


def set_paths(name: MultipathName, wanted: PathCondition) -> None:
    active_table.own(name.dm_name(), name.dm_uuid())
    verb = "fail_path" if wanted is PathCondition.FAILED else "reinstate_path"
    for number, state in _conditions(name):
        if state is not wanted:
            ioctl.call(Command.TARGET_MESSAGE, name.dm_name(), message=f"{verb} {number}")


def suspend(name: MultipathName) -> None:
    table = tables.read_leg(active_table.read_own(name.dm_name(), name.dm_uuid()))
    if table is not None and table.queues_io:
        flags = Flag.SUSPEND | Flag.NOFLUSH | Flag.SKIP_LOCKFS
        ioctl.call(Command.DEV_SUSPEND, name.dm_name(), flags=flags)
