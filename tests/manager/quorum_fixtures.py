"""Builds segments and leg reports for quorum decisions."""

from vastskyd.model.cluster.parity import Parity
from vastskyd.model.cluster.records import Leg, LegState, Segment
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.reported_state import LegCondition, LegStatus, SegmentStatus

ACTIVE, HELD, OUT, FILLING = (
    LegCondition.ACTIVE,
    LegCondition.HELD,
    LegCondition.OUT,
    LegCondition.RECOVERING,
)
IN, JOIN, BEHIND = LegState.IN_SYNC, LegState.JOINING, LegState.BEHIND
States = tuple[LegState, ...]
Conditions = tuple[LegCondition, ...]


def name(index: int) -> ExtentId:
    return ExtentId(f"{index:016x}")


def segment(states: States, parity: Parity | None = None) -> Segment:
    legs = tuple(Leg(extent=name(i), state=state) for i, state in enumerate(states))
    return Segment(index=0, length_bytes=1 << 20, legs=legs, initialised=True, parity=parity)


def status(conditions: Conditions) -> SegmentStatus:
    legs = tuple(LegStatus(extent=name(i), condition=c) for i, c in enumerate(conditions))
    return SegmentStatus(index=0, created=True, legs=legs)
