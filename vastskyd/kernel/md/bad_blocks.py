"""Maintains the bad block logs of raid1 legs, in which md lists the sectors that a leg lacks.

md clears an entry when its sectors are overwritten, but acknowledges the write before it has stored
that (drivers/md/md.c, rdev_clear_badblocks). After a crash, the block would fail again. A joining
leg therefore gets a list of its logged sectors with their digests. A listed sector that has another
digest, and is equal on all legs, was overwritten. It leaves the logs before the next assembly. If
the legs differ, md may have logged it again, after a write that this leg has missed.

Ranges are in bytes of the leg. These functions may sleep in the kernel, so run them through
kernel/call_client.py.
"""

import mmap
import time
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from vastskyd.kernel import direct_io, sysfs
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.kernel.md import attributes, block_lists, log_entries, scrub, superblock
from vastskyd.model.errors import DeviceError, NotFoundError
from vastskyd.model.ondisk.sector_digests import (
    Digests,
    digests_of,
    listed_ranges,
    overwritten,
    within,
)
from vastskyd.model.ranges import Range, intersection, merged, without_ranges
from vastskyd.model.units import KIB, MD_DATA_OFFSET_BYTES, SECTOR_BYTES, align_down, align_up
from vastskyd.ports.md import LOST_MARKER, MemberState

_LOG_AT = MD_DATA_OFFSET_BYTES - 2 * BLOCK_BYTES
_PAGE_LOG_AT = _LOG_AT - 64 * KIB
MARKED_AT = MD_DATA_OFFSET_BYTES - BLOCK_BYTES
# The volume's writes wait for this many writes of markers. As many blocks are listed at MARKED_AT,
# for a leg that gets no digests, and for heads of earlier releases.
_MARKED_MAX = 64
_PIECE_BYTES = 256 * KIB
# An assembly leaves the listed sectors that it has not read within this time as they are.
_COMPARING_S = 3.0


class _Leg(NamedTuple):
    superblock: bytes
    logged: tuple[Range, ...]
    marked: tuple[Range, ...]
    scope: block_lists.Scope


def prepare(legs: tuple[str, ...]) -> bool:
    """Gives each leg of a stopped array a current log. Returns whether all have got one."""
    found: dict[str, _Leg] = {}
    done = 0
    for leg in legs:
        with suppress(DeviceError, NotFoundError):
            block = _read(leg, superblock.OFFSET_BYTES)
            if superblock.details(block) is not None and superblock.is_intact(block):
                found[leg] = _with_lists(leg, block, _logged(leg, block))
            else:
                done += 1  # md does not accept it
    changed, healed = _overwritten(legs, found)
    for leg, each in found.items():
        with suppress(DeviceError, NotFoundError):
            if _write_log(leg, each.superblock, logged := without_ranges(each.logged, healed)):
                _narrow_lists(leg, each, logged, without_ranges(changed, healed))
            done += 1
    return done == len(legs)


def _with_lists(leg: str, block: bytes, logged: tuple[Range, ...]) -> _Leg:
    return _Leg(block, logged, _marked(leg, block), block_lists.read_scope(leg, block))


def _narrow_lists(
    leg: str, found: _Leg, logged: tuple[Range, ...], disputed: tuple[Range, ...] = ()
) -> None:
    """A sector whose entry has gone must leave the lists, because it may be logged again."""
    if (scope := found.scope.narrowed(logged, disputed)) != found.scope:
        block_lists.write_scope(leg, found.superblock, scope)
    if (left := without_ranges(intersection(found.marked, logged), disputed)) != found.marked:
        _write_marked(leg, found.superblock, left)


