"""Returns services with the setting `failback` to their homes, by planned moves (moves.py).

Each return interrupts the service, and the home may fail again. So each return that does not last
(homes.py) lengthens the next wait, and after the last of `WAITS_S` only an administrator moves it.
"""

from vastskyd.manager.rules.attachment.attach import begin_move, update_history, with_cause
from vastskyd.manager.rules.attachment.homes import home_of, return_obstacle
from vastskyd.manager.rules.attachment.move_state import failed_heads, has_arrived, move_of
from vastskyd.manager.rules.hosts.move_queue import TURN_S
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import head_of, with_followers
from vastskyd.manager.state.leg_status import reachable
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import Attachment, Volume
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.times import format_duration, has_passed

# How long nothing must have stood in the way, by the number of returns that have not lasted.
WAITS_S = (600.0, 1800.0, 7200.0)
_READY = "failback"
# A move would interrupt these. They only delay it, because a schedule may start one every minute.
_JOBS = (JobKind.ATTACH, JobKind.BACKUP, JobKind.GROW, JobKind.SNAPSHOT)


def fail_back(context: PlanningContext) -> None:
    records, waiting = context.records, set[VolumeId]()
    for each in sorted(records.indexes.away & records.indexes.failback):
        volume = records.volumes[each]
        on, home = volume.attachment, home_of(context, volume)
        if on is None or home is None or home == on.head or _obstacle(context, volume, on, home):
            continue
        waiting.add(each)
        # The home may have restarted between two passes.
        session = f"{on.epoch} {home} {context.node_status[home].since_s}"
        is_due = context.has_lasted(each, _READY, WAITS_S[on.history.failbacks], session)
        if is_due and not (_is_busy(context, volume) or _is_turn_taken(context)):
            _return(context, volume, on, home)
    for timed, name in list(context.condition_timers):
        if name == _READY and timed not in waiting:
            context.clear_timers(timed, name)


def _obstacle(context: PlanningContext, volume: Volume, on: Attachment, home: NodeId) -> str:
    if on.history.failbacks >= len(WAITS_S):
        return (
            f"given up after {len(WAITS_S)} returns that did not last, until"
            f" `vastskyctl volume move --home {volume.name}`"
        )
    if why := return_obstacle(context, volume):
        return why
    if move_of(volume) or not has_arrived(context, volume):
        return "the service does not run yet"
    if home in failed_heads(context, volume):
        return f"the service has recently failed on {home}"
    if not all(_is_in_sync(context, each) for each in with_followers(context.records, volume)):
        return "some legs are not in sync"
    return ""


def _is_in_sync(context: PlanningContext, volume: Volume) -> bool:
    return all(
        sum(reachable(context, leg) for leg in segment.in_sync()) >= volume.copies_of(segment)
        for segment in volume.active_segments()
    )


def _is_busy(context: PlanningContext, volume: Volume) -> bool:
    members = {each.id for each in with_followers(context.records, volume)}
    return any(job.subject in members for job in context.all_running_jobs(*_JOBS))


def _is_turn_taken(context: PlanningContext) -> bool:
    """Simultaneous moves slow each other down, and a faulty home would stop all services."""
    volumes = map(context.records.volumes.__getitem__, context.records.indexes.failback)
    moving = (each.attachment for each in volumes if move_of(each))
    return any(on and not has_passed(TURN_S, on.since_s, context.wall_s) for on in moving)


def _return(context: PlanningContext, volume: Volume, on: Attachment, home: NodeId) -> None:
    cause = f"its home {home} was ready again"
    volume = update_history(context, volume, failbacks=on.history.failbacks + 1)
    begin_move(context, with_cause(volume, cause), home)
    message = f"volume {volume.name} moves from {on.head} to {home}, because {cause}"
    context.event(Severity.INFO, "volume-moving", volume.id, message)


def failback_note(context: PlanningContext, volume: Volume) -> str:
    """Returns what the failback of a service that is away waits for; otherwise empty."""
    on, home = volume.attachment, home_of(context, volume) if volume.failback else None
    if on is None or home is None or home == head_of(volume) or on.move_target == home:
        return ""
    if why := _obstacle(context, volume, on, home):
        return why
    return f"due when {home} has been ready for {format_duration(WAITS_S[on.history.failbacks])}"
