"""Tests what the manager records about certificates and when it warns, over several years."""

from collections.abc import Iterable
from itertools import count

import pytest

from vastskyd.manager.rules.hosts.certificates import (
    certificate_problems,
    note_certificates,
    renew_ca,
)
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.ca_change import CaChange, CaStep
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.manager_records import JoinSecret
from vastskyd.model.cluster.records import Cluster, Node, Role
from vastskyd.model.errors import BusyError
from vastskyd.model.ids import ClusterId, NodeId
from vastskyd.model.protocol.certificates import (
    DAY_S,
    NODE_LIFE_S,
    NoteCertificates,
    ShownCertificate,
    Validity,
    day,
)

YEAR_S = 365.25 * DAY_S
BEGAN_S = 1_790_000_000.0
LIFE = Validity(begins_s=BEGAN_S, ends_s=BEGAN_S + 5 * YEAR_S)
M1, S1, S2 = NodeId("m1"), NodeId("s1"), NodeId("s2")


def context_at(years: float, transaction: Transaction | None = None) -> PlanningContext:
    tokens = (f"{number:016x}" for number in count(1))
    if transaction is None:
        transaction = Transaction(ClusterState())
        transaction.put(Cluster(id=ClusterId("c" * 16), name="test", manager=M1, created_s=BEGAN_S))
        for number, name in enumerate((M1, S1, S2)):
            transaction.put(
                Node(
                    id=name, roles=(Role.STORAGE,), addresses=(f"10.0.0.{number}",),
                    port=8884, export_port=9000 + number,
                )
            )  # fmt: skip
    return PlanningContext(
        records=transaction,
        node_status=NodeStatuses(),
        policy=Policy(),
        wall_s=BEGAN_S + years * YEAR_S,
        monotonic_s=0.0,
        new_token=lambda _: next(tokens),
    )


def note(context: PlanningContext, nodes: Iterable[NodeId], life: Validity = LIFE) -> None:
    shown = tuple(ShownCertificate(node=node, life=life) for node in nodes)
    note_certificates(context, NoteCertificates(shown=shown))


@pytest.mark.parametrize(
    ("years", "due", "over"),
    [(0, False, False), (3.3, False, False), (3.4, True, False), (4.9, True, False),
     (5, True, True), (50, True, True), (-30, True, False)],
)  # fmt: skip
def test_certificate_is_renewed_when_due_or_not_yet_valid(
    years: float, due: bool, over: bool
) -> None:
    now_s = BEGAN_S + years * YEAR_S
    assert (LIFE.is_due(NODE_LIFE_S, now_s), LIFE.is_over(now_s)) == (due, over)


def test_a_host_that_did_not_renew_is_named_a_year_ahead() -> None:
    context = context_at(3.9)
    note(context, [M1, S1, S2])
    assert not certificate_problems(context)
    assert not context.records.events
    later = context_at(4.1, context.records)
    note(later, [M1, S2], Validity(begins_s=BEGAN_S, ends_s=BEGAN_S + 8 * YEAR_S))
    (problem,) = certificate_problems(later)
    assert f"node s1 expires on {day(LIFE.ends_s)}" in problem
    assert "journalctl -u vastskyd" in problem
    (event,) = later.records.events.values()
    assert (event.kind, event.subject, event.severity) == (
        "certificate-ends", S1, Severity.WARNING,
    )  # fmt: skip
    assert event.message == problem


def test_expiry_event_repeats_monthly_not_hourly() -> None:
    context = context_at(4.5)
    note(context, [S1])
    for hour in range(24 * 40):
        context = context_at(4.5 + hour * 3600 / YEAR_S, context.records)
        note(context, [])
    assert len(context.records.events) == 2


def test_expired_certificate_warning_explains_how_to_rejoin() -> None:
    context = context_at(6)
    note(context, [S1])
    (problem,) = certificate_problems(context)
    assert f"expired on {day(LIFE.ends_s)}" in problem
    assert "`vastskyctl join TOKEN` on s1" in problem


def test_known_certificate_changes_no_record() -> None:
    context = context_at(1)
    context.records.update(context.records.nodes[S1], certified_from_s=BEGAN_S)
    renewed = Validity(begins_s=BEGAN_S + YEAR_S, ends_s=BEGAN_S + 6 * YEAR_S)
    note(context, [S1, NodeId("gone")], renewed)
    assert context.records.nodes[S1].certified_from_s == BEGAN_S
    assert NodeId("gone") not in context.records.nodes
    again = context_at(1, Transaction(context.records))
    note(again, [S1], renewed)
    assert not again.records.changed


def change(
    context: PlanningContext, step: CaStep, *waits_for: NodeId, ends_years: float = 10
) -> None:
    ends_s = BEGAN_S + ends_years * YEAR_S
    ca = CaChange(step=step, ends_s=ends_s, waits_for=waits_for)
    note_certificates(context, NoteCertificates(ca=ca, has_new_key=step is CaStep.MADE))


def test_a_ca_that_waits_for_a_host_names_it() -> None:
    context = context_at(1)
    renew_ca(context)
    with pytest.raises(BusyError, match="is being replaced already"):
        renew_ca(context)
    change(context, CaStep.MADE, S1, S2)
    assert not certificate_problems(context)  # they may only be restarting
    later = context_at(1.01, context.records)
    change(later, CaStep.MADE, S2)
    (problem,) = certificate_problems(later)
    assert f"since {day(context.wall_s)}, and waits for s2: start these hosts" in problem
    with pytest.raises(BusyError, match="waits for s2"):
        renew_ca(later)
    change(later, CaStep.SIGNS)
    change(later, CaStep.NONE)
    assert not certificate_problems(later)
    assert [event.kind for event in later.records.events.values()] == ["ca-changes"] * 3
    renew_ca(later)


def test_stale_ca_state_does_not_undo_a_renewal_request() -> None:
    context = context_at(1)
    renew_ca(context)
    change(context, CaStep.NONE)
    assert context.records.the_cluster().ca.wanted
    change(context, CaStep.MADE, S1)
    assert not context.records.the_cluster().ca.wanted


def test_expiring_ca_is_reported_a_year_ahead() -> None:
    context = context_at(8.9)
    change(context, CaStep.NONE)
    assert not certificate_problems(context)
    (problem,) = certificate_problems(context_at(9.1, context.records))
    assert problem.startswith("the cluster's CA expires on ")


def test_tokens_of_the_old_ca_end_when_the_new_one_signs() -> None:
    context = context_at(1)
    change(context, CaStep.MADE, S1)
    context.records.put(JoinSecret(digest="d", roles=(Role.HEAD,), expires_s=context.wall_s + 60))
    change(context, CaStep.MADE)
    assert context.records.secrets
    change(context, CaStep.SIGNS)
    assert not context.records.secrets


def test_replaced_host_does_not_get_its_key_recorded_again() -> None:
    context, later = context_at(1), Validity(begins_s=BEGAN_S + 1, ends_s=LIFE.ends_s)
    new = ShownCertificate(node=S1, life=later, key="new")
    context.records.update(context.records.nodes[S1], certified_from_s=later.begins_s)
    old = ShownCertificate(node=S1, life=LIFE, key="old")
    note_certificates(context, NoteCertificates(shown=(new, old)))
    assert context.records.nodes[S1].key == "new"
