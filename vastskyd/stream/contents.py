"""Recognizes data that is evidently not a whole disk.

A guest can write any header to its disk, so the result never selects a format.
"""

import re
import struct
from collections.abc import Iterator

from vastskyd.model.units import KIB, SECTOR_BYTES, format_size
from vastskyd.stream.format import MAGIC

HEADER_BYTES = 8 * KIB

_CONVERT = "if you trust it, convert it first with `qemu-img convert -O qcow2`"
_UNPACK = "unpack it first"
SIGNATURES = {
    "a qcow2 image": (rb"QFI\xfb", "if it is one, use --format qcow2"),
    "a VMDK image": (rb"KDMV|COWD|# Disk Descriptor", "if it is one, use --format vmdk"),
    "an export stream": (re.escape(MAGIC), "if it is one, use --format stream"),
    "a VHDX image": (rb"vhdxfile", _CONVERT),
    "a VHD image": (rb"conectix", _CONVERT),
    "a VDI image": (rb".{64}\x7f\x10\xda\xbe", _CONVERT),
    "a QED image": (rb"QED\0", _CONVERT),
    "a Parallels image": (rb"WithoutFreeSpace|WithouFreSpacExt", _CONVERT),
    "a gzip file": (rb"\x1f\x8b\x08", _UNPACK),
    "an xz file": (rb"\xfd7zXZ\0", _UNPACK),
    "a zstd file": (rb"\x28\xb5\x2f\xfd|\x50\x2a\x4d\x18", _UNPACK),
    "a bzip2 file": (rb"BZh[1-9]1AY&SY", _UNPACK),
    "an LZ4 file": (rb"\x04\x22\x4d\x18", _UNPACK),
    "an lzop file": (rb"\x89LZO\0", _UNPACK),
    "a ZIP archive": (rb"PK\x03\x04", _UNPACK),
    "a 7z archive": (rb"7z\xbc\xaf\x27\x1c", _UNPACK),
    "a tar or OVA archive": (rb".{257}ustar[ \0]", _UNPACK),
    "a Proxmox VE backup": (rb"VMA\0", _UNPACK),
    "an encrypted file": (rb"age-encryption|Salted__|-----BEGIN (AGE|PGP)", "decrypt it first"),
    "an HTML or XML document": (
        rb"(?i)(\xef\xbb\xbf)?\s*<(!doctype|html|\?xml)",
        "check the download",
    ),
}


def doubt(header: bytes, size_bytes: int) -> str:
    """Returns what is wrong with a disk that begins with these HEADER_BYTES, or an empty string."""
    for kind, (pattern, advice) in SIGNATURES.items():
        if re.match(pattern, header, re.DOTALL):
            return f"looks like {kind}, not like a disk: {advice}"
    for what, needed in _declared_sizes(header):
        if needed > size_bytes:
            missing = format_size(needed - size_bytes)
            return f"is {missing} shorter than its {what} requires: check that the copy is complete"
    return ""


def gpt_sector_bytes(header: bytes) -> int:
    """Returns the sector size for which the disk's GPT was written, or 0 without one."""
    return next((at for at in (SECTOR_BYTES, 4 * KIB) if header.startswith(b"EFI PART", at)), 0)


def _declared_sizes(header: bytes) -> Iterator[tuple[str, int]]:
    partitions = list(struct.iter_unpack("<B3xB3xII", header[446:510]))
    if sector_bytes := gpt_sector_bytes(header):
        (backup,) = struct.unpack_from("<32xQ", header, sector_bytes)
        yield "partition table", (backup + 1) * sector_bytes
    elif header.startswith(b"NTFS    ", 3):
        sector_bytes, sectors = struct.unpack_from("<11xH27xQ", header)
        yield "file system", sector_bytes * sectors
    elif header.startswith(b"\x55\xaa", 510) and all(each[0] in (0, 0x80) for each in partitions):
        for _, kind, start, sectors in partitions:
            if kind not in (0, 0xEE):  # a protective entry may claim the largest size
                yield "partition table", (start + sectors) * SECTOR_BYTES
    elif header.startswith(b"XFSB"):
        block_bytes, blocks = struct.unpack_from(">4xIQ", header)
        yield "file system", block_bytes * blocks
    elif header.startswith(b"\x53\xef", KIB + 56):  # ext2 to ext4
        low, shift, features, high = struct.unpack_from("<4xI16xI68xI236xI", header, KIB)
        if shift <= 6:
            yield "file system", (low + (high << 32 if features & 0x80 else 0)) * (KIB << shift)
