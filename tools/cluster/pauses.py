"""Divides a long write into the time for which it could not proceed, and vastskyd's own waits.

The simulation, the fault matrix and the soak limit the latter.
"""

from collections.abc import Iterable, Mapping
from enum import StrEnum
from itertools import pairwise
from typing import NamedTuple

LIMIT_S = 30.0
"""Guests usually give up on a disk after this time."""


class Missing(StrEnum):
    """What a write cannot do without. If several are missing, the first one is blamed."""

    HEAD = "a head"
    QUORUM = "a quorum"
    SPACE = "free space"
    MANAGER = "a needed manager"


class Outage(NamedTuple):
    missing: Missing
    began_s: float
    ended_s: float


class Parts(NamedTuple):
    """The duration of a write, and how much of it passed without each necessity."""

    total_s: float
    without_s: Mapping[Missing, float]

    @property
    def own_s(self) -> float:
        return self.total_s - sum(self.without_s.values())

    def __str__(self) -> str:
        parts = [f"{seconds:.1f} s without {what}" for what, seconds in self.without_s.items()]
        return f"{self.total_s:.1f} s: {', '.join([*parts, f'{self.own_s:.1f} s in vastskyd'])}"


def divide(began_s: float, ended_s: float, outages: Iterable[Outage]) -> Parts:
    """Returns the parts of a write. The outages may overlap, and extend beyond the write.

    >>> print(divide(10, 70, [Outage(Missing.MANAGER, 0, 50), Outage(Missing.QUORUM, 20, 30)]))
    60.0 s: 30.0 s without a needed manager, 10.0 s without a quorum, 20.0 s in vastskyd
    """
    during = [each for each in outages if each.began_s < ended_s and each.ended_s > began_s]
    edges = {at_s for each in during for at_s in (each.began_s, each.ended_s)}
    inner = sorted(at_s for at_s in edges if began_s < at_s < ended_s)
    without_s: dict[Missing, float] = {}
    for from_s, to_s in pairwise([began_s, *inner, ended_s]):
        missing = {each.missing for each in during if each.began_s <= from_s < each.ended_s}
        if blamed := next((each for each in Missing if each in missing), None):
            without_s[blamed] = without_s.get(blamed, 0.0) + to_s - from_s
    return Parts(ended_s - began_s, without_s)
