import msgspec

from tests.manager.reconcile_fixtures import ACTIVE, HEAD, IN, cluster, head_statuses, new_context
from vastskyd.manager.derived.versions import version_notes
from vastskyd.manager.state.node_status import NodeStatuses


def runs(statuses: NodeStatuses, versions: dict[str, str]) -> None:
    for node, version in versions.items():
        report = statuses[node].report
        assert report is not None
        statuses[node] = statuses[node].with_report(
            msgspec.structs.replace(report, version=version)
        )


def test_a_note_names_the_nodes_of_each_release_until_all_run_the_same() -> None:
    statuses = head_statuses((ACTIVE, ACTIVE))
    context_of = new_context(cluster((IN, IN)), statuses)
    runs(statuses, {HEAD: "0.10.0", "s0": "0.10.0", "s1": "0.9.0"})
    (note,) = version_notes(context_of)
    assert note == "an upgrade of vastskyd is not finished: 0.9.0 on s1; 0.10.0 on h, s0"
    runs(statuses, {"s1": "0.10.0"})
    assert version_notes(context_of) == ()
