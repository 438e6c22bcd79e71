"""Turns every error of a disk into one that its leg holds.

dm-multipath passes media, target and space errors on (blk_path_error in include/linux/blk_types.h),
and md would act on them without the manager. NBD reports all errors as EIO. Every other path gets
an adapter, which does the same. It is created with its first user and removed with its last, and
the ports do not show it. See docs/internals/data-path.md.

Devices are given by their numbers. These functions run in the threads of the call worker.
"""

import errno
import re
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial

from msgspec.structs import replace

from vastskyd.kernel import modules, sysfs
from vastskyd.kernel.devicemapper import active_table, ioctl, tables
from vastskyd.kernel.devicemapper.ioctl import Command, Flag, Target
from vastskyd.kernel.md import adapter_arrays, attributes, busy, filter_arrays
from vastskyd.model.device_names import AdapterName, MaskName, SplitName
from vastskyd.model.errors import DeviceError, VastskyError
from vastskyd.ports.devicemapper import PathCondition

_MODULES = ("raid1", "dm-delay", "dm-zero")

_NUMBER = re.compile(r"\d+:\d+")
_NBD = "43:"  # NBD_MAJOR in include/uapi/linux/major.h
# md claims its member exclusively, so the array that replaces another needs a second one.
_MEMBERS = ("member0", "member1")
# From this version on, a disk can refuse a request as invalid after md has accepted it.
_GUARD_FROM = (6, 18)
_locks: dict[str, threading.RLock] = {}
_collecting = threading.Lock()


def lock(dm_name: str) -> threading.RLock:
    """Returns the lock of an adapter, a mask or a split device. The call for a leg changes these
    too, which the locks of the port do not cover."""
    return _locks.setdefault(dm_name, threading.RLock())


def forget(dm_name: str) -> None:
    """Drops the lock of a removed mask or split device. Adapters reuse their few names."""
    _locks.pop(dm_name, None)


@cache
def _is_supported() -> bool:
    return not modules.missing(_MODULES)


# --- the users of adapters ----------------------------------------------------------------------


def ensure_user(name: str, uuid: str, table: tuple[Target, ...], uncached: bool = False) -> str:
    """Activates a leg, mask or split device like `active_table.ensure`, with working adapters on
    all paths below it. `uncached` is as in DeviceMapper.ensure_leg."""
    with releasing(name), ExitStack() as locks:
        numbers = {each: _adapt(each, uncached, locks) for each in _numbers(table)}
        rows = tuple(
            replace(row, parameters=_NUMBER.sub(lambda found: numbers[found[0]], row.parameters))
            for row in table
        )
        return active_table.ensure(name, uuid, rows, ioctl.INTERNAL)


def _adapt(number: str, uncached: bool, locks: ExitStack) -> str:
    """Returns the device that a table must use for this one."""
    if _is_stacked(number):
        name = _dm(number, "name")
        with lock(name):
            ensure_user(name, _dm(number, "uuid"), active_table.read(name), uncached)
        return number
    if not (_adapter(number) or _needs_adapter(number)):
        return number
    adapter = _adapter(number) or AdapterName(number)
    locks.enter_context(lock(adapter.dm_name()))  # it seems unused until the table is loaded
    return _ensure(adapter, uncached and not _is_on_loop_device(adapter.below))


def renew(paths: Iterable[str]) -> None:
    """Makes the adapters below these paths work again after an error."""
    for number in _leaves(paths):
        if adapter := _adapter(number):
            with lock(adapter.dm_name()):
                _ensure(adapter, _ignores_flush_errors(number))


@contextmanager
def releasing(dm_name: str) -> Iterator[None]:
    """Removes the adapters that the device stops using meanwhile."""
    before = _used_by(dm_name)
    yield
    for adapter in before - _used_by(dm_name) if before else ():
        with suppress(OSError):  # left to `collect`
            discard(adapter)


def _used_by(dm_name: str) -> set[AdapterName]:
    kernel_name = _kernel_name(dm_name)
    slaves = sysfs.names(f"{sysfs.BLOCK}/{kernel_name}/slaves") if kernel_name else ()
    return {adapter for each in slaves if (adapter := _adapter_named(each))}


# --- what the ports show ------------------------------------------------------------------------


def path_of(number: str) -> str:
    """Returns the path of an adapter, and any other device itself."""
    return adapter.below if (adapter := _adapter(number)) else number


