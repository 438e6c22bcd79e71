"""Reports repeated restarts and slow starts of services, and faults of their addresses."""

from collections.abc import Iterator

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import name_to_move
from vastskyd.manager.state.services import restart_log, service_report
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import Problem, SubjectType
from vastskyd.model.cluster.records import Volume
from vastskyd.model.state.service_report import SLOW_START_S
from vastskyd.model.times import format_duration


def service_problems(context: PlanningContext, volume: Volume) -> Iterator[Problem]:
    report = service_report(context, volume)
    if report is None or volume.attachment is None:
        return
    head, about = volume.attachment.head, (SubjectType.VOLUME, volume.id, volume.name)
    if report.restarts and report.restarts.unstable:
        count = report.restarts.count
        yield Problem.of(
            ProblemKind.SERVICE_UNSTABLE,
            message=f"the services of volume {volume.name} keep being restarted on {head}"
            f" ({'once' if count == 1 else f'{count} times'} in the last hour):"
            f" {report.restarts.cause}",
            hint=f"read {restart_log(report.restarts)} on {head}. The warning ends an hour after"
            " the last restart",
        ).concerning(*about)
    if report.address_warning:
        yield Problem.of(
            ProblemKind.FLOATING_ADDRESS,
            message=f"the floating address of volume {volume.name} needs attention on {head}:"
            f" {report.address_warning}",
            hint=f"if `ip address` on {head} lacks the host's own address, restore it; otherwise"
            f" run `vastskyctl volume move {name_to_move(context.records, volume)} HEAD`",
        ).concerning(*about)
    if report.slow_start and report.pending_stop:
        yield Problem.of(
            ProblemKind.SERVICE_START_SLOW,
            message=f"the services of volume {volume.name} are waiting for a unit to stop on"
            f" {head}: {report.pending}",
            hint=f"read `journalctl -u {report.pending}` on {head}. If it hangs, run `systemctl"
            f" kill --signal=KILL {report.pending}` there",
        ).concerning(*about)
    elif report.slow_start:
        step = f": waiting for {report.pending}" if report.pending else ""
        yield Problem.of(
            ProblemKind.SERVICE_START_SLOW,
            message=f"the services of volume {volume.name} have been starting on {head} for more"
            f" than {format_duration(SLOW_START_S)}{step}",
            hint=f"read `journalctl -u {report.pending or 'vastskyd'}` on {head}. The start is not"
            " interrupted, because it may be a file system check or a recovery",
        ).concerning(*about)
