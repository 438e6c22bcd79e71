"""Tests the rule that follows the uses of shared volumes."""

from msgspec.structs import replace

from tests.manager.reconcile_fixtures import (
    HEAD,
    OTHER,
    VOLUME,
    new_context,
    statuses_of,
    two_heads,
    volume_of,
)
from vastskyd.manager.rules.attachment.uses import follow_uses
from vastskyd.model.cluster.uses import Use, UseState


def test_a_change_of_one_use_does_not_undo_that_of_another() -> None:
    state = two_heads(2)
    uses = tuple(
        Use(node=node, number=number, state=UseState.PENDING)
        for number, node in enumerate((HEAD, OTHER), 1)
    )
    state.put(replace(state.volumes[VOLUME], shared=True, uses=uses, last_use=2))
    context = new_context(state, statuses_of(2))
    follow_uses(context)
    assert [use.state for use in volume_of(context).uses] == [UseState.ATTACHING] * 2
