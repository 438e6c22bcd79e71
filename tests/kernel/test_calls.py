"""Checks that kernel calls run in the worker process with a time limit."""

import asyncio
import contextlib
import fcntl
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from functools import partial
from pathlib import Path

import pytest
import pytest_asyncio

from tests.waiting import HANG_LIMIT_S, block_until, has_exited, until
from vastskyd.kernel import call_client, call_worker, direct_io, sysfs
from vastskyd.kernel.call_client import STUCK_MAX, CallClient
from vastskyd.model.errors import BusyError, DeviceError, LateError, NotFoundError

LIMIT_S = HANG_LIMIT_S


@pytest_asyncio.fixture
async def calls() -> AsyncIterator[CallClient]:
    async with CallClient(call_worker.start()) as made:
        yield made


@pytest.fixture
def gate(tmp_path: Path) -> Path:
    """A pipe. A call that opens it for reading sleeps until `open_gate` opens it for writing."""
    path = tmp_path / "gate"
    os.mkfifo(path)
    return path


def passes(gate: Path, word: str = "") -> str:
    with gate.open() as file:
        return file.read() or word


def open_gate(gate: Path) -> None:
    """Wakes all calls that sleep at the gate."""
    os.close(os.open(gate, os.O_WRONLY | os.O_NONBLOCK))


def refuse() -> None:
    raise BusyError("it is in use", hint="wait")


def fail() -> None:
    raise ZeroDivisionError("of the program's own")


class OddError(Exception):
    def __init__(self, one: str, other: str) -> None:
        super().__init__(f"{one} {other}")


def fail_oddly() -> None:
    raise OddError("this", "that")


def answer_with_what_cannot_travel() -> Callable[[], int]:
    return lambda: 1


async def test_answers_and_errors_pass_through(calls: CallClient) -> None:
    assert await calls.call(partial(divmod, 7, 2), LIMIT_S, "divide") == (3, 1)
    with pytest.raises(BusyError, match="in use") as refused:
        await calls.call(refuse, LIMIT_S, "ask")
    assert refused.value.hint == "wait"
    with pytest.raises(NotFoundError):
        await calls.call(partial(direct_io.read, "/dev/nonexistent", 0, 4096), LIMIT_S, "read")
    with pytest.raises(DeviceError, match="list: No such file"):
        await calls.call(partial(os.listdir, "/nonexistent"), LIMIT_S, "list")


async def test_internal_error_includes_its_location(calls: CallClient) -> None:
    with pytest.raises(ZeroDivisionError) as failed:
        await calls.call(fail, LIMIT_S, "fail")
    assert "in fail" in "".join(failed.value.__notes__)
    with pytest.raises(DeviceError, match="OddError: this that"):
        await calls.call(fail_oddly, LIMIT_S, "fail")
    with pytest.raises(Exception, match="pickle"):
        await calls.call(answer_with_what_cannot_travel, LIMIT_S, "fail")
    assert await calls.call(partial(abs, -1), LIMIT_S, "count") == 1


async def test_large_frames_pass_and_too_large_ones_are_refused(calls: CallClient) -> None:
    megabyte = bytes(range(256)) * 4096
    assert await calls.call(partial(bytes.upper, megabyte), LIMIT_S, "copy") == megabyte.upper()
    with pytest.raises(DeviceError, match="too long"):
        await calls.call(partial(len, bytes(call_worker.FRAME_MAX_BYTES)), LIMIT_S, "count")
    with pytest.raises(DeviceError, match="too long"):
        await calls.call(partial(bytes, call_worker.FRAME_MAX_BYTES), LIMIT_S, "make")


async def test_timed_out_call_blocks_its_lane_until_it_returns(
    calls: CallClient, gate: Path
) -> None:
    with pytest.raises(LateError, match=r"suspend x: the kernel did not answer within 0\.1 s"):
        await calls.call(partial(passes, gate), 0.1, "suspend x", exclusive_key="x")
    with pytest.raises(LateError, match="an earlier call has not returned: suspend x"):
        await calls.call(partial(abs, 1), LIMIT_S, "resume x", exclusive_key="x")
    assert await calls.call(partial(abs, 1), LIMIT_S, "resume y", exclusive_key="y") == 1
    await until(lambda: is_opened(gate))
    await until(lambda: not calls.at_work("x"))
    assert await calls.call(partial(abs, 2), LIMIT_S, "resume x", exclusive_key="x") == 2


