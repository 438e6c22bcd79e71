"""Holds what the manager remembers to notice work that does not end.

None of it is stored: a new manager starts counting again. Times are by the monotonic clock.
"""

from dataclasses import dataclass, field

import msgspec

from vastskyd.manager.state.extension import Progress
from vastskyd.model.ids import DiskId, ExtentId, JobId, NodeId, VolumeId

DROPOUTS_MAX = 5
DROPOUT_WINDOW_S = 3600.0

# By extent and segment revision, because a pass is repeated if its commit fails.
_Times = dict[tuple[ExtentId, int], float]


class JobSample(msgspec.Struct, frozen=True):
    """A job's progress, when it last advanced, and for how long it has not since."""

    progress: Progress
    advanced_s: float
    idle_s: float


@dataclass
class WorkHistory:
    """`jobs` is ordered by the time of the last sample, and `next_s` is the time of the next ones.
    `transfers` is a hash of the positions of all copies and wipes, which changed at `moved_s`.

    `dropouts` holds when a segment's leg on a disk last dropped out. `stuck` holds how far a leg
    that may be stuck has ever been copied, and since when it waits.

    `unscrubbed` holds the volumes whose scrub is overdue, and from when each is reported.
    `scrub_scan_wall_s` is the wall-clock time of the scan that found them.

    `maintained` holds the `until_s` of each node's maintenance, and when it was first seen.
    """

    next_s: float = 0.0
    jobs: dict[JobId, JobSample] = field(default_factory=dict)
    transfers: int = 0
    moved_s: float = 0.0
    dropouts: dict[tuple[VolumeId, int, DiskId], _Times] = field(default_factory=dict)
    stuck: dict[ExtentId, tuple[int, float]] = field(default_factory=dict)
    next_scrub_scan_s: float = 0.0
    scrub_scan_wall_s: float = 0.0
    unscrubbed: dict[VolumeId, float] = field(default_factory=dict)
    maintained: dict[NodeId, tuple[float, float]] = field(default_factory=dict)
