"""Defines the metrics that hosts expose to Prometheus.

Names, units and types follow the Prometheus guides "Metric and label naming" and "Writing
exporters": an application prefix, base units, `_total` for counters, one series per object instead
of a sum, and a name label beside an id only where most users need it.
"""

from collections.abc import Generator, Iterable
from enum import StrEnum

import msgspec

SERIES_MAX = 1000
"""The maximum number of volumes, disks or jobs with their own series. Unhealthy ones come first."""


class MetricKind(StrEnum):
    GAUGE = "gauge"  # a value that rises and falls
    COUNTER = "counter"  # only increases; resets to 0 when its source restarts


class Metric(msgspec.Struct, frozen=True):
    """A metric definition.

    `about` is the help text, without a final full stop. Each series has a value for each of the
    `labels`.
    """

    name: str
    about: str
    labels: tuple[str, ...] = ()

    @property
    def kind(self) -> MetricKind:
        return MetricKind.COUNTER if self.name.endswith("_total") else MetricKind.GAUGE


PROBLEMS = Metric(
    "vastsky_problems",
    "The number of problems in `vastskyctl status`; only current kinds have a series",
    ("kind", "severity"),
)

Series = tuple[tuple[str, ...], float]
"""The label values and the sample value of a series."""


class Family(msgspec.Struct, frozen=True):
    """All series of a metric.

    `series` may be lazy, so that thousands of them need not be in memory at once; it is consumed
    once, before control returns to the event loop.
    """

    metric: Metric
    series: Iterable[Series]


Steps = Generator[Family | None, bool | None]
"""A generator that yields families, and None between steps.

After a None it receives whether other tasks ran in between, in which case it must read the state
again.
"""


def single(metric: Metric, value: float) -> Family:
    """Returns the family of a metric without labels."""
    return Family(metric, (((), value),))
