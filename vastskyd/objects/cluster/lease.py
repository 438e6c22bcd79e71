"""Keeps a gateway from answering clients after its volume has moved to another head.

If vastskyd does not run on the former head, nothing stops the gateway there, and it keeps its
access keys. It can no longer write to its volume, though.
"""

import asyncio
import os
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Final

from vastskyd.objects.errors import UnavailableError
from vastskyd.objects.index.database import TRUST_S, Database, Session
from vastskyd.objects.threads import Threads

FILE_NAME: Final = "lease"
_RENEW_S: Final = 1.0


class Lease:
    """Is valid for TRUST_S from the start of a durable write. An idle gateway writes nothing."""

    def __init__(self, volume: Path, wait_s: float) -> None:
        self._path = volume / FILE_NAME
        self._wait_s = wait_s
        self._threads = Threads(1)
        self._renewal: asyncio.Future[str] | None = None
        self._written_s = -TRUST_S

    def _age_s(self) -> float:
        return time.clock_gettime(time.CLOCK_BOOTTIME) - self._written_s

    def _write(self) -> str:
        """Returns the reason for a failure."""
        started_s = time.clock_gettime(time.CLOCK_BOOTTIME)
        try:
            descriptor = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_DSYNC, 0o600)
            try:
                os.write(descriptor, b"\n")
            finally:
                os.close(descriptor)
        except OSError as error:
            return str(error.strerror)
        self._written_s = started_s
        return ""

    def _renew(self) -> asyncio.Future[str]:
        if self._renewal is None or self._renewal.done():
            self._renewal = self._threads.run(self._write)
        return self._renewal

    async def check(self) -> None:
        """Waits until the lease is valid, or raises UnavailableError."""
        if self._age_s() >= _RENEW_S:
            self._renew()
        deadline_s = time.monotonic() + self._wait_s
        while self._age_s() >= TRUST_S:
            done, _ = await asyncio.wait([self._renew()], timeout=deadline_s - time.monotonic())
            if problem := done.pop().result() if done else "timed out":
                raise UnavailableError(f"This gateway cannot write to its volume: {problem}.")


class LeasedIndex:
    """The index as clients use it. The set's other work continues on a read-only volume."""

    def __init__(self, index: Database, lease: Lease) -> None:
        self.store_id = index.store_id
        self._index = index
        self._lease = lease

    async def open(self, wait_s: float, *, create: bool) -> None:
        await self._index.open(wait_s, create=create)

    async def read[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        await self._lease.check()
        return await self._index.read(operation, *args)

    scan = read

    async def write[*Args, T](
        self, operation: Callable[[Session, *Args], Coroutine[Any, Any, T]], *args: *Args
    ) -> T:
        await self._lease.check()
        return await self._index.write(operation, *args)

    def has_space(self, reserve_bytes: int) -> bool:
        return self._index.has_space(reserve_bytes)

    async def close(self) -> None:
        await self._index.close()
