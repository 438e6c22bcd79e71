"""Maintains the bad block logs of raid1 legs, in which md lists the sectors that a leg lacks.

md clears an entry when its sectors are overwritten, but acknowledges the write before it has stored
that (drivers/md/md.c, rdev_clear_badblocks). After a crash, the block would fail again. A rebuilt
leg therefore gets a marker in its logged sectors, and then a list of those. A listed sector that
has lost its marker, and is equal on all legs, was overwritten. It leaves the logs before the next
assembly. If the legs differ, md may have logged it again, after a write that this leg has missed.

Ranges are in bytes of the leg. These functions may sleep in the kernel, so run them through
kernel/call_client.py.
"""

import mmap
import struct
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice, takewhile
from typing import NamedTuple

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.kernel.md import attributes, scrub, superblock
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES, SECTOR_BYTES, align_down, align_up
from vastskyd.ports.md import LOST_MARKER, MemberState

_LOG_AT = MD_DATA_OFFSET_BYTES - 2 * BLOCK_BYTES
_PAGE_LOG_AT = _LOG_AT - 64 * KIB
MARKED_AT = MD_DATA_OFFSET_BYTES - BLOCK_BYTES
# super_1_load in drivers/md/md.c, and BB_MAX_LEN
_ENTRY = struct.Struct("<Q")
_END = 2**64 - 1
_LENGTH_BITS = 10
_ENTRY_MAX_BYTES = 512 * SECTOR_BYTES
# The volume's writes wait for this many writes of markers. `prepare` reads this many listed blocks.
_MARKED_MAX = 64
_MARKING_BYTES = 256 * KIB


class _Leg(NamedTuple):
    superblock: bytes
    logged: tuple[Range, ...]
    marked: tuple[Range, ...]
    changed: tuple[Range, ...]


def prepare(legs: tuple[str, ...]) -> bool:
    """Gives each leg of a stopped array a current log. Returns whether all have got one."""
    found: dict[str, _Leg] = {}
    done = 0
    for leg in legs:
        with suppress(DeviceError, NotFoundError):
            block = _read(leg, superblock.OFFSET_BYTES)
            if superblock.details(block) is not None and superblock.is_intact(block):
                logged, marked = _logged(leg, block), _marked(leg, block)
                changed = merged(_changed(leg, block, intersection(logged, marked)))
                found[leg] = _Leg(block, logged, marked, changed)
            else:
                done += 1  # md does not accept it
    healed = merged(_equal(legs, merged(r for each in found.values() for r in each.changed)))
    for leg, each in found.items():
        with suppress(DeviceError, NotFoundError):
            _write_log(leg, each, without_ranges(each.logged, healed))
            done += 1
    return done == len(legs)


def fit_to_large_pages(legs: tuple[str, ...]) -> tuple[str, ...]:
    """Adapts the existing logs of a stopped array, and returns the legs that md may use."""
    usable = []
    for leg in legs:
        with suppress(DeviceError, NotFoundError):
            block = _read(leg, superblock.OFFSET_BYTES)
            is_valid = superblock.details(block) is not None and superblock.is_intact(block)
            if is_valid and superblock.log_place(block):
                if _is_overwritten(leg, block):
                    continue
                logged = _logged(leg, block)
                _write_log(leg, _Leg(block, logged, (), ()), logged)
            usable.append(leg)
    return tuple(usable)


def _log_area(block: bytes, *, has_entries: bool) -> tuple[int, int]:
    """Returns the offset and the size that a leg's log must have on this host.

    mdadm puts it right after the bitmap, which md may write in whole pages (md-bitmap.c,
    __write_sb_page). md also accepts a page of entries, and drops those that the log cannot store.
    An empty log stays small, because a head with smaller pages cannot use a larger one as it is.
    """
    if mmap.PAGESIZE == BLOCK_BYTES:
        return superblock.log_place(block) or _LOG_AT, BLOCK_BYTES
    return (_PAGE_LOG_AT, mmap.PAGESIZE) if has_entries else (_LOG_AT, BLOCK_BYTES)


def _write_log(leg: str, found: _Leg, logged: tuple[Range, ...]) -> None:
    block, _, marked, changed = found
    at, size = _log_area(block, has_entries=bool(logged))
    if len(content := _encoded(logged)) > size:
        return
    # Even an empty log is written: md may store the superblock that refers to it first, and does
    # not accept a leg whose log has zeros.
    if _read_or_empty(leg, at, size) != (content := content.ljust(size, b"\xff")):
        direct_io.write(leg, at, content)
    if (new := superblock.with_log(block, at, size, has_entries=bool(logged))) != block:
        direct_io.write(leg, superblock.OFFSET_BYTES, new)
    if (left := without_ranges(intersection(marked, logged), changed)) != marked:
        _write_marked(leg, block, left)


def lacks_data(leg: str) -> bool:
    """Returns whether the log of a former member has entries, or has lost them."""
    block = _read(leg, superblock.OFFSET_BYTES)
    return bool(_logged(leg, block)) or _is_overwritten(leg, block)


def skip_in_resync(array: str) -> None:
    """Keeps all writes off the logged blocks, until `store` releases the legs after the resync.

    A resync logs a lost block again on the legs that it may write to. Linux 6.12 takes that for a
    failure (block/badblocks.c, _badblocks_set), and restarts the resync there forever.
    """
    if sysfs.attribute(attributes.directory(array) / "resync_start") != "none":
        members = attributes.members(array)
        if any(attributes.logged(array, member) for member in members):
            for member in members:
                set_state(array, member, "write_error")


def set_state(array: str, member: str, word: str) -> None:
    sysfs.write_attribute(attributes.member_directory(array, member) / "state", word)


