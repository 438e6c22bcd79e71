"""Checks the equivalent command that a dialog shows."""

from tests.cli.command_fixtures import refusal
from tests.cockpit.browser import Browser


def assert_command(page: Browser, arguments: str) -> None:
    """Waits until the dialog shows exactly this command, which vastskyctl must accept."""
    page.texts("dialog .command code", [f"vastskyctl {arguments}"])
    assert refusal(f"vastskyctl {arguments}", mentioned=False) == ""
