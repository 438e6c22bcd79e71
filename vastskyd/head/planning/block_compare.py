"""Finds the blocks in which copies differ, and which copy is right."""

from collections import Counter
from collections.abc import Iterator, Sequence

import msgspec

BLOCK_BYTES = 4096


class Difference(msgspec.Struct, frozen=True):
    """A block that differs between copies. `right` is the content to repair it with, None if that
    is unknown. `wrong` has the indexes of the other copies."""

    offset_bytes: int
    right: bytes | None
    wrong: tuple[int, ...]


class Patch(msgspec.Struct, frozen=True):
    copy: int
    offset_bytes: int
    content: bytes


def differences(
    copies: Sequence[bytes], keep: int | None = None, *, vote: bool = True
) -> tuple[Difference, ...]:
    """Returns the blocks that differ, in order. The copies have equal lengths, in whole blocks.
    The copy with the index `keep` is right, or else the majority if the copies may `vote`.

    >>> a, b = bytes(4096), b"b" * 4096
    >>> differences([a, a]), differences([a + a, a + b, a + a])[0].wrong
    ((), (1,))
    >>> differences([a, b])[0].right is None
    True
    """
    if all(copy == copies[0] for copy in copies[1:]):
        return ()
    return tuple(_differences(copies, keep, vote))


def _differences(copies: Sequence[bytes], keep: int | None, vote: bool) -> Iterator[Difference]:
    for at in range(0, len(copies[0]), BLOCK_BYTES):
        blocks = [copy[at : at + BLOCK_BYTES] for copy in copies]
        ((most, count),) = Counter(blocks).most_common(1)
        if count == len(copies):
            continue
        if keep is not None:
            right = blocks[keep]
        elif vote and 2 * count > len(copies):
            right = most
        else:
            yield Difference(at, None, ())
            continue
        yield Difference(at, right, tuple(n for n, block in enumerate(blocks) if block != right))


def patches(found: Sequence[Difference]) -> tuple[Patch, ...]:
    """Returns the writes that repair wrong copies. Adjacent blocks are merged into one write."""
    runs: list[Patch] = []
    for copy in sorted({copy for difference in found for copy in difference.wrong}):
        for difference in found:
            if difference.right is None or copy not in difference.wrong:
                continue
            last = runs[-1] if runs else None
            if (
                last is not None
                and last.copy == copy
                and last.offset_bytes + len(last.content) == difference.offset_bytes
            ):
                runs[-1] = Patch(copy, last.offset_bytes, last.content + difference.right)
            else:
                runs.append(Patch(copy, difference.offset_bytes, difference.right))
    return tuple(runs)
