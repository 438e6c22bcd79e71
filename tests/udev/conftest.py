"""Confines disk scans to the test's own loop devices."""

import pytest

from tests.kernel.loops import ATTACHED
from vastskyd.udev.discovery import LinuxDisks


@pytest.fixture(autouse=True)
def only_own_disks(monkeypatch):
    """A full scan would read the machine's disks, and those of tests in other processes."""
    inspect = LinuxDisks._inspect

    async def inspect_own(self, name, reread):
        return await inspect(self, name, reread) if name in ATTACHED else None

    monkeypatch.setattr(LinuxDisks, "_inspect", inspect_own)
