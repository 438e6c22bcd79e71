"""Compares the replicas of a volume by reading them directly on their storage hosts."""

import hashlib
from collections.abc import Collection, Iterable, Mapping
from typing import Any

from tools.cluster import writer
from tools.cluster.checks import require
from tools.cluster.hosts import MIB, Hosts
from vastskyd.model.segment_layout import GUARD_BYTES, guarded_length

Array = dict[str, Any]  # as evidence.py reports it
ZEROS = hashlib.blake2b(bytes(GUARD_BYTES), digest_size=8).hexdigest()


def compare_copies(
    hosts: Hosts,
    head: str,
    stores: Iterable[str],
    copies: int,
    wanted: Collection[int] = (),
    slots: int = 0,
) -> str:
    """Checks that the legs of the head's arrays with `copies` legs are equal, and that each replica
    holds the `wanted` blocks of a writer with `slots`. Returns a summary."""
    arrays = [array for array in hosts.evidence(head, "legs") if len(array["legs"]) == copies]
    require(bool(arrays), f"{head} has no array with {copies} legs")
    scanned = _scan(hosts, stores, arrays)
    held: list[dict[str, str]] = [{} for _ in range(copies)]
    for array in arrays:
        for copy, extent in zip(held, _extents(array), strict=True):
            copy.update(scanned[extent]["blocks"])
    for number, copy in enumerate(held, start=1):
        lost = lost_blocks(copy, wanted, slots)
        require(not lost, f"copy {number} lacks {len(lost)} acknowledged blocks: {lost[:10]}")
    size = sum(array["size"] - guarded_length(0) for array in arrays)
    return f"{len(arrays)} segments, {size // MIB} MiB"


def lost_blocks(digests: Mapping[str, str], wanted: Collection[int], slots: int) -> list[int]:
    """Returns the wanted blocks that a replica lacks. The block after the last one may have been
    in flight in a power cut, and has then replaced the previous block of its slot."""

    def is_held(number: int) -> bool:
        return digests.get(str(number)) == writer.digest_of(number)

    in_flight = max(wanted, default=0) + 1
    replaced = in_flight - slots if is_held(in_flight) else None
    return [each for each in wanted if each != replaced and not is_held(each)]


def compare_all_copies(hosts: Hosts, head: str, stores: Iterable[str]) -> None:
    """Checks that the legs of each segment attached to `head` are equal."""
    arrays = hosts.evidence(head, "legs")
    require(bool(arrays), f"{head} has no array")
    _scan(hosts, stores, arrays)


def _extents(array: Array) -> list[str]:
    return [leg["extent"] for leg in array["legs"]]


def _scan(hosts: Hosts, stores: Iterable[str], arrays: list[Array]) -> dict[str, dict[str, Any]]:
    """Returns the scan of each extent. An array's legs must be equal, and their guards intact."""
    asked = [
        f"{leg['extent']}:{leg['offset']}:{array['size']}"
        for array in arrays
        for leg in array["legs"]
    ]
    scanned: dict[str, dict[str, Any]] = {}
    for found in hosts.each(
        lambda guest: hosts.evidence(guest.name, "scan", *asked), stores
    ).values():
        scanned |= found
    for array in arrays:
        extents = _extents(array)
        require(all(e in scanned for e in extents), f"a leg of {extents} is on no server")
        same = all(scanned[extent] == scanned[extents[0]] for extent in extents)
        require(same, f"the copies of {array['array']} differ: {extents}")
        digests = scanned[extents[0]]["digests"]
        intact = digests[0] == digests[-1] == ZEROS
        require(intact, f"the guards of {array['array']} were written to: {extents}")
    return scanned
