"""Keeps one data block of each pool in reserve, to end a deadlock of the kernel.

A new table suspends the pool's thin devices, which push their waiting writes back. A write that has
passed the check of `requeue_mode` in thin_bio_map, and waits for a commit, escapes that. If the
pool is full, process_cell_read_only then queues it until the resume, while the suspend waits for it
uninterruptibly. Only a free block releases it without an error (check_for_data_space). All of these
are in drivers/md/dm-thin.c.

The block belongs to a thin device that is active only while the block is being allocated.
"""

import errno
import logging
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.devicemapper import (
    active_table,
    ioctl,
    pool_changes,
    pool_steps,
    pool_tables,
    tables,
)
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.kernel.devicemapper.pool_tables import RESERVE_DEVICE, PoolState
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import VastskyError

log = logging.getLogger(__name__)

POLL_S = 0.5
# In a busy pool, the suspend may not have begun yet, and a write would take the freed block. But a
# clone can keep the pool busy in a deadlock too.
RELEASE_POLLS = 30
_CANCEL_POLLS = 4
_PART = "reserve"
_STAT_WRITES = 4  # completed writes: Documentation/block/stat.rst

_reserved: set[PoolName] = set()  # the pools that are known to have the block


@contextmanager
def protected(name: PoolName) -> Iterator[None]:
    """Frees the reserve if a table swap within the context deadlocks, and allocates it again."""
    with _on_stall(name, partial(_release, name), RELEASE_POLLS):
        with suppress(OSError):  # a killed daemon may have left it, which prevents its deletion
            _deactivate(name)
        yield
    ensure(name)


def ensure(name: PoolName) -> None:
    """Allocates the reserve if the pool can spare it. A failure does not keep the pool from
    working, and its next growth or deletion tries again."""
    if name in _reserved:
        return
    found = pool_steps.state(name)
    has_space = found.condition is PoolCondition.WRITABLE and found.used_bytes < found.size_bytes
    if has_space and pool_tables.has_reserve(found.size_bytes):
        try:
            try:
                _allocate(name, found)
            finally:
                _deactivate(name)
            _reserved.add(name)
        except (OSError, VastskyError) as error:
            risk = "its I/O can hang if it fills during its next growth"
            log.warning("cannot reserve a block in %s: %s; %s", name.dm_name(), error, risk)


def forget(name: PoolName) -> None:
    """Prepares the removal of the pool. It must not run beside an allocation, whose write could
    otherwise reach the next device with the same number."""
    _reserved.discard(name)
    _deactivate(name)


def _deactivate(name: PoolName) -> None:
    try:
        ioctl.call(Command.DEV_REMOVE, name.dm_name(_PART), udev=ioctl.INTERNAL)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise


def _allocate(name: PoolName, found: PoolState) -> None:
    device, dm_name = _activate(name, found), name.dm_name(_PART)
    status = ioctl.call(Command.TABLE_STATUS, dm_name, flags=Flag.NOFLUSH)
    if pool_tables.read_mapped_bytes(status.targets):
        return
    # If other writes fill the pool first, this one must not keep it from growing.
    cancel = partial(active_table.swap, dm_name, tables.error(found.block_bytes), ioctl.INTERNAL)
    with _on_stall(name, cancel, _CANCEL_POLLS):
        direct_io.write(device, 0, bytes(found.block_bytes))


def _activate(name: PoolName, found: PoolState) -> str:
    """Activates the thin device, and creates it if necessary. The kernel logs an error about a
    missing device as well as about a duplicate, so the more probable case is tried first."""
    pool = sysfs.device_number(f"/dev/{_kernel_name(name, 'pool')}")
    table = pool_tables.thin(pool, RESERVE_DEVICE, found.block_bytes)
    arguments = (name.dm_name(_PART), name.dm_uuid(_PART), table, ioctl.INTERNAL)
    if found.step:
        with suppress(OSError):
            return active_table.ensure(*arguments)
    pool_steps.send(name, f"create_thin {RESERVE_DEVICE}", errno.EEXIST)
    return active_table.ensure(*arguments)


def _release(name: PoolName) -> None:
    _reserved.discard(name)
    pool_steps.send(name, f"delete {RESERVE_DEVICE}", errno.ENODATA)
    pool_changes.release_unused_snapshot(name)  # it would keep the block in use


@contextmanager
def _on_stall(name: PoolName, act: Callable[[], None], polls: int) -> Iterator[None]:
    """Runs `act` once within the context, if the pool is full and idle, or stays full for this
    many polls."""
    ended = threading.Event()

    def watch() -> None:
        before, full_polls = None, 0
        while not ended.wait(POLL_S):
            with suppress(OSError, VastskyError):
                is_full = pool_steps.state(name).condition is PoolCondition.FULL
                full_polls = full_polls + 1 if is_full else 0
                now = _idle_counters(name)
                is_idle = now is not None and now == before
                if is_full and (is_idle or full_polls >= polls) and not ended.is_set():
                    act()
                    return
                before = now

    thread = threading.Thread(target=watch, daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _idle_counters(name: PoolName) -> tuple[str, ...] | None:
    """Returns the counters of metadata I/O and of data writes, or None while any is in flight.
    Reads of data do not count, because those of snapshots continue in a deadlock."""

    def read(part: str, attribute: str) -> list[str]:
        return (sysfs.attribute(sysfs.BLOCK / _kernel_name(name, part) / attribute) or "").split()

    if {*read("map", "inflight"), *read("space", "inflight")[1:]} != {"0"}:
        return None
    return (*read("map", "stat"), *read("space", "stat")[_STAT_WRITES : _STAT_WRITES + 1])


def _kernel_name(name: PoolName, part: str) -> str:
    return f"dm-{active_table.own(name.dm_name(part), name.dm_uuid(part)).minor}"
