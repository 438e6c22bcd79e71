"""Manages the device-mapper devices of extents, legs and volumes.

No state of a device is cached: every call queries the kernel.
"""

import asyncio
import contextlib
import errno
import os
from collections.abc import Callable, Collection
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path

from vastskyd.kernel import device_users, kill_writers, modules, subprocesses, sysfs
from vastskyd.kernel.bad_sectors.search import SectorSearch
from vastskyd.kernel.call_client import Calls
from vastskyd.kernel.devicemapper import (
    active_table,
    adapters,
    alignment,
    copies,
    gates,
    ioctl,
    legs,
    links,
    masks,
    mirrors,
    tables,
    wrecks,
)
from vastskyd.kernel.devicemapper.ioctl import Command, Flag
from vastskyd.model.device_names import (
    ADAPTER_NAME_PREFIX,
    FILTER_UUID_PREFIX,
    GATE_NAME_PREFIX,
    UUID_PREFIX,
    AdapterName,
    BaseName,
    ChangeName,
    CipherName,
    GateName,
    LegName,
    LinkName,
    MaskName,
    MirrorName,
    MultipathName,
    SplitName,
    UseName,
    VolumeDeviceName,
    name_when_abandoned,
)
from vastskyd.model.errors import BusyError, ConflictError, DeviceError, NotFoundError, VastskyError
from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.devicemapper import (
    CopyStatus,
    DmDevice,
    LinearTarget,
    MirrorStatus,
    MirrorTable,
    MultipathStatus,
    PathCondition,
)

CALL_TIMEOUT_S = 10.0
REMOVE_TIMEOUT_S = 5.0
_REMOVE_RETRY_S = 0.1
# A search that times out continues, and slows the next one. So only a hang may reach this limit.
KILL_TIMEOUT_S = 180.0
UMOUNT_TIMEOUT_S = 20.0
_STAT_WRITTEN = 6  # sectors written: Documentation/block/stat.rst


