"""The automatic choice of managers, and the problem of a host that only the manager has lost."""

import pytest

from tests.manager.reconcile_fixtures import (
    ACTIVE,
    HEAD,
    IN,
    cluster,
    disconnect,
    head_statuses,
    new_context,
    storage,
)
from vastskyd.manager.derived.problems import find_problems
from vastskyd.manager.derived.space import space_of
from vastskyd.manager.rules.hosts import managers
from vastskyd.model.ids import NodeId


def test_an_idle_pass_ranks_no_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    context = new_context(cluster((IN, IN)), head_statuses((ACTIVE, ACTIVE)))
    chosen = (managers.oldest_candidate(context), storage(0), storage(1))
    context.records.update(context.records.the_cluster(), auto_managers=True, managers=chosen)
    monkeypatch.setattr(managers, "able_candidates", lambda _: pytest.fail("hosts were ranked"))
    managers.add_managers(context)
    assert not context.records.the_cluster().new_managers


@pytest.mark.parametrize("witness", [None, HEAD])
def test_a_problem_names_the_host_that_reaches_a_node(witness: NodeId | None) -> None:
    context = new_context(cluster((IN, IN)), head_statuses((ACTIVE, ACTIVE)))
    disconnect(context.node_status, storage(0), reached_by=witness)
    spaces = {node: space_of(context, node) for node in context.records.nodes}
    found = [each for each in find_problems(context, {}, spaces) if each.kind == "node-unreachable"]
    assert [each.reached_by for each in found if each.subject == storage(0)] == [witness or ""]
