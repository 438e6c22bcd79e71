"""Manages the thin pools in which volumes keep their snapshots. Implements ports.ThinPools.

A pool has a metadata device and a data device, named `map` and `space`: see pool_tables.py.
"""

import asyncio
import contextlib
import errno
import math
import os
import subprocess
from collections.abc import Callable, Coroutine, Hashable
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from vastskyd.kernel import direct_io, mounts, sysfs
from vastskyd.kernel.devicemapper import (
    active_table,
    alignment,
    freeze,
    gates,
    ioctl,
    links,
    pool_changes,
    pool_reserve,
    pool_steps,
    pool_tables,
    tables,
    wrecks,
)
from vastskyd.kernel.devicemapper.device_mapper import LinuxDeviceMapper
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.kernel.mounts import Place
from vastskyd.kernel.queries import QUERY_TIMEOUT_S, Queries
from vastskyd.kernel.subprocesses import ENVIRONMENT
from vastskyd.model.api.views import ChangedRange
from vastskyd.model.cluster.lost_ranges import Located
from vastskyd.model.cluster.pools import PoolCondition, PoolStep, StepKind
from vastskyd.model.device_names import LinkName, PoolName
from vastskyd.model.errors import BusyError, DeviceError, LateError, NotFoundError, VastskyError
from vastskyd.model.ranges import Range
from vastskyd.ports.devicemapper import LinearTarget
from vastskyd.ports.thin_pools import (
    SNAPSHOT_TIMES_MAX,
    STATUS_WAIT_S,
    MappedBlocks,
    Meet,
    PoolStatus,
    PoolTable,
    PoolUsage,
)

# Only a backstop: the thin tools take longer for larger volumes, and a retry would start again.
TOOL_TIMEOUT_S = 86_400.0
STEP_TIMEOUT_S = 30.0
_COLLISIONS_MAX = 2
_PARTS = ("space", "map")
# By default a full pool answers writes with "No space left on device" after 60 s.
_NO_SPACE_TIMEOUT = Path("/sys/module/dm_thin_pool/parameters/no_space_timeout")


