"""Assembles block_writer.s, and reads its output."""

import re
from pathlib import Path

from tests.packages.built import tool


def boot_sector(work: Path) -> bytes:
    tool("as", "--32", "-o", work / "writer.o", Path(__file__).with_name("block_writer.s"))
    tool("objcopy", "-O", "binary", "-j", ".text", work / "writer.o", work / "writer")
    return (work / "writer").read_bytes()


def written_sectors(said: str) -> list[int]:
    assert "E" not in said, "the guest has seen an I/O error or wrong data"
    return [int(number, 16) for number in re.findall(r"^([0-9a-f]{4})\n", said, re.M)]
