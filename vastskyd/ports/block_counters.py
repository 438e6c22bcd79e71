"""Defines the port for the I/O statistics of block devices."""

from collections.abc import Collection, Mapping, Sequence
from typing import Protocol

import msgspec


class BlockCounters(msgspec.Struct, frozen=True):
    """A device's I/O counters since it appeared. `read_s` and `write_s` are the summed request
    latencies, `busy_s` is the time with at least one request in flight, and `in_flight` is the
    current number of requests."""

    reads: int
    read_bytes: int
    read_s: float
    writes: int
    written_bytes: int
    write_s: float
    in_flight: int
    busy_s: float


class BlockStatistics(Protocol):
    async def counters(self, devices: Sequence[str]) -> Mapping[str, BlockCounters]:
        """Returns the counters of these devices, keyed by the given paths, without issuing I/O.
        Missing devices are omitted."""

    def progress(self, devices: Collection[str]) -> Mapping[str, tuple[int, int]]:
        """Returns the completed and the in-flight requests of these whole devices. Never blocks,
        and is cheap if the devices are the same as in the last call. May omit a device that has
        been idle since then."""

    def busy(self, devices: Collection[str]) -> Mapping[str, int]:
        """Returns the completed requests of those whole devices that have requests in flight.
        Never blocks, and does not affect `progress`."""

    async def wait_for_backlog(self, least_s: float) -> None:
        """Waits for `least_s`, or longer if it is certain that no request waits meanwhile."""
