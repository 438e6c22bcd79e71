"""The object store prefers uvloop, and runs without it."""

import asyncio
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from vastskyd.model.protocol.object_units import LIBRARIES
from vastskyd.objects import event_loop


@pytest.mark.parametrize("library", ["uvloop", "asyncio"])
def test_uvloop_is_optional(library, monkeypatch):
    used = []

    async def main():
        used.append(type(asyncio.get_running_loop()).__module__.partition(".")[0])

    if library == "asyncio":
        monkeypatch.setitem(sys.modules, "uvloop", None)
    with ThreadPoolExecutor() as pool:  # keeps this thread's event loop
        pool.submit(event_loop.run, main()).result()
    assert used == [library]
    assert "uvloop" not in LIBRARIES
