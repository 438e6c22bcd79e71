"""Decides whether a host of a pair switches the other one off now. It is pure.

No acknowledged write depends on this decision, which only limits the outages that fencing can
cause. The other host must have failed, the evidence must be current, this host must be able to
serve alone, and it must be its turn.
"""

from typing import Final

import msgspec

from vastskyd.manager.state.managers.pair import Stakes
from vastskyd.model.protocol.pair_requests import CONFIRM_S, HOLD_S, WINDOW_S

Turns = tuple[tuple[float, float], ...]

# When each host may send an order, in seconds after the last poll. Orders that cross would leave
# both hosts off, so the turns lie POWER_OFF_S apart. The first ones determine the pause after
# a crash. The later ones serve hung hosts, and devices that have answered late or failed.
MANAGER_TURNS: Final[Turns] = ((5.0, 6.0), (20.0, 22.0), (WINDOW_S, HOLD_S))
STANDBY_TURNS: Final[Turns] = ((12.0, 14.0), (WINDOW_S - CONFIRM_S - 1, 34.0))
# When each host begins to probe and to query the devices, which must have answered before its turn.
# The manager waits for a poll that is due, and the standby manager for its own poll to fail.
MANAGER_PROBE_S: Final = 1.21
STANDBY_PROBE_S: Final = 4.91

# Once the network works, a running vastskyd reconnects in less than this.
HUNG_S: Final = 12.0
# An order to an unreachable device would arrive when the network returns, so evidence expires.
PROBE_AGE_MAX_S: Final = 0.5
DEVICE_AGE_MAX_S: Final = 6.0
# A device that answers may show that the network has just returned. The probe then needs this long
# to resolve the host's address and to reach it.
_RETURN_S: Final = 1.5
_ATTEMPT_MIN_S: Final = 1.0


class Standing(msgspec.Struct, frozen=True, kw_only=True):
    """What a host knows from the polls and from its records."""

    is_manager: bool
    quiet_s: float
    """The time since the last poll."""
    left_s: float
    """The rest of the manager's hold, or of the standby manager's window."""
    announces_stop: bool
    """The other vastskyd would have reported a clean stop."""
    is_seen: bool = False
    """A third host reaches the other one."""
    has_restarted: bool = False
    """The last poll reached an earlier vastskyd, so `quiet_s` is too short by an unknown time."""


class StepAnswer(msgspec.Struct, frozen=True, kw_only=True):
    """The last answers of all devices of a step."""

    shows_off: bool
    age_s: float
    reachable_s: float
    """For how long the devices have answered without an interruption."""


class Evidence(msgspec.Struct, frozen=True, kw_only=True):
    standing: Standing
    stakes: Stakes
    is_silent: bool
    """The other kernel has not answered for SILENT_S, up to the end of the last probe."""
    probe_age_s: float
    hung_s: float
    """For how long that kernel has answered while its vastskyd had no session."""
    steps: tuple[StepAnswer | None, ...]
    """In the order of preference; None for one that has not answered."""


def step_to_use(evidence: Evidence) -> int | None:
    """Returns the index of the step with which to switch the other host off now, if any."""
    standing = evidence.standing
    is_dead = evidence.is_silent and not standing.is_seen
    is_hung = evidence.hung_s >= HUNG_S and standing.announces_stop
    is_current = evidence.probe_age_s <= PROBE_AGE_MAX_S and standing.left_s >= _ATTEMPT_MIN_S
    turns = MANAGER_TURNS if standing.is_manager else STANDBY_TURNS
    if not (is_current and (is_dead or is_hung)) or standing.quiet_s < turns[0][0]:
        return None
    may_cut = _has_turn(standing, turns) and _gains(evidence.stakes, is_manager=standing.is_manager)
    for index, answer in enumerate(evidence.steps):
        if answer is None or answer.age_s > DEVICE_AGE_MAX_S:
            continue
        if answer.shows_off:
            if is_dead:  # it serves nothing, and sends no order
                return index
        elif may_cut and answer.reachable_s - evidence.probe_age_s >= _RETURN_S:
            return index
    return None


def _has_turn(standing: Standing, turns: Turns) -> bool:
    """Only the manager's last turn follows all of the standby manager's, however late it is."""
    own = turns[-1:] if standing.has_restarted else turns
    return any(start_s <= standing.quiet_s < end_s for start_s, end_s in own)


def _gains(stakes: Stakes, *, is_manager: bool) -> bool:
    """A manager that yields continues when its hold ends, unless the standby manager has won. The
    standby manager has no such alternative, so one volume suffices for it."""
    return not stakes.is_futile and (stakes.kept >= stakes.stopped or not is_manager)
