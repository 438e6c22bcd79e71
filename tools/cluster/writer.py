"""Writes numbered, checksummed blocks, and logs which of them were acknowledged.

It also runs in guests, so it is a single file that uses only the standard library.

A target (a file or device) has SLOTS evenly spaced slots of one block. Successive blocks go to
scattered slots, so the whole target is written continuously. A block is acknowledged when fdatasync
returns; only then is its number logged, in a file outside the target. Each slot must finally hold
its last acknowledged block, or a later one that was in flight.

With parity, a torn write can also damage unwritten blocks. `fill` therefore gives each block of the
first `--filled` bytes a unique content. The slots then stay in that range, even if the target
grows, and `verify` checks all of it. Without it, `--shift` lets several writers share a target.
"""

import argparse
import hashlib
import json
import mmap
import os
import struct
import sys
import time
from collections.abc import Iterator
from pathlib import Path

BLOCK_BYTES = 4096
MAGIC = b"VSKYDEMO"
HEAD = struct.Struct("<8sQ")  # magic, number
DIGEST_BYTES = 16
NOTE = struct.Struct("<Qdd")  # number, start and completion time (monotonic seconds)
STRIDE = 797  # prime, so that it visits every slot
FILLER = 1 << 62  # the number of the first block that `fill` writes; no writer reaches it
PIECE_BYTES = 1 << 20


