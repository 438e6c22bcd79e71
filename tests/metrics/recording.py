"""Records what Prometheus would know of a simulated cluster, and evaluates the alert rules."""

import asyncio
import json
import subprocess
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from tests.metrics.scraping import Labels, Scraper
from tests.requirements import require_program
from tests.sim.cluster import SimCluster
from vastskyd.simulator.loop import EPOCH_S

RULES = Path(__file__).resolve().parents[2] / "docs/reference/metrics/alerts.yaml"
INTERVAL_S = 30
LIMIT_S = 60
GENERAL = "Vastsky(Problem|ClusterDown|HostNotScraped)"
FIRING = f'group by (alertname) (ALERTS{{alertstate="firing", alertname!~"{GENERAL}"}})'


class Recording:
    """The series of all hosts, with a value or none for each scrape."""

    def __init__(self, cluster: SimCluster, scraper: Scraper) -> None:
        self._cluster = cluster
        self._scraper = scraper
        self._began_s = cluster.world.now_s()
        self.series: dict[tuple[str, Labels], list[float | None]] = {}
        self.scrapes = 0

    async def run(self, minutes: float) -> None:
        """Scrapes all hosts for that long."""
        for _ in range(round(minutes * 60 / INTERVAL_S)):
            for host in sorted(self._cluster.world.hosts):
                self._take(host)
            self.scrapes += 1
            await asyncio.sleep(INTERVAL_S)

    def _take(self, host: str) -> None:
        found = self._scraper.scrape(host) if host in self._cluster.world.daemons else {}
        for (name, labels), value in {**found, ("up", ()): float(bool(found))}.items():
            # promtool's clock begins at 0.
            start_s = EPOCH_S + self._began_s if name.endswith("_timestamp_seconds") else 0.0
            key = name, (("job", "storage"), ("instance", host), *labels)
            values = self.series.setdefault(key, [])
            values += [None] * (self.scrapes - len(values))
            values.append(value - start_s)

    def check(self, firing: dict[float, set[str]]) -> None:
        """Fails unless these alerts, and no others but GENERAL, fire after so many minutes."""
        self.expect(expectations(firing))

    def expect(self, expected: list[dict[str, object]]) -> None:
        series = [
            {"series": _selector(*key), "values": " ".join(_notation(values, self.scrapes))}
            for key, values in self.series.items()
        ]
        evaluate(series, expected)


def general_alerts(minutes: float, *alerts: tuple[str, str, str]) -> dict[str, object]:
    """Returns promtool's test that of GENERAL, exactly these names, kinds and severities fire."""
    names = ("alertname", "kind", "severity")
    labels = (tuple((k, v) for k, v in zip(names, each, strict=True) if v) for each in alerts)
    firing = f'ALERTS{{alertstate="firing", alertname=~"{GENERAL}"}}'
    return {
        "expr": f"group by ({', '.join(names)}) ({firing})",
        "eval_time": f"{round(minutes * 60)}s",
        "exp_samples": [{"labels": _selector("", each), "value": 1} for each in labels],
    }


def expectations(firing: Mapping[float, Iterable[str]]) -> list[dict[str, object]]:
    """Returns promtool's tests that exactly these alerts fire after so many minutes."""
    return [
        {
            "expr": FIRING,
            "eval_time": f"{round(minutes * 60)}s",
            "exp_samples": [
                {"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in sorted(alerts)
            ],
        }
        for minutes, alerts in firing.items()
    ]


def evaluate(series: list[dict[str, str]], expected: list[dict[str, object]]) -> None:
    """Evaluates the alert rules on the series, and compares what queries return by then."""
    test = {"interval": f"{INTERVAL_S}s", "input_series": series, "promql_expr_test": expected}
    interval = f"{INTERVAL_S}s"
    content = {"rule_files": [str(RULES)], "evaluation_interval": interval, "tests": [test]}
    with TemporaryDirectory() as directory:
        path = Path(directory) / "test.yaml"
        path.write_text(json.dumps(content))  # JSON is YAML, too
        promtool("test", "rules", str(path))


def promtool(*arguments: str, text: str = "") -> None:
    """Fails with what promtool says."""
    done = subprocess.run(
        [require_program("promtool", "prometheus"), *arguments],
        input=text,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        timeout=LIMIT_S,
        check=False,
    )
    if done.returncode != 0:
        pytest.fail(done.stdout, pytrace=False)


def _selector(name: str, labels: Labels) -> str:
    return f"{name}{{{','.join(f'{key}={json.dumps(value)}' for key, value in labels)}}}"


def _notation(values: list[float | None], scrapes: int) -> Iterator[str]:
    """Yields the values as promtool reads them. A series ends when a scrape lacks it."""
    before = None
    for value in (*values, *[None] * (scrapes - len(values))):
        if value is None:
            yield "_" if before is None else "stale"
        else:
            yield f"{value:.6f}"
        before = value
