"""Tells the administrator why a volume that fails stays on its head, and how to continue."""

from vastskyd.manager.rules.attachment.move_state import (
    REFUSAL_PAUSE_S,
    failed_attempt,
    is_refused,
    late_follower,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.combinations import leave_command
from vastskyd.manager.state.groups.heads import awaited_follower, head_of
from vastskyd.manager.state.groups.luns import is_export, number_of
from vastskyd.manager.state.leg_status import is_attached, volume_status
from vastskyd.manager.state.lost_legs import assembly_message, lost_legs_hint
from vastskyd.manager.state.services import is_service, mount_problem
from vastskyd.model.cluster.records import Attachment, Volume
from vastskyd.model.times import format_duration, has_passed


def failure_hint(context: PlanningContext, volume: Volume) -> str:
    """Says which heads have failed and how to continue; empty unless the present one has."""
    on = volume.attachment
    if on is None or lost_legs_hint(context, volume, on):
        return ""
    if is_refused(context, volume.id, on) and on.history.refused_by:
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


def kept_elsewhere(volume: Volume, follower: Volume) -> str:
    """Describes a follower that has another head than its main volume; empty if it has not."""
    on = follower.user_attachment()
    if on is None or on.head == head_of(volume):
        return ""
    users = f", where it is in use: {on.history.refused_by}" if on.history.refused_by else ""
    return f"volume {follower.name} is still attached on {on.head}{users}"


def _absence(context: PlanningContext, volume: Volume, on: Attachment) -> str:
    """Names a follower that has not come to the volume's head. A move reports its own delays."""
    if (follower := awaited_follower(context.records, volume)) is None:
        return ""
    own, why = follower.attachment or on, kept_elsewhere(volume, follower)
    is_late = has_passed(context.policy.attach_timeout_s, own.since_s, context.wall_s)
    if why and (own.history.refused_by or failed_attempt(on)):
        return why
    if on.is_in_transit or not is_late:
        return ""
    return why or f"volume {follower.name} is not attached there yet"


def follower_hint(context: PlanningContext, volume: Volume) -> str:
    """Says how the volume's services can run without the follower that they wait for."""
    if (late := late_follower(context, volume)) is None:
        return ""
    leave = f"if it is not needed, run {leave_command(late)}"
    if is_export(volume):  # initiators may be waiting, and would find it under another number
        command = f"vastskyctl volume set {late.name}"
        leave = (
            f"to serve the other LUNs, run `{command} --no-follow --force`, and later"
            f" `{command} --follow {volume.name} --lun {number_of(late)}`"
        )
    if kept_elsewhere(volume, late):
        pause = format_duration(REFUSAL_PAUSE_S)
        return f"close {late.name} on {head_of(late)}: its move is repeated every {pause}; {leave}"
    if late.serving and late.serving.export:
        return (
            f"its servers cannot start without {late.name}; {leave}. Its NFS clients then get"
            " errors, and may have to mount it again"
        )
    if is_export(volume):
        return f"its target cannot start without {late.name}; {leave}"
    if volume.serving and volume.serving.units:
        return f"its units wait for {late.name}; {leave}"
    return f"its address waits for {late.name}; {leave}" if is_service(volume) else ""


def follower_fault(context: PlanningContext, volume: Volume) -> str:
    """Names a follower that has failed on the head of an attached volume, or does not come there;
    empty if there is none."""
    on, late = volume.attachment, late_follower(context, volume)
    if on is None or late is None or not is_attached(volume):
        return ""
    if kept_elsewhere(volume, late):
        return _absence(context, volume, on)
    prefix, status = f"volume {late.name}: ", volume_status(context, late)
    if why := mount_problem(context, late):
        return prefix + why
    if status and status.error_code:
        return prefix + assembly_message(context, late, status)
    attempt = failed_attempt(on)
    return attempt.error if attempt and not is_attached(late) else _absence(context, volume, on)
