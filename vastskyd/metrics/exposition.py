"""Renders metrics in the Prometheus and OpenMetrics text formats, using prometheus_client."""

from collections.abc import Callable, Iterable, Iterator
from itertools import batched
from typing import Any, Final

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.exposition import choose_encoder

from vastskyd.model.metrics import Family, Metric, MetricKind, Series

_END: Final = b"# EOF\n"
# Small batches avoid triggering the garbage collector, which would dominate the scrape time on a
# large cluster's manager.
_BATCH_SIZE: Final = 100


class _Registry:
    """The minimal registry interface that the library's encoders need."""

    def __init__(self, *families: Any) -> None:
        self._families = families

    def collect(self) -> Iterator[Any]:
        yield from self._families


class Writer:
    """Renders the format that the Accept header requests. OpenMetrics ends with an EOF line, which
    lets Prometheus detect truncation."""

    def __init__(self, accept: str) -> None:
        encode, content_type = choose_encoder(accept)
        self._encode: Callable[[Any], bytes] = encode
        self.content_type: str = content_type

    def text(self, family: Family) -> bytes:
        """Returns the text of one family, which is empty if it has no series."""
        parts: list[bytes] = []
        for some in batched(family.series, _BATCH_SIZE):
            part = self._encode(_Registry(_converted(family.metric, some))).removesuffix(_END)
            parts.append(_without_header(part) if parts else part)
        return b"".join(parts)

    def end(self) -> bytes:
        """Returns the trailer that follows the last family."""
        return self._encode(_Registry())


def _converted(metric: Metric, some: Iterable[Series]) -> Any:
    kind = CounterMetricFamily if metric.kind is MetricKind.COUNTER else GaugeMetricFamily
    converted = kind(metric.name, f"{metric.about}.", labels=metric.labels)
    for labels, value in some:
        converted.add_metric(labels, value)
    return converted


def _without_header(text: bytes) -> bytes:
    """Removes a family's HELP and TYPE lines, which may appear only once."""
    while text.startswith(b"#"):
        text = text.partition(b"\n")[2]
    return text
