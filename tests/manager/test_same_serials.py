"""Tests which empty disks are enrolled automatically when serial numbers are not unique.

Many disk images, clouds and USB bridges use the same number for all disks.
"""

import itertools

import pytest

from vastskyd.manager.rules.hosts.disk_discovery import forget_retired, why_not_enrolled
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.manager_records import Retired
from vastskyd.model.cluster.records import Cluster, Node, Role
from vastskyd.model.ids import ClusterId, DiskId, NodeId
from vastskyd.model.state.reported_state import (
    CandidateStatus,
    DiskClaim,
    DiskCondition,
    DiskStatus,
    HeadReportedState,
    NodeReportedState,
    StorageReportedState,
)
from vastskyd.model.units import MIB

ONE, TWO = NodeId("one"), NodeId("two")
FIRST, SECOND = "/dev/disk/by-path/pci-1", "/dev/disk/by-path/pci-2"
D = DiskId("d" * 16)


def enrolled(path: str, serial: str = "QM0001", node: NodeId = ONE) -> Disk:
    return Disk(
        id=D, node=node, path=path, serial=serial, size_bytes=64 * MIB, area_start_bytes=4 * MIB,
        area_end_bytes=63 * MIB, state=DiskState.ONLINE,
    )  # fmt: skip


def retired(path: str, serial: str = "QM0001", node: NodeId = ONE) -> Retired:
    return Retired(disk=D, node=node, path=path, serial=serial, at_s=0.0)


def candidate(path: str, serial: str = "QM0001", *, claim: bool = False) -> CandidateStatus:
    claimed = DiskClaim(cluster=ClusterId("c" * 16), cluster_name="c", disk=D) if claim else None
    return CandidateStatus(
        path=path, serial=serial, size_bytes=64 * MIB, found="", claim=claimed,
        matches="*",
    )  # fmt: skip


def context(
    known: Disk | Retired, *seen: CandidateStatus, condition: DiskCondition | None = None
) -> PlanningContext:
    transaction = Transaction(ClusterState())
    transaction.put(Cluster(id=ClusterId("c" * 16), name="c", manager=ONE, created_s=0.0))
    node_status = NodeStatuses()
    for node in (ONE, TWO):
        transaction.put(Node(id=node, roles=(Role.STORAGE,), addresses=(), port=1, export_port=2))
        status = DiskStatus(id=D, path=known.path, condition=condition or DiskCondition.MISSING)
        disks = (status,) if condition is not None and known.node == node else ()
        here = seen if known.node == node else ()
        report = NodeReportedState(
            boot_id="b", life="l", sequence=1, revision=1,
            storage=StorageReportedState(disks=disks, candidates=here), head=HeadReportedState(),
        )  # fmt: skip
        node_status[node] = NodeStatus(online=True, sent_revision=1).with_report(report)
    transaction.put(known)
    numbers = itertools.count(1)
    return PlanningContext(
        records=transaction, node_status=node_status, policy=Policy(), wall_s=0.0, monotonic_s=0.0,
        new_token=lambda digits: f"{next(numbers):0{digits}x}", job_timers={}, condition_timers={},
    )  # fmt: skip


@pytest.mark.parametrize("known", [enrolled(FIRST, node=TWO), retired(FIRST, node=TWO)])
@pytest.mark.parametrize("path", [FIRST, SECOND])
def test_same_serial_on_another_host_is_ignored(known: Disk | Retired, path: str) -> None:
    assert why_not_enrolled(context(known), ONE, candidate(path)) == ""


def test_same_serial_is_another_disk_while_the_first_is_present() -> None:
    second = candidate(SECOND)
    there = context(enrolled(FIRST), second, condition=DiskCondition.PRESENT)
    assert why_not_enrolled(there, ONE, second) == ""
    gone = context(enrolled(FIRST), second, condition=DiskCondition.MISSING)
    assert "or has taken its place" in why_not_enrolled(gone, ONE, second)


def test_retired_disk_is_not_auto_enrolled_but_its_twin_is() -> None:
    first, second = candidate(FIRST), candidate(SECOND)
    both = context(retired(FIRST), first, second)
    assert "it was retired" in why_not_enrolled(both, ONE, first)
    assert why_not_enrolled(both, ONE, second) == ""
    plugged_elsewhere = context(retired(FIRST), second)
    assert "it was retired" in why_not_enrolled(plugged_elsewhere, ONE, second)


def test_retired_disk_is_located_by_its_metadata() -> None:
    moved, twin = candidate("/dev/disk/by-path/pci-3", claim=True), candidate(SECOND)
    assert why_not_enrolled(context(retired(FIRST), moved, twin), ONE, twin) == ""


def test_replacement_disk_is_recognised_by_its_serial() -> None:
    assert why_not_enrolled(context(retired(FIRST, "OLD")), ONE, candidate(FIRST, "NEW")) == ""
    assert "retired" in why_not_enrolled(context(retired(FIRST, "")), ONE, candidate(FIRST, "NEW"))


@pytest.mark.parametrize(("path", "left"), [(FIRST, 0), (SECOND, 1)])
def test_re_enrolling_a_disk_does_not_affect_its_twin(path: str, left: int) -> None:
    now = context(retired(FIRST), candidate(FIRST), candidate(SECOND))
    forget_retired(now, enrolled(path))
    assert len(now.records.retired) == left
