"""Generates the tables of docs/reference/metrics.md from the declarations and the alert rules."""

import re
from collections.abc import Iterable
from pathlib import Path

from vastskyd.manager.derived import metrics as cluster_metrics
from vastskyd.manager.features.table import EXTENSIONS
from vastskyd.metrics import collector
from vastskyd.model.metrics import Metric
from vastskyd.node import gateway_metrics, local_metrics, metrics_source

METRICS_PAGE = Path(__file__).resolve().parents[2] / "docs/reference/metrics.md"
_RULES = METRICS_PAGE.parent / "metrics/alerts.yaml"

OF_FEATURES = [metric for each in EXTENSIONS for some in each.metrics.values() for metric in some]
BY_HOST = {
    "each host": (
        local_metrics.BUILD, local_metrics.CONNECTED, local_metrics.PROBLEMS, collector.SCRAPE,
    ),
    "heads": (
        local_metrics.LOCAL_STATE, *local_metrics.VOLUME_IO, local_metrics.LONGEST_PAUSE,
        *gateway_metrics.METRICS,
    ),
    "storage hosts": (
        local_metrics.DISK, local_metrics.DISK_SIZE, local_metrics.DISK_FREE,
        local_metrics.DISK_ZEROED, local_metrics.TEMPERATURE, local_metrics.WEAR,
        *local_metrics.DISK_IO,
    ),
    "the manager": (
        metrics_source.RECOVERY, *cluster_metrics.METRICS, *OF_FEATURES,
    ),
}  # fmt: skip
METRICS = {metric.name: metric for metrics in BY_HOST.values() for metric in metrics}


def with_tables(page: str) -> str:
    """Returns the page with its tables of alerts and series regenerated."""
    rules = _RULES.read_text().split("- alert: ")[1:]
    page = _with_table(page, "## Alerts", ("Alert", "Summary", "After"), map(_alert, rules))
    for host, metrics in BY_HOST.items():
        header = ("Metric", "Labels", "Meaning")
        page = _with_table(page, f"### Of {host}", header, map(_series, metrics))
    return page


def _with_table(
    page: str, heading: str, header: tuple[str, ...], rows: Iterable[tuple[str, ...]]
) -> str:
    """Replaces the first table after the heading."""
    start = page.index("\n|", page.index(f"\n{heading}\n")) + 1
    first, *others = (f"| {' | '.join(row)} |".replace("|  |", "| |") for row in (header, *rows))
    table = "\n".join((first, "|---" * len(header) + "|", *others))
    return page[:start] + table + page[page.index("\n\n", start) :]


def _series(metric: Metric) -> tuple[str, ...]:
    return f"`{metric.name}`", ", ".join(f"`{label}`" for label in metric.labels), metric.about


def _alert(rule: str) -> tuple[str, ...]:
    """`rule` is the YAML that follows "- alert: ". Its templates become placeholders."""
    (summary,) = re.findall(r'^ +summary: "?(.+?)"?$', rule, re.M)
    summary = re.sub(r"{{ \$(?:labels\.)?(\w+).*?}}", lambda found: found[1].upper(), summary)
    duration = re.search(r"^ +for: (.+)$", rule, re.M)
    return f"`{rule.split(maxsplit=1)[0]}`", summary, duration[1] if duration else ""
