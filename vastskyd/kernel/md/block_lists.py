"""Stores the digests of a leg's logged sectors, in the part of its metadata that md does not use.

The digests are written once, when the leg joins. Two blocks before them say which still count. See
docs/internals/formats.md. Run these functions through kernel/call_client.py.
"""

import struct
import zlib
from contextlib import suppress
from typing import NamedTuple

from vastskyd.kernel import direct_io
from vastskyd.kernel.direct_io import BLOCK_BYTES
from vastskyd.kernel.md import log_entries, superblock
from vastskyd.model.errors import DeviceError
from vastskyd.model.ondisk.sector_digests import DIGEST_BYTES, Digests, listed_ranges, within
from vastskyd.model.ranges import Range, intersection, without_ranges
from vastskyd.model.units import MIB, align_up

_MAGIC = b"VASTSKY LISTED  "
_SCOPE_AT = MIB
_ENTRIES_MAX_BYTES = BLOCK_BYTES - len(_MAGIC) - 16  # after the label, which ends with a UUID
_DIGESTS_AT = _SCOPE_AT + 2 * BLOCK_BYTES
# md's log covers at most 128 MiB, which needs half of this.
_DIGESTS_MAX_BYTES = 2 * MIB
_HEADER = struct.Struct("<II")  # length and checksum of the runs
_RUN = struct.Struct("<QI")  # offset in bytes, number of sectors


class Scope(NamedTuple):
    """The listed sectors that have been `logged` ever since. Of these, the `undisputed` ones were
    never found to be overwritten while the legs differed."""

    logged: tuple[Range, ...] = ()
    undisputed: tuple[Range, ...] = ()

    def narrowed(self, logged: tuple[Range, ...], disputed: tuple[Range, ...] = ()) -> "Scope":
        """A full log has more entries than fit. `logged` then stays as it is, because a salvage
        would undo the overwrites of omitted sectors."""
        undisputed = without_ranges(intersection(self.undisputed, logged), disputed)
        left = intersection(self.logged, logged)
        fits = len(log_entries.encoded(left)) <= _ENTRIES_MAX_BYTES
        return Scope(left if fits else self.logged, undisputed)


def write(leg: str, block: bytes, listed: Digests) -> None:
    """Replaces the list of a leg whose md superblock is `block`."""
    runs = b"".join(_RUN.pack(at, len(run) // DIGEST_BYTES) + run for at, run in listed)
    content = _HEADER.pack(len(runs), _checksum(block, runs)) + runs
    if len(content) > _DIGESTS_MAX_BYTES:
        raise DeviceError(f"{leg} has too many bad blocks to list them")
    direct_io.write(leg, _DIGESTS_AT, content)
    write_scope(leg, block, Scope(listed_ranges(listed), listed_ranges(listed)))


def write_scope(leg: str, block: bytes, scope: Scope) -> None:
    """Ranges that do not fit are omitted, which only loses evidence."""
    blocks = ((_label(block) + log_entries.encoded(each))[:BLOCK_BYTES] for each in scope)
    direct_io.write(leg, _SCOPE_AT, b"".join(each.ljust(BLOCK_BYTES, b"\xff") for each in blocks))


def read_scope(leg: str, block: bytes) -> Scope:
    """Returns an empty scope if it is unreadable, or from before the leg's last full rebuild."""
    label = _label(block)
    with suppress(DeviceError):
        content = direct_io.read(leg, _SCOPE_AT, 2 * BLOCK_BYTES, settled=True)
        blocks = content[:BLOCK_BYTES], content[BLOCK_BYTES:]
        if all(each.startswith(label) for each in blocks):
            return Scope(*(log_entries.decoded(each[len(label) :]) for each in blocks))
    return Scope()


def read(leg: str, block: bytes, ranges: tuple[Range, ...]) -> Digests:
    """Returns the digests in these ranges of the scope. A damaged digest would pass for an
    overwrite, so a damaged list has none."""
    with suppress(DeviceError):
        if ranges:
            return within(_digests(leg, block), ranges)
    return ()


def _digests(leg: str, block: bytes) -> Digests:
    length, checksum = _HEADER.unpack_from(
        direct_io.read(leg, _DIGESTS_AT, BLOCK_BYTES, settled=True)
    )
    size = align_up(min(_HEADER.size + length, _DIGESTS_MAX_BYTES), BLOCK_BYTES)
    runs = direct_io.read(leg, _DIGESTS_AT, size, settled=True)[_HEADER.size :][:length]
    found, position = [], 0
    is_intact = len(runs) == length and _checksum(block, runs) == checksum
    while is_intact and position < length:
        at, count = _RUN.unpack_from(runs, position)
        first, position = position + _RUN.size, position + _RUN.size + count * DIGEST_BYTES
        found.append((at, runs[first:position]))
    return tuple(found)


def _label(block: bytes) -> bytes:
    return _MAGIC + superblock.device_uuid(block)


def _checksum(block: bytes, runs: bytes) -> int:
    return zlib.crc32(_label(block) + runs)
