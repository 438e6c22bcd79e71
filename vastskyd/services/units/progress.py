"""Derives from the states of a volume's units which have ended, and which systemd is working on."""

from collections.abc import Mapping

from vastskyd.ports.volume_target import Interruption, PendingStep, ServedVolume, ServiceStatus
from vastskyd.services import plan
from vastskyd.services.units.systemd import Systemd, UnitState

_BUSY = ("activating", "deactivating", "reloading", "refreshing")


def interruptions(states: Mapping[str, UnitState]) -> tuple[Interruption, ...]:
    """Returns the failed units first, because others may only have followed them."""
    is_starting = any(state.starting for state in states.values())
    found = []
    for name, state in sorted(states.items(), key=lambda each: not each[1].result):
        cause = ""
        if state.result:
            cause = f"{name} failed ({state.result})"
        elif not (state.running or is_starting):  # or it may wait for its turn in a restart
            cause = f"{name} ended"
        if cause or state.restarts:
            found.append(Interruption(name, state.restarts, state.running, cause))
    return tuple(found)


def undone(problem: str, *, disconnected: bool = False) -> ServiceStatus:
    """Returns the status after another program has undone a step, and servers must restart."""
    found = (Interruption(cause=problem),)
    return ServiceStatus(problem=problem, disconnected=disconnected, interruptions=found)


async def pending(volume: ServedVolume, systemd: Systemd) -> PendingStep | None:
    """A unit whose job is only queued waits for another, which need not be one of the volume's."""
    units = await systemd.show(plan.units(volume), "ActiveState,Job")
    busy = [name for name, values in units.items() if values.get("ActiveState") in _BUSY]
    queued = [name for name, values in units.items() if values.get("Job")]
    if not (found := busy or queued):
        return None
    is_mount = found[0] == plan.unit("mount", volume.volume)
    return PendingStep(found[0], is_mount, units[found[0]].get("ActiveState") == "deactivating")