def _listed(leg: str, found: _Leg, ranges: tuple[Range, ...]) -> Digests:
    """Returns the digests in these ranges of the scope, and those of the other marked sectors."""
    marked = without_ranges(intersection(found.marked, found.logged), found.scope.logged)
    digest = digests_of(_marker(found.superblock)) if marked else b""
    return (
        *block_lists.read(leg, found.superblock, intersection(ranges, found.logged)),
        *((start, digest * ((end - start) // SECTOR_BYTES)) for start, end in marked),
    )


def _overwritten(
    legs: tuple[str, ...], found: dict[str, _Leg]
) -> tuple[tuple[Range, ...], tuple[Range, ...]]:
    """Returns the sectors that any leg shows as overwritten, and those of them that are equal."""
    changed, equal, end_s = list[Range](), list[Range](), time.monotonic() + _COMPARING_S
    for leg, each in found.items():
        listed = _listed(leg, each, each.scope.undisputed)
        for start, end in _pieces(without_ranges(listed_ranges(listed), changed), _PIECE_BYTES):
            with suppress(DeviceError, NotFoundError):
                if time.monotonic() < end_s:
                    new = overwritten(listed, start, _read_sectors(leg, start, end), LOST_MARKER)
                    changed += new
                    equal += _equal(legs, new)
    return merged(changed), merged(equal)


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
                _write_log(leg, block, _logged(leg, block))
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


def _write_log(leg: str, block: bytes, logged: tuple[Range, ...]) -> bool:
    """Returns whether the entries fit."""
    at, size = _log_area(block, has_entries=bool(logged))
    if len(content := log_entries.encoded(logged)) > size:
        return False
    # Even an empty log is written: md may store the superblock that refers to it first, and does
    # not accept a leg whose log has zeros.
    if _read_or_empty(leg, at, size) != (content := content.ljust(size, b"\xff")):
        direct_io.write(leg, at, content)
    if (new := superblock.with_log(block, at, size, has_entries=bool(logged))) != block:
        direct_io.write(leg, superblock.OFFSET_BYTES, new)
    return True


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
    logs = {member: _perhaps_logged(array, member) for member in attributes.in_sync(array)}
    for member in islice(logs, 1):
        # No leg has this flag, but state_store writes all superblocks.
        set_state(array, member, "-failfast")
    for member, logged in logs.items():
        block = _read(leg := f"/dev/{member}", superblock.OFFSET_BYTES)
        _follow_log(array, member, _with_lists(leg, block, logged))


def _perhaps_logged(array: str, member: str) -> tuple[Range, ...]:
    return merged((*attributes.logged(array, member), *attributes.cut_off(array, member)))


def _follow_log(array: str, member: str, found: _Leg) -> None:
    """Entries that sysfs cuts off may go and return unseen, so only a salvage may rely on them."""
    logged = merged((*found.logged, *_perhaps_logged(array, member)))
    _narrow_lists(f"/dev/{member}", found, logged, attributes.cut_off(array, member))


def mark(array: str, member: str, start: int) -> int | None:
    """Marks the next logged sectors of a member, while the array's writes are held."""
    with scrub.locked(f"/dev/{member}"):
        if not ((found := attributes.array(array)) and found.writes_held):
            raise DeviceError(f"the writes to {array} are not held")
        return write_markers(f"/dev/{member}", attributes.logged(array, member), start)


def write_markers(leg: str, ranges: tuple[Range, ...], first: int = 0) -> int | None:
    """Marks some sectors from `first` on, and returns where the rest begins."""
    block = _read(leg, superblock.OFFSET_BYTES)
    pieces = _pieces(without_ranges(ranges, [(0, first)]), _PIECE_BYTES)
    for start, end in islice(pieces, _MARKED_MAX):
        at, last = align_down(start, BLOCK_BYTES), align_down(end, BLOCK_BYTES)
        before = _read(leg, at)[: start - at] if at < start else b""
        after = _read(leg, last)[end - last :] if last < end else b""
        direct_io.write(leg, at, before + _marker(block) * ((end - start) // SECTOR_BYTES) + after)
    if not first:
        _write_marked(leg, block, merged(islice(_pieces(ranges, BLOCK_BYTES), _MARKED_MAX)))
    return next((start for start, _ in pieces), None)


def write_list(array: str, member: str, listed: Digests) -> None:
    block = _read(leg := f"/dev/{member}", superblock.OFFSET_BYTES)
    block_lists.write(leg, block, within(listed, attributes.logged(array, member)))
    # A write may have cleared an entry meanwhile, and `store` may have missed this list.
    _follow_log(array, member, _with_lists(leg, block, ()))


def read_list(leg: str) -> Digests:
    block = _read(leg, superblock.OFFSET_BYTES)
    found = _with_lists(leg, block, _logged(leg, block))
    return _listed(leg, found, found.scope.logged)


def _equal(legs: tuple[str, ...], ranges: tuple[Range, ...]) -> Iterator[Range]:
    for start, end in ranges:
        contents = {_read_sectors(leg, start, end) for leg in legs}
        for at in range(0, end - start, SECTOR_BYTES):
            if len({each[at : at + SECTOR_BYTES] for each in contents}) == 1:
                yield start + at, start + at + SECTOR_BYTES


def _pieces(ranges: Iterable[Range], size: int) -> Iterator[Range]:
    """Splits the ranges at the multiples of `size`."""
    for start, end in ranges:
        for at in range(align_down(start, size), end, size):
            yield max(start, at), min(end, at + size)


def _marker(block: bytes) -> bytes:
    """Returns a sector that no volume contains: each full rebuild gives the leg a random UUID."""
    return (LOST_MARKER + superblock.device_uuid(block)).ljust(SECTOR_BYTES, b"\xff")


def _marked(leg: str, block: bytes) -> tuple[Range, ...]:
    content = _read_or_empty(leg, MARKED_AT)
    entries = content[SECTOR_BYTES:][:SECTOR_BYTES]
    return log_entries.decoded(entries) if content.startswith(_marker(block)) else ()


def _write_marked(leg: str, block: bytes, ranges: tuple[Range, ...]) -> None:
    content = _marker(block) + log_entries.encoded(ranges)[:SECTOR_BYTES]
    direct_io.write(leg, MARKED_AT, content.ljust(BLOCK_BYTES, b"\xff"))


def _logged(leg: str, block: bytes) -> tuple[Range, ...]:
    found = superblock.details(block)
    if found is None or found.log is None:
        return ()
    return log_entries.decoded(_stored(leg, block), found.log.shift)


def _is_overwritten(leg: str, block: bytes) -> bool:
    """Returns whether the bitmap has replaced the log's entries with zeros."""
    return _stored(leg, block).startswith(bytes(log_entries.ENTRY.size))


def _stored(leg: str, block: bytes) -> bytes:
    found = superblock.details(block)
    return _read(leg, *area_of(found.log)) if found and found.log else b""


def area_of(log: superblock.BadBlockLog) -> tuple[int, int]:
    """Returns the offset in the leg, and the size in whole blocks."""
    return superblock.OFFSET_BYTES + log.offset_bytes, align_up(log.length_bytes or 1, BLOCK_BYTES)


def _read_sectors(leg: str, start: int, end: int) -> bytes:
    at = align_down(start, BLOCK_BYTES)
    return _read(leg, at, align_up(end, BLOCK_BYTES) - at)[start - at : end - at]


def _read_or_empty(leg: str, offset_bytes: int, size: int = BLOCK_BYTES) -> bytes:
    try:
        return _read(leg, offset_bytes, size)
    except DeviceError:
        return b""


def _read(leg: str, offset_bytes: int, size: int = BLOCK_BYTES) -> bytes:
    return direct_io.read(leg, offset_bytes, size, settled=True)