def store(array: str, release: tuple[str, ...] = ()) -> None:
    """Makes md write the logs of a running array, given by its kernel name."""
    if (found := attributes.array(array)) is None:
        return
    for member, state in found.members.items():
        if state in (MemberState.RECOVERING, MemberState.SPARE) and found.may_skip():
            set_state(array, member, "write_error")
        elif member in release and member in found.protected | found.write_errors:
            set_state(array, member, "-write_error")
            if member not in found.protected:
                set_state(array, member, "-want_replacement")
    logs = {member: attributes.logged(array, member) for member in attributes.in_sync(array)}
    for member in islice(logs, 1):
        # No leg has this flag, but state_store writes all superblocks.
        set_state(array, member, "-failfast")
    for member, logged in logs.items():
        block = _read(leg := f"/dev/{member}", superblock.OFFSET_BYTES)
        marked = _marked(leg, block)
        if (left := intersection(marked, (*logged, *attributes.logged(array, member)))) != marked:
            _write_marked(leg, block, left)


def mark(array: str, member: str) -> None:
    """Marks the logged sectors of a member, while the array's writes are held."""
    with scrub.locked(f"/dev/{member}"):
        if not ((found := attributes.array(array)) and found.writes_held):
            raise DeviceError(f"the writes to {array} are not held")
        write_markers(f"/dev/{member}", attributes.logged(array, member))


def write_markers(leg: str, ranges: tuple[Range, ...]) -> None:
    block = _read(leg, superblock.OFFSET_BYTES)
    for _, start, end in islice(_pieces(ranges, _MARKING_BYTES), _MARKED_MAX):
        at, last = align_down(start, BLOCK_BYTES), align_down(end, BLOCK_BYTES)
        before = _read(leg, at)[: start - at] if at < start else b""
        after = _read(leg, last)[end - last :] if last < end else b""
        direct_io.write(leg, at, before + _marker(block) * ((end - start) // SECTOR_BYTES) + after)
    listed = islice(_pieces(ranges), _MARKED_MAX)
    _write_marked(leg, block, merged((start, end) for _, start, end in listed))


def _equal(legs: tuple[str, ...], ranges: tuple[Range, ...]) -> Iterator[Range]:
    for at, start, end in _pieces(ranges):
        with suppress(DeviceError, NotFoundError):
            if len({_read(leg, at)[start - at : end - at] for leg in legs}) == 1:
                yield start, end


def _changed(leg: str, block: bytes, marked: tuple[Range, ...]) -> Iterator[Range]:
    for at, start, end in _pieces(marked):
        with suppress(DeviceError):
            content = _read(leg, at)
            for sector in range(start, end, SECTOR_BYTES):
                if not content.startswith(_marker(block), sector - at):
                    yield sector, sector + SECTOR_BYTES


def _pieces(ranges: Iterable[Range], size: int = BLOCK_BYTES) -> Iterator[tuple[int, int, int]]:
    """Splits the ranges by blocks. Yields the block's offset, and the piece's start and end."""
    for start, end in ranges:
        for at in range(align_down(start, size), end, size):
            yield at, max(start, at), min(end, at + size)


def _marker(block: bytes) -> bytes:
    """Returns a sector that no volume contains: each full rebuild gives the leg a random UUID."""
    return (LOST_MARKER + superblock.device_uuid(block)).ljust(SECTOR_BYTES, b"\xff")


def _marked(leg: str, block: bytes) -> tuple[Range, ...]:
    content = _read_or_empty(leg, MARKED_AT)
    return (
        decoded(content[SECTOR_BYTES:][:SECTOR_BYTES]) if content.startswith(_marker(block)) else ()
    )


def _write_marked(leg: str, block: bytes, ranges: tuple[Range, ...]) -> None:
    content = _marker(block) + _encoded(ranges)[:SECTOR_BYTES]
    direct_io.write(leg, MARKED_AT, content.ljust(BLOCK_BYTES, b"\xff"))


def _logged(leg: str, block: bytes) -> tuple[Range, ...]:
    found = superblock.details(block)
    if found is None or found.log is None:
        return ()
    return decoded(_stored(leg, block), found.log.shift)


def _is_overwritten(leg: str, block: bytes) -> bool:
    """Returns whether the bitmap has replaced the log's entries with zeros."""
    return _stored(leg, block).startswith(bytes(_ENTRY.size))


def _stored(leg: str, block: bytes) -> bytes:
    found = superblock.details(block)
    return _read(leg, *area_of(found.log)) if found and found.log else b""


def area_of(log: superblock.BadBlockLog) -> tuple[int, int]:
    """Returns the offset in the leg, and the size in whole blocks."""
    return superblock.OFFSET_BYTES + log.offset_bytes, align_up(log.length_bytes or 1, BLOCK_BYTES)


def decoded(content: bytes, shift: int = 0) -> tuple[Range, ...]:
    words = takewhile(lambda word: word != _END, (word for (word,) in _ENTRY.iter_unpack(content)))
    entries = (divmod(word, 1 << _LENGTH_BITS) for word in words)
    return attributes.data_ranges((first << shift, count << shift) for first, count in entries)


def _encoded(ranges: Iterable[Range]) -> bytes:
    return b"".join(
        _ENTRY.pack(((at << _LENGTH_BITS) + min(end - at, _ENTRY_MAX_BYTES)) // SECTOR_BYTES)
        for start, end in ranges
        for at in range(start, end, _ENTRY_MAX_BYTES)
    )


def _read_or_empty(leg: str, offset_bytes: int, size: int = BLOCK_BYTES) -> bytes:
    try:
        return _read(leg, offset_bytes, size)
    except DeviceError:
        return b""


def _read(leg: str, offset_bytes: int, size: int = BLOCK_BYTES) -> bytes:
    return direct_io.read(leg, offset_bytes, size, settled=True)
