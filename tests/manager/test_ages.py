"""What recording the disks' generations costs, and which stamps stop a manager."""

from msgspec.structs import replace

from vastskyd.manager.age_monitor import AgeMonitor
from vastskyd.manager.rules.hosts.ages import BATCH_DISKS, BATCH_S, proves_rollback
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.ages import TERMS_MAX, lacks, signed, with_commit, with_term
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.manager_records import Generation
from vastskyd.model.cluster.records import Cluster
from vastskyd.model.state.reported_state import DiskCondition, DiskStatus

HOSTS = 1000


def test_thousand_hosts_are_recorded_in_a_few_commits_and_then_cause_none() -> None:
    records, statuses, monitor = Transaction(ClusterState()), NodeStatuses(), AgeMonitor()
    records.put(Cluster(id="c", name="", manager="1", created_s=0))
    for name in map(str, range(HOSTS)):
        sizes = {"size_bytes": 1, "area_start_bytes": 0, "area_end_bytes": 1}
        records.put(Disk(id=name, node=name, path="", serial="", state=DiskState.ONLINE, **sizes))
        status = DiskStatus(id=name, path="", condition=DiskCondition.PRESENT, generation=9)
        statuses[name] = NodeStatus(disks={name: status})
    context = PlanningContext(
        records=records,
        node_status=statuses,
        policy=Policy(),
        wall_s=0,
        monotonic_s=0,
        new_token=str,
    )
    commits = {}
    for now_s in range(300):
        records.mark_committed()
        if now_s == 5:
            monitor.session_changed("0")
        monitor.prepare(replace(context, monotonic_s=now_s))
        monitor.committed()
        if records.changed:
            commits[now_s] = len(records.puts())
        assert records.disks["1"].generation == 9  # the manager's own disk comes first
    assert list(commits) == [0, 5, BATCH_S, 2 * BATCH_S, 3 * BATCH_S]
    assert (max(commits.values()), sum(commits.values())) == (BATCH_DISKS, HOSTS)


def test_only_a_real_and_unknown_stamp_proves_a_rollback() -> None:
    records, terms = Transaction(ClusterState()), with_term((), 1, 0.0)
    records.put(Cluster(id="c", name="", manager="m", created_s=0, sealing_key="key"))
    records.put(Generation(number=1, terms=terms))
    last = terms[-1][1]
    assert proves_rollback(records, "store", signed(last + 1, "key"))
    assert not proves_rollback(records, "store", signed(last + 1, "another key"))
    assert not proves_rollback(records, "store", signed(last, "key"))


def test_repeated_generation_does_not_contain_the_lost_stamps() -> None:
    saved = with_term((), 1, 100.0)
    lost, again = with_term(saved, 2, 200.0), with_commit(with_term(saved, 2, 300.0))
    assert lacks(again, lost[-1][1])


def test_stamp_of_a_forgotten_term_is_accepted() -> None:
    terms = first = with_term((), 1, 100.0)
    for generation in range(2, 2 * TERMS_MAX):
        terms = with_term(terms, generation, 0.0)
        assert not lacks(terms, first[-1][1])
    assert len(terms) == TERMS_MAX
