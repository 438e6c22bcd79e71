"""Reads a guest's arrays and extents from its kernel, independently of vastskyd.

It runs in the guest, and uses only the standard library.
"""

import argparse
import hashlib
import json
import mmap
import os
import subprocess
import sys
from pathlib import Path

BLOCK = Path("/sys/block")
MIB = 1 << 20
BLOCK_BYTES = 4096
MAGIC = b"VSKYDEMO"
LEG, EXTENT, COPIES = "vastsky-leg-", "vastsky-extent-", "vastsky-copies-"
NUMBERS = Path("/sys/dev/block")


def text(path: Path) -> str:
    try:
        return path.read_text().strip()
    except OSError:
        return ""


def legs() -> list[dict[str, object]]:
    """Returns the extents and the data range of each Vastsky array or mirror."""
    return arrays() + mirrors()


def mirrors() -> list[dict[str, object]]:
    """Parses the tables of dm-mirror devices (Documentation/admin-guide/device-mapper/dm-raid1 in
    Linux): LOG N OPTION... COUNT DEVICE OFFSET..."""
    found = []
    command = ["dmsetup", "table", "--target", "mirror"]
    shown = subprocess.run(command, capture_output=True, text=True, check=True)
    for line in shown.stdout.splitlines():
        name, _, table = line.partition(": ")
        if not name.startswith(COPIES):
            continue
        _, length, _, _, options, *words = table.split()
        words = words[int(options) :]
        places = zip(words[1::2], words[2::2], strict=False)
        members = [
            {
                "extent": text(NUMBERS / device / "dm/name").removeprefix(LEG),
                "state": "in_sync",
                "offset": int(offset) * 512,
            }
            for device, offset in list(places)[: int(words[0])]
        ]
        found.append({"array": name, "size": int(length) * 512, "legs": members})
    return found


def arrays() -> list[dict[str, object]]:
    found: list[dict[str, object]] = []
    for array in sorted(BLOCK.glob("md*")):
        members = []
        for member in sorted((array / "md").glob("dev-*")):
            name = text(member / "block" / "dm" / "name")
            if name.startswith(LEG):
                members.append(
                    {
                        "extent": name.removeprefix(LEG),
                        "state": text(member / "state"),
                        "offset": int(text(member / "offset")) * 512,
                    }
                )
        if members:
            size = int(text(array / "md" / "component_size")) * 1024
            found.append({"array": array.name, "size": size, "legs": members})
    return found


def scan(wanted: list[str]) -> dict[str, dict[str, object]]:
    """Reads the local extents among EXTENT:OFFSET:SIZE. Returns a digest of each MiB, and the
    number and digest of each block from writer.py."""
    here = {text(path / "dm" / "name"): f"/dev/{path.name}" for path in BLOCK.glob("dm-*")}
    found = {}
    for each in wanted:
        extent, offset, size = each.split(":")
        device = here.get(EXTENT + extent)
        if device is not None:
            found[extent] = read_range(device, int(offset), int(size))
    return found


def read_range(device: str, offset: int, size: int) -> dict[str, object]:
    digests, blocks = [], {}
    buffer = mmap.mmap(-1, MIB)
    source = os.open(device, os.O_RDONLY | os.O_DIRECT)
    try:
        for start in range(0, size, MIB):
            length = min(MIB, size - start)
            if os.preadv(source, [memoryview(buffer)[:length]], offset + start) != length:
                raise OSError(f"{device}: short read at {offset + start}")
            chunk = buffer[:length]
            digests.append(hashlib.blake2b(chunk, digest_size=8).hexdigest())
            at = chunk.find(MAGIC)
            while at >= 0:
                if at % BLOCK_BYTES == 0:
                    block = chunk[at : at + BLOCK_BYTES]
                    number = int.from_bytes(block[8:16], "little")
                    blocks[number] = hashlib.blake2b(block, digest_size=8).hexdigest()
                at = chunk.find(MAGIC, at + 1)
    finally:
        os.close(source)
    return {"digests": digests, "blocks": blocks}


def main() -> int:
    top = argparse.ArgumentParser(description=__doc__)
    top.add_argument("what", choices=["legs", "scan"])
    top.add_argument("extents", nargs="*")
    arguments = top.parse_args()
    match arguments.what:
        case "legs":
            print(json.dumps(legs()))
        case _:
            print(json.dumps(scan(arguments.extents)))
    return 0


if __name__ == "__main__":
    sys.exit(main())
