"""Chooses the event loop."""

import pytest

from tests.idle_time_loop import IdleTimeLoop, LoopFactories
from vastskyd.simulator.loop import SimLoop


def pytest_asyncio_loop_factories(item: pytest.Item) -> LoopFactories:
    if item.path.name == "test_links.py":
        return {"simulated": SimLoop}
    return {"idle-time": IdleTimeLoop}
