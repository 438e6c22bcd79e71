"""Assigns the numeric ids that volumes, disks and hosts have in XML-RPC.

The numbers are derived from the ids, so they are the same on every host and survive a rebuild of
the manager's database.
"""

import hashlib
from collections.abc import Iterable

_MAX = 0x7FFF_FFFF
_BYTES = 4


def number_of(object_id: str) -> int:
    """Returns the id's number, unless an earlier id has the same one."""
    return numbered((object_id,))[object_id]


def numbered[K: str](ids: Iterable[K]) -> dict[K, int]:
    """Returns a distinct number from 1 to 2^31 - 1 for each id. On a collision (probability 1 in 40
    for 10,000 ids), the first id keeps the number."""
    numbers: dict[K, int] = {}
    used = {0}
    for each in ids:
        number, rest = 0, b""
        while number in used:
            rest = rest or hashlib.sha256(f"{each}{number}".encode()).digest()
            number, rest = int.from_bytes(rest[:_BYTES]) & _MAX, rest[_BYTES:]
        numbers[each] = number
        used.add(number)
    return numbers
