"""Records the generations of disks, and stamps the commits (docs/internals/safety.md)."""

import heapq
from collections.abc import Iterable, Iterator
from itertools import islice

from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import Change, ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext, disk_name
from vastskyd.model import ages
from vastskyd.model.ages import Lineage, Stamp
from vastskyd.model.cluster.disks import SERVING, Disk, DiskState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import DiskCondition, DiskStatus

# The generations of running hosts are recorded together, with these limits.
BATCH_S, BATCH_DISKS = 10.0, 256
_WITNESSES = 3

# --- the database ---------------------------------------------------------------------------


def stamp_commit(records: Transaction) -> None:
    if (found := records.generation.get("manager")) and found.terms:
        records.update(found, terms=ages.with_commit(found.terms))


def lineage_of(records: ClusterState, host: NodeId) -> Lineage | None:
    found, cluster = records.generation.get("manager"), records.the_cluster()
    if found is None or not found.terms:
        return None
    disks = (d for node in cluster.managers or (cluster.manager,) for d in records.disks_of(node))
    return Lineage(
        terms=found.terms_for(host),
        stamp=ages.signed(found.terms[-1][1], cluster.sealing_key),
        witnessed=tuple((each.id, each.generation) for each in islice(disks, ages.WITNESSED_MAX)),
    )


def witnesses(context: PlanningContext, changes: Iterable[Change]) -> list[NodeId]:
    """Returns a few other hosts to inform of writes to a manager's disk. Idle hosts would otherwise
    know nothing that contradicts a manager that is reverted with its disks."""
    records, cluster = context.records, context.records.the_cluster()
    managers = cluster.managers or (cluster.manager,)
    if not any(
        new.node in managers and new.generation >= old.generation + ages.DATA_STEP
        for old, new in changes
        if isinstance(old, Disk) and isinstance(new, Disk)
    ):
        return []
    others = (n for n in records.nodes if n not in managers and context.node_status[n].online)
    disks_of = records.indexes.disks_of
    return heapq.nsmallest(_WITNESSES, others, key=lambda node: (not disks_of.get(node), node))


def proves_rollback(records: ClusterState, node: NodeId, stamp: Stamp) -> bool:
    """A host also refuses a desired state that a later one has overtaken."""
    is_true = access_of(records).trusts(node) or stamp.is_authentic(
        records.the_cluster().sealing_key
    )
    return is_true and ages.lacks(records.generation["manager"].terms, stamp.number)


def has_followed_former_manager(records: ClusterState, node: NodeId, stamp: Stamp | None) -> bool:
    """Returns whether a witness of a takeover has seen a commit from after it."""
    found = records.generation.get("manager")
    if found is None or stamp is None or ages.lacks(found.terms, stamp.number):
        return False
    return ages.lacks(found.terms_for(node), stamp.number)


# --- disks ----------------------------------------------------------------------------------


def required_generation(context: PlanningContext, disk: Disk) -> int:
    """Returns the generation below which the disk's host must treat it as reverted."""
    return max(disk.generation, context.unrecorded_generations.get(disk.id, 0))


def _known_generation(context: PlanningContext, disk: Disk) -> int:
    status = context.node_status[disk.node].disks.get(disk.id)
    return max(required_generation(context, disk), status.generation if status else 0)


def record_generations(context: PlanningContext, disks: Iterable[Disk]) -> None:
    for disk in disks:
        generation = _known_generation(context, disk)
        if disk.generation and ages.reversions(generation) > ages.reversions(disk.generation):
            context.records.update(disk, generation=generation, clean=())
            for extent in context.records.extents_on(disk.id):
                context.records.update(extent, left_s=0.0, left_revision=0, left_pool=None)
            cause = "has returned with older contents, as from a snapshot"
            if ages.is_doubted(generation, disk.doubted_generation):
                cause = "was last used in another host, and may be an older copy"
            message = f"{disk_name(disk)} {cause}; its legs are outdated"
            context.event(Severity.ERROR, "disk-reverted", disk.id, message)
        elif generation > disk.generation:
            context.records.update(disk, generation=generation)


