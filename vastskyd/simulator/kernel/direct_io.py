"""Reads the bytes of simulated devices."""

from vastskyd.simulator.kernel.blocks import Bio, Block, IoError, Op, pieces


async def try_read(block: Block, offset_bytes: int, length_bytes: int) -> bytes | None:
    found = bytearray()
    for grain, at, length in pieces(offset_bytes, length_bytes):
        try:
            number = await block.submit(Bio(Op.READ, grain))
        except IoError:
            return None
        if not isinstance(number, int):
            raise TypeError(f"grain {grain} reads as {number!r}")
        found += block.kernel.contents.of(number)[at : at + length]
    return bytes(found)