def hidden(kernel_names: Iterable[str]) -> tuple[str, ...]:
    """Returns the kernel names, with the paths of adapters in place of these."""
    found = ((name, _adapter_named(name)) for name in kernel_names)
    return tuple(sorted({sysfs.number_name(its.below) if its else name for name, its in found}))


def describe(paths: Iterable[str]) -> tuple[bool, bool]:
    """Returns `lacks_adapter` and `ignores_flush_errors` of MultipathStatus."""
    leaves = list(_leaves(paths))
    ignoring = (_ignores_flush_errors(each) for each in leaves if _adapter(each))
    return any(map(_needs_adapter, leaves)), any(ignoring)


def _leaves(numbers: Iterable[str]) -> Iterator[str]:
    for number in numbers:
        if _is_stacked(number):
            yield from _leaves(_slaves(number))
        else:
            yield number


def _is_stacked(number: str) -> bool:
    uuid = _dm(number, "uuid")
    mask = MaskName.parse(uuid)
    return bool(SplitName.parse(uuid) or (mask and uuid == mask.dm_uuid()))


def _needs_adapter(number: str) -> bool:
    if number.startswith(_NBD) or sysfs.number_name(number) == number:  # the latter was removed
        return False
    return not (_adapter(number) or MaskName.parse(_dm(number, "uuid"))) and _is_supported()


def _is_on_loop_device(number: str) -> bool:
    """Its cache cannot be disabled, and it reports every failed flush as EIO anyway."""
    return any(name.startswith("loop") for name in sysfs.names(f"/sys/dev/block/{number}/slaves"))


def _ignores_flush_errors(top: str) -> bool:
    return len(sysfs.names(f"/sys/dev/block/{top}/slaves")) == 1


# --- one adapter --------------------------------------------------------------------------------


def _ensure(adapter: AdapterName, uncached: bool) -> str:
    """Creates the adapter or repairs it, and returns its top device. A new array replaces a broken
    one before that is stopped, so an interrupted call leaves only unused parts."""
    size_bytes = sysfs.size_bytes(f"/sys/dev/block/{adapter.below}")
    if not size_bytes:
        raise DeviceError(f"the path {sysfs.number_name(adapter.below)} is disconnected")
    path = _ensure_guard(adapter, size_bytes)
    part, member, array = _current(adapter)
    is_replaced = bool(array) and adapter_arrays.has_failed_write(array, member)
    if is_replaced or not array:
        part = next(each for each in _MEMBERS if each != part)
        _remove_part(adapter, part)
        padded = tables.padded(tables.linear(((path, 0, size_bytes),))[0])
        array = adapter_arrays.start(sysfs.number_name(_ensure_part(adapter, part, padded)))
    whole = tables.linear(((adapter.below, 0, size_bytes),))[0]
    number = sysfs.device_number(f"/dev/{array}")
    top = _ensure_part(adapter, "top", (tables.through(number, whole, with_flushes=uncached),))
    if is_replaced:
        with suppress(OSError):  # left to `collect`
            discard(adapter)
    return top


def _ensure_guard(adapter: AdapterName, size_bytes: int) -> str:
    """Returns the device below the array's member.

    raid1 counts a write as successful if it fails with BLK_STS_INVAL (raid1_should_handle_error in
    Linux 7.3). dm-multipath without queueing turns that into EIO, and then fails its path.
    """
    if modules.kernel_version() < _GUARD_FROM:
        return adapter.below
    guard = _ensure_part(adapter, "guard", tables.guard(adapter.below, size_bytes))
    status = ioctl.call(Command.TABLE_STATUS, adapter.dm_name("guard"), flags=Flag.NOFLUSH)
    for number, condition in tables.read_leg_status(status.targets):
        if condition is PathCondition.FAILED:
            message = f"reinstate_path {number}"
            ioctl.call(Command.TARGET_MESSAGE, adapter.dm_name("guard"), message=message)
    return guard


def _current(adapter: AdapterName) -> tuple[str, str, str]:
    """Returns the part that is the member of the array in use, and the kernel names of both."""
    try:
        table = active_table.read(adapter.dm_name())
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        table = ()
    for part in _MEMBERS if table else ():
        member = _kernel_name(adapter.dm_name(part))
        array = attributes.array_of(member) if member else None
        if array and sysfs.attribute(sysfs.BLOCK / array / "dev") in _numbers(table):
            return part, member, array
    return "", "", ""