class LinuxThinPools:
    def __init__(self, dm: LinuxDeviceMapper) -> None:
        self._dm = dm
        self._last: dict[PoolName, PoolStatus] = {}
        self._queries = Queries()
        self._running: dict[tuple[PoolName, Hashable], asyncio.Task[Any]] = {}
        self._times: dict[PoolName, tuple[tuple[int, float], ...]] = {}
        self._mapped: dict[PoolName, dict[int, tuple[ChangedRange, ...]]] = {}
        self._restoring: set[PoolName] = set()
        self._frozen: dict[PoolName, int] = {}

    async def write_metadata(self, name: PoolName, table: PoolTable, size_bytes: int) -> None:
        what = f"write the thin metadata of {name.dm_name()}"
        key = (name, (table, size_bytes))
        await self._in_background(what, key, lambda: self._write_metadata(name, table, size_bytes))

    async def _write_metadata(self, name: PoolName, table: PoolTable, size_bytes: int) -> None:
        act = partial(_write_metadata, name, table, size_bytes, filters=self._dm.uses_filters)
        self._restoring.add(name)
        try:
            await self._deactivate(name)
            await self._dm.change(name.dm_name(), "write the thin metadata of", act, TOOL_TIMEOUT_S)
        finally:
            self._restoring.discard(name)

    async def _in_background[T](
        self,
        what: str,
        key: tuple[PoolName, Hashable],
        start: Callable[[], Coroutine[Any, Any, T]],
    ) -> T:
        """Runs a call that may block on a leg. Raises BusyError after some seconds, so that the
        head can attend to the volume's legs. The call continues, and the next one with the same key
        waits for it again."""
        task: asyncio.Task[T] | None = self._running.get(key)
        if task is None:
            task = self._running[key] = asyncio.create_task(start(), name=what)
        done, _ = await asyncio.wait((task,), timeout=pool_steps.WRITES_TIMEOUT_S)
        if not done:
            raise BusyError(f"{what}: still waiting for the disks")
        del self._running[key]
        return task.result()

    async def write_packed_metadata(
        self, name: PoolName, path: str, ranges: tuple[ChangedRange, ...], data_bytes: int
    ) -> None:
        what = f"write thin metadata to {path}"
        act = partial(_write_packed, name, path, ranges, data_bytes)
        start = partial(self._dm.change, path, "write thin metadata to", act, TOOL_TIMEOUT_S)
        await self._in_background(what, (name, (path, ranges, data_bytes)), start)

    async def ensure_pool(self, name: PoolName, table: PoolTable, *, new: bool) -> None:
        await self._dm.change(
            name.dm_name(),
            "set up",
            partial(_ensure_pool, name, table, new=new, filters=self._dm.uses_filters),
        )
        self._last.pop(name, None)

    async def pool_status(self, name: PoolName, wait_s: float = STATUS_WAIT_S) -> PoolStatus:
        is_current = False
        with contextlib.suppress(LateError):
            is_current = await self._queries.run(name, partial(self._read_status, name), wait_s)
        if name not in self._last:
            raise LateError(f"the thin metadata of {name.dm_name()} is locked")
        return msgspec.structs.replace(self._last[name], outdated=not is_current)

    async def _read_status(self, name: PoolName) -> None:
        try:
            status = await self._dm.status(name.dm_name(), partial(_status, name), QUERY_TIMEOUT_S)
        except NotFoundError:
            self._last.pop(name, None)
            raise
        # A snapshot is not complete before the thaw, which keeps the mount point busy.
        step = status.step - (status.step == self._frozen.get(name))
        self._last[name] = msgspec.structs.replace(
            status, step=step, snapshot_times=self._times.get(name, ())
        )

    async def usage(self, name: PoolName, volume: str) -> PoolUsage | None:
        return await self._dm.status(volume, partial(_usage, name, volume), STATUS_WAIT_S)

    async def take_step(self, name: PoolName, step: PoolStep, volume: str) -> None:
        self._abandon(name, lambda other: isinstance(other, PoolStep) and other != step)
        if step.kind is StepKind.DELETE:
            self._mapped.get(name, {}).pop(step.device, None)
        frozen = None
        if volume and step.kind is StepKind.SNAPSHOT:
            what = f"write back the cached data of {volume}"
            start = partial(self._freeze, name, step, volume)
            frozen = await self._in_background(what, (name, step), start)
        if frozen is None:
            await self._take(name, step, volume)
            if step.kind is StepKind.DELETE:  # a full pool may have space for its reserve again
                with contextlib.suppress(VastskyError):
                    reserve = partial(pool_reserve.ensure, name)
                    await self._dm.change(name.dm_name(), "reserve a block in", reserve)
            return
        self._frozen[name] = step.number
        try:
            await self._take(name, step, volume, frozen.until_s)
        finally:
            await freeze.thaw(frozen.owner)
            del self._frozen[name]

    async def write_back(self, name: PoolName, step: PoolStep, volume: str) -> None:
        what, start = f"write back {volume}", partial(self._write_back, name, step, volume)
        await self._in_background(what, (name, (step,)), start)
        check = partial(pool_steps.check_space, name, volume)
        await self._dm.ask(f"status of {name.dm_name()}", check)

    async def take_in_group(self, name: PoolName, step: PoolStep, volume: str, meet: Meet) -> None:
        _, place = await self._origin(step, volume)
        change = partial(self._dm.change, volume, "take a snapshot of", timeout_s=STEP_TIMEOUT_S)
        await change(partial(pool_steps.prepare_snapshot, name, volume))
        await meet("ready")
        async with contextlib.AsyncExitStack() as undo:
            until_s = math.inf
            async with asyncio.timeout(pool_steps.WRITES_TIMEOUT_S):
                if place and (frozen := await freeze.freeze(place)):
                    undo.push_async_callback(freeze.thaw, frozen.owner)
                    until_s = frozen.until_s
            await meet("frozen")  # a file system may have its log or further data on other members
            undo.push_async_callback(change, partial(pool_steps.resume, volume))
            await change(partial(pool_steps.suspend_in_time, volume, until_s))
            await meet("suspended")
            created_s = await change(partial(pool_steps.create_snapshot, name, step))
        if not created_s:
            raise DeviceError("an earlier attempt was interrupted")
        self._note_time(name, step, created_s)
        await meet("copied")
        await self._take(name, step, "")

    async def _take(
        self, name: PoolName, step: PoolStep, volume: str, frozen_until_s: float = math.inf
    ) -> None:
        act = partial(pool_steps.take, name, step, volume, frozen_until_s)
        lane = volume or name.dm_name()
        created_s = await self._dm.change(lane, "change the pool of", act, STEP_TIMEOUT_S)
        self._note_time(name, step, created_s)
        self._last.pop(name, None)

    def _note_time(self, name: PoolName, step: PoolStep, created_s: float | None) -> None:
        if created_s:
            times = (*self._times.get(name, ()), (step.number, created_s))
            self._times[name] = times[-SNAPSHOT_TIMES_MAX:]

    async def _origin(self, step: PoolStep, volume: str) -> tuple[str, Place | None]:
        return await self._dm.ask(f"mounts of {volume}", partial(_origin, step, volume))

    async def _freeze(self, name: PoolName, step: PoolStep, volume: str) -> freeze.Frozen | None:
        await self._write_back(name, step, volume)
        _, place = await self._origin(step, volume)  # mounts may have changed in a long sync
        return await freeze.freeze(place) if place else None

    async def _write_back(self, name: PoolName, step: PoolStep, volume: str) -> None:
        """Syncs the volume's file system, which keeps its freeze short, or else the page cache of
        its device.

        The freeze writes what has become dirty during the sync, which under a steady load is about
        as much again. Raises BusyError if that may fill the pool.
        """
        device, place = await self._origin(step, volume)
        act = partial(freeze.write_back, device)
        through_device = partial(self._dm.ask, f"write back {volume}", act, TOOL_TIMEOUT_S)
        if not place:
            if device:
                await through_device()
            return
        what, check = f"status of {name.dm_name()}", partial(pool_steps.check_space, name, volume)
        before = await self._dm.ask(what, check)
        try:
            await freeze.sync(place)
        except DeviceError:  # the freeze may fail too, and then reports why
            await through_device()
        after = await self._dm.ask(what, check)
        if after.size_bytes - after.used_bytes < 2 * (after.used_bytes - before.used_bytes):
            raise BusyError("the snapshot waits, because its pool is filling up")

    async def delete_thin(self, name: PoolName, device: int) -> None:
        # Calls on the pool and on the volume may be blocked by the lack of the space that it frees.
        lane, act = name.dm_name("map"), partial(pool_steps.delete, name, device)
        await self._dm.change(lane, "delete a thin device in", act, STEP_TIMEOUT_S)

    async def changed_ranges(
        self, name: PoolName, device: int, since: int | None = None
    ) -> tuple[ChangedRange, ...]:
        what = f"compare devices in {name.dm_name()}"
        act = partial(pool_changes.find, name, device, since)
        return await self._dm.ask(what, act, TOOL_TIMEOUT_S)

    async def mapped_ranges(self, name: PoolName, device: int) -> tuple[ChangedRange, ...]:
        what = f"read the mappings of {name.dm_name()}"
        known = self._mapped.setdefault(name, {})
        if device not in known:
            start = partial(self.changed_ranges, name, device)
            known[device] = await self._in_background(what, (name, device), start)
        return known[device]

    async def mapped_blocks(self, name: PoolName, offset_bytes: int) -> MappedBlocks:
        act = partial(pool_changes.mapped_blocks, name, offset_bytes)
        return await self._dm.ask(
            f"find the blocks in use in {name.dm_name()}", act, TOOL_TIMEOUT_S
        )

    async def locate(self, name: PoolName, ranges: tuple[Range, ...]) -> tuple[Located, ...]:
        act = partial(pool_changes.locate, name, ranges)
        return await self._dm.ask(f"locate blocks in {name.dm_name()}", act, TOOL_TIMEOUT_S)

    async def ensure_thin(
        self, name: str, uuid: str, pool: PoolName, device: int, size_bytes: int, *, writable: bool
    ) -> str:
        act = partial(_ensure_thin, name, uuid, pool, device, size_bytes, writable=writable)
        path = await self._dm.change(name, "set up", act)
        if links.has(name):
            await links.wait(name, path, uuid)
        return path

    async def fail_pool(self, name: PoolName) -> None:
        # An extension may block the pool's own lane until the writes that wait for space fail.
        await self._dm.change(name.dm_name("space"), "fail", partial(_fail, name))

    async def remove_pool(self, name: PoolName) -> None:
        if name in self._restoring:  # waiting for it would keep the head from handling lost legs
            raise BusyError(f"the thin metadata of {name.dm_name()} is still being written")
        await self._dm.ask(f"stop comparing {name.dm_name()}", partial(pool_changes.stop, name))
        await self._deactivate(name)
        for part in _PARTS:
            await self._dm.remove(name.dm_name(part))
        self._last.pop(name, None)
        self._times.pop(name, None)
        self._mapped.pop(name, None)
        self._abandon(name, lambda _: True)

    async def _deactivate(self, name: PoolName) -> None:
        await self._dm.change(name.dm_name(), "remove", partial(pool_reserve.forget, name))
        await self._dm.remove(name.dm_name())

    def _abandon(self, name: PoolName, is_obsolete: Callable[[Hashable], bool]) -> None:
        """Cancels background calls that nobody will wait for again."""
        for key in [key for key in self._running if key[0] == name and is_obsolete(key[1])]:
            task = self._running.pop(key)
            if not task.cancel() and not task.cancelled():
                task.exception()  # or asyncio would log it


