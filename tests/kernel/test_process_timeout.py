"""A time limit is extended for a process that is runnable, and only for such a one."""

import asyncio
import subprocess

import pytest

from tests.waiting import process_state, until
from vastskyd.kernel.process_timeout import EXTENSIONS_MAX, _is_runnable, process_timeout


@pytest.mark.parametrize(
    ("script", "checks"), [("while :; do :; done", EXTENSIONS_MAX), ("read line", 1)]
)
async def test_only_a_runnable_process_gets_more_time(script, checks, monkeypatch):
    asked = []
    monkeypatch.setattr(
        "vastskyd.kernel.process_timeout._is_runnable",
        lambda pid: asked.append(pid) or _is_runnable(pid),
    )
    with subprocess.Popen(["sh", "-c", script], stdin=subprocess.PIPE) as process:  # noqa: ASYNC220
        try:
            await until(lambda: process_state(process.pid) == ("R" if checks > 1 else "S"))
            with pytest.raises(TimeoutError):
                async with process_timeout(0.01, lambda: process.pid):
                    await asyncio.Event().wait()
        finally:
            process.kill()
    assert len(asked) == checks
