"""Derives the manager's metrics of its standby manager."""

from collections.abc import Callable

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.pair import copy_condition, pair_hosts
from vastskyd.model.metrics import Family, Metric, Steps

COPY_STATE = Metric(
    "vastsky_standby_manager_copy_state",
    "The state of the standby manager's copy of the records; always 1",
    ("node", "state"),
)
METRICS = (COPY_STATE,)


def pair_metrics(look: Callable[[], PlanningContext]) -> Steps:
    context = look()
    if hosts := pair_hosts(context):
        yield Family(COPY_STATE, (((hosts[1], copy_condition(context).value), 1),))