def _origin(step: PoolStep, volume: str) -> tuple[str, Place | None]:
    """Returns the device that the step will suspend, if any, and a mount of it."""
    if not pool_steps.is_origin(step, volume):
        return "", None
    device = "/dev/" + _top_of(f"dm-{ioctl.call(Command.DEV_STATUS, volume).minor}")
    return device, mounts.find(device)


def _top_of(kernel_name: str) -> str:
    """Returns the device that this host's programs use. For a shared volume it is two levels up."""
    for link in sysfs.names(sysfs.BLOCK / kernel_name / "holders"):
        if LinkName.parse(sysfs.attribute(sysfs.BLOCK / link / "dm" / "uuid") or ""):
            return next(iter(alignment.holders(link)), kernel_name)
    return kernel_name


# --- thin metadata ----------------------------------------------------------------------------


def _write_metadata(name: PoolName, table: PoolTable, size_bytes: int, *, filters: bool) -> None:
    device = _ensure_parts(name, table, filters=filters)["map"]
    if pool_tables.last_step(direct_io.read(device, 0, direct_io.BLOCK_BYTES)):
        return
    _restore(
        device, pool_tables.initial_metadata(size_bytes, _length(table.space), table.block_bytes)
    )


def _write_packed(
    name: PoolName, device: str, ranges: tuple[ChangedRange, ...], data_bytes: int
) -> None:
    pairs = ((each.offset_bytes, each.length_bytes) for each in ranges)
    _restore(device, pool_tables.packed_metadata(pairs, data_bytes, pool_steps.block_bytes(name)))


