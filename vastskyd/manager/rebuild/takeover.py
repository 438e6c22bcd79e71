"""Turns the standby manager's copy into the records of a new history, and assesses the risks.

Nothing is rebuilt, so no segment is in doubt. The former manager, the hosts that could not be asked
about it, and their disks become unseen. When they return, their readmission finds what they may
have written alone.
"""

from collections.abc import Collection, Iterator

import msgspec
from msgspec.structs import asdict, replace

from vastskyd.manager.derived.desired_state import extent_spec
from vastskyd.manager.rebuild.readmission import Hosts
from vastskyd.manager.rules.hosts.ages import has_followed_former_manager
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.leg_status import required_segments
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api.views import Takeover
from vastskyd.model.cluster.disks import Disk, DiskState, ExtentState
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.histories import History, latest, next_history
from vastskyd.model.cluster.manager_records import Generation
from vastskyd.model.cluster.pairs import Step
from vastskyd.model.cluster.records import Segment, Volume
from vastskyd.model.errors import FailedError
from vastskyd.model.ids import NodeId
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord
from vastskyd.model.revisions import first_revision, generation_after_rebuild
from vastskyd.model.state.desired_state import RecoveryMetadata
from vastskyd.model.state.quorum import spare_legs

_NAMED_MAX = 100
_NOT_SEEN = "not seen since the standby manager took over"


class Testimony(msgspec.Struct, frozen=True):
    """The hosts that did not answer, that reach the manager's host, and that have seen a commit
    which the copy lacks."""

    absent: tuple[NodeId, ...] = ()
    reach_manager: tuple[NodeId, ...] = ()
    know_later: tuple[NodeId, ...] = ()


# --- the risks ------------------------------------------------------------------------------


def assess(
    copy: ClusterState, testimony: Testimony, polled_s: float, complete_until_s: float, doubt: str
) -> Takeover:
    """`doubt` says why the manager may have continued alone at any time, if it may."""
    cluster = copy.the_cluster()
    manager, risks = cluster.manager, []
    if doubt:
        risks.append(f"{doubt}, so {manager} may have continued alone")
    if witnesses := ", ".join(testimony.know_later):
        risks.append(f"{manager} has continued alone: {witnesses} has followed later records")
    if risks:
        risks.append(f"{manager} may also start alone, unless it reaches this host when it boots")
    view = _view(copy, cluster.standby_manager, manager, testimony.absent)
    return replace(
        view,
        last_answer_s=polled_s,
        complete_until_s=0.0 if risks else complete_until_s,
        risks=tuple(risks),
        needs_recovery=bool(witnesses),
    )


def risks_of_start(records: ClusterState, manager: NodeId, standby: NodeId) -> Takeover:
    risks = (
        f"{standby} may have taken over, and continued alone",
        f"if it has, it also starts alone, unless it reaches {manager} when it boots",
    )
    return replace(_view(records, manager, standby, ()), risks=risks)


def _view(
    records: ClusterState, node: NodeId, other: NodeId, absent: Collection[NodeId]
) -> Takeover:
    away = {other, *absent}

    def legs_here(segment: Segment) -> int:
        disks = map(records.disk_of, segment.in_sync())
        return sum(disk is not None and disk.node not in away for disk in disks)

    def is_unavailable(volume: Volume) -> bool:
        return any(spare_legs(each, legs_here(each)) < 0 for each in required_segments(volume))

    exposed = sorted(set(_volumes_on(records, away)))
    unavailable = [name for name in exposed if is_unavailable(records.volume(name))]
    return Takeover(
        node=node,
        other=other,
        volumes=tuple(exposed[:_NAMED_MAX]),
        volume_count=len(exposed),
        unavailable=tuple(unavailable[:_NAMED_MAX]),
    )


def _volumes_on(records: ClusterState, nodes: Collection[NodeId]) -> Iterator[str]:
    disks = (disk for node in nodes for disk in records.disks_of(node))
    return (volume.name for disk in disks for volume, _, _ in records.legs_on(disk.id))


# --- the new records ------------------------------------------------------------------------


