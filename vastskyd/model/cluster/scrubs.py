"""Defines the records of a volume's running scrub, and of its last completed one."""

from vastskyd.model.ids import ExtentId, JobId
from vastskyd.model.record import PointInTime, Record, SparseRecord


class Scrub(SparseRecord):
    """A running scrub. Its results cover the segments before `segment`."""

    job: JobId
    epoch: int
    """The attachment in which it runs."""
    segment: int = 0
    """The segment that is compared now."""
    tries: int = 0
    """How often this segment failed."""
    interruptions: int = 0
    """How often this segment lost a leg while it was being compared."""
    waits_since_s: PointInTime = 0.0
    """Since when this segment has been too unhealthy to compare. A recent time while it is queued,
    and 0 while it is compared."""
    checked_bytes: int = 0
    repaired_bytes: int = 0
    undecided_bytes: int = 0
    skipped: tuple[int, ...] = ()
    """The skipped segments. The error below belongs to the last one."""
    skipped_why: str = ""
    skipped_code: str = ""
    skipped_hint: str = ""
    rewrite_parity: bool = False
    keep: tuple[ExtentId, ...] = ()
    """The legs that `keep_name` had at the start. A later one could be a copy of the wrong leg."""
    keep_name: str = ""


class ScrubResult(Record):
    """The result of a completed scrub."""

    ended_s: PointInTime
    """When the scrub ended."""
    checked_bytes: int
    """How much was compared."""
    repaired_bytes: int
    """How much differed and was repaired."""
    undecided_bytes: int
    """How much differed without a majority of equal copies."""
    skipped: tuple[int, ...]
    """The numbers of the segments that were skipped."""
    message: str
    """The result as a sentence."""
