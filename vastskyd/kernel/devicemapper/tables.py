"""Builds device-mapper tables, and parses tables and status lines."""

import msgspec
from msgspec.structs import replace

from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import GIB, MD_DATA_OFFSET_BYTES, MIB, SECTOR_BYTES
from vastskyd.ports.devicemapper import PathCondition

_MULTIPATH = "multipath"
_MIRROR = "mirror"
_HOLD = "queue_if_no_path"
# A log with this many regions fits into one 4 KiB block, which a disk writes atomically.
_LOG_REGIONS_MAX = 24_000
_PADDING_SECTORS = GIB // SECTOR_BYTES
# raid0 cannot grow, so a padded device is larger than any volume.
_PADDED_SECTORS = 1 << 44


class LegTable(msgspec.Struct, frozen=True):
    """A leg's table as the kernel has it. Paths are given as "major:minor", in order."""

    paths: tuple[str, ...]
    queues_io: bool


def sectors(size_bytes: int) -> int:
    if size_bytes % SECTOR_BYTES:
        raise DeviceError(f"{size_bytes} bytes is not a whole number of sectors")
    return size_bytes // SECTOR_BYTES


def linear(ranges: tuple[tuple[str, int, int], ...]) -> tuple[Target, ...]:
    """Returns a table that concatenates ranges, each given as device number, offset and length in
    bytes.
    """
    targets = []
    start = 0
    for number, offset_bytes, length_bytes in ranges:
        length = sectors(length_bytes)
        targets.append(Target(start, length, "linear", f"{number} {sectors(offset_bytes)}"))
        start += length
    return tuple(targets)


def is_linear(table: tuple[Target, ...]) -> bool:
    """Returns whether a volume's table maps its segments, possibly through filters or gates."""
    return bool(table) and table[0].kind in ("linear", "delay")


def leg(numbers: tuple[str, ...], size_bytes: int) -> tuple[Target, ...]:
    """Returns a multipath table that queues I/O when all paths fail.

    It uses queue_mode bio because request mode over NBD logged an RCU warning at the first dead
    connection (measured on 6.12). Each path has the selector's only argument, its repeat count.
    Counts above 1 are deprecated.
    """
    selector = "round-robin" if len(numbers) == 1 else "queue-length"
    group = f"{selector} 0 {len(numbers)} 1 " + " ".join(f"{number} 1" for number in numbers)
    parameters = f"3 {_HOLD} queue_mode bio 0 1 1 {group}"
    return (Target(0, sectors(size_bytes), _MULTIPATH, parameters),)


def guard(number: str, size_bytes: int) -> tuple[Target, ...]:
    """Returns a multipath table that fails I/O with EIO once its path has failed."""
    parameters = f"2 queue_mode bio 0 1 1 round-robin 0 1 1 {number} 1"
    return (Target(0, sectors(size_bytes), _MULTIPATH, parameters),)


def padded(row: Target) -> tuple[Target, ...]:
    """Returns the table of an array's member with this content. Programs that scan the array find
    only zeros at both ends, so they never wait for the content, or recognize it."""
    end = _PADDING_SECTORS + row.length_sectors
    return (
        Target(0, _PADDING_SECTORS, "zero", ""),
        replace(row, start_sectors=_PADDING_SECTORS),
        Target(end, _PADDED_SECTORS - end, "zero", ""),
    )


def through(array: str, row: Target, *, with_flushes: bool = False) -> Target:
    """Returns a linear target that reaches its device through an array with a `padded` member.

    Flushes normally bypass the array, because md reports a failed one as successful
    (md_flush_request). dm-delay takes three devices: for reads, writes and flushes.
    """
    place = f"{array} {_PADDING_SECTORS + int(row.parameters.split()[1])}"
    if with_flushes:
        return replace(row, parameters=place)
    return replace(row, kind="delay", parameters=f"{place} 0 {place} 0 {row.parameters} 0")


def gated(row: Target, writes: str, flushes: str) -> Target:
    """Returns a row that reads like `row`, which is linear or from `through`. It sends writes and
    flushes to other devices, which have the contents of its `flush_device`."""
    words = row.parameters.split()
    offset = words[-2] if row.kind == "delay" else words[1]
    parameters = f"{words[0]} {words[1]} 0 {writes} {offset} 0 {flushes} {offset} 0"
    return replace(row, kind="delay", parameters=parameters)


