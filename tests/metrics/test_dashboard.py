"""Each query of the Grafana dashboard can be read by Prometheus and names metrics that exist."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.metrics.recording import RULES, promtool
from tools.docgen.metrics import METRICS, OF_FEATURES
from vastskyd.manager.derived import service_metrics
from vastskyd.node import gateway_metrics

DASHBOARD = json.loads(RULES.with_name("dashboard.json").read_text())
# What Grafana puts in before it asks.
VARIABLES = {"$__rate_interval": "1m", "$job": ".*", "$volume": ".*"}


def queries() -> Iterator[str]:
    for panel in DASHBOARD["panels"]:
        yield from (target["expr"] for target in panel.get("targets", ()))


def prometheus_query(query: str) -> str:
    for name, value in VARIABLES.items():
        query = query.replace(name, value)
    assert "$" not in query
    return query


def test_prometheus_reads_each_query(tmp_path: Path) -> None:
    rules = [
        {"record": f"query:{number}", "expr": prometheus_query(query)}
        for number, query in enumerate(queries())
    ]
    assert len(rules) > 20
    path = tmp_path / "rules.yaml"
    path.write_text(json.dumps({"groups": [{"name": "dashboard", "rules": rules}]}))
    promtool("check", "rules", str(path))


@pytest.mark.parametrize("text", [*queries(), RULES.read_text()])
def test_metrics_and_their_labels_exist(text: str) -> None:
    found = re.findall(r"\b(vastsky_\w+)(?:\{(.*?)\})?", text)
    assert found
    for name, matchers in found:
        labels = set(re.findall(r'(\w+)(?:=|!=|=~|!~)"', matchers))
        assert labels <= {"job", *METRICS[name].labels}, name


def test_services_backups_and_stores_have_panels() -> None:
    shown = {name for query in queries() for name in re.findall(r"vastsky_\w+", query)}
    metrics = (*service_metrics.METRICS, *OF_FEATURES, *gateway_metrics.METRICS)
    assert shown >= {metric.name for metric in metrics}


def test_variables_name_metrics_that_exist() -> None:
    variables: list[dict[str, Any]] = DASHBOARD["templating"]["list"]
    asked = [re.findall(r"vastsky_\w+", str(each["query"])) for each in variables]
    assert {name for names in asked for name in names} <= METRICS.keys()
    used = {name for query in queries() for name in re.findall(r"\$([a-z]\w*)", query)}
    assert used <= {each["name"] for each in variables}


def test_panels_do_not_overlap() -> None:
    places = [panel["gridPos"] for panel in DASHBOARD["panels"]]
    cells = [
        (x, y)
        for at in places
        for x in range(at["x"], at["x"] + at["w"])
        for y in range(at["y"], at["y"] + at["h"])
    ]
    assert len(cells) == len(set(cells))
    assert max(x for x, _ in cells) < 24
    assert len({panel["id"] for panel in DASHBOARD["panels"]}) == len(places)
