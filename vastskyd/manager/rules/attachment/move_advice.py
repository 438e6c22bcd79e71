"""Tells the administrator why a volume that fails stays on its head, and how to continue."""

from vastskyd.manager.rules.attachment.move_state import (
    REFUSAL_PAUSE_S,
    failed_attempt,
    is_refused,
    late_follower,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import is_attached, volume_status
from vastskyd.manager.state.lost_legs import assembly_message, lost_legs_hint
from vastskyd.manager.state.services import mount_problem
from vastskyd.model.cluster.records import Volume
from vastskyd.model.times import format_duration


def failure_hint(context: PlanningContext, volume: Volume) -> str:
    """Says which heads have failed and how to continue; empty unless the present one has."""
    on = volume.attachment
    if on is None or lost_legs_hint(context, volume, on):
        return ""
    if is_refused(context, on) and on.history.refused_by:
        return (
            f"it could not move, because it was in use: {on.history.refused_by}. Close it, and run"
            f" `vastskyctl volume move {volume.name} HEAD`, or wait: the move is repeated every"
            f" {format_duration(REFUSAL_PAUSE_S)}"
        )
    if failed_attempt(on) is None:
        return ""
    others = [f"{each.head} ({each.error})" for each in on.history.attempts if each.head != on.head]
    also = f"it has also failed on {', '.join(others)}. " if others else ""
    command = f"`vastskyctl volume move {volume.name} HEAD`"
    if volume.shared:
        command = f"`vastskyctl volume failover {volume.name} HEAD`"
    return f"{also}{on.head} keeps trying: remove the cause there, or run {command}"


def follower_fault(context: PlanningContext, volume: Volume) -> str:
    """Names a follower that has failed on the head of an attached volume; empty if none has."""
    on, late = volume.attachment, late_follower(context, volume)
    if on is None or late is None or not is_attached(volume):
        return ""
    prefix, status = f"volume {late.name}: ", volume_status(context, late)
    if why := mount_problem(context, late):
        return prefix + why
    if status and status.error_code:
        return prefix + assembly_message(context, late, status)
    attempt = failed_attempt(on)
    return attempt.error if attempt and not is_attached(late) else ""
