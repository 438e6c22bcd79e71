"""Remembers the states of units, so that a poll of an idle service starts no process.

For journald, systemd keeps a link to each running unit's invocation ID. It removes the link when
the unit ends, and each start gets a new ID. Where that does not prove a unit unchanged, systemd
must confirm its state. systemctl runs only if it does not.
"""

import asyncio
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from vastskyd.services.units.systemd import Systemd, UnitState
from vastskyd.services.units.unit_settings import UnitSettings

INVOCATIONS = Path("/run/systemd/units")
# Only systemd knows that a unit is being stopped while its main process still runs. A user's unit
# can stay so for long, as after its watchdog has fired, and is therefore confirmed in every poll.
REFRESH_S = 60.0
_OWN_PREFIX = "vastsky-"


class _Known(NamedTuple):
    state: UnitState
    invocation: str
    expiry_s: float


class _Settings(NamedTuple):
    settings: dict[str, UnitSettings]
    expiry_s: float


class PolledUnits:
    def __init__(self, systemd: Systemd, invocations: Path, proc: Path) -> None:
        self._systemd = systemd
        self._invocations = invocations
        self._proc = proc
        self._known: dict[str, _Known] = {}
        self._settings: dict[tuple[str, ...], _Settings] = {}

    async def states(self, units: Sequence[str]) -> dict[str, UnitState]:
        """Runs systemctl for all of the units if any of them may have changed."""
        now_s = asyncio.get_running_loop().time()
        # Before the query, so that a restart during it shows in the next poll.
        invocations = {unit: self._invocation(unit) for unit in units}
        states = {unit: self._known[unit].state for unit in units if unit in self._known}
        asked = [unit for unit in units if not self._is_unchanged(unit, invocations[unit], now_s)]
        if asked and not await self._are_confirmed(asked, states):
            states, asked = await self._systemd.states(units), list(units)
            kept_s = now_s - REFRESH_S  # an expired state can still be confirmed
            self._known = {u: each for u, each in self._known.items() if kept_s < each.expiry_s}
        for unit in asked:
            self._known[unit] = _Known(states[unit], invocations[unit], now_s + REFRESH_S)
        return states

    async def _are_confirmed(self, units: Sequence[str], states: Mapping[str, UnitState]) -> bool:
        if not all(unit in states for unit in units):
            return False
        return await self._systemd.peek(units) == {unit: states[unit] for unit in units}

    async def settings(self, units: Sequence[str]) -> dict[str, UnitSettings]:
        """Like `Systemd.settings`, for properties that change only with the units' files."""
        now_s, key = asyncio.get_running_loop().time(), tuple(units)
        if (found := self._settings.get(key)) is None or now_s >= found.expiry_s:
            found = _Settings(await self._systemd.settings(units), now_s + REFRESH_S)
            self._settings = {k: e for k, e in self._settings.items() if now_s < e.expiry_s}
            self._settings[key] = found
        return found.settings

    def forget(self, units: Sequence[str]) -> None:
        """Needed when the units' counters of restarts are reset, or their settings change."""
        for unit in units:
            self._known.pop(unit, None)
        self._settings = {k: e for k, e in self._settings.items() if set(k).isdisjoint(units)}

    def _invocation(self, unit: str) -> str:
        try:
            return os.readlink(f"{self._invocations}/invocation:{unit}")
        except OSError:
            return ""

    def _is_unchanged(self, unit: str, invocation: str, now_s: float) -> bool:
        known = self._known.get(unit) if unit.startswith(_OWN_PREFIX) else None
        if known is None or now_s >= known.expiry_s or not known.state.running:
            return False
        if not invocation or invocation != known.invocation:
            return False
        pid = known.state.pid
        return (self._proc / str(pid)).exists() if pid else known.state.exited
