"""Chooses the world in which the kernel's contract suites run.

On a host it is the simulation. In a guest of the lab, where VASTSKY_CONTRACT_WORLD=lab, it is the
real kernel.
"""

import asyncio
import importlib
import os
from collections.abc import AsyncIterator, Callable

import pytest
import pytest_asyncio

from tests.contract.world import World
from tests.rewriting import fixture_modules
from vastskyd.kernel.memory import return_large_buffers

_IN_GUEST = os.environ.get("VASTSKY_CONTRACT_WORLD") == "lab"
if _IN_GUEST:  # a guest has no tests/conftest.py
    pytest.register_assert_rewrite(*fixture_modules())
    return_large_buffers()  # or the contents of whole legs use up the guest's memory

# By name: a guest has no tests.sim.
_WORLD = "tests.contract.lab_world" if _IN_GUEST else "tests.sim.contract_world"
_SUITES = (
    "test_adapters.py",
    "test_dm.py",
    "test_links.py",
    "test_mirror.py",
    "test_copying.py",
    "test_thin_pools.py",
    "test_crypt.py",
    "test_md.py",
    "test_md_assembly.py",
    "test_md_recent_writes.py",
    "test_md_resize.py",
    "test_md_parity.py",
    "test_nbd.py",
    "test_needs.py",
    "test_disks.py",
    "test_flushes.py",
    "test_smart.py",
)
_SIMULATED = () if _IN_GUEST else _SUITES

# What has no world here is not collected; test_on_real_kernel.py runs all of it in a guest.
_REAL_ONLY = [
    "test_adapter_devices.py",
    "test_alignment.py",
    "test_alignment_filters.py",
    "test_discards.py",
    "test_dm_taken.py",
    "test_frozen_volumes.py",
    "test_gates.py",
    "test_kernel_targets.py",
    "test_late_writes.py",
    "test_md_bad_blocks.py",
    "test_md_held_io.py",
    "test_md_plain_start.py",
    "test_md_portable.py",
    "test_md_slots.py",
    "test_md_windows.py",
    "test_pool_reserve.py",
    "test_served_volumes.py",
    "test_slow_disk.py",
    "test_udev.py",
    "test_wrecks.py",
    "test_write_cache.py",
]
collect_ignore = [] if _IN_GUEST else _REAL_ONLY

LoopFactory = Callable[[], asyncio.AbstractEventLoop]


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """pytest collects an ignored file if the command line names it. Its tests would then use the
    simulation's devices and addresses on the real host."""
    if item.path.name in collect_ignore:
        pytest.skip("runs only in a guest: set VASTSKY_CONTRACT_ONLY for test_on_real_kernel.py")


def pytest_asyncio_loop_factories(item: pytest.Item) -> dict[str, LoopFactory]:
    """Simulates time together with the kernel, so that waiting for something that must not happen
    takes no time."""
    if item.path.name in _SIMULATED:
        simulated: LoopFactory = importlib.import_module("vastskyd.simulator.loop").SimLoop
        return {"simulated": simulated}
    return {"real": asyncio.new_event_loop}


@pytest_asyncio.fixture(params=["lab" if _IN_GUEST else "fake"])
async def world() -> AsyncIterator[World]:
    async with importlib.import_module(_WORLD).make_world() as made:
        yield made
