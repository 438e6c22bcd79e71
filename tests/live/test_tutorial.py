"""The commands of the README and the tutorial print what those pages show, in the simulator."""

import re
from pathlib import Path

import pytest

from tests.requirements import require_program
from tools.docgen.tutorial import PAGES, with_output

# IDs, timestamps and durations.
VARIABLE = re.compile(r"\b[0-9a-f]{16,}\b|(\d{4}-\d\d-\d\d )?\d\d:\d\d(:\d\d)?|\b[\d.]+ s\b")


def stable_lines(page: str) -> list[str]:
    return [" ".join(VARIABLE.sub("*", line).split()) for line in page.splitlines()]


@pytest.mark.parametrize("path", PAGES, ids=lambda path: path.stem)
def test_page_shows_real_output(path: Path) -> None:
    require_program("dbus-daemon", "dbus-daemon")
    page = path.read_text()
    without_output = re.sub(
        r"^```console\n.*?^```",
        lambda block: re.sub(r"^(?!\$ |```).*\n", "", block[0], flags=re.M),
        page,
        flags=re.M | re.S,
    )
    assert without_output != page
    assert stable_lines(with_output(without_output)) == stable_lines(page), (
        "update the page with: python -m tools.docgen.tutorial"
    )
