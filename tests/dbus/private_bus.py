"""Starts a dbus-daemon for tests."""

from contextlib import AbstractContextManager
from pathlib import Path

from tests.requirements import require_program
from vastskyd.simulator.live import bus


def private_bus(
    directory: Path, policy: Path | None = None, more: str = ""
) -> AbstractContextManager[str]:
    """Like the simulator's private_bus, but skips the test if dbus-daemon is missing."""
    require_program("dbus-daemon", "dbus-daemon")
    return bus.private_bus(directory, policy, more)
