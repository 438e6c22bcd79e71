"""Linux before 6.19 refuses a superblock with a logical block size. Only real kernels have one."""

import struct

from tests.contract.md_fixtures import BLOCK, Stack
from tests.contract.parity_stack import ParityStack
from vastskyd.kernel.md import superblock
from vastskyd.ports.md import MemberState

FIELD = slice(224, 228)


async def read(world, leg):
    return bytearray(await world.read(leg, superblock.OFFSET_BYTES, superblock.READ_BYTES))


async def store_block_size(world, legs):
    for leg in legs:
        block = await read(world, leg)
        block[FIELD] = struct.pack("<I", 512)
        block[216:220] = struct.pack("<I", superblock.checksum(bytes(block)))
        await world.write(leg, superblock.OFFSET_BYTES, bytes(block))


async def written(world):
    stack = Stack(world)
    await stack.create(2, 2)
    await world.kernel.md.make_writable(stack.array)
    await world.write(stack.array, 0, BLOCK)
    await world.kernel.md.stop(stack.array)
    return stack


async def test_new_array_stores_no_block_size(world):
    for leg in (await written(world)).legs:
        assert not any((await read(world, leg))[FIELD])


async def test_mirror_with_a_block_size_is_assembled(world):
    stack = await written(world)
    await store_block_size(world, stack.legs)
    await stack.assemble(0, 1)
    assert await stack.states() == [MemberState.IN_SYNC] * 2
    assert await world.read(stack.array, 0, len(BLOCK)) == BLOCK


async def test_parity_array_with_a_block_size_is_assembled(world):
    stack = ParityStack(world)
    await stack.start()
    await stack.stop(stack.array)
    await store_block_size(world, [stack.journal, *(leg.device for leg in stack.legs)])
    await stack.assemble(stack.legs)
    assert await stack.is_intact()
