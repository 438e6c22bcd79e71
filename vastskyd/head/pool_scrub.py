"""Limits a scrub to the blocks that a thin pool has mapped.

The legs may differ in all others, because a pool's data space is not zeroed. The kernel writes a
whole block before it maps it, and never discards it below the pool. So the list of mapped blocks
may be out of date: it only misses those that were written since.
"""

from vastskyd.model.device_names import PoolName
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.ports.thin_pools import MappedBlocks, ThinPools


class MappedSpace:
    """The mapped blocks of a pool. They are read when first needed, and kept for later segments."""

    def __init__(self, pools: ThinPools, name: PoolName) -> None:
        self._pools = pools
        self._name = name
        self._known: MappedBlocks | None = None

    async def first(self, start_bytes: int, end_bytes: int) -> int:
        """Returns the first mapped offset in this range of the data space, or else its end."""
        while start_bytes < end_bytes:
            if self._known is None or not self._known.covers(start_bytes):
                self._known = await self._pools.mapped_blocks(self._name, start_bytes)
            start_bytes = self._known.first(start_bytes)
            if self._known.covers(start_bytes):
                break
        return min(start_bytes, end_bytes)

    def has(self, offset_bytes: int) -> bool:
        """Returns whether an offset in the same MiB as the last result of `first` is mapped."""
        return self._known is not None and self._known.has(offset_bytes)


class Scope:
    """The parts of a segment that a scrub compares: all of it, unless it came with or after the
    volume's pool. Its thin metadata is zeroed, and so is always compared."""

    def __init__(self, volume: VolumeSpec, segment: SegmentSpec, space: MappedSpace) -> None:
        earlier = volume.segments[: segment.index]
        self.is_partial = any(each.map_bytes for each in (*earlier, segment))
        self._space = space
        self._length_bytes = segment.length_bytes
        self._whole_bytes = segment.map_bytes if self.is_partial else segment.length_bytes
        # From an offset in the segment to one in the pool's data space.
        self._shift_bytes = sum(s.length_bytes - s.map_bytes for s in earlier) - segment.map_bytes

    async def first(self, offset_bytes: int) -> int:
        """Returns the next offset to compare, or the segment's length."""
        if offset_bytes < self._whole_bytes:
            return offset_bytes
        shift = self._shift_bytes
        return await self._space.first(offset_bytes + shift, self._length_bytes + shift) - shift

    def has(self, offset_bytes: int) -> bool:
        return offset_bytes < self._whole_bytes or self._space.has(offset_bytes + self._shift_bytes)
