"""docs/reference/metrics.md has the alerts and limits that the code has."""

import re

from tests.metrics.recording import RULES
from tools.docgen.metrics import METRICS_PAGE
from vastskyd.http.server import HEAD_MAX
from vastskyd.metrics.pages import ANSWER_TIMEOUT_S
from vastskyd.metrics.pages import RULES as SERVED
from vastskyd.model.metrics import SERIES_MAX

PAGE = METRICS_PAGE.read_text()


def test_each_alert_is_documented_without_templates() -> None:
    assert re.findall(r"^\| `(Vastsky\w+)` \| [A-Z][^{}|]+\|[^|]+\|$", PAGE, re.M) == re.findall(
        r"alert: (\w+)", RULES.read_text()
    )


def test_documented_limits_match_the_code() -> None:
    assert f"| {SERIES_MAX:,} volumes" in PAGE
    assert f"| {SERVED.connections_max} at a time" in PAGE
    arrives = f"{HEAD_MAX // 1024} KiB, within"
    assert f"| {arrives} {SERVED.request_timeout_s:.0f} s |" in PAGE
    assert f"| {ANSWER_TIMEOUT_S:.0f} s to collect" in PAGE