class LinuxDeviceMapper:
    def __init__(self, calls: Calls) -> None:
        self._calls = calls
        self.sectors = SectorSearch(calls)
        # Searches for users share one CPU. Many at once would all exceed their timeout.
        self._search = asyncio.Lock()
        # One change at a time per device: two callers would load tables over each other.
        self._locks: dict[str, asyncio.Lock] = {}
        self.uses_filters = False

    async def devices(self, uuids: Collection[str] | None = None) -> tuple[DmDevice, ...]:
        return await self.ask("list devices", partial(_devices, uuids))

    async def ensure_linear(
        self, name: str, uuid: str, targets: tuple[LinearTarget, ...], *, public: bool
    ) -> str:
        act = partial(_ensure_linear, name, uuid, targets, public=public, filters=self.uses_filters)
        device = await self.change(name, "set up", act)
        if public and links.has(name):
            await links.wait(name, device, uuid)
        return device

    async def ensure_leg(
        self, name: MultipathName, paths: tuple[str, ...], size_bytes: int, uncached: bool = False
    ) -> str:
        act = partial(legs.ensure, name, paths, size_bytes, uncached)
        return await self.change(name.dm_name(), "set up", act)

    async def ensure_split(self, name: SplitName, reads: str, writes: str, size_bytes: int) -> str:
        act = partial(legs.ensure_split, name, reads, writes, size_bytes)
        return await self.change(name.dm_name(), "set up", act)

    async def end_split(self, name: SplitName) -> None:
        with suppress(NotFoundError):
            await self.change(name.dm_name(), "end", partial(legs.end_split, name))

    def supports_masks(self) -> bool:
        return not modules.missing(("dm-integrity", "dm-delay", "loop"))

    async def find_bad_sectors(self, extent: ExtentId, effort_s: float) -> tuple[Range, ...]:
        return await self.sectors.find(extent, effort_s)

    async def ensure_mask(
        self, name: MaskName, path: str, ranges: tuple[Range, ...], size_bytes: int
    ) -> str:
        act = partial(masks.ensure, name, path, ranges, size_bytes)
        return await self.change(name.dm_name(), "set up", act)

    async def masked_ranges(self, name: MaskName) -> tuple[Range, ...]:
        return await self.ask(f"table of {name.dm_name()}", partial(masks.masked_ranges, name))

    async def is_drained(self, name: MultipathName) -> bool:
        return await self.ask(f"status of {name.dm_name()}", partial(legs.is_drained, name))

    async def leg_status(self, name: MultipathName) -> MultipathStatus:
        return await self.ask(f"status of {name.dm_name()}", partial(legs.status, name))

    async def leg_statuses(self, names: Collection[MultipathName]) -> dict[str, MultipathStatus]:
        return await self.ask("status of legs", partial(_leg_statuses, names))

    async def stop_queueing(self, name: MultipathName) -> None:
        await self.change(name.dm_name(), "release", partial(legs.stop_queueing, name))

    async def hold_leg(self, name: MultipathName) -> None:
        act = partial(legs.set_paths, name, PathCondition.FAILED)
        await self.change(name.dm_name(), "hold", act)

    async def park_leg(self, name: MultipathName) -> None:
        await self.change(name.dm_name(), "park", partial(legs.park, name))

    async def suspend_leg(self, name: MultipathName) -> None:
        await self.change(name.dm_name(), "suspend", partial(legs.suspend, name))

    async def retry_leg(self, name: MultipathName) -> None:
        act = partial(legs.set_paths, name, PathCondition.ACTIVE)
        await self.change(name.dm_name(), "retry", act)

    async def ensure_mirror(self, name: MirrorName, table: MirrorTable) -> None:
        # A reload of the mirror waits for I/O that the copies device holds. So it comes last, and
        # must not keep a later call from changing the copies.
        act = partial(mirrors.ensure_copies, name, table)
        await self.change(name.copies_dm_name(), "set up", act)
        if table.writable:
            await self.change(name.dm_name(), "set up", partial(mirrors.set_up_mirror, name, table))

    async def mirror_status(self, name: MirrorName) -> MirrorStatus:
        return await self.ask(f"status of {name.dm_name()}", partial(mirrors.status, name))

    async def newest_legs(self, legs: tuple[str, ...]) -> tuple[str, ...]:
        what = f"read which of {', '.join(legs)} is the newest"
        return await self.ask(what, partial(mirrors.newest, legs))

    async def fail_mirror(self, name: MirrorName) -> None:
        await self.change(name.dm_name(), "fail", partial(mirrors.fail, name))

    async def remove_mirror(self, name: MirrorName) -> None:
        await self.remove(name.dm_name())
        await self.remove(name.copies_dm_name())

    async def ensure_copy(
        self, name: ChangeName, source: str, target: str, size_bytes: int
    ) -> None:
        act = partial(copies.ensure, name, source, target, size_bytes)
        await self.change(name.dm_name(), "set up", act)

    async def copy_status(self, name: ChangeName) -> CopyStatus:
        return await self.ask(f"status of {name.dm_name()}", partial(copies.status, name))

    async def throttle_copies(self, percent: int) -> None:
        await self.ask("throttle mirrors", partial(copies.throttle, percent))

    async def protect_alignment(self) -> bool:
        probe = partial(self.change, alignment.PROBE, "read")
        try:
            is_safe = await probe(alignment.kernel_checks)
            self.uses_filters = not is_safe and await probe(alignment.filter_checks)
        except VastskyError:
            self.uses_filters = True  # until the next probe; they are harmless on any kernel
            raise
        if self.uses_filters:
            is_safe = await self.ask("list filters", alignment.is_complete)
        try:
            await self.remove(alignment.PROBE)
        except VastskyError:
            if is_safe:  # a fault must be reported without waiting for a repetition
                raise
        return is_safe

    async def replace_with_error(self, name: str) -> None:
        await self.change(name, "replace with an error table", partial(_swap_for_error, name))

    async def flush(self, name: str) -> bool:
        return await self.change(name, "flush", partial(_flush, name))

    async def close_gates(self, devices: tuple[str, ...]) -> None:
        await self.ask("close gates", partial(_close_gates, devices))

    async def end_writers(self, name: str) -> tuple[str, ...]:
        what = f"kill the writers of {name}"
        act = partial(_translate_errors, what, partial(_end_writers, name))
        async with self._search:
            return await self._calls.call(act, KILL_TIMEOUT_S, what, exclusive_key=f"users:{name}")

    async def rename(self, name: str, new_name: str) -> None:
        device = await self.change(name, "rename", partial(_rename, name, new_name))
        await links.wait(new_name, device)

    async def abandon(self, name: str) -> None:
        for place in await self.change(name, "abandon", partial(_abandon, name)):
            # systemd unmounts, since vastskyd has its own mount namespace and may not unmount. The
            # unmount is lazy, because the last user may stay for long.
            umount = ("--", "umount", "--lazy", "--", place)
            await subprocesses.run((*subprocesses.BY_SYSTEMD, *umount), UMOUNT_TIMEOUT_S)

    async def written_bytes(self, device: str) -> int:
        counters = sysfs.attribute(sysfs.BLOCK / Path(device).name / "stat")
        if counters is None:
            raise NotFoundError(f"there is no device {device}")
        return int(counters.split()[_STAT_WRITTEN]) * SECTOR_BYTES

    async def remove(self, name: str) -> None:
        loop = asyncio.get_running_loop()
        deadline_s = loop.time() + REMOVE_TIMEOUT_S
        while True:
            try:
                await self.change(name, "remove", partial(_remove, name))
            except NotFoundError:
                self._locks.pop(name, None)
                return
            except BusyError as error:
                # The kernel closes devices with a delay, and udev may have it open.
                if loop.time() > deadline_s:
                    by = ", ".join(await self.holders(name)) or "unknown user"
                    raise BusyError(f"{name} is in use: {by}") from error
                await asyncio.sleep(_REMOVE_RETRY_S)
            else:
                self._locks.pop(name, None)
                return

    async def holders(self, name: str) -> tuple[str, ...]:
        try:
            return await self.ask(f"holders of {name}", partial(_holders, name))
        except NotFoundError:
            return ()

    async def ask[T](self, what: str, act: Callable[[], T], timeout_s: float = CALL_TIMEOUT_S) -> T:
        """Runs a read-only kernel call."""
        return await self._calls.call(partial(_translate_errors, what, act), timeout_s, what)

    async def status[T](self, name: str, act: Callable[[], T], timeout_s: float) -> T:
        """Runs a query that may wait for a device's I/O, unless an earlier one is still waiting."""
        what = f"status of {name}"
        key = f"status:{name}"
        act = partial(_translate_errors, what, act)
        return await self._calls.call(act, timeout_s, what, exclusive_key=key)

    async def change[T](
        self, name: str, verb: str, act: Callable[[], T], timeout_s: float = CALL_TIMEOUT_S
    ) -> T:
        """Runs a kernel call that changes a device, after earlier changes of it have finished."""
        async with self._locks.setdefault(name, asyncio.Lock()):
            what = f"{verb} {name}"
            return await self._calls.call(
                partial(_translate_errors, what, act), timeout_s, what, exclusive_key=f"dm:{name}"
            )