def _restore(device: str, text: str) -> None:
    """Runs thin_restore. It inherits a lock on the device, so that a later call waits for it even
    if vastskyd is killed."""
    # Without a superblock, incomplete metadata counts as none.
    direct_io.write(device, 0, bytes(direct_io.BLOCK_BYTES))
    source = os.memfd_create("thin-metadata")
    try:
        os.write(source, text.encode())
        with direct_io.opened(device, os.O_RDWR) as lock:
            direct_io.lock_exclusive(lock, 0, os.lseek(lock, 0, os.SEEK_END))
            _run(("thin_restore", "-i", f"/proc/self/fd/{source}", "-o", device), (source, lock))
    finally:
        os.close(source)


def _run(argv: tuple[str, ...], descriptors: tuple[int, ...]) -> None:
    """Runs a program that inherits the descriptors. The caller enforces the timeout."""
    try:
        done = subprocess.run(
            argv,
            env=ENVIRONMENT,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
            cwd="/",
            pass_fds=descriptors,
            text=True,
        )
    except FileNotFoundError as error:
        raise DeviceError(
            f"{argv[0]} is not installed", hint="install the package thin-provisioning-tools"
        ) from error
    if done.returncode:
        why = "; ".join(done.stderr.split("\n")[:4]) or "no message"
        raise DeviceError(f"{argv[0]} failed with status {done.returncode}: {why}")


