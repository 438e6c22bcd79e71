"""Finds the sockets that activate a user's units."""

from collections.abc import Sequence

from vastskyd.services.units.systemd import Systemd


async def of_units(units: Sequence[str], systemd: Systemd) -> tuple[str, ...]:
    """Returns the socket units that must stop together with these units. Otherwise a client's
    connection would cancel the stop, or start the unit again without its volume."""
    shown = await systemd.show(units, "TriggeredBy")
    triggers = (each for values in shown.values() for each in values.get("TriggeredBy", "").split())
    return tuple(each for each in triggers if each.endswith(".socket"))
