"""Classifies disks by the cost of a flush."""

from vastskyd.model.record import SparseRecord

_SLOW_S = 0.001
# A write and a flush are two requests. A slow CPU or link delays each as much as a cached read.
_OVERHEAD_READS = 4


class FlushProfile(SparseRecord):
    latency_us: int = 0
    """The time for a small write and a flush; 0 until it was measured."""
    slow: bool = False
    keeps_cache: bool = False
    """Even its own head uses the export server: it is a partition, or concurrent writes share its
    slow flushes."""
    is_fixed: bool = False
    """Its cache could not be disabled, so its own head uses the export server for all arrays."""

    @property
    def is_fast(self) -> bool:
        return self.latency_us > 0 and not self.slow


def classify(durable_write_s: float, cached_read_s: float) -> FlushProfile:
    return FlushProfile(
        latency_us=max(1, round(durable_write_s * 1e6)),
        slow=durable_write_s >= _SLOW_S + _OVERHEAD_READS * cached_read_s,
    )
