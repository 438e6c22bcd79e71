"""Decides whether a head has failed to run a volume, or is only slow."""

from typing import NamedTuple

from vastskyd.manager.rules.attachment.fencing import missing_quorum
from vastskyd.manager.rules.attachment.head_choice import Vacancy
from vastskyd.manager.rules.attachment.move_state import (
    MovePhase,
    late_follower,
    loses_network,
    move_of,
)
from vastskyd.manager.rules.readiness import lacks_all_links, lacks_only_own_link, unlinked_networks
from vastskyd.manager.state.clones import source_error
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import head_of, led_followers
from vastskyd.manager.state.leg_status import assembly_progress, volume_status
from vastskyd.manager.state.lost_legs import assembly_error, assembly_message, lost_legs_hint
from vastskyd.manager.state.services import service_report
from vastskyd.manager.state.support import unsupported
from vastskyd.model.cluster.records import Attachment, AttachmentState, Role, Volume
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    DeniedError,
    DeviceError,
    ExistsError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import VolumeCondition

# How long errors must repeat on a new head, and on one where the services have run.
FAILING_S, RELAPSE_S = 30.0, 60.0
FAILURE_TIMERS = _NO_PROGRESS, _ERROR = ("start-stalled", "start-failing")


class Failure(NamedTuple):
    error: VastskyError
    vacancy: Vacancy


def head_failure(context: PlanningContext, volume: Volume, on: Attachment) -> Failure | None:
    """Returns None while the head runs the volume, or may still be starting it."""
    head = context.node_status[on.head]
    if not head.online:
        if not _has_stalled(context, volume, "offline"):
            return None
        # `fail_over` replaces a head that no host reaches.
        needs_manager = head.reached_by and on.state is not AttachmentState.ATTACHED
        error = UnreachableError(f"{on.head} is unreachable")
        return Failure(error, Vacancy.FAILED if needs_manager else Vacancy.UNUSABLE)
    if on.state is AttachmentState.FENCING:
        return _fencing_failure(context, volume, on)
    if lacks_device(context, volume, on):
        return _assembly_failure(context, volume, on)
    followers = led_followers(context.records, volume)
    failures = [_follower_failure(context, each, on.head) for each in followers]
    return next(filter(None, failures), None) or _service_failure(context, volume, on)


def _follower_failure(context: PlanningContext, volume: Volume, head: NodeId) -> Failure | None:
    on, failure = volume.attachment, None
    if on and head_of(volume) == head and not (on.mending or on.state is AttachmentState.DETACHING):
        failure = head_failure(context, volume, on)
    elif _has_stalled(context, volume, "absent"):
        error = ConflictError(f"{on.head} has not released it" if on else "it is not attached")
        failure = Failure(error, Vacancy.UNUSABLE)
    if failure is None:
        return None
    message = f"volume {volume.name}: {failure.error.message}"
    return Failure(from_code(failure.error.code, message, failure.error.hint), failure.vacancy)


def lacks_device(context: PlanningContext, volume: Volume, on: Attachment) -> bool:
    """Returns whether the head has yet to assemble the volume, as also after its reboot. A volume
    that it merely does not report may work."""
    status = volume_status(context, volume) if context.node_status[on.head].fresh else None
    is_assembling = (
        status and status.condition is VolumeCondition.ASSEMBLING and not status.size_bytes
    )
    return on.state is not AttachmentState.ATTACHED or bool(is_assembling)


def is_starting(context: PlanningContext, volume: Volume) -> bool:
    """The units of a main volume do not start while they wait for a follower."""
    served = [each for each in led_followers(context.records, volume) if each.serving]
    if any(is_starting(context, each) for each in served):
        return True
    if served and (volume.serving is None or late_follower(context, volume)):
        return False
    report = service_report(context, volume)
    return report is None or report.starting or not (report.ready or report.problem)


def _has_stalled(context: PlanningContext, volume: Volume, progress: object) -> bool:
    timeout_s = context.policy.attach_timeout_s
    return context.has_lasted(volume.id, _NO_PROGRESS, timeout_s, f"{volume.epoch} {progress}")


