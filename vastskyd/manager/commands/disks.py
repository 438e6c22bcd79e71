"""Handles requests to enrol and retire disks."""

import shlex

from vastskyd.manager.rules.hosts.disk_discovery import ADD_DISKS, begin_enrolment, was_missed
from vastskyd.manager.rules.hosts.disk_health import follow_verdict
from vastskyd.manager.rules.hosts.disk_retirement import retire
from vastskyd.manager.rules.legs.migration import legs_on
from vastskyd.manager.state.context import (
    NotYetError,
    PlanningContext,
    disk_name,
    find_disk,
    names_of,
    node_paths,
)
from vastskyd.manager.state.kept_legs import last_copy_error
from vastskyd.manager.state.leg_status import is_readable
from vastskyd.manager.state.lost_legs import lost_with
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.model.api.requests import EnrolDisk, RetireDisk, SetSmartIgnored
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Role
from vastskyd.model.disk_selection import FROM_DISKS
from vastskyd.model.errors import ConflictError, ExistsError, NotFoundError, UnreachableError
from vastskyd.model.ids import DiskId
from vastskyd.model.state.reported_state import CandidateStatus

_REPORT_S = 5.0
_ABSENT = (DiskState.MISSING, DiskState.FAILED, DiskState.UNSEEN)


def enrol_disk(context: PlanningContext, request: EnrolDisk) -> Job:
    node = context.records.node(request.node)
    if Role.STORAGE not in node.roles:
        hint = f"add it: `vastskyctl node set {node.id} --role storage,head`"
        raise ConflictError(f"node {node.id} does not have the storage role", hint=hint)
    node_status = context.node_status[node.id]
    if not node_status.online or node_status.report is None:
        raise UnreachableError(f"node {node.id} is unreachable", hint=unreachable_hint(node.id))
    name, candidates = f"{request.node}:{request.path}", node_status.report.storage.candidates
    for known in sorted(context.records.disks_of(node.id), key=lambda disk: disk.state in _ABSENT):
        if name in names_of(context, known) and not _is_replaced(context, known, candidates):
            return _enrolled_already(context, known, wipe=request.wipe)
    try:
        candidate = _candidate(candidates, request)
    except NotFoundError:
        if context.may_wait and _has_just_retired(context, request):
            raise NotYetError from None
        raise
    _check_not_enrolled(context, candidate, request)
    if candidate.found and not request.wipe:
        raise ConflictError(
            f"{request.node}:{candidate.path} is not empty: {candidate.found}",
            hint=_not_empty_hint(context, candidate, request),
        )
    flags = {"smart_ignored": request.failing, "wipe": request.wipe}
    claimed = candidate.claim.disk if candidate.claim else DiskId("")
    overwrites = claimed if request.wipe else None
    return begin_enrolment(context, node.id, candidate, overwrites=overwrites, **flags)


def _is_replaced(
    context: PlanningContext, disk: Disk, candidates: tuple[CandidateStatus, ...]
) -> bool:
    """Returns whether another device has the path of a lost disk. Unless the serial numbers differ,
    it may be that disk with damaged metadata, whose data must then exist elsewhere."""
    names = names_of(context, disk)
    there = (c for c in candidates if names & node_paths(disk.node, (c.path, *c.aliases)))
    found = next(there, None) if disk.state in _ABSENT else None
    if found is None or (found.claim and found.claim.disk == disk.id):
        return False
    if disk.serial and found.serial and disk.serial != found.serial:
        return True
    is_needed = any(not is_readable(context, segment) for _, segment, _ in legs_on(context, disk))
    if is_needed or last_copy_error(context, disk) or lost_with(context.records, disk):
        raise ExistsError(
            f"{disk_name(disk)} may still be disk {disk.id}, which is {disk.state} and has data"
            " that no reachable disk has",
            hint="first restore or delete the volumes that `vastskyctl status` reports",
        )
    return True


def _has_just_retired(context: PlanningContext, request: EnrolDisk) -> bool:
    """A retirement ends before the host reports the disk as free."""
    return any(
        each.node == request.node and 0 <= context.wall_s - each.at_s < _REPORT_S
        for each in context.records.retired.values()
    )


