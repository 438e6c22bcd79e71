"""Defines the request for a volume's I/O counters and space usage, and its answer."""

from vastskyd.model.api.requests import UserRequest
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Duration, Record


class VolumeStatistics(Record):
    """The kernel's counters for an attached volume. Two samples of one epoch give rates."""

    head: NodeId
    """The node that the volume is attached to."""
    epoch: int
    """The number of the attachment. Counters restart at 0 with each attachment."""
    clock_s: Duration
    """The head's monotonic clock when the sample was taken."""
    reads: int
    """The number of completed reads."""
    read_bytes: int
    """The amount of data read."""
    read_s: Duration
    """The total time that the completed reads took."""
    writes: int
    """The number of completed writes."""
    written_bytes: int
    """The amount of data written."""
    write_s: Duration
    """The total time that the completed writes took."""
    in_flight: int
    """The number of requests in flight."""
    data_bytes: int | None = None
    """The space in the thin pool that holds the volume's current data; none if the volume has no
    thin pool, or if the pool cannot be read now."""
    snapshot_bytes: int | None = None
    """The space in the thin pool that only snapshots use; none whenever `data_bytes` is."""


class ShowStatistics(UserRequest):
    """Returns the I/O counters and space usage of an attached volume, read from its head. Fails
    with Conflict if the volume is not attached, and Unreachable if its head does not answer."""

    ANSWER = VolumeStatistics

    volume: str
