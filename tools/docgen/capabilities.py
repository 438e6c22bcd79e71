"""Generates the reference's table of features and releases from the capability table."""

import re
from pathlib import Path

from vastskyd.model.state.capabilities import Capability, Row

RELEASES_PAGE = Path(__file__).resolve().parents[2] / "docs/reference/releases.md"
_HEADER = "| Feature | Release | Hosts to upgrade first | Roles that need it once in use |\n"


def with_features(page: str) -> str:
    """Returns the page with its table of features regenerated."""
    rows = [each.row for each in Capability if each.row.release]
    table = _HEADER + "|---|---|---|---|\n" + "".join(map(_line, rows))
    before, after = re.split(re.escape(_HEADER) + r"(?:\|.*\n)*", page)
    return before + table + after


def _line(row: Row) -> str:
    label = row.label.removesuffix(",")
    return f"| {label} | {row.release} | {row.scope.value} | {', '.join(row.roles)} |\n"