def _fencing_failure(context: PlanningContext, volume: Volume, on: Attachment) -> Failure | None:
    # Each forced attach gets the full time, because it may have to wait for older legs.
    if not _has_stalled(context, volume, (on.state, on.forced and on.since_s)):
        return None
    if lacking := context.node_status[on.head].lacks_for(volume, Role.HEAD, repair=True):
        return Failure(unsupported(lacking, [on.head]), Vacancy.FAILED)
    why = missing_quorum(context, volume, on) or "its legs are not exported yet"
    return Failure(
        UnreachableError(why, hint=lost_legs_hint(context, volume, on)), Vacancy.UNUSABLE
    )


def _assembly_failure(context: PlanningContext, volume: Volume, on: Attachment) -> Failure | None:
    is_fresh = context.node_status[on.head].fresh
    status = volume_status(context, volume) if is_fresh else None
    code = status.error_code if status else ""
    lacks_legs = bool(lost_legs_hint(context, volume, on) or source_error(context, volume))
    progress = assembly_progress(status), lacks_legs
    repeats = context.has_lasted(
        volume.id, _ERROR, FAILING_S, f"{on.epoch} {progress} {bool(code)}"
    )
    is_final = on.is_in_transit and code in (ExistsError.code, DeniedError.code)
    has_erred = is_final or (code and repeats)
    if not (_has_stalled(context, volume, progress) or has_erred):
        return None
    why = assembly_message(context, volume, status) if status else ""
    # A head that names no obstacle is only slow, and another one would have the same work.
    is_silent = status is not None and not why
    if is_silent and not volume.shared:
        return None
    is_common = lacks_legs or is_silent or code in (DamagedError.code, ConflictError.code)
    error = assembly_error(context, volume, on, status, why or "it was not assembled in time")
    return Failure(error, Vacancy.UNUSABLE if is_common else Vacancy.FAILED)


def _service_failure(context: PlanningContext, volume: Volume, on: Attachment) -> Failure | None:
    head, report = context.node_status[on.head], service_report(context, volume)
    is_excused = lacks_only_own_link(context, volume, on.head)
    is_cut_off = lacks_all_links(context, volume, on.head)
    is_working = is_excused or not (report and report.problem)
    if is_cut_off or (loses_network(context, volume) and is_working):
        error = link_error(context, volume, on.head)
        is_lasting = _has_stalled(context, volume, "link") and not is_starting(context, volume)
        return Failure(error, Vacancy.UNUSABLE) if is_lasting else None
    is_current = volume.serving and report and report.settings == volume.serving.digest()
    problem = report.problem if report and is_current and head.fresh else ""
    awaits_index = _awaits_index(context, volume)
    is_lasting = _has_stalled(context, volume, (bool(problem), awaits_index)) and not awaits_index
    if report is None or not problem or report.starting:
        return None
    if is_excused and report.failing_s is None:
        return None
    if report.failing_s is not None:
        is_repeated = report.failing_s >= (FAILING_S if on.is_in_transit else RELAPSE_S)
        return Failure(DeviceError(problem), Vacancy.FAILED) if is_repeated else None
    is_unfit = not head.can_serve(volume, context.records.the_cluster())
    vacancy = Vacancy.FAILED if is_unfit else Vacancy.UNUSABLE
    return Failure(DeviceError(problem), vacancy) if is_lasting else None


def link_error(context: PlanningContext, volume: Volume, head: NodeId) -> UnreachableError:
    networks = " and ".join(unlinked_networks(context, volume, head))
    return UnreachableError(f"{head} has no link to the clients in {networks}")


def _awaits_index(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the volume is a set of an object store whose index is still moving."""
    part = volume.serving.store if volume.serving else None
    index = context.records.volumes.get(part.store) if part and part.store != volume.id else None
    move = move_of(index) if index else None
    return move is not None and move.phase is not MovePhase.FAILED