def flush_device(row: Target) -> str:
    """Returns the device that gets the flushes of a linear or dm-delay row; otherwise nothing."""
    words = row.parameters.split()
    return {"linear": words[:1], "delay": words[-3:-2]}.get(row.kind, [""])[0]


def only_flushes(number: str, rest: str, size_bytes: int) -> tuple[Target, ...]:
    """Returns a table that sends flushes to one device, and the `rest` to another."""
    return (gated(linear(((rest, 0, size_bytes),))[0], rest, number),)


def pathless(size_bytes: int) -> tuple[Target, ...]:
    """Returns a multipath table that fails all I/O. From Linux 6.11, that includes flushes."""
    return (Target(0, sectors(size_bytes), _MULTIPATH, "2 queue_mode bio 0 0 0"),)


def parked(size_bytes: int) -> tuple[Target, ...]:
    """Returns a multipath table without any path, which queues all I/O."""
    return (Target(0, sectors(size_bytes), _MULTIPATH, f"3 {_HOLD} queue_mode bio 0 0 0"),)


def split(reads: str, writes: str, size_bytes: int) -> tuple[Target, ...]:
    """Returns a table for dm-delay without delays. Flushes follow the writes (delay_ctr in
    drivers/md/dm-delay.c)."""
    return (Target(0, sectors(size_bytes), "delay", f"{reads} 0 0 {writes} 0 0"),)


def error(size_bytes: int) -> tuple[Target, ...]:
    return (Target(0, sectors(size_bytes), "error", ""),)


def size_bytes(table: tuple[Target, ...]) -> int:
    return sum(target.length_sectors for target in table) * SECTOR_BYTES


def same(wanted: tuple[Target, ...], have: tuple[Target, ...]) -> bool:
    """Returns whether the kernel's table equals the wanted one. The kernel pads parameters with
    blanks, and adds features to a leg's table."""
    wanted_leg, have_leg = read_leg(wanted), read_leg(have)
    if wanted_leg is not None and have_leg is not None:
        return wanted_leg == have_leg and size_bytes(wanted) == size_bytes(have)

    def normal(table: tuple[Target, ...]) -> list[tuple[int, int, str, list[str]]]:
        return [(t.start_sectors, t.length_sectors, t.kind, t.parameters.split()) for t in table]

    return normal(wanted) == normal(have)


def read_leg(table: tuple[Target, ...]) -> LegTable | None:
    """Returns the leg's table, None if the device has an error table or none."""
    if len(table) != 1 or table[0].kind != _MULTIPATH:
        return None
    features, paths = _read_multipath(table[0], words_per_path=1)
    return LegTable(tuple(number for (number,) in paths), _HOLD in features)


def read_leg_status(status: tuple[Target, ...]) -> tuple[tuple[str, PathCondition], ...]:
    """Returns the condition of each path, by device number (drivers/md/dm-mpath.c,
    multipath_status)."""
    if len(status) != 1 or status[0].kind != _MULTIPATH:
        return ()
    _, paths = _read_multipath(status[0], words_per_path=3)  # number, letter, count of failures
    return tuple(
        (number, PathCondition.ACTIVE if letter == "A" else PathCondition.FAILED)
        for number, letter, _ in paths
    )


def _read_multipath(target: Target, words_per_path: int) -> tuple[list[str], list[list[str]]]:
    """Returns the features of a table or status, and the words of each path."""
    features, rest = _counted(target.parameters.split())
    _handler, rest = _counted(rest)
    groups, rest = _groups(rest)
    paths = []
    for _ in range(groups):
        # selector or state letter, the selector's words, then: number of paths, arguments each has
        _arguments, rest = _counted(rest[1:])
        count, each, rest = int(rest[0]), int(rest[1]), rest[2:]
        for _ in range(count):
            paths.append(rest[:words_per_path])
            rest = rest[words_per_path + each :]
    return features, paths


