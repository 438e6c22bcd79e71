"""Creates and deletes the thin devices of a pool, by messages that can be repeated after a crash.

The pool's transaction id is the number of the last completed step.
"""

import errno
import math
import time
from functools import partial

from vastskyd.kernel.devicemapper import active_table, ioctl, pool_tables, tables, timeouts
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.kernel.devicemapper.pool_tables import PoolState
from vastskyd.model.cluster.pools import (
    PoolCondition,
    PoolStep,
    StepKind,
    is_out_of_metadata,
    snapshot_obstacle,
)
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError

WRITES_TIMEOUT_S = 5.0


def state(name: PoolName) -> PoolState:
    """Returns the pool's status. Without NOFLUSH the kernel would commit the metadata first."""
    answer = ioctl.call(Command.TABLE_STATUS, name.dm_name(), flags=Flag.NOFLUSH)
    return pool_tables.read_pool_status(answer.targets, block_bytes(name))


def block_bytes(name: PoolName) -> int:
    return pool_tables.read_block_bytes(active_table.read(name.dm_name()))


def take(
    name: PoolName, step: PoolStep, volume: str, frozen_until_s: float = math.inf
) -> float | None:
    """Runs the step unless the pool has completed it, and resumes `volume` if it was left
    suspended. Returns the time at which a snapshot of the volume was created, if one was."""
    active_table.own(name.dm_name(), name.dm_uuid())
    if volume:
        resume(volume)
    last = _state_in_time(name).step
    if last >= step.number:
        return None
    created_s = None
    match step.kind:
        case StepKind.CREATE:
            _change(name, f"create_thin {step.number}", errno.EEXIST)
        case StepKind.SNAPSHOT if volume and is_origin(step, volume):
            created_s = _snapshot_volume(name, step, volume, frozen_until_s)
        case StepKind.SNAPSHOT:
            _change(name, f"create_snap {step.number} {step.device}", errno.EEXIST)
        case StepKind.DELETE:
            _change(name, f"delete {step.device}", errno.ENODATA)
    set_transaction_id(name, last, step.number)
    return created_s


def delete(name: PoolName, device: int) -> None:
    """Deletes the thin device, if it exists, without advancing the transaction id."""
    active_table.own(name.dm_name(), name.dm_uuid())
    _state_in_time(name)
    _change(name, f"delete {device}", errno.ENODATA)


def set_transaction_id(name: PoolName, last: int, number: int) -> None:
    """Stores the number of the last step and commits the metadata. The kernel reports a failed
    commit only in the pool's status (pool_message in drivers/md/dm-thin.c)."""
    _change(name, f"set_transaction_id {last} {number}")
    if state(name).condition is PoolCondition.DAMAGED:
        raise DeviceError(f"the thin metadata of {name.dm_name()} cannot be written")


def _state_in_time(name: PoolName) -> PoolState:
    """Raises BusyError while a commit, which locks the metadata, waits for a leg."""
    found: list[PoolState] = []
    key = f"status of {name.dm_name()}"
    timeouts.within(WRITES_TIMEOUT_S, key, lambda: found.append(state(name)))
    return found[0]


def _change(name: PoolName, message: str, done_already: int = 0) -> bool:
    """Sends a message even if the metadata is full, when the pool refuses all of them. A new table
    makes it writable until its next commit (bind_control_target in drivers/md/dm-thin.c), and the
    message then uses the kernel's metadata reserve."""
    if is_out_of_metadata(state(name)):
        active_table.swap(name.dm_name(), active_table.read(name.dm_name()), ioctl.INTERNAL)
    return send(name, message, done_already)


def send(name: PoolName, message: str, done_already: int = 0) -> bool:
    """Sends a message to the pool, which then commits its metadata. Returns False if it answers
    with the error `done_already`."""
    try:
        ioctl.call(Command.TARGET_MESSAGE, name.dm_name(), message=message)
    except OSError as error:
        if not done_already or error.errno != done_already:
            raise
        return False
    return True


# --- snapshots of the volume in use ---------------------------------------------------------------


def is_origin(step: PoolStep, volume: str) -> bool:
    """Returns whether the step creates a snapshot of the thin device that is the volume."""
    table = active_table.read(active_table.below_crypt(volume))
    if tables.is_linear(table):
        raise DeviceError(f"{volume} does not use its pool, so it cannot have a snapshot")
    found = pool_tables.thin_device(table)
    return found is not None and found[1] == step.device


def check_space(name: PoolName, volume: str) -> PoolState:
    """Returns the pool's status, or raises BusyError if the volume must not be frozen now."""
    found = _state_in_time(name)
    if obstacle := snapshot_obstacle(found, tables.size_bytes(active_table.read(volume))):
        raise BusyError(f"the snapshot waits, because {obstacle}")
    return found


def _snapshot_volume(
    name: PoolName, step: PoolStep, volume: str, frozen_until_s: float
) -> float | None:
    """Creates the snapshot while the volume is suspended, as the kernel requires.

    The suspend waits for all writes. Of an encrypted volume only the dm-crypt device is suspended,
    which is the thin device's only writer.
    """
    prepare_snapshot(name, volume)
    suspend_in_time(volume, frozen_until_s)
    try:
        return create_snapshot(name, step)
    finally:
        resume(volume)


def prepare_snapshot(name: PoolName, volume: str) -> None:
    """Commits the metadata. If that blocks on a leg, the volume must not be suspended as well."""
    last = check_space(name, volume).step
    waiting = f"the thin metadata of {name.dm_name()}"
    timeouts.within(WRITES_TIMEOUT_S, waiting, partial(set_transaction_id, name, last, last))


def create_snapshot(name: PoolName, step: PoolStep) -> float | None:
    """Returns the time of the new snapshot, or None if it exists already."""
    is_new = send(name, f"create_snap {step.number} {step.device}", errno.EEXIST)
    if (found := state(name)).condition is PoolCondition.DAMAGED or is_out_of_metadata(found):
        raise DeviceError(f"the thin metadata of {name.dm_name()} cannot be written")
    return time.time() if is_new else None


def suspend_in_time(volume: str, frozen_until_s: float = math.inf) -> None:
    """Suspends the volume, or raises BusyError and leaves it running. It must not freeze a file
    system: see freeze.py."""
    suspend = partial(
        ioctl.call, Command.DEV_SUSPEND, volume, flags=Flag.SUSPEND | Flag.SKIP_LOCKFS
    )
    timeouts.within(WRITES_TIMEOUT_S, volume, suspend, partial(resume, volume))
    if time.monotonic() > frozen_until_s:
        resume(volume)
        raise BusyError(f"the file system on {volume} was thawed before the snapshot")


def resume(volume: str) -> None:
    answer = ioctl.call(Command.DEV_STATUS, volume)
    if answer.flags & Flag.SUSPEND:
        ioctl.call(Command.DEV_SUSPEND, volume, udev=ioctl.udev_flags(answer.uuid))
