"""Simulates the metadata of a thin pool, after drivers/md/dm-thin-metadata.c.

A block is a grain. The metadata is stored in the first grain of its device, and rewritten as a
whole at each commit. Its size is counted as if it were stored in B-trees, like the kernel's.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

import msgspec

from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES
from vastskyd.model.units import GRAIN_BYTES, MIB
from vastskyd.simulator.kernel.blocks import Bio, Block, IoError, KernelState, Op

METADATA_GRAIN = 0
SIZE_MAX_BYTES = 255 * (16384 - 64) * 4096  # DM_SM_METADATA_MAX_BLOCKS
LEAF_BYTES = 4096
_LEAF_MAPPINGS = 252
_FIXED_BYTES = 10 * 4096  # superblock, space maps and device details
_RESERVE_MAX_BYTES = 16 * MIB
_LENGTH_BYTES = 4


class ThinDevice(msgspec.Struct):
    """Maps each grain to its block and mapping time.

    Blocks mapped before the last snapshot count as shared, even if the snapshot has been deleted
    (__snapshotted_since). Grains below `identity` that are not in `blocks` have the block with
    their own number, which keeps a volume of terabytes cheap.
    """

    blocks: dict[int, tuple[int, int]] = {}
    snapshot_time: int = 0
    identity: int = 0

    def find(self, grain: int) -> tuple[int, int] | None:
        return self.blocks.get(grain, (grain, 0) if grain < self.identity else None)

    def block(self, grain: int) -> int | None:
        found = self.find(grain)
        return None if found is None else found[0]

    def mapped(self) -> int:
        return self.identity + sum(grain >= self.identity for grain in self.blocks)


@dataclass(frozen=True)
class UsedBlocks:
    """The blocks below `identity` except those `released`, and the `others`."""

    identity: int
    released: frozenset[int]
    others: frozenset[int]

    def __contains__(self, block: int) -> bool:
        return block in self.others or (block < self.identity and block not in self.released)

    def __len__(self) -> int:
        return self.identity - len(self.released) + len(self.others)

    def bits(self) -> int:
        kept = (1 << self.identity) - 1 - sum(1 << block for block in self.released)
        return kept | sum(1 << block for block in self.others)

    def unused(self, size: int) -> Iterator[int]:
        yield from sorted(self.released - self.others)
        for block in count(self.identity):
            if block >= size:
                return
            if block not in self.others:
                yield block


class PoolMetadata(msgspec.Struct):
    """`size` is the number of data blocks, `size_bytes` the space for the metadata itself. `step`
    is the transaction id, and `time` counts the snapshots. `block_bytes` affects only the size of
    the trees, and has to match the pool's table."""

    size: int
    size_bytes: int
    step: int = 0
    time: int = 0
    needs_check: bool = False
    devices: dict[int, ThinDevice] = {}
    block_bytes: int = POOL_BLOCK_BYTES

    def encode(self) -> bytes:
        encoded = msgspec.msgpack.encode(self)
        return len(encoded).to_bytes(_LENGTH_BYTES) + encoded

    def used(self) -> UsedBlocks:
        whole = [thin for thin in self.devices.values() if thin.identity]
        identity = whole[0].identity if whole else 0
        released = frozenset(
            grain
            for grain in (whole[0].blocks if whole else ())
            if grain < identity and all(grain in thin.blocks for thin in whole)
        )
        others = (block for thin in self.devices.values() for block, _ in thin.blocks.values())
        return UsedBlocks(identity, released, frozenset(others))

    def used_bytes(self) -> int:
        """Returns the used metadata space including the kernel's reserve, as its status does
        (dm_pool_get_free_metadata_block_count). Devices share the leaves that are equal."""
        leaves: set[object] = set()
        leaf_grains = _LEAF_MAPPINGS * self.block_bytes // GRAIN_BYTES
        for number, thin in self.devices.items():
            by_leaf: dict[int, list[int]] = {}
            for grain, (block, _) in thin.blocks.items():
                by_leaf.setdefault(grain // leaf_grains, []).append(block)
            leaves.update((leaf, *sorted(blocks)) for leaf, blocks in by_leaf.items())
            if not thin.mapped():
                leaves.add(number)  # an empty tree has a root
        identity = max((thin.identity for thin in self.devices.values()), default=0)
        tree_bytes = (len(leaves) - (-identity // leaf_grains)) * LEAF_BYTES
        reserve_bytes = min(_RESERVE_MAX_BYTES, self.size_bytes // 10)
        return min(self.size_bytes, _FIXED_BYTES + tree_bytes + reserve_bytes)

    def changes(self, number: int, since: int | None) -> list[tuple[int, int]]:
        """Returns the ranges of grains that the devices map differently, as start and end; without
        `since`, all mapped ones."""
        new, old = self.devices[number], ThinDevice() if since is None else self.devices[since]
        whole = 0 if new.identity == old.identity else max(new.identity, old.identity)
        differing = (
            (grain, grain + 1)
            for grain in sorted({*new.blocks, *old.blocks})
            if grain >= whole and new.block(grain) != old.block(grain)
        )
        return [*([(0, whole)] if whole else []), *differing]

    # --- pool messages, all idempotent ----------------------------------------------------------

    def create_thin(self, number: int) -> None:
        self.devices.setdefault(number, ThinDevice())

    def create_snap(self, number: int, origin: int) -> None:
        if number in self.devices:
            return
        self.time += 1
        source = self.devices[origin]
        source.snapshot_time = self.time
        self.devices[number] = ThinDevice(dict(source.blocks), self.time, source.identity)

    def delete(self, number: int) -> None:
        self.devices.pop(number, None)

    def set_transaction_id(self, number: int) -> None:
        self.step = number


def usable_bytes(device: Block) -> int:
    return min(device.size_bytes, SIZE_MAX_BYTES)


async def load(kernel: KernelState, device: Block) -> PoolMetadata | None:
    """Reads the committed metadata. Returns None for zeros, and raises IoError for garbage."""
    found = await device.submit(Bio(Op.READ, METADATA_GRAIN))
    assert isinstance(found, int)
    content = kernel.contents.of(found)
    length = int.from_bytes(content[:_LENGTH_BYTES])
    if not length and content == bytes(len(content)):
        return None
    try:
        return msgspec.msgpack.decode(content[_LENGTH_BYTES:][:length], type=PoolMetadata)
    except msgspec.MsgspecError as error:
        raise IoError(f"thin-pool: the metadata is damaged: {error}") from error


async def store(kernel: KernelState, device: Block, content: bytes) -> None:
    await device.submit(Bio(Op.WRITE, METADATA_GRAIN, kernel.contents.number(content)))
    await device.submit(Bio(Op.FLUSH, 0))
