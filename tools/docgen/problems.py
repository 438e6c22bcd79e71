"""Generates the problems in vastskyd(8) and the troubleshooting index from their table."""

import re
from pathlib import Path

from tools.docgen.markdown import escaped, item
from vastskyd.model.api.problems import ProblemKind, Row
from vastskyd.model.cluster.events import Severity

_DOCS = Path(__file__).resolve().parents[2] / "docs"
DAEMON_PAGE = _DOCS / "man/vastskyd.8.md"
TROUBLESHOOTING_PAGE = _DOCS / "guide/troubleshooting.md"
_SECTION = re.compile(r"(\n# PROBLEMS\n\n.+?\n\n).*?(\n\n# )", re.S)
_HEADER = "| Message | Kind | Severity | Remedy |\n|---|---|---|---|\n"


def with_problems(page: str) -> str:
    """Returns the manual page with the list after the first paragraph of PROBLEMS regenerated."""
    before, introduction, next_title, after = _SECTION.split(page)
    entries = "\n\n".join(_entry(kind.row) for kind in ProblemKind)
    return before + introduction + entries + next_title + after


def with_index(page: str) -> str:
    """Returns the troubleshooting guide with its table of messages regenerated."""
    before, after = re.split(re.escape(_HEADER) + r"(?:\|.*\n)*", page)
    return before + _HEADER + "".join(_line(kind.row) for kind in ProblemKind) + after


def _entry(row: Row) -> str:
    meaning = re.sub(r"\*(vastskyctl .+?)\*", r"**\1**", escaped(row.meaning))  # commands are bold
    return item(f"**{row.name}** ({row.severity})", meaning)


def _line(row: Row) -> str:
    phrases = ", ".join(f'"{each}"' for each in row.phrases)
    return f"| {phrases} | `{row.name}` | {row.severity} | {_remedy(row)} |\n"


def _remedy(row: Row) -> str:
    if row.remedy is None:
        return "none" if row.severity is Severity.INFO else "in the message"
    anchor = re.sub(r"[^\w -]", "", row.remedy.lower()).replace(" ", "-")
    return f"[{row.remedy}](#{anchor})"