def _check_not_enrolled(
    context: PlanningContext, found: CandidateStatus, request: EnrolDisk
) -> None:
    """Refuses a device with the id of an enrolled disk, unless it has proved to be a copy."""
    disk = context.records.disks.get(found.claim.disk) if found.claim else None
    if disk is None or (found.is_copy and disk.node == request.node):
        return
    hint = f"if it is a copy, disconnect it, or first run `vastskyctl disk retire {disk.id}`"
    raise ConflictError(
        f"{request.node}:{found.path} may be another path to {disk_name(disk)}: it has the metadata"
        f" of disk {disk.id}",
        hint=f"to keep its volumes: {ADD_DISKS}" if disk.state is DiskState.UNSEEN else hint,
    )


def _not_empty_hint(context: PlanningContext, disk: CandidateStatus, request: EnrolDisk) -> str:
    if disk.in_use:
        return f"`lsblk -f {disk.path}` on {request.node} shows what uses it; stop that first"
    wipe = f"to destroy its contents: `vastskyctl disk enrol {request.node}:{request.path} --wipe`"
    if was_missed(context, request.node, disk):
        return f"to keep its volumes: {ADD_DISKS}; {wipe}"
    if disk.claim and disk.claim.cluster not in ("", *context.records.cluster):
        return f"to keep its volumes: {FROM_DISKS} on {request.node}; {wipe}"
    return wipe


def _enrolled_already(context: PlanningContext, disk: Disk, *, wipe: bool) -> Job:
    """Answers a repeated request with the running job, or with a completed one if the disk is in
    use. Raises ExistsError if the disk is enrolled but not online."""
    for job in context.running_jobs(JobKind.ENROL, subject=disk.id):
        return job
    message = f"{disk_name(disk)} is enrolled already, as disk {disk.id}"
    if disk.state is DiskState.UNSEEN:
        raise ExistsError(message, hint=f"to keep its volumes: {ADD_DISKS}")
    if disk.state is not DiskState.ONLINE:
        keep = "to keep using it, cancel its job: `vastskyctl job list --running` shows it"
        again = f"to enrol it again, retire it first: `vastskyctl disk retire {disk.id}`"
        if disk.state is DiskState.FAILING:
            undo = f"`vastskyctl disk fail {disk.id} --undo`"
            ignore = f"`vastskyctl disk set {disk.id} --ignore-smart`"
            again = f"to keep using it: {undo if disk.reported else ignore}"
        draining = disk.state is DiskState.DRAINING
        raise ExistsError(f"{message}, and is {disk.state}", hint=keep if draining else again)
    outcome = f"{message}; nothing was wiped" if wipe else message
    return context.instant_job(JobKind.ENROL, disk.id, disk_name(disk), outcome)


def _candidate(candidates: tuple[CandidateStatus, ...], request: EnrolDisk) -> CandidateStatus:
    for candidate in candidates:
        if request.path == candidate.path or request.path in candidate.aliases:
            return candidate
    hint = f"`vastskyctl disk list --all --node {request.node}` shows its disks. "
    if request.path.startswith("/") and not request.path.startswith("/dev/"):
        unit = f"systemd-escape --path --template=vastsky-file@.service {shlex.quote(request.path)}"
        hint += f'To use a file as a disk, first run there: `systemctl enable --now "$({unit})"`'
    else:
        hint += (
            "Removable media (SD cards, USB sticks) are not used; any other disk that is not "
            "listed was not detected by the host"
        )
    raise NotFoundError(f"{request.node} has no free disk {request.path}", hint=hint)


def set_smart_ignored(context: PlanningContext, request: SetSmartIgnored) -> None:
    disk = find_disk(context, request.disk)
    if disk.smart_ignored != request.ignored:
        what = "is ignored" if request.ignored else "applies again"
        message = f"the SMART health check of {disk_name(disk)} {what}"
        context.event(Severity.INFO, "smart-set", disk.id, message)
        follow_verdict(context, context.records.update(disk, smart_ignored=request.ignored))


def retire_disk(context: PlanningContext, request: RetireDisk) -> Job:
    return retire(context, find_disk(context, request.disk))
