"""The tutorial's commands succeed on `vastskyd --simulate`, and print what the page shows."""

import re

from tests.requirements import require_program
from tools.docgen.tutorial import TUTORIAL, with_output

# IDs, timestamps and durations.
VARIABLE = re.compile(r"\b[0-9a-f]{16,}\b|(\d{4}-\d\d-\d\d )?\d\d:\d\d(:\d\d)?|\b[\d.]+ s\b")


def stable_lines(page: str) -> list[str]:
    return [" ".join(VARIABLE.sub("*", line).split()) for line in page.splitlines()]


def test_tutorial_shows_real_output() -> None:
    require_program("dbus-daemon", "dbus-daemon")
    page = TUTORIAL.read_text()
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


def test_readme_quotes_the_tutorial() -> None:
    readme = (TUTORIAL.parents[1] / "README.md").read_text()
    (excerpt,) = re.findall(r"^```console\n(.*?)^```", readme, re.M | re.S)
    assert set(stable_lines(excerpt)) <= set(stable_lines(TUTORIAL.read_text()))
