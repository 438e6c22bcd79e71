"""Collects failed block requests from the tracepoint block:block_rq_error.

Unlike the kernel's log, the tracepoint has no rate limit. Its buffer is drained as it fills, and
each device has its own share of memory here, so that one disk's errors do not displace another's.
"""

import asyncio
import itertools
import logging
import os
import re
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from vastskyd.kernel import sysfs
from vastskyd.kernel.call_client import Calls
from vastskyd.model.errors import DeviceError

log = logging.getLogger(__name__)

INSTANCE = Path("/sys/kernel/tracing/instances/vastsky")
_NBD_MAJOR, _MINOR_BITS = 43, 20
_SETTINGS = {
    "buffer_size_kb": "128",  # for each CPU: about 2,500 events
    "buffer_percent": "0",  # the first event wakes the reader
    "options/context-info": "0",
    # A head's connections fail in bulk, and hold no extents.
    "events/block/block_rq_error/filter": (
        f"dev < {_NBD_MAJOR << _MINOR_BITS} || dev >= {(_NBD_MAJOR + 1) << _MINOR_BITS}"
    ),
    "events/block/block_rq_error/enable": "1",
}
# block_rq_completion in include/trace/events/block.h
_EVENT = re.compile(rb"block_rq_error: (\d+),(\d+) ([A-Z]+) \(\) (\d+) \+ (\d+) ")
# The kernel returns a page of whole lines at a time. The pause limits the CPU time of a flood.
_READ_BYTES, _READS_MAX, _PAUSE_S = 64 * 1024, 64, 0.05
# A search alone can fail in 1,024 places.
REQUESTS_MAX, DEVICES_MAX = 2048, 64
_SET_UP_TIMEOUT_S = 30.0


class FailedRequest(NamedTuple):
    """A flush has sector 0."""

    device: str
    sector: int
    is_read: bool


class ErrorTrace:
    """Has a tracefs instance of its own while it runs."""

    def __init__(self, calls: Calls, instance: Path = INSTANCE) -> None:
        self._calls = calls
        self._instance = instance
        self._pipe: int | None = None
        self._serials = itertools.count()
        self._devices: dict[str, dict[FailedRequest, int]] = {}

    async def run(self) -> None:
        """Traces until it is cancelled. Returns if the kernel does not allow that."""
        try:
            set_up = partial(_set_up, self._instance)
            await self._calls.call(set_up, _SET_UP_TIMEOUT_S, f"set up {self._instance}")
            self._pipe = os.open(self._instance / "trace_pipe", os.O_RDONLY | os.O_NONBLOCK)
            await self._follow(self._pipe)
        except (DeviceError, OSError) as error:
            log.warning(
                "cannot trace disk errors (%s), so a burst of them can hide a bad sector;"
                " start sys-kernel-tracing.mount and restart vastskyd, unless the kernel is in"
                " confidentiality lockdown",
                error,
            )
        finally:
            if self._pipe is not None:
                os.close(self._pipe)
            self._pipe, self._devices = None, {}
            with suppress(OSError):
                self._instance.rmdir()

    def recent(self) -> list[FailedRequest]:
        """Returns the failed requests, the newest first. Their devices are named MAJOR:MINOR."""
        if self._pipe is not None:
            with suppress(OSError):  # `run` reports it
                self._drain(self._pipe)
        serials = {each: n for of in self._devices.values() for each, n in of.items()}
        return sorted(serials, key=serials.__getitem__, reverse=True)

    async def _follow(self, pipe: int) -> None:
        loop, readable = asyncio.get_running_loop(), asyncio.Event()
        while True:
            readable.clear()
            loop.add_reader(pipe, readable.set)
            try:
                await readable.wait()
            finally:
                loop.remove_reader(pipe)
            self._drain(pipe)
            await asyncio.sleep(_PAUSE_S)

    def _drain(self, pipe: int) -> None:
        with suppress(BlockingIOError):
            for _ in range(_READS_MAX):
                for major, minor, flags, sector, count in _EVENT.findall(
                    os.read(pipe, _READ_BYTES)
                ):
                    device, first = f"{int(major)}:{int(minor)}", int(sector) if int(count) else 0
                    self._note(FailedRequest(device, first, flags.startswith(b"R")))

    def _note(self, request: FailedRequest) -> None:
        """Moves the request and its device to the ends of their dictionaries."""
        requests = self._devices[request.device] = self._devices.pop(request.device, {})
        requests.pop(request, None)
        requests[request] = next(self._serials)
        if len(requests) > REQUESTS_MAX:
            del requests[next(iter(requests))]
        if len(self._devices) > DEVICES_MAX:
            del self._devices[next(iter(self._devices))]


def _set_up(instance: Path) -> None:
    instance.mkdir(exist_ok=True)
    for name, value in _SETTINGS.items():
        sysfs.write_attribute(instance / name, value)
