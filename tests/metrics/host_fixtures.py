"""Sample I/O statistics and the metrics of a host."""

from tests.metrics.scraping import Scrape
from vastskyd.ports.block_counters import BlockCounters

IO = BlockCounters(
    reads=1, read_bytes=4096, read_s=0.5, writes=2, written_bytes=8192, write_s=0.25, in_flight=3,
    busy_s=0.75,
)  # fmt: skip


def of(found: Scrape, name: str, **labels: str) -> list[float]:
    """The values of the series with these labels."""
    return [
        value
        for (metric, given), value in found.items()
        if metric == name and labels.items() <= dict(given).items()
    ]
