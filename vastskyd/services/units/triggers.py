"""Finds the sockets that activate a user's services, and the services that its timers and path
units activate."""

from collections.abc import Sequence

from vastskyd.model.cluster.serving import is_trigger
from vastskyd.services.units.systemd import Systemd


async def stopped_with(units: Sequence[str], systemd: Systemd) -> tuple[str, ...]:
    """Returns the units that must stop together with these. A client's connection to a socket would
    cancel the stop, or start the unit again without its volume. A timer's job would outlive it."""
    shown = await systemd.show(units, "TriggeredBy,Triggers")
    causes = (each for values in shown.values() for each in values.get("TriggeredBy", "").split())
    jobs = (each for values in shown.values() for each in values.get("Triggers", "").split())
    return *(each for each in causes if each.endswith(".socket")), *jobs


async def kill_jobs(units: Sequence[str], systemd: Systemd) -> None:
    """Kills the services of the timers and path units among these, unless they are listed too."""
    if triggers := list(filter(is_trigger, units)):
        jobs = await stopped_with(triggers, systemd)
        await systemd.kill([each for each in jobs if each not in units])
