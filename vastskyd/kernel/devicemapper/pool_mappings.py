"""Reads from a pool's metadata snapshot which data blocks its thin devices map.

thin_dump would list a block once for each device that has it, and thin_rmap cannot read a metadata
snapshot. Here each B-tree node is read once, however many devices share it. The pool's space map is
no substitute: it also has the blocks that a crash left allocated but unwritten.

The formats are struct thin_disk_superblock in drivers/md/dm-thin-metadata.c, and struct btree_node
in drivers/md/persistent-data/dm-btree-internal.h.
"""

import struct
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache

from vastskyd.kernel.devicemapper.pool_tables import (
    GUARD_BYTES,
    METADATA_BLOCK_BYTES,
    RESERVE_DEVICE,
)
from vastskyd.model.cluster.lost_ranges import Located
from vastskyd.model.cluster.pools import METADATA_MAX_BYTES
from vastskyd.model.errors import DeviceError
from vastskyd.model.ranges import Range, difference, shifted
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.thin_pools import MAPPED_WINDOW_BYTES, MappedBlocks

Read = Callable[[int, int], bytes]
"""Returns the metadata device's bytes at an offset, up to a length."""

# held_root, data_mapping_root and data_block_size
_SUPERBLOCK = struct.Struct("<56xQ256xQ8xI")
# flags, blocknr, nr_entries, max_entries and value_size; then the keys, and then the values
_NODE = struct.Struct("<4xIQIII4x")
_INTERNAL, _LEAF = 1, 2
_WORD_BYTES = 8
_TIME_BITS = 24  # pack_block_time
_BLOCKS_PER_READ = 32
_PENDING, _DONE = 1, 2


def mapped_blocks(read: Read, offset_bytes: int) -> MappedBlocks:
    """Returns the mapped blocks from this offset of the data space. Raises DeviceError."""
    block_at = _reader(read)
    root, block_bytes = _snapshot(block_at)
    first, count = (GUARD_BYTES + offset_bytes) // block_bytes, MAPPED_WINDOW_BYTES // block_bytes
    bitmap = bytearray(count // 8)
    for values in _leaves(block_at, [tree for _, tree in _devices(block_at, root)]):
        for value in values:
            if 0 <= (block := (value >> _TIME_BITS) - first) < count:
                bitmap[block >> 3] |= 1 << (block & 7)
    return MappedBlocks(offset_bytes, block_bytes, bytes(bitmap.rstrip(b"\0")))


def locate(read: Read, ranges: tuple[Range, ...]) -> tuple[Located, ...]:
    """Returns where thin devices map these ranges of the data space. Raises DeviceError."""
    block_at = _reader(read)
    root, size = _snapshot(block_at)
    ranges = shifted(ranges, GUARD_BYTES)
    wanted = {n for start, end in ranges for n in range(start // size, -(-end // size))}
    mappings = _searcher(block_at, lambda value: value >> _TIME_BITS in wanted)
    found: list[Located] = []
    for device, tree in _devices(block_at, root):
        for key, value in mappings(tree):
            at = (value >> _TIME_BITS) * size
            inside = difference((at, at + size), ranges, ())
            found += [(device, *each) for each in shifted(inside, key * size - at)]
    return tuple(found)


def _devices(block_at: Callable[[int], bytes], root: int) -> list[tuple[int, int]]:
    """Returns each thin device and the root of its mappings. Nobody reads the reserved block."""
    found = _searcher(block_at, lambda _: True)(root)
    return [(device, tree) for device, tree in found if device != RESERVE_DEVICE]


def _searcher(
    block_at: Callable[[int], bytes], is_wanted: Callable[[int], bool]
) -> Callable[[int], list[tuple[int, int]]]:
    """Returns a function that lists a tree's wanted keys and values. Shared nodes are read once."""
    seen = bytearray(METADATA_MAX_BYTES // METADATA_BLOCK_BYTES)
    results: dict[int, list[tuple[int, int]]] = {}

    def search(number: int) -> list[tuple[int, int]]:
        if number >= len(seen):
            raise _damaged(number)
        if not seen[number]:
            seen[number] = _DONE
            is_leaf, values = _node(block := block_at(number), number)
            if is_leaf:
                keys = struct.unpack_from(f"<{len(values)}Q", block, _NODE.size)
                found = [pair for pair in zip(keys, values, strict=True) if is_wanted(pair[1])]
            else:
                found = [pair for child in sorted(values) for pair in search(child)]
            if found:
                results[number] = found
        return results.get(number, [])

    return search


def _snapshot(block_at: Callable[[int], bytes]) -> tuple[int, int]:
    """Returns the root of the metadata snapshot's mappings, and the size of a data block."""
    snapshot, _, _ = _SUPERBLOCK.unpack_from(block_at(0))
    if not snapshot:
        raise DeviceError("the pool has no metadata snapshot")
    _, root, block_sectors = _SUPERBLOCK.unpack_from(block_at(snapshot))
    return root, block_sectors * SECTOR_BYTES


def _reader(read: Read) -> Callable[[int], bytes]:
    """Returns a function that returns a metadata block, and reads its neighbours with it."""
    group_bytes = _BLOCKS_PER_READ * METADATA_BLOCK_BYTES
    group_at = lru_cache(maxsize=1)(lambda group: read(group * group_bytes, group_bytes))

    def block_at(number: int) -> bytes:
        group, start = divmod(number * METADATA_BLOCK_BYTES, group_bytes)
        block = group_at(group)[start : start + METADATA_BLOCK_BYTES]
        if len(block) < METADATA_BLOCK_BYTES:
            raise _damaged(number)
        return block

    return block_at


def _leaves(block_at: Callable[[int], bytes], roots: Iterable[int]) -> Iterator[tuple[int, ...]]:
    """Yields the values of each leaf of these trees once. Each sweep reads in ascending order."""
    states = bytearray(METADATA_MAX_BYTES // METADATA_BLOCK_BYTES)

    def add(numbers: Iterable[int]) -> None:
        for each in numbers:
            if each >= len(states):
                raise _damaged(each)
            states[each] = states[each] or _PENDING

    add(roots)
    while (number := states.find(_PENDING)) >= 0:
        while number >= 0:
            states[number] = _DONE
            is_leaf, values = _node(block_at(number), number)
            if is_leaf:
                yield values
            else:
                add(values)
            number = states.find(_PENDING, number)


def _node(block: bytes, number: int) -> tuple[bool, tuple[int, ...]]:
    """Returns whether the node is a leaf, and its values."""
    flags, own_number, count, capacity, value_bytes = _NODE.unpack_from(block)
    values_at = _NODE.size + _WORD_BYTES * capacity
    fits = value_bytes == _WORD_BYTES and values_at + _WORD_BYTES * count <= len(block)
    if flags not in (_INTERNAL, _LEAF) or own_number != number or not fits:
        raise _damaged(number)
    return flags == _LEAF, struct.unpack_from(f"<{count}Q", block, values_at)


def _damaged(number: int) -> DeviceError:
    return DeviceError(f"block {number} of the thin metadata is damaged")
