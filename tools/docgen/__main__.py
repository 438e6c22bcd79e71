"""Regenerates the generated documents in the source tree: `python -m tools.docgen`."""

from pathlib import Path

from tools.docgen.cli_manual import MANUAL_PAGE, with_commands
from tools.docgen.dbus_manual import manual_page
from tools.docgen.dbus_xml import documented_xml
from tools.docgen.json_types import JSON_PAGE, with_types
from tools.docgen.metrics import METRICS_PAGE, with_tables
from tools.docgen.problems import DAEMON_PAGE, TROUBLESHOOTING_PAGE, with_index, with_problems

ROOT = Path(__file__).resolve().parents[2]


def documents() -> dict[Path, str]:
    """Returns the text of each generated document by its path."""
    return {
        ROOT / "docs/man/org.vastsky.Vastsky1.5.md": manual_page(),
        ROOT / "packaging/org.vastsky.Vastsky1.xml": documented_xml(),
        MANUAL_PAGE: with_commands(MANUAL_PAGE.read_text()),
        JSON_PAGE: with_types(JSON_PAGE.read_text()),
        METRICS_PAGE: with_tables(METRICS_PAGE.read_text()),
        DAEMON_PAGE: with_problems(DAEMON_PAGE.read_text()),
        TROUBLESHOOTING_PAGE: with_index(TROUBLESHOOTING_PAGE.read_text()),
    }


if __name__ == "__main__":
    for path, text in documents().items():
        path.write_text(text)
