"""Tests single changes of the in-sync set; test_quorum.py tries all combinations."""

from tests.manager.quorum_fixtures import (
    ACTIVE,
    BEHIND,
    FILLING,
    HELD,
    IN,
    JOIN,
    OUT,
    name,
    segment,
    status,
)
from vastskyd.model.cluster.records import LegState
from vastskyd.model.state.quorum import legs_entering, legs_leaving, may_acknowledge
from vastskyd.model.state.reported_state import SegmentStatus

REBUILDING = LegState.REBUILDING


def test_held_leg_leaves_at_once_if_the_head_never_drops_legs() -> None:
    """As with layout mirror, whose writes wait for it."""
    three, seen = segment((IN, IN, IN)), status((ACTIVE, ACTIVE, HELD))
    assert legs_leaving(three, seen) == {}
    assert legs_leaving(three, seen, drops_legs=False) == {name(2): BEHIND}
    assert legs_leaving(three, status((HELD, HELD, HELD)), drops_legs=False) == {}


def test_a_rebuilt_leg_joins_before_it_is_in_the_set() -> None:
    assert legs_entering(segment((IN, REBUILDING)), status((ACTIVE, ACTIVE))) == {name(1): JOIN}


def test_leg_is_complete_once_md_has_resynced_it() -> None:
    for state in (BEHIND, REBUILDING, JOIN):
        for condition in (FILLING, HELD, OUT):
            assert legs_entering(segment((IN, state)), status((ACTIVE, condition))) == {}


def test_report_without_an_array_does_not_change_the_set() -> None:
    legs = status((ACTIVE, OUT)).legs
    seen = SegmentStatus(index=0, created=False, legs=legs)
    assert legs_leaving(segment((IN, IN)), seen) == {}
    assert (
        legs_entering(segment((IN, BEHIND)), SegmentStatus(index=0, created=False, legs=legs)) == {}
    )


def test_the_last_leg_stays_in_the_set() -> None:
    assert legs_leaving(segment((IN, IN)), status((HELD, HELD))) == {}
    assert legs_leaving(segment((IN, IN)), status((OUT, HELD))) == {}
    assert legs_leaving(segment((IN, BEHIND)), status((HELD, OUT))) == {}


def test_write_needs_a_quorum_with_and_without_joining_legs() -> None:
    a, b, c = name(0), name(1), name(2)
    assert may_acknowledge((a, b, c), (), (a, b))
    assert not may_acknowledge((a, b), (), (a,))
    assert not may_acknowledge((a,), (b,), (a,))
    assert not may_acknowledge((a, b), (c,), (a, c))


def test_a_leg_that_joins_may_leave_first() -> None:
    """It leaves before any leg of the set; otherwise the two sets could have different writes."""
    assert legs_leaving(segment((IN, IN, JOIN)), status((ACTIVE, OUT, HELD))) == {name(2): BEHIND}
