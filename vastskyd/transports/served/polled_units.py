"""Remembers the states of our running units, so that a poll of an idle share starts no process.

For journald, systemd keeps a link to each running unit's invocation ID. It removes the link when
the unit ends, and each start gets a new ID. Without that link, systemd is asked every time.
"""

import asyncio
import os
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from vastskyd.transports.served.systemd import Systemd, UnitState

INVOCATIONS = Path("/run/systemd/units")
# Only systemd knows that a unit is being stopped while its main process still runs. A user's unit
# can stay so for long, as after its watchdog has fired, and is therefore never remembered.
REFRESH_S = 60.0
_OWN_PREFIX = "vastsky-"


class _Known(NamedTuple):
    state: UnitState
    invocation: str
    expiry_s: float


class PolledUnits:
    def __init__(self, systemd: Systemd, invocations: Path, proc: Path) -> None:
        self._systemd = systemd
        self._invocations = invocations
        self._proc = proc
        self._known: dict[str, _Known] = {}

    async def states(self, units: Sequence[str]) -> dict[str, UnitState]:
        """Asks systemd about all of the units if any of them may have changed."""
        now_s = asyncio.get_running_loop().time()
        # Before the query, so that a restart during it shows in the next poll.
        invocations = {unit: self._invocation(unit) for unit in units}
        if all(self._is_unchanged(unit, invocations[unit], now_s) for unit in units):
            return {unit: self._known[unit].state for unit in units}
        states = await self._systemd.states(units)
        self._known = {unit: each for unit, each in self._known.items() if now_s < each.expiry_s}
        for unit, state in states.items():
            if unit.startswith(_OWN_PREFIX):
                self._known[unit] = _Known(state, invocations[unit], now_s + REFRESH_S)
        return states

    def forget(self, units: Sequence[str]) -> None:
        """Needed when the units' counters of restarts are reset."""
        for unit in units:
            self._known.pop(unit, None)

    def _invocation(self, unit: str) -> str:
        try:
            return os.readlink(f"{self._invocations}/invocation:{unit}")
        except OSError:
            return ""

    def _is_unchanged(self, unit: str, invocation: str, now_s: float) -> bool:
        known = self._known.get(unit)
        if known is None or now_s >= known.expiry_s or not known.state.running:
            return False
        if not invocation or invocation != known.invocation:
            return False
        pid = known.state.pid
        return (self._proc / str(pid)).exists() if pid else known.state.exited
