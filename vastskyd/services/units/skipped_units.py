"""Judges the units that systemd has skipped for a condition, which counts as a successful start."""

from collections.abc import Mapping, Sequence

from vastskyd.model.errors import DeviceError
from vastskyd.services.units.systemd import Systemd, UnitState


def _optional(units: Sequence[str], states: Mapping[str, UnitState]) -> list[str]:
    """A one-time task beside other units, such as the first setup, may have nothing to do."""
    if all(states[each].skipped for each in units):
        return []
    return [each for each in units if states[each].skipped and states[each].oneshot]


def excuse(units: Sequence[str], states: Mapping[str, UnitState]) -> dict[str, UnitState]:
    """Returns the states in which the optional units have run."""
    done = UnitState(running=True, exited=True)
    return {**states, **dict.fromkeys(_optional(units, states), done)}


async def check(units: Sequence[str], states: Mapping[str, UnitState], systemd: Systemd) -> None:
    """Raises DeviceError if a unit was skipped that is needed, or that expects another mount."""
    skipped = await systemd.settings([each for each in units if states[each].skipped])
    for unit, settings in skipped.items():
        unmet = settings.unmet_conditions()
        lacks_mount = any(each.startswith("ConditionPathIsMountPoint=/") for each in unmet)
        if lacks_mount or unit not in _optional(units, states):
            raise DeviceError(
                f"systemd has skipped {unit}, because {' and '.join(unmet) or 'a condition'} is not"
                f" met; `systemctl cat {unit}` shows where it is set"
            )
