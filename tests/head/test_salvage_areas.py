"""Tests where a salvage may write to the disk of an in-sync leg."""

import pytest

from vastskyd.head.planning.salvage import unreplicated
from vastskyd.model.cluster.records import LegState
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus, SegmentStatus
from vastskyd.model.units import MIB


@pytest.mark.parametrize(
    ("state", "condition", "start_mib"),
    [
        (LegState.REBUILDING, LegCondition.OUT, 4),
        (LegState.REBUILDING, LegCondition.RECOVERING, 7),
        (LegState.REBUILDING, LegCondition.ACTIVE, 14),
        (LegState.IN_SYNC, LegCondition.OUT, 14),
    ],
)
def test_another_legs_blocks_are_spared(
    state: LegState, condition: LegCondition, start_mib: int
) -> None:
    states = {"a": LegState.IN_SYNC, "b": state}
    legs = tuple(LegSpec(name, "n", each, True, (), "", 14 * MIB) for name, each in states.items())
    status = SegmentStatus(0, True, (LegStatus("b", condition, done_bytes=3 * MIB),))
    assert unreplicated(SegmentSpec(0, 8 * MIB, True, legs), status, "a") == (
        start_mib * MIB,
        14 * MIB,
    )
