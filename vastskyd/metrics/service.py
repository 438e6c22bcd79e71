"""Serves a host's metrics to Prometheus.

Metrics are collected only when scraped and carry no timestamps, as Prometheus recommends ("Writing
exporters", Scheduling).
"""

from functools import partial
from typing import TYPE_CHECKING

from vastskyd.http.listener import HttpListener, Settings
from vastskyd.metrics.pace import Families
from vastskyd.model.errors import NotFoundError

if TYPE_CHECKING:
    from vastskyd.http.server import Handle, Rules


def metrics_listener(families: Families, settings: Settings) -> HttpListener:
    return HttpListener("metrics", partial(_load, families), settings)


def _load(families: Families) -> "tuple[Rules, Handle]":
    """Imports prometheus_client and the modules that depend on it."""
    try:
        from vastskyd.metrics.collector import Collector  # noqa: PLC0415 — few hosts need it
        from vastskyd.metrics.pages import RULES, Pages  # noqa: PLC0415
    except ImportError as error:
        raise NotFoundError(
            f"cannot import prometheus_client ({error}); install the Debian package"
            " python3-prometheus-client"
        ) from None
    return RULES, Pages(Collector(families).collect).answer
