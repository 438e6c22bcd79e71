"""Handles disks that are not enrolled: reports those with vastskyd's metadata, and enrols empty
ones that match auto_enroll."""

from collections.abc import Iterator
from typing import Any

import msgspec

from vastskyd.manager.rules.attachment.forced_attaches import withheld_volumes
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.manager.state.new_ids import new_disk_id
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.manager_records import Candidate, Retired
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import CandidateStatus, DiskClaim, DiskCondition

RETIRED_MAX = 500
TRIES_MAX = 3
TRY_AGAIN_S = 60.0
JUST_RETIRED_S = 60.0
PERMANENT = "/dev/disk/"

ADD_DISKS = "`vastskyctl cluster recover --again`"
MATCHES = "it matches auto_enroll"


def follow_candidates(context: PlanningContext) -> None:
    """Reports or enrols each new candidate."""
    _delete_old_records(context)
    for node, candidate in list(_candidates(context)):
        if candidate.claim is not None:
            _report_recognised(context, node, candidate, candidate.claim)
        elif candidate.matches and not candidate.found:
            _enrol(context, node, candidate)


def _candidates(context: PlanningContext) -> Iterator[tuple[NodeId, CandidateStatus]]:
    """Yields the candidates of all hosts that have received their newest desired state."""
    for node, node_status in context.node_status.items():
        found = () if node_status.report is None else node_status.report.storage.candidates
        if found and node in context.records.nodes and node_status.current:
            yield from ((node, candidate) for candidate in found)


def _key(node: NodeId, candidate: CandidateStatus) -> str:
    """Returns the key of the candidate's record. The disk's id is preferred, because udev may give
    the disk a permanent path only a moment later."""
    claim = candidate.claim
    return f"{node}:{claim.disk if claim is not None and claim.disk else candidate.path}"


def _delete_old_records(context: PlanningContext) -> None:
    there = {_key(node, each) for node, each in _candidates(context) if each.claim or each.matches}
    trying = {disk_name(disk) for disk in context.records.disks.values() if disk.automatic}
    for known in list(context.records.candidates.values()):
        gone = context.node_status[known.node].current and known.key not in there | trying
        if gone or known.node not in context.records.nodes:
            context.records.delete(known)
    for retired in list(context.records.retired.values()):
        if retired.disk in context.records.disks:  # found again when the database was rebuilt
            context.records.delete(retired)


# --- disks with vastskyd metadata -----------------------------------------------------------


def _report_recognised(
    context: PlanningContext, node: NodeId, candidate: CandidateStatus, claim: DiskClaim
) -> None:
    key = _key(node, candidate)
    if key in context.records.candidates or claim.disk in context.records.disks:
        return  # reported already, or moved here and about to be assigned to this host
    if not claim.disk and not candidate.path.startswith(PERMANENT):
        return  # udev gives it a permanent path in a moment; it is reported then
    context.records.put(Candidate(key=key, node=node, claimed=claim.disk))
    retired = context.records.retired.get(claim.disk)
    if retired is not None and 0 <= context.wall_s - retired.at_s < JUST_RETIRED_S:
        return  # its host has not removed it from the list yet
    message = (
        f"{node}:{candidate.path} is recognised: {what_is_on(context, candidate)}; it is left alone"
    )
    context.event(Severity.INFO, "disk-recognised", claim.disk or candidate.path, message)


def was_missed(context: PlanningContext, node: NodeId, candidate: CandidateStatus) -> bool:
    """Returns whether this is a disk of the cluster of which a recovery found no trace, or a
    retired one that may have the writes of another history."""
    claim, records = candidate.claim, context.records
    if claim is None or claim.cluster not in records.cluster or claim.disk in records.disks:
        return False
    if withheld_volumes(records, claim.disk):
        return True
    retired = records.retired.get(claim.disk)
    status = context.node_status[node].disks.get(claim.disk)
    return retired is None or retired.unseen or bool(status and status.history > retired.history)


def what_is_on(context: PlanningContext, candidate: CandidateStatus) -> str:
    """Describes what is on the disk. Only the manager knows that a disk was retired."""
    retired = None if candidate.claim is None else context.records.retired.get(candidate.claim.disk)
    if retired is None:
        return candidate.found
    return f"disk {retired.disk} of this cluster, which was retired"


# --- automatic enrolment --------------------------------------------------------------------


def _enrol(context: PlanningContext, node: NodeId, candidate: CandidateStatus) -> None:
    if why_not_enrolled(context, node, candidate):
        return
    known = context.records.candidates.get(_key(node, candidate))
    waits = known is not None and 0 <= context.wall_s - known.tried_s < TRY_AGAIN_S
    enrolling = any(
        disk.node == node and disk.state is DiskState.ENROLLING
        for disk in context.records.disks.values()
    )
    if waits or enrolling:  # one at a time per host
        return
    begin_enrolment(context, node, candidate, automatic=True)


