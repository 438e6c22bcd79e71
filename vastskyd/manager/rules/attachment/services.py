"""Follows what heads report of the volumes that they serve."""

import msgspec

from vastskyd.manager.rules.attachment.attach import attach_on, update_history
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import restart_log, service_report, service_state
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import Remount, ServiceState, Serving
from vastskyd.model.mount_points import overlap
from vastskyd.model.state.restarts import RESTART_WINDOW_S
from vastskyd.model.state.service_report import ServiceReport
from vastskyd.model.times import has_passed


def record_file_systems(context: PlanningContext) -> None:
    """Clears `Mount.create` once a head has mounted the volume. Only then do its services start, so
    no head creates a file system over their data."""
    for volume in context.volumes():
        serving = volume.serving
        if serving is None or serving.mount is None or not serving.mount.create:
            continue
        report = service_report(context, volume)
        if report is not None and report.mounted and report.settings == serving.digest():
            mount = msgspec.structs.replace(
                serving.mount, create=False, created=True, if_blank=False
            )
            serving = msgspec.structs.replace(serving, mount=mount)
            context.records.update(volume, serving=serving)


def settle_remounts(context: PlanningContext) -> None:
    """Keeps a new mount point or new options once the services run, and undoes them if they fail.
    The head cannot do that itself, because the next head would get the settings that failed."""
    for volume in context.volumes():
        remount, serving = volume.remount, volume.serving
        if remount is None or remount.previous is None:
            continue
        state = service_state(context, msgspec.structs.replace(volume, remount=None))
        report = service_report(context, volume) or ServiceReport()
        is_void = serving is None or serving.digest() != remount.settings
        has_failed = state is ServiceState.FAILED
        is_final = has_failed and (report.idle or _is_taken(context, volume, remount.previous))
        # A unit of Type=simple is active before its program can fail, so a poll must confirm it.
        if is_void or is_final or (state is ServiceState.SERVING and not report.starting):
            context.records.update(volume, remount=None)
        elif has_failed:
            _undo(context, volume, remount.previous, report.problem)


def _is_taken(context: PlanningContext, volume: Volume, previous: Serving) -> bool:
    """Returns whether another volume has got the former address, mount point or units meanwhile."""
    others = (each.serving for each in context.records.volumes.values() if each.id != volume.id)
    return any(
        (previous.ip and previous.ip == other.ip)
        or (previous.path and other.path and overlap(previous.path, other.path))
        or set(previous.units) & set(other.units)
        for other in filter(None, others)
    )


def _undo(context: PlanningContext, volume: Volume, previous: Serving, problem: str) -> None:
    undone = Remount(settings=previous.digest(), failure=problem)
    context.records.update(volume, serving=previous, remount=undone)
    message = f"volume {volume.name} has its previous settings again: {problem}"
    context.event(Severity.WARNING, "remount-undone", volume.id, message)


def record_restarts(context: PlanningContext) -> None:
    """Records an event for at most one restart of each volume's services per hour. The times are
    those of the head, so that a restart that it keeps reporting is never recorded again."""
    for volume in context.volumes():
        on, report = volume.attachment, volume.serving and service_report(context, volume)
        restarts = report.restarts if report else None
        if on is None or restarts is None or not restarts.count:
            continue
        last_s = on.history.restarted_s
        if last_s is None or has_passed(RESTART_WINDOW_S, last_s, restarts.time_s):
            update_history(context, volume, restarted_s=restarts.time_s)
            message = (
                f"the services of volume {volume.name} were restarted on {on.head}:"
                f" {restarts.cause}; see {restart_log(restarts)} there"
            )
            context.event(Severity.INFO, "service-restarted", volume.id, message)


def attach_new_service(context: PlanningContext, volume: Volume) -> None:
    """Attaches a new volume on the first of its standby heads. That head may seem offline only
    after a manager restart, so moving the volume is left to `fail_over`."""
    if heads := [head for head in volume.standby if head in context.records.nodes]:
        attach_on(context, volume, heads[0])
