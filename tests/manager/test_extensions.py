"""The phases in which the rules of extensions run, and what extensions declare."""

from collections.abc import Callable

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import HEAD, IN, VOLUME, cluster, new_context
from vastskyd.manager.features.objects.extension import OBJECTS
from vastskyd.manager.features.table import EXTENSIONS
from vastskyd.manager.rules.reconcile import _RULES, reconcile
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.manager.state.first_reports import FIRST_CONTACT_S
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.model.cluster.objects.stores import StorePart
from vastskyd.model.cluster.serving import Serving


@pytest.mark.parametrize(("age_s", "deferred"), [(0.0, Phase.SCHEDULES), (FIRST_CONTACT_S, None)])
def test_phases_repeat_in_order_except_the_first(age_s: float, deferred: Phase | None) -> None:
    seen: list[Phase] = []

    def rule_for(phase: Phase) -> Callable[[PlanningContext], None]:
        def rule(context: PlanningContext) -> None:
            seen.append(phase)
            if phase is Phase.JOBS:
                context.records.put(replace(context.records.volumes[VOLUME], name="changed"))

        return rule

    extension = Extension(rules={phase: (rule_for(phase),) for phase in reversed(Phase)})
    context = new_context(cluster((IN, IN), None), NodeStatuses())
    reconcile(replace(context, extensions=(extension,), monotonic_s=age_s))
    repeated = [phase for phase in Phase if phase not in (Phase.REPORTS, deferred)]
    assert seen == [Phase.REPORTS, *repeated, *repeated]


def test_rule_names_are_unique() -> None:
    """A broken rule is paused by its name."""
    tables = (_RULES, *(each.rules for each in EXTENSIONS))
    names = [rule.__name__ for table in tables for rules in table.values() for rule in rules]
    assert len(names) == len(set(names))


def test_gateways_depend_on_the_addresses_of_hosts() -> None:
    records = Transaction(cluster((IN, IN)))
    part = StorePart(store=VOLUME, number=0, port=19200)
    serving = Serving(initiators=(), user="", secret="", store=part)
    records.put(replace(records.volumes[VOLUME], serving=serving))
    node = records.nodes[HEAD]
    assert [*OBJECTS.dependents(records, (node, replace(node, addresses=("10.0.0.8",))))] == [
        VOLUME
    ]
    assert not [*OBJECTS.dependents(records, (node, replace(node, lost=True)))]
