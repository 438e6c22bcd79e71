"""Tests the queue between restic and the destination of a restore."""

import threading

import pytest

from vastskyd.backups.write_behind import QUEUED_WRITES_MAX, write_behind


def test_caller_runs_ahead_of_the_writes_by_a_bounded_number():
    written, released = [], threading.Event()

    def write(offset, content):
        assert released.wait(60)
        written.append(offset)

    with write_behind(write) as enqueue:
        for offset in range(4 * QUEUED_WRITES_MAX):
            enqueue(offset, b"x")
            assert offset - len(written) < QUEUED_WRITES_MAX
            if offset == QUEUED_WRITES_MAX - 1:
                released.set()
    assert written == list(range(4 * QUEUED_WRITES_MAX))


@pytest.mark.parametrize("failing", [0, 99])
def test_failed_write_is_raised(failing):
    def write(offset, content):
        if offset == failing:
            raise OSError("no space")

    with pytest.raises(OSError, match="no space"), write_behind(write) as enqueue:  # noqa: PT012
        for offset in range(100):
            enqueue(offset, b"x")