def _counted(words: list[str]) -> tuple[list[str], list[str]]:
    """Splits a list that begins with its length from the words after it."""
    count = int(words[0])
    return words[1 : 1 + count], words[1 + count :]


def _groups(words: list[str]) -> tuple[int, list[str]]:
    """Returns the words from the first path group on. The number of the group in use is skipped."""
    return int(words[0]), words[2:]


# --- mirrors ----------------------------------------------------------------------------------


def region_bytes(size_bytes: int) -> int:
    """Returns a mirror's region size, which is part of the on-disk format.

    >>> region_bytes(10 << 30) // MIB, region_bytes(1 << 40) // MIB
    (1, 64)
    """
    size = MIB
    while size * _LOG_REGIONS_MAX < size_bytes:
        size *= 2
    return size


class MirrorLegs(msgspec.Struct, frozen=True):
    """The legs in a mirror's table, as "major:minor". `unlogged`: the mirror has no disk log."""

    legs: tuple[str, ...] = ()
    unlogged: bool = False


def copies(
    numbers: tuple[str, ...], size_bytes: int, log: str = "", sync: str = "nosync"
) -> tuple[Target, ...]:
    """Returns the table that writes to all legs. A single leg gets a linear table.

    With `sync` = "nosync" the legs are assumed equal; with "sync" everything is copied from the
    first leg; if it is empty, only the log's dirty regions are.
    """
    offset, length = sectors(MD_DATA_OFFSET_BYTES), sectors(size_bytes)
    if len(numbers) == 1:
        return (Target(0, length, "linear", f"{numbers[0]} {offset}"),)
    legs = tuple((number, offset) for number in numbers)
    return _mirror(legs, size_bytes, log, sync)


def filling(source: str, number: str, size_bytes: int) -> tuple[Target, ...]:
    """Returns the table that copies the source to a leg, and writes to both."""
    return _mirror(((source, 0), (number, sectors(MD_DATA_OFFSET_BYTES))), size_bytes, "", "sync")


def copying(source: str, target: str, size_bytes: int) -> tuple[Target, ...]:
    """Returns the table that copies a device to another one, and writes to both.

    Without a target, it is a linear table over the source.
    """
    if not target:
        return linear(((source, 0, size_bytes),))
    return _mirror(((source, 0), (target, 0)), size_bytes, "", "sync")


def _mirror(
    legs: tuple[tuple[str, int], ...], size_bytes: int, log: str, sync: str
) -> tuple[Target, ...]:
    region = str(sectors(region_bytes(size_bytes)))
    options = [word for word in (log, region, sync) if word]
    where = " ".join(f"{number} {offset}" for number, offset in legs)
    parameters = (
        f"{'disk' if log else 'core'} {len(options)} {' '.join(options)}"
        f" {len(legs)} {where} 1 handle_errors"
    )
    return (Target(0, sectors(size_bytes), _MIRROR, parameters),)


def read_copies(table: tuple[Target, ...]) -> MirrorLegs:
    """Returns the legs in the table; none for an error table."""
    if len(table) != 1 or table[0].kind not in (_MIRROR, "linear"):
        return MirrorLegs()
    words = table[0].parameters.split()
    if table[0].kind == "linear":
        return MirrorLegs((words[0],))
    _options, rest = _counted(words[1:])
    count = int(rest[0])
    return MirrorLegs(tuple(rest[1 : 1 + 2 * count : 2]), unlogged=words[0] == "core")


def read_mirror_status(status: tuple[Target, ...]) -> tuple[tuple[str, ...], int, int]:
    """Returns the failed legs in table order, the number of regions in sync, and the total number
    of regions (drivers/md/dm-raid1.c, mirror_status). A leg whose log failed counts as failed.
    """
    if len(status) != 1 or status[0].kind != _MIRROR:
        return (), 1, 1
    legs, rest = _counted(status[0].parameters.split())
    equal, regions = rest[0].split("/")
    conditions, rest = _counted(rest[1:])
    log, _rest = _counted(rest)
    unlogged = log[1] if log[0] == "disk" and log[2] != "A" else ""
    failed = tuple(
        leg
        for leg, letter in zip(legs, conditions[0], strict=True)
        if letter != "A" or leg == unlogged
    )
    return failed, int(equal), int(regions)
