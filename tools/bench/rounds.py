"""Interleaves measurements, and summarizes them as medians and ranges."""

import statistics
from collections.abc import Callable, Mapping, Sequence


def interleave[T](contenders: Mapping[str, Callable[[], T]], rounds: int) -> dict[str, list[T]]:
    """Runs each contender once per round. The order rotates, because a run can leave work behind
    for the next one."""
    names = list(contenders)
    results: dict[str, list[T]] = {name: [] for name in names}
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            results[name].append(contenders[name]())
    return results


def ratios(values: Sequence[float], reference: Sequence[float]) -> list[float]:
    """Returns the ratio within each round."""
    return [one / other for one, other in zip(values, reference, strict=True)]


def spread(values: Sequence[float], decimals: int = 2) -> str:
    """Returns the median and the range."""
    median, low, high = (
        f"{each:.{decimals}f}" for each in (statistics.median(values), min(values), max(values))
    )
    return f"{median} ({low} to {high})"
