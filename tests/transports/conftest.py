"""Leaves out tests that need a real systemd. tests/contract/test_on_real_kernel.py runs them in a
guest."""

import asyncio

import pytest

from tests.contract.exports_world import IN_LAB
from tests.idle_time_loop import IdleTimeLoop, LoopFactories

collect_ignore = [] if IN_LAB else ["test_systemd_lab.py"]


def pytest_asyncio_loop_factories(item: pytest.Item) -> LoopFactories:
    if item.path.name == "test_qmp.py":
        return {"idle-time": IdleTimeLoop}
    return {"real": asyncio.new_event_loop}