async def test_timed_out_calls_hold_up_only_their_own_repetition(
    calls: CallClient, gate: Path
) -> None:
    sleep = partial(calls.call, partial(passes, gate), 0.01)
    late = [sleep(f"status of pool {n}", exclusive_key=str(n)) for n in range(100)]
    late += [sleep(f"holders of volume {n}") for n in range(100)]
    late += [sleep("list") for _ in range(STUCK_MAX)]
    assert set(map(type, await asyncio.gather(*late, return_exceptions=True))) == {LateError}
    with pytest.raises(LateError, match="earlier attempts have not returned"):
        await calls.call(partial(abs, 1), LIMIT_S, "list")
    assert await calls.call(partial(abs, 1), LIMIT_S, "release a leg") == 1


async def test_the_number_of_sleeping_calls_is_bounded(
    calls: CallClient, gate: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(call_client, "RUNNING_MAX", 100)
    sleeping = [
        asyncio.create_task(calls.call(partial(passes, gate, "well"), LIMIT_S, "wait"))
        for _ in range(100)
    ]
    await asyncio.sleep(0)
    with pytest.raises(DeviceError, match="have not returned"):
        await calls.call(partial(abs, 1), LIMIT_S, "one more")

    async def let_through() -> None:
        while not all(task.done() for task in sleeping):
            with contextlib.suppress(OSError):  # no call sleeps there yet
                open_gate(gate)
            await asyncio.sleep(0.01)

    async with asyncio.timeout(30):
        await let_through()
    assert {task.result() for task in sleeping} == {"well"}


async def test_call_counts_as_running_until_it_returns(calls: CallClient, gate: Path) -> None:
    waiting = asyncio.create_task(
        calls.call(partial(passes, gate), LIMIT_S, "wait", exclusive_key="x")
    )
    await until(lambda: calls.at_work("x"))
    waiting.cancel()
    await asyncio.wait([waiting])
    assert calls.at_work("x")
    await until(lambda: is_opened(gate))
    await until(lambda: not calls.at_work("x"))
    assert not calls.at_work("y")


def is_opened(gate: Path) -> bool:
    try:
        open_gate(gate)
    except OSError:
        return False
    return True


async def test_the_end_of_the_process_fails_all_calls(calls: CallClient, gate: Path) -> None:
    pid = await calls.call(os.getpid, LIMIT_S, "ask")
    assert sysfs.attribute(Path(f"/proc/{pid}/comm")) == "vastskyd-kernel"
    sleeping = asyncio.create_task(calls.call(partial(passes, gate), LIMIT_S, "wait"))
    await asyncio.sleep(0)
    os.kill(pid, signal.SIGTERM)  # ignored: the worker ends with its parent
    assert await calls.call(os.getpid, LIMIT_S, "ask") == pid
    os.kill(pid, signal.SIGKILL)
    async with asyncio.timeout(LIMIT_S):
        with pytest.raises(DeviceError, match="process for kernel calls has exited"):
            await calls.ended()
    for task in (sleeping, asyncio.create_task(calls.call(os.getpid, LIMIT_S, "ask"))):
        with pytest.raises(DeviceError, match="has exited"):
            await task


MAKER = """
import asyncio, fcntl, functools, os, sys
from vastskyd.kernel import call_client, call_worker
process = call_worker.start()
held = open(sys.argv[1], "w")
fcntl.flock(held, fcntl.LOCK_EX)
async def main():
    async with call_client.CallClient(process) as made:
        print(await made.call(os.getpid, 60, "ask"), flush=True)
        await made.call(functools.partial(open, sys.argv[2]), 600, "sleep")
asyncio.run(main())
"""


def test_helper_dies_with_its_parent_which_does_not_wait(tmp_path: Path, gate: Path) -> None:
    """Killed while a call sleeps, and while it does not run itself: what the maker held is free at
    once, and no call begins any more."""
    lock = tmp_path / "lock"
    with subprocess.Popen(
        [sys.executable, "-c", MAKER, str(lock), str(gate)], stdout=subprocess.PIPE, text=True
    ) as maker:
        assert maker.stdout is not None
        pid = int(maker.stdout.readline())
        os.kill(pid, signal.SIGSTOP)
        maker.kill()
        maker.wait(LIMIT_S)
    with lock.open() as file:
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    block_until(lambda: has_exited(pid))