def _translate_errors[T](what: str, act: Callable[[], T]) -> T:
    """Runs `act`, and converts an OSError to the matching VastskyError."""
    try:
        return act()
    except OSError as error:
        if error.errno == errno.ENXIO:
            raise NotFoundError(f"device-mapper: {what}: there is no such device") from error
        if error.errno == errno.EBUSY:
            raise BusyError(f"device-mapper: {what}: it is in use") from error
        raise DeviceError(
            f"device-mapper: {what}: {error.strerror}", hint="see `journalctl -k`"
        ) from error


def _leg_statuses(names: Collection[MultipathName]) -> dict[str, MultipathStatus]:
    found = {}
    for name in names:
        with suppress(NotFoundError):
            what = f"status of {name.dm_name()}"
            found[name.dm_uuid()] = _translate_errors(what, partial(legs.status, name))
    return found


def _ensure_linear(
    name: str, uuid: str, targets: tuple[LinearTarget, ...], *, public: bool, filters: bool
) -> str:
    table = tables.linear(
        tuple((sysfs.device_number(t.device), t.offset_bytes, t.length_bytes) for t in targets)
    )
    if filters:
        table = alignment.with_filters(table)
    udev = ioctl.udev_flags(uuid) if public else ioctl.INTERNAL
    is_use = UseName.parse(uuid) is not None
    with gates.gated(table) if _is_volume(uuid) else nullcontext(table) as rows:
        device = active_table.ensure(name, uuid, rows, udev, targets[0].device if is_use else "")
    if public and not is_use:  # a use leaves that to the head
        _refuse_discards(device)
    return device


