"""Injects faults into a simulated run, and gives daemons their access to the ports.

Every port method passes two fault points: "dm.remove" before it acts, and "dm.remove.done" after.
At each point the plan may crash the daemon, cut the host's power, delay the call, or fail it.
"""

import asyncio
import contextvars
import errno
from collections.abc import Coroutine
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Protocol

from vastskyd.model.errors import DeviceError, UnreachableError


class DaemonCrash(BaseException):
    """Raised in the tasks of a killed daemon as soon as they use a port."""


class OddError(TimeoutError):
    """An error that no port declares. It is also an OSError, and hosts must handle it."""


class FaultKind(StrEnum):
    CRASH = "crash"
    POWER_CUT = "power-cut"
    DELAY = "delay"
    FAIL = "fail"
    ODD = "odd"  # the call fails with an undeclared error


@dataclass(frozen=True)
class Fault:
    kind: FaultKind
    delay_s: float = 0.0


class FaultPlan(Protocol):
    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        """Returns the fault to inject, if any. Called each time a point is passed."""


class NoFaults:
    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        return None


class Powers(Protocol):
    """The actions that a fault can perform on the world."""

    plan: FaultPlan
    tracing: bool
    failures: list[str]

    def log(self, text: str) -> None: ...

    def kill_daemon(self, host: str) -> None: ...

    def power_cut(self, host: str) -> None: ...


class Door:
    """A daemon's access to its host's ports.

    It is `closed` when the daemon is killed; from then on none of its tasks can act, not even in
    `finally`.
    """

    def __init__(self, powers: Powers, host: str, context: contextvars.Context) -> None:
        self._powers = powers
        self._loop = asyncio.get_running_loop()
        self.host = host
        self.context = context
        self.closed = False

    def check(self) -> None:
        if self.closed:
            raise DaemonCrash(self.host)

    def exit(self) -> None:
        """Ends the daemon, which systemd then restarts."""
        self._powers.kill_daemon(self.host)
        raise DaemonCrash(self.host)

    def violated(self, invariant: str) -> None:
        """Makes the run fail, without disturbing the daemon."""
        self._powers.failures.append(f"{self.host}: {invariant}")

    def spawn(self, coro: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Starts a task that belongs to the daemon and ends with it."""
        return self.context.copy().run(self._loop.create_task, coro)

    def point_now(self, point: str) -> Fault | None:
        """Passes a fault point in a synchronous method. A delay is returned instead of awaited."""
        if self.closed:
            raise DaemonCrash(self.host)
        powers = self._powers
        if powers.tracing:
            powers.log(f"{self.host} {point}")
        fault = powers.plan.at(self.host, point, self._loop.time())
        if fault is None:
            return None
        self._powers.log(f"{self.host} {point}: {fault.kind}")
        match fault.kind:
            case FaultKind.CRASH:
                self._powers.kill_daemon(self.host)
                raise DaemonCrash(self.host)
            case FaultKind.POWER_CUT:
                self._powers.power_cut(self.host)
                raise DaemonCrash(self.host)
            case FaultKind.FAIL:
                # The port's contract: a failing peer raises UnreachableError.
                kind = UnreachableError if point.startswith("peers.") else DeviceError
                raise kind(f"{point}: failed by the simulation")
            case FaultKind.ODD:
                raise OddError(errno.ETIMEDOUT, f"{point}: as the simulation wants it")
        return fault

    async def point(self, point: str) -> None:
        fault = self.point_now(point)
        if fault is not None:
            await self.late(fault)

    async def late(self, fault: Fault) -> None:
        await asyncio.sleep(fault.delay_s)
        self.check()

    def step(self, name: str) -> "Step":
        return Step(self, name)


class Step:
    """Passes the point before a port method, and the one after it if the method did not raise."""

    __slots__ = ("_door", "_name")

    def __init__(self, door: Door, name: str) -> None:
        self._door = door
        self._name = name

    async def __aenter__(self) -> None:
        fault = self._door.point_now(self._name)
        if fault is not None:
            await self._door.late(fault)

    async def __aexit__(self, kind: type[BaseException] | None, *_: object) -> None:
        if kind is None:
            fault = self._door.point_now(f"{self._name}.done")
            if fault is not None:
                await self._door.late(fault)
