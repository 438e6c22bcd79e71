"""Records which legs have the current data of the blocks in md's bad block logs.

md logs a block alike on a leg that failed to read it, on one that missed a write, and on the target
of a rebuild. Only the first has the data. All ranges are in bytes of a leg.
"""

from vastskyd.model.ids import ExtentId
from vastskyd.model.ranges import Range
from vastskyd.model.record import SparseRecord


class Holding(SparseRecord):
    """At least one of the `extents` has the current data of each sector in the `ranges`."""

    extents: tuple[ExtentId, ...]
    ranges: tuple[Range, ...]


class SegmentHolders(SparseRecord):
    """What a head knows about a `raid1` segment with bad blocks. Without `holdings`, nothing."""

    index: int
    epoch: int = 0
    assembly: str = ""
    """Identifies this run of the array. A head that reboots keeps its epoch."""
    holdings: tuple[Holding, ...] = ()
    logs: tuple[tuple[ExtentId, tuple[Range, ...]], ...] = ()
    """The log of each leg for which md would acknowledge a write."""
    reliable: tuple[ExtentId, ...] = ()
    """The legs among them that receive every write."""
    queueing: tuple[ExtentId, ...] = ()
    """The reliable legs whose write errors dm-multipath holds, so that md never logs one."""
    detaching: bool = False
    syncing: bool = False
    """md may be copying between these legs."""

    @property
    def has_entries(self) -> bool:
        return any(ranges for _, ranges in self.logs)
