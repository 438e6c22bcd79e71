"""Detects a service whose units are active although none of its programs runs, and a
scheduled job that can no longer run.

A unit without a process is not enough: it may have started a container or a guest through a daemon.
"""

import re
from collections.abc import Mapping
from pathlib import Path

from vastskyd.model.cluster.serving import is_trigger
from vastskyd.ports.volume_target import ServedVolume
from vastskyd.services import plan
from vastskyd.services.tcp_table import has_listener
from vastskyd.services.units.polled_units import PolledUnits
from vastskyd.services.units.systemd import Systemd, UnitState

_MEMBER = re.compile(r"(?!vastsky-|systemd-).+\.(service|socket|timer|path)")


async def problem(
    volume: ServedVolume,
    states: Mapping[str, UnitState],
    systemd: Systemd | PolledUnits,
    proc: Path,
) -> str:
    units = volume.serving.managed_units
    if not units or not all(states[each].exited for each in units):
        return ""
    pids = [states[each].pid for each in plan.in_namespace(volume)]
    if any(has_listener(f"{proc}/{pid}") for pid in pids):
        return ""
    for name, settings in (await systemd.settings(units)).items():
        if not settings.runs_only_true():
            continue
        # With an address, a running member proves nothing: it is outside the namespace, or it may
        # be the host's own instance.
        related = [] if volume.serving.address else settings.related_units()
        members = list(filter(_MEMBER.fullmatch, related))
        if not any(each.running for each in (await systemd.states(members)).values()):
            return (
                f"{name} only groups other units, and runs no program; use --unit with the"
                " server's own unit, which is usually an instance of a template"
            )
    if pids:
        return (
            f"nothing answers at {volume.serving.ip}, because no process of {', '.join(units)}"
            " runs; if a daemon such as Docker runs the service, use --host-network"
        )
    return ""


async def silenced(
    volume: ServedVolume, states: Mapping[str, UnitState], systemd: Systemd | PolledUnits
) -> str:
    """A listed one-time task stays active, and systemd does not trigger an active unit."""
    tasks = [each for each in volume.serving.managed_units if states[each].exited]
    for name, settings in (await systemd.settings(tasks)).items():
        if trigger := next(filter(is_trigger, settings.triggered_by()), ""):
            return (
                f"{trigger} can no longer start {name}, which runs only once per mount; use --unit"
                f" with {trigger} instead of {name}"
            )
    return ""