def begin_enrolment(
    context: PlanningContext, node: NodeId, candidate: CandidateStatus, **flags: Any
) -> Job:
    disk = Disk(
        id=new_disk_id(context),
        node=node,
        path=candidate.path,
        serial=candidate.serial,
        size_bytes=candidate.size_bytes,
        area_start_bytes=0,
        area_end_bytes=0,
        state=DiskState.ENROLLING,
        **flags,
    )
    context.records.put(disk)
    return context.start_job(JobKind.ENROL, disk.id, disk_name(disk))


def why_not_enrolled(context: PlanningContext, node: NodeId, candidate: CandidateStatus) -> str:
    """Returns why an empty disk that matches auto_enroll is not enrolled; empty if it is."""
    known = context.records.candidates.get(_key(node, candidate))
    if known is not None and known.tries >= TRIES_MAX:
        return f"refused {known.tries} times: {known.reason}"
    seen = _Seen(node, candidate.serial, (candidate.path, *candidate.aliases))
    for retired in context.records.retired.values():
        if _is_same_disk(context, retired, seen):
            return f"it was retired, as disk {retired.disk}"
    for disk in context.records.disks.values():
        if disk.state is not DiskState.ENROLLING and _is_same_disk(context, disk, seen):
            return f"it is disk {disk.id}, or has taken its place"
    return ""


class _Seen(msgspec.Struct, frozen=True):
    """A disk without metadata that would identify it."""

    node: NodeId
    serial: str
    names: tuple[str, ...]


def _is_same_disk(context: PlanningContext, known: Retired | Disk, seen: _Seen) -> bool:
    """Returns whether the two are the same disk, judged by path and serial number. Serial numbers
    only count on one host, since disk images, clouds and USB bridges use the same one for many
    disks."""
    if known.node != seen.node or (known.serial and seen.serial and known.serial != seen.serial):
        return False
    if known.path == seen.names[0] or (
        known.path.startswith(PERMANENT) and known.path in seen.names
    ):
        return True
    return bool(known.serial and seen.serial) and not _is_present(context, known)


def _is_present(context: PlanningContext, known: Retired | Disk) -> bool:
    """Returns whether the disk, or another one at its path, is in its host. Then a disk elsewhere
    on the host with the same serial number is a different one."""
    disk = known.id if isinstance(known, Disk) else known.disk
    node_status = context.node_status[known.node]
    status = node_status.disks.get(disk)
    if status is not None and status.condition in (DiskCondition.PRESENT, DiskCondition.FAILED):
        return True
    candidates = () if node_status.report is None else node_status.report.storage.candidates
    return any(
        known.path in (each.path, *each.aliases)
        or (each.claim is not None and each.claim.disk == disk)
        for each in candidates
    )


def refused_automatic(context: PlanningContext, disk: Disk, error: VastskyError) -> None:
    """Records that the host refused to enrol the disk. After TRIES_MAX attempts no more follow."""
    key = disk_name(disk)
    before = context.records.candidates.get(key) or Candidate(key=key, node=disk.node)
    after = context.records.update(
        before, tries=before.tries + 1, tried_s=context.wall_s, reason=error.message
    )
    if after.tries == TRIES_MAX:
        message = (
            f"{disk_name(disk)} {MATCHES}, but was refused {TRIES_MAX} times, the last time"
            f" because {error.message}"
        )
        message += f"; {error.hint}" if error.hint else ""
        context.event(Severity.WARNING, "disk-refused", disk.id, message)


def refusal_notes(context: PlanningContext) -> Iterator[str]:
    known = context.records.candidates.values()
    if names := sorted(each.key for each in known if each.tries >= TRIES_MAX):
        see = "`vastskyctl disk list --all` shows why"
        yield f"auto_enroll has given up on {join_names(names)}; {see}"


def remember_retired(context: PlanningContext, disk: Disk) -> None:
    """Records the disk as retired, so that it is not enrolled again automatically."""
    context.records.put(
        Retired(
            disk=disk.id,
            node=disk.node,
            path=disk.path,
            serial=disk.serial,
            at_s=context.wall_s,
            unseen=disk.state is DiskState.UNSEEN,
            history=context.records.the_cluster().history.number,
        )
    )
    by_age = sorted(context.records.retired.values(), key=lambda each: (each.at_s, each.disk))
    for old in by_age[:-RETIRED_MAX]:
        context.records.delete(old)


def forget_retired(context: PlanningContext, disk: Disk) -> None:
    """Deletes the record that the disk was retired, since it is enrolled again."""
    seen = _Seen(disk.node, disk.serial, (disk.path,))
    for retired in list(context.records.retired.values()):
        if _is_same_disk(context, retired, seen):
            context.records.delete(retired)
