"""Sets up and queries the multipath device of a leg, which queues I/O while no path works.

These functions run in the threads of the call worker.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import active_table, adapters, ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.model.device_names import LegName, LinkName, MultipathName, SplitName
from vastskyd.ports.devicemapper import MultipathStatus, PathCondition

# A sequence lock for each device: its number is odd while it is being suspended or resumed.
_set_ups: dict[str, int] = {}


def ensure(
    name: MultipathName, paths: tuple[str, ...], size_bytes: int, uncached: bool = False
) -> str:
    table = tables.leg(tuple(sysfs.device_number(path) for path in paths), size_bytes)
    dm_name, uuid = name.dm_name(), name.dm_uuid()
    with _changing(dm_name):
        if isinstance(name, LinkName):
            return active_table.ensure(dm_name, uuid, table, ioctl.INTERNAL, paths[0])
        return adapters.ensure_user(dm_name, uuid, table, uncached)


@contextmanager
def _changing(dm_name: str) -> Iterator[None]:
    number = _set_ups[dm_name] = _set_ups.get(dm_name, 0) | 1
    try:
        yield
    finally:
        _set_ups[dm_name] = number + 1


def forget(dm_name: str) -> None:
    """Drops what is remembered about a removed device."""
    _set_ups.pop(dm_name, None)
    adapters.forget(dm_name)


def ensure_split(name: SplitName, reads: str, writes: str, size_bytes: int) -> str:
    table = tables.split(sysfs.device_number(reads), sysfs.device_number(writes), size_bytes)
    with adapters.lock(name.dm_name()):
        return adapters.ensure_user(name.dm_name(), name.dm_uuid(), table)


def end_split(name: SplitName) -> None:
    with adapters.lock(name.dm_name()), adapters.releasing(name.dm_name()):
        table = active_table.read_own(name.dm_name(), name.dm_uuid())
        writes = table[0].parameters.split()[3]
        ended = tables.split(writes, writes, tables.size_bytes(table))
        active_table.swap(name.dm_name(), ended, ioctl.INTERNAL)


def status(name: MultipathName) -> MultipathStatus:
    """Returns the state of the paths and of queueing. From the start of a suspend, a bio-based leg
    shows no queue_if_no_path (multipath_presuspend in drivers/md/dm-mpath.c), although its I/O is
    requeued."""
    dm_name = name.dm_name()
    number = _set_ups.get(dm_name, 0)
    table = tables.read_leg(active_table.read_own(dm_name, name.dm_uuid()))
    queues_io = table is not None and (
        table.queues_io
        or (_is_suspended(dm_name) and _has_no_path(name))
        or number % 2 == 1
        or _set_ups.get(dm_name, 0) != number
    )
    conditions = dict(_conditions(name))
    paths = tuple((sysfs.number_name(adapters.path_of(n)), conditions[n]) for n in conditions)
    if isinstance(name, LinkName):
        return MultipathStatus(paths, queues_io)
    return MultipathStatus(paths, queues_io, *adapters.describe(conditions))


def _is_suspended(dm_name: str) -> bool:
    return bool(ioctl.call(Command.DEV_STATUS, dm_name).flags & Flag.SUSPEND)


def _has_no_path(name: MultipathName) -> bool:
    return all(state is PathCondition.FAILED for _, state in _conditions(name))


def _send(dm_name: str, message: str) -> None:
    """Sends a message to the target. A suspended one would refuse it (multipath_message)."""
    if _is_suspended(dm_name):
        with _changing(dm_name):
            ioctl.call(Command.DEV_SUSPEND, dm_name, udev=ioctl.INTERNAL)
    ioctl.call(Command.TARGET_MESSAGE, dm_name, message=message)


def _conditions(name: MultipathName) -> tuple[tuple[str, PathCondition], ...]:
    answer = ioctl.call(Command.TABLE_STATUS, name.dm_name(), flags=Flag.NOFLUSH)
    return tables.read_leg_status(answer.targets)


def stop_queueing(name: MultipathName) -> None:
    if tables.read_leg(active_table.read_own(name.dm_name(), name.dm_uuid())) is not None:
        fail_if_no_path(name.dm_name())


def fail_if_no_path(dm_name: str) -> None:
    _send(dm_name, "fail_if_no_path")


def set_paths(name: MultipathName, wanted: PathCondition) -> None:
    active_table.own(name.dm_name(), name.dm_uuid())
    verb = "fail_path" if wanted is PathCondition.FAILED else "reinstate_path"
    for number, state in _conditions(name):
        if state is not wanted:
            if wanted is PathCondition.ACTIVE:
                adapters.renew((number,))
            _send(name.dm_name(), f"{verb} {number}")


def park(name: MultipathName) -> None:
    table = active_table.read_own(name.dm_name(), name.dm_uuid())
    if (leg := tables.read_leg(table)) is not None and leg.paths:
        with adapters.releasing(name.dm_name()), _changing(name.dm_name()):
            active_table.swap(
                name.dm_name(), tables.parked(tables.size_bytes(table)), ioctl.INTERNAL
            )


def suspend(name: MultipathName) -> None:
    table = tables.read_leg(active_table.read_own(name.dm_name(), name.dm_uuid()))
    if table is None or not table.queues_io:
        return
    if isinstance(name, LegName) and not is_drained(name):
        return
    with _changing(name.dm_name()):
        flags = Flag.SUSPEND | Flag.NOFLUSH | Flag.SKIP_LOCKFS
        ioctl.call(Command.DEV_SUSPEND, name.dm_name(), flags=flags)


def is_drained(name: MultipathName) -> bool:
    paths = _conditions(name)
    return all(state is PathCondition.FAILED and _is_idle(number) for number, state in paths)


def _is_idle(number: str) -> bool:
    return set((sysfs.attribute(f"/sys/dev/block/{number}/inflight") or "").split()) <= {"0"}