def _ensure_part(adapter: AdapterName, part: str, table: tuple[Target, ...]) -> str:
    name, uuid = adapter.dm_name(part), adapter.dm_uuid(part)
    return sysfs.device_number(active_table.ensure(name, uuid, table, ioctl.INTERNAL))


def discard(adapter: AdapterName) -> None:
    """Removes the unused parts of an adapter, which are all if no device uses it."""
    with lock(adapter.dm_name()):
        top = _kernel_name(adapter.dm_name())
        if top and _holders(top):
            used = _current(adapter)[0]
            parts = tuple(each for each in _MEMBERS if each != used)
        else:
            parts = ("top", *_MEMBERS, "guard")
        for part in parts:
            _remove_part(adapter, part)


def _remove_part(adapter: AdapterName, part: str) -> None:
    """udev opens a new array for a moment, and the kernel closes devices with a delay."""
    if kernel_name := _kernel_name(name := adapter.dm_name(part)):
        if _kernel_name(adapter.dm_name()):  # an interrupted swap may have left the array in use
            ioctl.call(Command.TABLE_CLEAR, adapter.dm_name())
        busy.retry(partial(filter_arrays.stop, kernel_name))
        busy.retry(partial(_remove, name))


def _remove(dm_name: str) -> None:
    ioctl.call(Command.DEV_REMOVE, dm_name, udev=ioctl.INTERNAL)


# --- leftovers ----------------------------------------------------------------------------------


def discard_above(kernel_name: str) -> None:
    """Removes an unused adapter that would keep the device from being removed."""
    holders = (_adapter_named(each) for each in _holders(kernel_name))
    for adapter in set(filter(None, holders)):
        discard(adapter)


def collect(parts: Iterable[tuple[str, int]]) -> None:
    """Removes the unused ones among these parts of adapters, in the background. They remain after a
    crash of vastskyd, or if udev has kept them open. Each has its name and minor number, because a
    device is in sysfs only once it has had a table (dm_setup_md_queue in drivers/md/dm.c)."""
    unused = {AdapterName.of_part(name) for name, minor in parts if _is_unused(f"dm-{minor}")}
    if unused and _collecting.acquire(blocking=False):
        try:
            threading.Thread(target=_discard_all, args=(unused,), daemon=True).start()
        except RuntimeError:
            _collecting.release()


def _is_unused(kernel_name: str) -> bool:
    return not _holders(attributes.array_of(kernel_name) or kernel_name)


def _discard_all(adapters: Iterable[AdapterName]) -> None:
    try:
        for adapter in adapters:
            # The holder of the lock may be waiting for a hung disk.
            if (its := lock(adapter.dm_name())).acquire(blocking=False):
                with ExitStack() as stack, suppress(OSError, VastskyError):
                    stack.callback(its.release)
                    discard(adapter)
    finally:
        _collecting.release()


# --- look-ups -----------------------------------------------------------------------------------


def _adapter(number: str) -> AdapterName | None:
    return AdapterName.parse(_dm(number, "uuid"))


def _adapter_named(kernel_name: str) -> AdapterName | None:
    if not kernel_name.startswith("dm-"):
        return None
    return AdapterName.parse(sysfs.attribute(f"{sysfs.BLOCK}/{kernel_name}/dm/uuid") or "")


def _numbers(table: tuple[Target, ...]) -> list[str]:
    return sorted({number for row in table for number in _NUMBER.findall(row.parameters)})


def _slaves(number: str) -> list[str]:
    directory = f"/sys/dev/block/{number}/slaves"
    found = (sysfs.attribute(f"{directory}/{name}/dev") for name in sysfs.names(directory))
    return [each for each in found if each]


def _holders(kernel_name: str) -> tuple[str, ...]:
    return sysfs.names(f"{sysfs.BLOCK}/{kernel_name}/holders")


def _dm(number: str, attribute: str) -> str:
    if number.startswith(_NBD):  # most paths are, and each observation asks
        return ""
    return sysfs.attribute(f"/sys/dev/block/{number}/dm/{attribute}") or ""


def _kernel_name(dm_name: str) -> str:
    """Returns "" if there is no such device."""
    try:
        return f"dm-{ioctl.call(Command.DEV_STATUS, dm_name).minor}"
    except OSError as error:
        if error.errno != errno.ENXIO:
            raise
        return ""