def make_block(number: int) -> bytes:
    """Returns block `number`, which differs from all others in every sector."""
    head = HEAD.pack(MAGIC, number)
    seed = hashlib.blake2b(head).digest()
    length = BLOCK_BYTES - HEAD.size - DIGEST_BYTES
    body = head + (seed * (length // len(seed) + 1))[:length]
    return body + hashlib.blake2b(body, digest_size=DIGEST_BYTES).digest()


def number_of(block: bytes) -> int | None:
    """Returns the block's number, or None if it is not an intact block of this program."""
    magic, number = HEAD.unpack_from(block)
    if magic != MAGIC or make_block(number) != block:
        return None
    return int(number)


def digest_of(number: int) -> str:
    """Returns the digest that identifies block `number`."""
    return hashlib.blake2b(make_block(number), digest_size=8).hexdigest()


def slot_of(number: int, slots: int) -> int:
    return number * STRIDE % slots


def slot_offset(slot: int, slots: int, target_bytes: int) -> int:
    return slot * (target_bytes // slots // BLOCK_BYTES * BLOCK_BYTES)


def read_notes(path: Path) -> Iterator[tuple[int, float, float]]:
    """Reads the log of acknowledged writes, ignoring a truncated last entry."""
    content = path.read_bytes()
    yield from NOTE.iter_unpack(content[: len(content) // NOTE.size * NOTE.size])


def last_acknowledged(path: Path, slots: int) -> dict[int, int]:
    """Returns the last acknowledged block number of each written slot."""
    return {slot_of(number, slots): number for number, _, _ in read_notes(path)}


def summary(path: Path) -> dict[str, float]:
    """Returns the number of acknowledged writes, and their maximum latency."""
    count, longest, at = 0, 0.0, 0
    for number, begun, ended in read_notes(path):
        count += 1
        if ended - begun > longest:
            longest, at = ended - begun, number
    return {"acknowledged": count, "longest_stall_s": longest, "at": at}


def open_target(path: Path, flags: int) -> tuple[int, int]:
    target = os.open(path, flags | os.O_DIRECT | os.O_CLOEXEC)
    return target, os.lseek(target, 0, os.SEEK_END)


def sync_directory(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    os.fsync(descriptor)
    os.close(descriptor)


def fill(arguments: argparse.Namespace) -> int:
    target, _ = open_target(arguments.target, os.O_RDWR)
    aligned = mmap.mmap(-1, PIECE_BYTES)
    for start in range(0, arguments.filled, PIECE_BYTES):
        aligned[:] = b"".join(map(filler_at, range(start, start + PIECE_BYTES, BLOCK_BYTES)))
        if os.pwritev(target, [aligned], start) != PIECE_BYTES:
            raise OSError(f"short write at {start}")
    os.fdatasync(target)
    return 0


def filler_at(offset: int) -> bytes:
    return make_block(FILLER + offset // BLOCK_BYTES)


def damaged_blocks(target: int, filled_bytes: int, slots: int) -> Iterator[int]:
    """Yields the offsets that hold neither their filler nor a block that belongs there."""
    places = {slot_offset(slot, slots, filled_bytes): slot for slot in range(slots)}
    aligned = mmap.mmap(-1, PIECE_BYTES)
    for start in range(0, filled_bytes, PIECE_BYTES):
        if os.preadv(target, [aligned], start) != PIECE_BYTES:
            raise OSError(f"short read at {start}")
        for offset in range(start, start + PIECE_BYTES, BLOCK_BYTES):
            block = aligned[offset - start : offset - start + BLOCK_BYTES]
            if block != filler_at(offset):
                number = written_number(block)
                if number is None or slot_of(number, slots) != places.get(offset):
                    yield offset


def written_number(block: bytes) -> int | None:
    """Returns the number of a block from `write`, and None for anything else."""
    number = number_of(block)
    return None if number is None or number >= FILLER else number


def write(arguments: argparse.Namespace) -> int:
    """Writes until the stop file exists. Any I/O error is fatal.

    It resumes after an existing log, and so rewrites a block that was acknowledged but not logged
    before a power cut.
    """
    if arguments.size:
        with arguments.target.open("xb") as made:
            os.posix_fallocate(made.fileno(), 0, arguments.size)
            os.fsync(made.fileno())
    target, target_bytes = open_target(arguments.target, os.O_RDWR)
    target_bytes = arguments.filled or target_bytes
    aligned = mmap.mmap(-1, BLOCK_BYTES)
    number = arguments.first
    if arguments.notes.exists():
        number = max((noted + 1 for noted, _, _ in read_notes(arguments.notes)), default=number)
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_DSYNC
    notes = os.open(arguments.notes, flags, 0o600)
    sync_directory(arguments.notes.parent)  # its directory entry must survive a power cut
    while not arguments.stop.exists():
        aligned[:] = make_block(number)
        offset = slot_offset(slot_of(number, arguments.slots), arguments.slots, target_bytes)
        begun = time.monotonic()
        if os.pwritev(target, [aligned], offset + arguments.shift) != BLOCK_BYTES:
            raise OSError(f"short write of block {number}")
        os.fdatasync(target)
        os.write(notes, NOTE.pack(number, begun, time.monotonic()))
        number += 1
        time.sleep(arguments.pause)
    print(json.dumps(summary(arguments.notes)))
    return 0


def verify(arguments: argparse.Namespace) -> int:
    """Reads all slots, and reports those that lack their acknowledged block."""
    target, target_bytes = open_target(arguments.target, os.O_RDONLY)
    target_bytes = arguments.filled or target_bytes
    aligned = mmap.mmap(-1, BLOCK_BYTES)
    lost = []
    wanted = last_acknowledged(arguments.notes, arguments.slots)
    for slot, number in sorted(wanted.items()):
        offset = slot_offset(slot, arguments.slots, target_bytes)
        os.preadv(target, [aligned], offset + arguments.shift)
        found = written_number(bytes(aligned))
        if found is None or found < number or slot_of(found, arguments.slots) != slot:
            lost.append({"slot": slot, "acknowledged": number, "found": found})
    damaged = list(damaged_blocks(target, arguments.filled, arguments.slots))
    report = {"slots": len(wanted), "lost": lost[:20], "lost_count": len(lost)}
    print(json.dumps(report | {"damaged": damaged[:20], "damaged_count": len(damaged)}))
    return 1 if lost or damaged else 0


def show(arguments: argparse.Namespace) -> int:
    print(json.dumps(summary(arguments.notes)))
    return 0


def main() -> int:
    top = argparse.ArgumentParser(description=__doc__)
    commands = top.add_subparsers(required=True)
    for name, do in (("write", write), ("verify", verify), ("show", show), ("fill", fill)):
        made = commands.add_parser(name)
        made.set_defaults(do=do)
        if name != "fill":
            made.add_argument("--notes", type=Path, required=True)
        if name == "show":
            continue
        made.add_argument("target", type=Path)
        made.add_argument("--filled", type=int, default=0, help="bytes; a multiple of 1 MiB")
        if name != "fill":
            made.add_argument("--slots", type=int, required=True)
            made.add_argument("--shift", type=int, default=0, help="bytes added to each offset")
        if name == "write":
            made.add_argument("--size", type=int, default=0, help="create a file of this size")
            made.add_argument("--first", type=int, default=0, help="the first block's number")
            made.add_argument("--stop", type=Path, required=True)
            made.add_argument("--pause", type=float, default=0.005)
    arguments = top.parse_args()
    return int(arguments.do(arguments))


if __name__ == "__main__":
    sys.exit(main())
