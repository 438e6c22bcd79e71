"""Holds what the manager remembers between rounds of planning moves (rules/legs/balance.py).

None of it is stored: a new manager only repeats some work.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field

from vastskyd.model.ids import ExtentId, JobId, VolumeId


@dataclass
class Sweep:
    """A search for moves, which takes several rounds in a large cluster.

    `examined` holds the disks and volumes that had nothing to move, and `left_out` the names of the
    volumes that cannot move, by reason. `is_quiet`: nothing has moved or waited since it began.
    """

    examined: set[str] = field(default_factory=set)
    left_out: dict[str, set[str]] = field(default_factory=dict)
    is_quiet: bool = True


@dataclass
class Balancing:
    """`next_s` is the earliest time of the next round, for which the manager wakes up if
    `has_work`. `waits` says what each job waits for.

    `attached` yields the volumes to check next for a local copy, and `localising` holds those that
    are getting one. `attempts` holds the new legs that were tried for each leg, and since when.
    `suggestion`
    is the note for `status`, with the time until which it is reused.
    """

    next_s: float = 0.0
    has_work: bool = False
    waits: dict[JobId, str] = field(default_factory=dict)
    sweep: Sweep = field(default_factory=Sweep)
    attached: Iterator[VolumeId] = field(default_factory=lambda: iter(()))
    localising: list[VolumeId] = field(default_factory=list)
    attempts: dict[ExtentId, dict[ExtentId, float]] = field(default_factory=dict)
    suggestion: tuple[str, float] = ("", 0.0)

    def restart(self) -> None:
        """Makes the next pass plan from scratch, and retry the moves that were given up."""
        self.next_s, self.sweep, self.attempts = 0.0, Sweep(), {}
