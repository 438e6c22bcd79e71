"""Checks that a failed source of kernel events is reported once, and used again later."""

import asyncio
import errno
import os
import socket
from collections.abc import Callable, Iterator
from functools import partial
from typing import cast

import pytest

from tests.waiting import HANG_LIMIT_S
from vastskyd.model.errors import DeviceError
from vastskyd.node.kernel_events import KernelEvents
from vastskyd.transports.nbd.initiator import LinuxNbd


class Told:
    """Events of the NBD driver. While `broken`, they cannot be read."""

    def __init__(self) -> None:
        self.ours, self.theirs = socket.socketpair()
        self.broken = False
        self.heard = 0

    def event_fd(self) -> int:
        return self.ours.fileno()

    def has_heard(self, before: int) -> bool:
        return self.heard > before

    def take_events(self) -> None:
        self.heard += 1
        if self.broken:
            raise DeviceError("the NBD driver's multicast failed")
        self.ours.recv(1)


@pytest.fixture
def told() -> Iterator[Told]:
    made = Told()
    yield made
    made.ours.close()
    made.theirs.close()


async def news_until(events: KernelEvents, done: Callable[[], bool]) -> None:
    """Waits for the condition. Events of this host's own devices may arrive in between."""
    async with asyncio.timeout(HANG_LIMIT_S):
        while not done():
            await events.wait(1)


async def test_control_node_without_a_driver_is_ignored(
    told: Told, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse() -> int:
        raise OSError(errno.ENODEV, "No such device")

    monkeypatch.setattr("vastskyd.kernel.devicemapper.ioctl.open_events", refuse)
    events = KernelEvents(cast(LinuxNbd, told))
    try:
        told.theirs.send(b"x")
        await news_until(events, partial(told.has_heard, 0))
    finally:
        events.close()
    assert told.heard


async def test_failing_event_source_is_logged_once_and_reopened(
    told: Told, monkeypatch: pytest.MonkeyPatch
) -> None:
    if os.geteuid() != 0:  # only root may open the control node
        monkeypatch.setattr("vastskyd.kernel.devicemapper.ioctl.CONTROL", "/nonexistent")
    events = KernelEvents(cast(LinuxNbd, told))
    descriptors = len(os.listdir("/proc/self/fd"))
    try:
        for _ in range(5):
            told.broken = True
            told.theirs.send(b"x")
            with pytest.raises(DeviceError, match="multicast failed"):
                await news_until(events, lambda: False)
            heard = told.heard
            for _ in range(100):
                await asyncio.sleep(0)
            assert told.heard == heard  # the loop does not spin
            told.broken = False
            await news_until(events, partial(told.has_heard, heard))
    finally:
        events.close()
    assert len(os.listdir("/proc/self/fd")) <= descriptors
