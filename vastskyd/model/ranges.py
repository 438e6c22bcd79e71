"""Calculates with byte ranges, which are (start, end) pairs."""

from collections.abc import Iterable

Range = tuple[int, int]


def free_ranges(area: tuple[int, int], used: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Returns the ranges of the area outside `used`. All ranges are (start, end)."""
    position, end = area
    free = []
    for start, stop in sorted(used):
        if start > position:
            free.append((position, start))
        position = max(position, stop)
    if end > position:
        free.append((position, end))
    return free


def with_range(
    ranges: tuple[tuple[int, int], ...], more: tuple[int, int]
) -> tuple[tuple[int, int], ...]:
    """Returns the ranges with `more` added. Adjacent ranges are merged.

    >>> with_range(((0, 2), (4, 10)), (2, 4))
    ((0, 10),)
    """
    return merged((*ranges, more))


def merged(ranges: Iterable[Range]) -> tuple[Range, ...]:
    joined: list[Range] = []
    for start, end in sorted(ranges):
        if joined and start <= joined[-1][1]:
            joined[-1] = (joined[-1][0], max(end, joined[-1][1]))
        else:
            joined.append((start, end))
    return tuple(joined)


def difference(area: Range, ranges: Iterable[Range], holes: Iterable[Range]) -> tuple[Range, ...]:
    """Returns the parts of `ranges` that are in the area and in no hole, sorted and merged.

    >>> difference((1, 9), [(4, 12), (0, 4)], [(2, 3), (10, 11)])
    ((1, 2), (3, 9))
    """
    first, last = area
    outside = free_ranges(area, (each for each in ranges if each[0] < last))
    inside = (each for each in holes if each[0] < last and each[1] > first)
    return tuple(free_ranges(area, (*outside, *inside)))


def without_ranges(ranges: Iterable[Range], holes: Iterable[Range]) -> tuple[Range, ...]:
    return difference((0, 1 << 63), ranges, holes)


def intersection(ranges: tuple[Range, ...], others: Iterable[Range]) -> tuple[Range, ...]:
    """Returns the parts that both cover.

    >>> intersection(((0, 4), (6, 9)), [(3, 7)])
    ((3, 4), (6, 7))
    """
    return without_ranges(ranges, without_ranges(ranges, others))


def shifted(ranges: Iterable[Range], by_bytes: int) -> tuple[Range, ...]:
    return tuple((start + by_bytes, end + by_bytes) for start, end in ranges)


def total_bytes(ranges: Iterable[Range]) -> int:
    return sum(end - start for start, end in ranges)