def _is_volume(uuid: str) -> bool:
    """Returns whether the device is one that maps a volume's segments, unless it has a pool."""
    return any(kind.parse(uuid) for kind in (VolumeDeviceName, CipherName, BaseName))


def _refuse_discards(device: str) -> None:
    """Disables discards on the device.

    Only local legs would execute them, and would then differ from the others. Loading a table
    enables them again.
    """
    limit = sysfs.BLOCK / Path(device).name / "queue" / "discard_max_bytes"
    if sysfs.attribute(limit) != "0":
        sysfs.write_attribute(limit, "0")


def _swap_for_error(name: str) -> None:
    """Flushes succeed on an error table, so only the devices below a gate get one."""
    uuid = ioctl.call(Command.DEV_STATUS, name).uuid
    if BaseName.parse(uuid):
        wrecks.fail(name)
        return
    table = tables.pathless if LinkName.parse(uuid) else tables.error
    with adapters.releasing(name):
        active_table.swap(name, table(tables.size_bytes(active_table.read(name))), ioctl.INTERNAL)


def _flush(name: str) -> bool:
    """Returns whether a flush succeeded. Replacing the table with itself waits for the I/O in
    flight, and unlike a suspend cannot leave the device suspended."""
    answer, table = ioctl.call(Command.DEV_STATUS, name), active_table.read(name)
    device = f"/dev/dm-{answer.minor}"
    try:
        active_table.swap(name, table, ioctl.udev_flags(answer.uuid))
    except OSError as error:
        if error.errno != errno.EINVAL:  # thin_ctr in drivers/md/dm-thin.c: the pool has failed
            raise
        return False
    if tables.is_linear(table):
        _refuse_discards(device)
    descriptor = os.open(device, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    except OSError as error:
        if error.errno != errno.EIO:
            raise
        return False
    finally:
        os.close(descriptor)
    return True


def _close_gates(devices: tuple[str, ...]) -> None:
    for device in devices:
        gates.close(sysfs.attribute(sysfs.BLOCK / Path(device).name / "dev") or "")


def _end_writers(name: str) -> tuple[str, ...]:
    answer = ioctl.call(Command.DEV_STATUS, name)
    return kill_writers.end_writers(f"dm-{answer.minor}") if answer.open_count else ()


def _rename(name: str, new_name: str) -> str:
    udev = ioctl.udev_flags(ioctl.call(Command.DEV_STATUS, name).uuid)
    answer = ioctl.call(Command.DEV_RENAME, name, udev=udev, new_name=new_name)
    return f"/dev/dm-{answer.minor}"


def _abandon(name: str) -> tuple[str, ...]:
    """Makes all I/O fail and frees the device's name. Returns where the device is mounted."""
    answer = ioctl.call(Command.DEV_STATUS, name)
    wreck = name_when_abandoned(answer.uuid)
    if wreck is None:
        raise ConflictError(f"the device {name} is not a vastsky volume")
    wrecks.fail(name)
    ioctl.call(Command.DEV_RENAME, name, udev=ioctl.INTERNAL, new_name=wreck)
    return device_users.mounted_at(f"dm-{answer.minor}")


def _holders(name: str) -> tuple[str, ...]:
    return device_users.without_udev(
        device_users.of_device(f"dm-{ioctl.call(Command.DEV_STATUS, name).minor}")
    )


def _remove(name: str) -> None:
    """Removes the device. The kernel does not wait for I/O in flight, because it relies on the last
    user to have none. But md (6.12) does not count its flushes, and may release a failed member
    before they return. Removing the device then frees a multipath table in use (seen as an oops in
    fail_path). So the device is suspended with a flush first, and queued I/O fails before that."""
    alignment.remove_filter(name)
    answer = ioctl.call(Command.DEV_STATUS, name)
    if ChangeName.parse(answer.uuid):
        gates.remove(sysfs.device_number(f"/dev/dm-{answer.minor}"))
    if answer.open_count:
        adapters.discard_above(f"dm-{answer.minor}")
        answer = ioctl.call(Command.DEV_STATUS, name)
    quiet = answer.open_count == 0 and bool(answer.flags & Flag.ACTIVE_PRESENT)
    if quiet:
        if LegName.parse(answer.uuid) or LinkName.parse(answer.uuid):
            with contextlib.suppress(OSError):  # an error table: nothing is held
                legs.fail_if_no_path(name)
        ioctl.call(Command.DEV_SUSPEND, name, flags=Flag.SUSPEND | Flag.SKIP_LOCKFS)
    try:
        with adapters.releasing(name):
            ioctl.call(Command.DEV_REMOVE, name, udev=ioctl.INTERNAL)
    except OSError:
        if quiet:
            ioctl.call(Command.DEV_SUSPEND, name, udev=ioctl.udev_flags(answer.uuid))
        raise
    legs.forget(name)


def _devices(uuids: Collection[str] | None) -> tuple[DmDevice, ...]:
    found = _listed(UUID_PREFIX) if uuids is None else [d for u in uuids for d in _by_uuid(u)]
    ours = (each for each in found if each is not None and (uuids is None or each.uuid in uuids))
    return tuple(sorted(ours, key=lambda device: device.device))


def _listed(uuid_prefix: str) -> list[DmDevice | None]:
    found = ioctl.list_devices([uuid_prefix])
    parts = {(name, minor) for name, minor in found if name.startswith(ADAPTER_NAME_PREFIX)}
    adapters.collect(parts)
    return [_device(*each) for each in found - parts if not each[0].startswith(GATE_NAME_PREFIX)]


def _by_uuid(uuid: str) -> list[DmDevice | None]:
    """The kernel finds a UUID in a tree, whereas even a filtered list visits all devices."""
    try:
        answer = ioctl.call(Command.DEV_STATUS, "", uuid=uuid)
    except OSError as error:
        return [] if error.errno == errno.ENXIO else _listed(uuid)
    return [_device(answer.name, answer.minor, answer)]


def _device(name: str, minor: int, answer: ioctl.Answer | None = None) -> DmDevice | None:
    """Returns the device's description, or None if it is not vastskyd's or was just removed.

    `minor` is its number when it was listed; another device may have taken its name since.
    """
    try:
        answer = answer or ioctl.call(Command.DEV_STATUS, name)
        uuid, minor = answer.uuid, answer.minor
        open_count, suspended = answer.open_count, bool(answer.flags & Flag.SUSPEND)
    except OSError as error:
        if error.errno == errno.ENXIO:
            return None
        # An unresponsive device must not hide the others. sysfs has nearly the same information;
        # count the device as open.
        open_count = 1
        uuid = sysfs.attribute(f"{sysfs.BLOCK}/dm-{minor}/dm/uuid") or ""
        suspended = sysfs.attribute(f"{sysfs.BLOCK}/dm-{minor}/dm/suspended") == "1"
    is_hidden = (
        uuid.startswith(FILTER_UUID_PREFIX) or AdapterName.parse(uuid) or GateName.parse(uuid)
    )
    if is_hidden or not uuid.startswith(UUID_PREFIX):
        return None
    kernel_name = f"dm-{minor}"
    directory = f"{sysfs.BLOCK}/{kernel_name}"
    is_below_use = bool(BaseName.parse(uuid) or LinkName.parse(uuid))
    slaves = alignment.slaves(kernel_name)
    return DmDevice(
        name=name,
        uuid=uuid,
        device=f"/dev/{kernel_name}",
        size_bytes=sysfs.size_bytes(directory),
        open_count=open_count,
        slaves=wrecks.without_loops(adapters.hidden(gates.hidden(slaves))),
        lacks_gate=_is_volume(uuid) and gates.lacks_gate(name, slaves),
        suspended=suspended,
        named=not links.has(name) or links.is_made(name, f"/dev/{kernel_name}"),
        misses_flushes=is_below_use and active_table.misses_flushes(kernel_name),
    )