def _prepare_metadata(name: PoolName, device: str, table: PoolTable, *, new: bool) -> None:
    """Rewrites the superblock: after a power failure it may be older on one leg, which could later
    be the only one. Creates the metadata of a `new` pool, since the kernel's would lack the guard.
    """
    block = direct_io.read(device, 0, direct_io.BLOCK_BYTES)
    if any(block):
        direct_io.write(device, 0, block)
        if pool_tables.needs_check(block):
            _run(("thin_check", "--quiet", "--clear-needs-check-flag", device), ())
    elif new:
        _restore(device, pool_tables.initial_metadata(0, _length(table.space), table.block_bytes))
    else:
        raise DeviceError(f"the thin metadata of {name.dm_name()} is lost: it is empty")


# --- devices ----------------------------------------------------------------------------------


def _length(targets: tuple[LinearTarget, ...]) -> int:
    return sum(target.length_bytes for target in targets)


def _ensure_parts(name: PoolName, table: PoolTable, *, filters: bool) -> dict[str, str]:
    """Creates the data device and the metadata device, and returns their paths."""
    space = pool_tables.space(_ranges(table.space))
    wanted = {
        "space": alignment.with_filters(space) if filters else space,
        "map": tables.linear(_ranges(table.metadata)),
    }
    devices = {}
    for part, lines in wanted.items():
        with gates.gated(lines) as rows:
            dm_name, uuid = name.dm_name(part), name.dm_uuid(part)
            devices[part] = active_table.ensure(dm_name, uuid, rows, ioctl.INTERNAL)
    return devices


def _ranges(targets: tuple[LinearTarget, ...]) -> tuple[tuple[str, int, int], ...]:
    return tuple((sysfs.device_number(t.device), t.offset_bytes, t.length_bytes) for t in targets)


def _ensure_pool(name: PoolName, table: PoolTable, *, new: bool, filters: bool) -> None:
    parts = _ensure_parts(name, table, filters=filters)
    numbers = {part: sysfs.device_number(device) for part, device in parts.items()}
    wanted = pool_tables.pool(
        numbers["map"], numbers["space"], _length(table.space), table.block_bytes
    )
    dm_name, uuid = name.dm_name(), name.dm_uuid()
    if _is_active(dm_name, uuid):
        _extend(name, wanted, _length(table.metadata), parts["space"])
        return
    _prepare_metadata(name, parts["map"], table, new=new)
    active_table.created(dm_name, uuid)
    # The first table loads the module, which has the parameter.
    ioctl.call(Command.TABLE_LOAD, dm_name, table=wanted)
    _queue_without_space()
    active_table.ensure(dm_name, uuid, wanted, ioctl.INTERNAL)
    pool_reserve.ensure(name)


def _extend(
    name: PoolName, wanted: tuple[ioctl.Target, ...], metadata_bytes: int, space: str
) -> None:
    ensure = partial(active_table.ensure, name.dm_name(), name.dm_uuid(), wanted, ioctl.INTERNAL)
    _queue_without_space()
    with pool_reserve.protected(name):
        for _ in range(_COLLISIONS_MAX):
            # It fails if it has waited for the swap of a killed daemon (dm_suspend, dm_resume).
            with contextlib.suppress(OSError):
                ensure()
                break
        else:
            ensure()
        found = pool_steps.state(name)
        damaged = found.condition is PoolCondition.DAMAGED
        minor = active_table.own(name.dm_name(), name.dm_uuid()).minor
        is_stale = active_table.drops_flushes(minor, space)
        if not damaged and (is_stale or not pool_tables.uses_all_metadata(found, metadata_bytes)):
            active_table.swap(name.dm_name(), wanted, ioctl.INTERNAL)


