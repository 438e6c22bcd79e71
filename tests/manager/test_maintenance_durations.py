"""The refusal of a maintenance gives its duration as people write it."""

import math

import pytest

from tests.manager.reconcile_fixtures import ACTIVE, HEAD, IN, cluster, head_statuses, new_context
from vastskyd.manager.commands.maintenance import maintain_node
from vastskyd.model.api.requests import MaintainNode
from vastskyd.model.errors import InvalidError

DAY_S = 86_400.0


@pytest.mark.parametrize(
    ("for_s", "reason"),
    [
        (31 * DAY_S, "cannot last 31 d"),
        (3650 * DAY_S, "cannot last 3650 d"),
        *((each, "cannot last longer than 30 d") for each in (30 * DAY_S + 1, 1e300, math.inf)),
        *((each, "needs a duration above 0") for each in (0.0, -1e9, -math.inf, math.nan)),
    ],
)
def test_an_impossible_duration_is_refused(for_s: float, reason: str) -> None:
    context = new_context(cluster((IN, IN)), head_statuses((ACTIVE, ACTIVE)))
    with pytest.raises(InvalidError) as refusal:
        maintain_node(context, MaintainNode(node=HEAD, for_s=for_s))
    assert refusal.value.message == f"maintenance {reason}"
