"""Derives a head's metrics of the object store gateways that it runs."""

from collections.abc import Sequence
from typing import Final

from vastskyd.model.cluster.objects.services import GatewayReport
from vastskyd.model.cluster.objects.stores import INDEX
from vastskyd.model.metrics import SERIES_MAX, Family, Metric, Steps
from vastskyd.ports.volume_target import ServedVolume

_VOLUME: Final = ("volume", "volume_id")
_PART: Final = (*_VOLUME, "part")

SIZE = Metric(
    "vastsky_store_size_bytes", "The size of the file system of a store's `index` or `set`", _PART
)
FREE = Metric("vastsky_store_free_bytes", "The free space of that file system", _PART)
FILES = Metric("vastsky_store_set_files", "The number of files in the set", _VOLUME)
READ = Metric("vastsky_store_set_read_bytes_total", "Bytes read from the set", _VOLUME)
WRITTEN = Metric("vastsky_store_set_written_bytes_total", "Bytes written to the set", _VOLUME)
REQUESTS = Metric(
    "vastsky_store_requests_total",
    "S3 requests to the volume's gateway: `read`, `write` or `delete`",
    (*_VOLUME, "operation"),
)
ERRORS = Metric(
    "vastsky_store_request_errors_total", "S3 requests that ended with a 5xx status", _VOLUME
)

METRICS = (SIZE, FREE, FILES, READ, WRITTEN, REQUESTS, ERRORS)


def gateway_metrics(gateways: Sequence[tuple[ServedVolume, GatewayReport]]) -> Steps:
    found = [
        ((served.name, served.volume), "index" if service.set_id == INDEX else "set", report)
        for served, report in gateways[:SERIES_MAX]
        if (service := served.objects) is not None
    ]
    yield Family(SIZE, (((*ids, part), each.size_bytes) for ids, part, each in found))
    yield Family(FREE, (((*ids, part), each.free_bytes) for ids, part, each in found))
    sets = [(ids, each) for ids, part, each in found if part == "set"]
    yield Family(FILES, ((ids, each.items) for ids, each in sets))
    yield Family(READ, ((ids, each.set_read_bytes) for ids, each in sets))
    yield Family(WRITTEN, ((ids, each.set_written_bytes) for ids, each in sets))
    yield Family(
        REQUESTS,
        (
            ((*ids, operation), getattr(each, f"{operation}s"))
            for ids, _, each in found
            for operation in ("read", "write", "delete")
        ),
    )
    yield Family(ERRORS, ((ids, each.errors) for ids, _, each in found))
