"""Derives the state of a volume's move between heads, for the rules, the commands and `status`."""

from enum import Enum, auto
from typing import NamedTuple

from vastskyd.manager.rules.readiness import (
    group_obstacles,
    has_more_links,
    lacks_all_links,
    lacks_only_own_link,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import awaited_follower, led_followers
from vastskyd.manager.state.leg_status import is_attached
from vastskyd.manager.state.lost_legs import lost_legs_hint
from vastskyd.manager.state.services import service_report, service_state
from vastskyd.manager.state.uses import has_devices, is_ending
from vastskyd.model.cluster.maintenance import is_departing
from vastskyd.model.cluster.records import Attachment, AttachmentState, Volume
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.move_history import FailedAttempt, Silence
from vastskyd.model.times import has_passed

# The pauses before a head is tried again, by its number of failures. The last one repeats.
RETRY_PAUSES_S = (1800.0, 7200.0, 28_800.0, 86_400.0)
# The most heads that one round tries.
ATTEMPTS_MAX = 8
# Each attempt to move a volume that is in use, as by an administrator's shell, stops its services.
REFUSAL_PAUSE_S = 600.0
# False alarms are forgotten after this time without a failover.
QUIET_S = 1800.0
FAILOVER_DELAY_MAX_S = 60.0
FALSE_ALARMS_MAX = 8


class MovePhase(Enum):
    REQUESTED = auto()  # a shared volume waits for a suitable moment
    LEAVING = auto()
    ARRIVING = auto()
    FAILED = auto()  # the target keeps trying, because no other head is left


class Move(NamedTuple):
    """`source` stays the same when further targets are tried."""

    source: NodeId
    target: NodeId
    phase: MovePhase
    planned: bool


def move_of(volume: Volume) -> Move | None:
    on = volume.attachment
    if on is None or on.mending or is_ending(on) or on.is_restarting:
        return None
    planned = volume.moved_from is not None
    source = volume.moved_from or (on.origin if on.is_in_transit else None) or on.head
    if on.move_target is not None:
        return Move(source, on.move_target, MovePhase.LEAVING, planned)
    if on.is_in_transit or (planned and on.state is not AttachmentState.ATTACHED):
        phase = MovePhase.FAILED if failed_attempt(on) else MovePhase.ARRIVING
        return Move(source, on.head, phase, planned)
    if volume.move_to is not None and volume.move_to != on.head:
        return Move(on.head, volume.move_to, MovePhase.REQUESTED, planned=True)
    return None


def source_of_move(volume: Volume) -> NodeId | None:
    """Returns the head that the volume has left, or its own if it has run there."""
    move, on = move_of(volume), volume.attachment
    return move.source if move else on.head if on else None


def keeps_head(volume: Volume) -> bool:
    """Returns whether the volume must get a head even after an attach has failed."""
    on = volume.attachment
    is_continued = on is not None and on.origin and (on.origin == on.head or volume.serving)
    is_wanted = volume.standby or volume.follows or volume.moved_from or is_continued
    return bool(is_wanted) or has_devices(volume)


def failed_attempt(on: Attachment) -> FailedAttempt | None:
    return next((each for each in on.history.attempts if each.epoch == on.epoch), None)


def is_refused(context: PlanningContext, volume: VolumeId, on: Attachment) -> bool:
    """Returns whether automatic moves pause, because the volume was found in use."""
    refused_s = on.history.refused_s
    return refused_s is not None and not context.has_waited(volume, REFUSAL_PAUSE_S, refused_s)


def has_arrived(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume and its followers are attached, and their services run and can be
    reached."""
    runs = _runs(context, volume) and late_follower(context, volume) is None
    return runs and not loses_network(context, volume)


def loses_network(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether a planned move cuts off clients that its source could continue to serve."""
    on = volume.attachment
    source = context.records.nodes.get(volume.moved_from) if volume.moved_from else None
    if on is None or source is None or is_departing(source.maintenance):
        return False
    is_better = has_more_links(context, volume, source.id, than=on.head)
    return is_better and source.id not in failed_heads(context, volume)


def late_follower(context: PlanningContext, volume: Volume) -> Volume | None:
    """Returns a follower that does not run on the volume's head."""
    late = (each for each in led_followers(context.records, volume) if not _runs(context, each))
    return awaited_follower(context.records, volume) or next(late, None)


def _runs(context: PlanningContext, volume: Volume) -> bool:
    on = volume.attachment
    if on is None or volume.serving is None or not is_attached(volume):
        return is_attached(volume)
    report = service_report(context, volume)
    if report is None or report.starting:
        return False
    if lacks_only_own_link(context, volume, on.head):
        return True
    if lacks_all_links(context, volume, on.head):
        return False
    expected = ServiceState.FAILED if report.idle and report.ready else ServiceState.SERVING
    return service_state(context, volume) in (expected, ServiceState.PAUSED)


def waits_for_legs(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether an unshared volume lacks legs, so that no head could attach it."""
    on = volume.attachment
    return on is not None and not volume.shared and bool(lost_legs_hint(context, volume, on))


def failed_heads(context: PlanningContext, volume: Volume) -> list[NodeId]:
    """Returns the heads that could not run the volume, and are not due for another attempt."""
    attempts = volume.attachment.history.attempts if volume.attachment else ()
    return [each.head for each in attempts if not _deserves_retry(context, volume, each)]


def _deserves_retry(context: PlanningContext, volume: Volume, attempt: FailedAttempt) -> bool:
    status = context.node_status[attempt.head]
    if not (status.online and status.fresh and status.report):
        return False
    if status.report.boot_id != attempt.boot_id:
        return True
    # A check that keeps changing its result must not keep the volume moving.
    may_be_repaired = attempt.was_unready and attempt.count == 1
    if may_be_repaired and not group_obstacles(context, volume, attempt.head):
        return True
    pause_s = RETRY_PAUSES_S[min(attempt.count, len(RETRY_PAUSES_S)) - 1]
    return has_passed(pause_s, attempt.time_s, context.wall_s)


def recent_silence(context: PlanningContext, on: Attachment) -> Silence | None:
    silence = on.history.silence
    return silence if silence and not has_passed(QUIET_S, silence.time_s, context.wall_s) else None


def false_alarms(context: PlanningContext, on: Attachment) -> tuple[NodeId, ...]:
    """Returns the former heads of the latest failovers, as far as they had only been silent."""
    if (silence := recent_silence(context, on)) is None:
        return ()
    status = context.node_status[silence.head]
    if not (status.online and status.report and status.report.boot_id == silence.boot_id):
        return ()
    return (*silence.false_alarms, silence.head)[-FALSE_ALARMS_MAX:]


def overloaded_heads(context: PlanningContext) -> list[NodeId]:
    """Returns the heads that have lost volumes in repeated false alarms."""
    found = set[NodeId]()
    for on in filter(None, (volume.attachment for volume in context.volumes_to_show())):
        if len(heads := false_alarms(context, on)) > 1:
            found.update(heads)
    return sorted(found)


def extended_delay_s(delay_s: float, alarms: int) -> float:
    """Returns the failover delay after this many false alarms.

    >>> [extended_delay_s(5, alarms) for alarms in range(6)]
    [5, 10.0, 20.0, 40.0, 60.0, 60.0]
    """
    return max(delay_s, min(FAILOVER_DELAY_MAX_S, delay_s * 2.0**alarms))