def _is_active(dm_name: str, uuid: str) -> bool:
    try:
        return bool(active_table.own(dm_name, uuid).flags & Flag.ACTIVE_PRESENT)
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return False


def _queue_without_space() -> None:
    if sysfs.attribute(_NO_SPACE_TIMEOUT) not in (None, "0"):
        sysfs.write_attribute(_NO_SPACE_TIMEOUT, "0")


def _status(name: PoolName) -> PoolStatus:
    answer = active_table.own(name.dm_name(), name.dm_uuid())
    if not answer.flags & Flag.ACTIVE_PRESENT:
        raise NotFoundError(f"{name.dm_name()} has no table")
    _queue_without_space()  # another program may have changed it
    parts = sysfs.names(sysfs.BLOCK / f"dm-{answer.minor}" / "slaves")
    slaves = map(alignment.slaves, parts)
    below = frozenset(each for some in slaves for each in wrecks.without_loops(gates.hidden(some)))
    found = pool_steps.state(name)
    return PoolStatus(
        f"/dev/dm-{answer.minor}",
        below,
        found.condition,
        found.step,
        found.size_bytes,
        found.used_bytes,
        found.map_size_bytes,
        found.map_used_bytes,
        block_bytes=found.block_bytes,
        lacks_gate=any(gates.lacks_gate(name.dm_name(part), tuple(below)) for part in _PARTS),
    )


def _usage(name: PoolName, volume: str) -> PoolUsage | None:
    """Reads the pool first. Both calls wait for the same metadata lock, and a call that waits on
    the volume's device would delay a change of its table."""
    active_table.own(name.dm_name(), name.dm_uuid())
    pool = pool_steps.state(name)
    if pool.condition is PoolCondition.DAMAGED:
        return None
    answer = ioctl.call(Command.TABLE_STATUS, active_table.below_crypt(volume), flags=Flag.NOFLUSH)
    mapped_bytes = pool_tables.read_mapped_bytes(answer.targets)
    if mapped_bytes is None:
        return None
    return PoolUsage(mapped_bytes, max(0, pool.used_bytes - mapped_bytes))


def _ensure_thin(
    name: str, uuid: str, pool: PoolName, device: int, size_bytes: int, *, writable: bool
) -> str:
    below = active_table.own(pool.dm_name(), pool.dm_uuid())
    number = sysfs.device_number(f"/dev/dm-{below.minor}")
    wanted = pool_tables.thin(number, device, size_bytes)
    answer, udev = active_table.created(name, uuid), ioctl.udev_flags(uuid)
    mode = Flag.NONE if writable else Flag.READONLY
    have = active_table.read(name) if answer.flags & Flag.ACTIVE_PRESENT else ()
    if answer.flags & Flag.READONLY != mode or not tables.same(wanted, have):
        active_table.swap(name, wanted, udev, mode)
    elif answer.flags & Flag.SUSPEND:
        ioctl.call(Command.DEV_SUSPEND, name, udev=udev)
    return f"/dev/dm-{answer.minor}"


def _fail(name: PoolName) -> None:
    """Makes the metadata and data devices fail. The pool notices at its next commit, and then also
    fails the writes that wait for space (error_retry_list in drivers/md/dm-thin.c)."""
    active_table.own(name.dm_name(), name.dm_uuid())
    for part in _PARTS:
        if active_table.read(name.dm_name(part))[0].kind not in ("error", "flakey"):
            wrecks.fail(name.dm_name(part))
    found = pool_steps.state(name)
    if found.condition is PoolCondition.DAMAGED:
        return
    try:
        pool_steps.set_transaction_id(name, found.step, found.step)
    except (OSError, DeviceError):
        return  # the pool has failed, as intended
    raise BusyError(f"{name.dm_name()} still commits its metadata")