def record_batch(context: PlanningContext) -> None:
    """Records the disks that are furthest ahead of their records. The managers' come first, because
    the leader loses its reports when its own host is reverted."""
    disks, cluster = context.records.disks, context.records.the_cluster()
    managers = cluster.managers or (cluster.manager,)
    leads = ((d, _known_generation(context, d) - d.generation) for d in disks.values())
    batch = heapq.nlargest(BATCH_DISKS, ((d.node in managers, n, d.id) for d, n in leads if n))
    record_generations(context, [disks[disk] for _, _, disk in batch])


def record_boot(context: PlanningContext, node: NodeId) -> None:
    """Records when a host has restarted. Its legs are then the least trusted source of a resync."""
    known, report = context.records.nodes.get(node), context.node_status[node].report
    if known and report and report.boot_id != known.boot_id:
        booted_s = context.wall_s if known.boot_id else 0.0
        context.records.update(known, boot_id=report.boot_id, booted_s=booted_s)


def follow_age(context: PlanningContext, disk: Disk, status: DiskStatus) -> None:
    """Records a generation that cannot wait for the next batch."""
    was_reverted = ages.reversions(status.generation) > ages.reversions(disk.generation)
    has_copy = disk.generation <= disk.copy_generation != 0
    if was_reverted or has_copy or status.condition is not DiskCondition.PRESENT:
        record_generations(context, [disk])


# --- copies in other hosts ------------------------------------------------------------------


def is_copy(context: PlanningContext, disk: Disk, other: DiskStatus) -> bool:
    """Returns whether another host's device is older than the disk."""
    known, has_lost_slot = _known_generation(context, disk), other.has_lost_slot
    is_older = ages.is_older(other.generation, known, has_lost_slot=has_lost_slot)
    return other.generation > 0 and is_older and not may_be_original(disk, other)


def may_be_original(disk: Disk, other: DiskStatus) -> bool:
    """Returns whether the device is older than the disk only because a rebuild has doubted that."""
    return 0 < disk.doubted_generation <= other.generation < disk.generation


def outdate_copy(context: PlanningContext, disk: Disk, other: DiskStatus) -> None:
    """Asks the disk's host for a generation above that of another host's device. Two reports do not
    prove a copy, since the disk may just have been moved; this write does."""
    if other.generation > disk.copy_generation:
        asked = context.records.update(disk, copy_generation=other.generation)
        record_generations(context, [asked])


def _is_ahead(context: PlanningContext, disk: Disk, other: DiskStatus) -> bool:
    """A rebuild without old records takes a copy if the original is absent."""
    host = context.node_status[disk.node]
    own = host.disks.get(disk.id) if host.online else None
    if own is None or own.condition is not DiskCondition.PRESENT:
        return False
    return 0 < own.generation < other.generation


def copies_on(context: PlanningContext, node: NodeId) -> Iterator[tuple[Disk, DiskStatus]]:
    """Yields the host's devices that are other versions of another host's disk."""
    for status in context.node_status[node].disks.values():
        disk = context.records.disks.get(status.id)
        if disk is None or disk.node == node or disk.state is DiskState.ENROLLING:
            continue
        is_later = may_be_original(disk, status) or _is_ahead(context, disk, status)
        differs = is_later or is_copy(context, disk, status)
        if status.condition is DiskCondition.PRESENT and differs:
            yield disk, status


def describe_copy(context: PlanningContext, disk: Disk, other: DiskStatus) -> tuple[str, str]:
    """Returns the message and the hint for a result of `copies_on`."""
    if may_be_original(disk, other):
        return (
            f"{other.path} may be the original of {disk_name(disk)}",
            "detach their volumes, and disconnect the disk that is the copy",
        )
    if not is_copy(context, disk, other):
        return (
            f"{other.path} has later changes, and may be the original of {disk_name(disk)}",
            "detach their volumes, and disconnect the disk that is the copy",
        )
    hint = "disconnect it, and give a cloned host new, empty disks"
    if disk.state not in SERVING or not context.node_status[disk.node].online:
        hint = f"if the original is lost, move the copy to {disk.node} to use its older data"
    message = f"{other.path} is a copy of {disk_name(disk)}, or another path to it"
    return message, f"it is not used: {hint}"