def take_over(
    copy: ClusterState,
    testimony: Testimony,
    history: History,
    now_s: float,
    why: str,
    tested: Step = (),
) -> Transaction:
    """Returns the changes to the copy. If that is outdated, they lead to recovery mode. `tested` is
    the devices that have just passed their test on the manager's host."""
    context = _context(copy, now_s)
    records, cluster = context.records, copy.the_cluster()
    former, new = records.nodes[cluster.manager], records.nodes[cluster.standby_manager]
    records.update(new, roles=with_manager_role(new.roles, True))
    records.update(
        former, roles=with_manager_role(former.roles, False), lost=True, powered_off=True
    )
    for node in (former.id, *testimony.absent):
        _mark_unseen(records, node)
    for disk in [each for each in records.disks.values() if each.state is not DiskState.UNSEEN]:
        records.update(disk, history=cluster.history.number)  # its metadata names that one
    history = next_history(latest(cluster.history, history), new.id, now_s, cluster.sealing_key)
    records.update(cluster, manager=new.id, standby_manager=former.id, history=history)
    if tested:
        records.put(records.the_pair().with_tested(former.id, tested))
    number = generation_after_rebuild(first_revision(copy.term or 0))
    witnesses = (each.id for each in records.nodes.values() if not each.unseen)
    generation = Generation(
        number=number,
        outdated_by=next(iter(testimony.know_later), None),
        former_terms=copy.generation["manager"].all_terms,
        witnesses=tuple(sorted(set(witnesses) - {new.id})),
    )
    records.put(generation)
    message = f"{new.id} has taken over from the manager {former.id}, because {why}"
    context.event(Severity.WARNING, "manager-changed", new.id, message)
    return records


def _mark_unseen(records: Transaction, node: NodeId) -> None:
    records.update(records.nodes[node], unseen=True)
    history = records.the_cluster().history.number
    for disk in _disks_in_use(records, node):
        released = (e.id for e in records.extents_on(disk.id) if e.state is ExtentState.RELEASED)
        marked = records.update(disk, history=history, obsolete=(*released,))
        if disk.state is not DiskState.MISSING:  # that is readmitted too, if its host has it again
            _put_unseen(records, marked)


def _disks_in_use(records: ClusterState, node: NodeId) -> list[Disk]:
    unused = (DiskState.FAILED, DiskState.ENROLLING, DiskState.UNSEEN)
    return [disk for disk in records.disks_of(node) if disk.state not in unused]


def _put_unseen(records: Transaction, disk: Disk) -> None:
    records.delete(disk)  # no transition leads to this state
    records.put(replace(disk, state=DiskState.UNSEEN, reason=_NOT_SEEN))


def _context(records: ClusterState, now_s: float) -> PlanningContext:
    return PlanningContext(
        records=Transaction(records),
        node_status=NodeStatuses(),
        policy=Policy(),
        wall_s=now_s,
        monotonic_s=0.0,
        new_token=_no_token,
    )


def _no_token(_digits: int) -> str:
    raise FailedError("a takeover creates no objects")


# --- the return of the former manager -------------------------------------------------------


def with_strays_unseen(context: PlanningContext, hosts: Hosts) -> PlanningContext:
    """Prepares the readmission of witnesses that have followed the former manager after all."""
    records = context.records
    for node, host in sorted(hosts.items()):
        stamps = (each.stamp for each in host.descriptions.values())
        if any(has_followed_former_manager(records, node, each) for each in stamps):
            for disk in _disks_in_use(records, node):
                _put_unseen(records, disk)
        if node in (found := records.generation["manager"]).witnesses:
            records.update(found, witnesses=tuple(each for each in found.witnesses if each != node))
    return context


def with_last_commits(former: ClusterState, disk: DiskDescription) -> DiskDescription:
    """Returns the disk's metadata as its former manager would have written it next.

    A head may acknowledge writes without a leg as soon as that is committed, but the metadata
    follows later. Only the former manager's database then shows that the leg was used alone.
    """
    known = former.disks.get(disk.disk)
    if known is None or disk.history > former.the_cluster().history.number:
        return disk
    context = _context(former, 0.0)

    def updated(record: ExtentRecord) -> ExtentRecord:
        extent = former.extents.get(record.id)
        if extent is None or extent.disk != known.id or former.leg_of(extent) is None:
            return record
        spec = extent_spec(context, known, extent)
        if _progress(spec.recovery) <= _progress(record):
            return record
        return replace(record, epoch=max(record.epoch, spec.epoch), **asdict(spec.recovery))

    return replace(disk, extents=tuple(map(updated, disk.extents)))


def _progress(record: ExtentRecord | RecoveryMetadata) -> tuple[int, int, int]:
    return record.set_revision, record.pool.last if record.pool else 0, record.volume_size_bytes
