"""Tests how a head moves a leg: it adds a place to the array, and drops the old leg in the end."""

from hypothesis import given, settings
from hypothesis import strategies as st

from tests.head.stack_fixtures import Stack, device, dropped
from vastskyd.head.planning.actions import AddMember, RemoveMember, ResizeArray, ThawArray
from vastskyd.model.cluster.records import LegState
from vastskyd.model.state.quorum import may_acknowledge

S, J, R, B = LegState.IN_SYNC, LegState.JOINING, LegState.REBUILDING, LegState.BEHIND


def test_slot_is_added_before_the_new_leg() -> None:
    stack = Stack((S, S, R), used=(0, 1), copies=2)
    assert stack.actions() == [ResizeArray("/dev/md9", 3)]
    (action,) = Stack((S, S, R), used=(0, 1), copies=2, places=3).actions()
    assert isinstance(action, AddMember)
    assert action.leg == device(2)


def test_no_slot_is_added_for_a_leg_that_is_not_ready() -> None:
    """Until then md would treat the array as degraded for nothing."""
    assert Stack((S, S, R), used=(0, 1), there=(0, 1), copies=2).actions() == []


def test_no_slot_is_added_during_a_resync_or_while_a_leg_is_unreachable() -> None:
    assert Stack((S, S, R), used=(0, 1), copies=2, syncing=True).actions() == []
    stack = Stack((S, S, S, R), used=(0, 1, 2), dead=(1,), copies=3)
    assert not any(isinstance(action, ResizeArray) for action in stack.actions())


def test_old_leg_stays_while_the_new_one_is_rebuilt() -> None:
    for state in (R, J):
        filling = (2,) if state is R else ()
        stack = Stack((S, S, state), used=(0, 1, 2), filling=filling, leaving=0, copies=2, places=3)
        assert dropped(stack) == []


def test_the_old_leg_goes_once_the_new_one_is_in_the_set() -> None:
    stack = Stack((S, S, S), leaving=0, copies=2, places=3)
    assert dropped(stack) == [device(0)]


def test_old_leg_stays_while_another_is_unreachable() -> None:
    assert dropped(Stack((S, S, S), dead=(1,), leaving=0, copies=2, places=3)) == [device(1)]
    assert dropped(Stack((S, S, S), used=(0, 2), leaving=0, copies=2, places=3)) == []


def test_slot_is_removed_with_the_leg() -> None:
    gone = Stack((S, S, S), faulty=(0,), copies=2, places=3)
    assert RemoveMember("/dev/md9", device(0), device(1)) in gone.actions()
    assert Stack((S, S), used=(0, 1), copies=2, places=3).actions() == [ResizeArray("/dev/md9", 2)]
    assert Stack((S, S), used=(0, 1), copies=2, places=3, syncing=True).actions() == []


def test_array_frozen_by_a_killed_mdadm_is_thawed() -> None:
    assert Stack((S, R), filling=(1,)).actions() == []
    assert Stack((S, R), filling=(1,), frozen=True).actions() == [ThawArray("/dev/md9")]


@settings(max_examples=500)
@given(st.data(), st.integers(1, 3))
def test_dropping_legs_keeps_the_requested_number_of_copies(
    data: st.DataObject, copies: int
) -> None:
    states = data.draw(st.lists(st.sampled_from([S, J, R, B]), min_size=2, max_size=copies + 2))
    numbers = st.integers(0, len(states) - 1)
    stack = Stack(
        tuple(states),
        dead=tuple(data.draw(st.sets(numbers))),
        faulty=tuple(data.draw(st.sets(numbers))),
        filling=tuple(n for n, state in enumerate(states) if state in (R, B)),
        leaving=data.draw(numbers),
        copies=copies,
        places=len(states),
    )
    working = {
        n for n in range(len(states)) if n not in (*stack.dead, *stack.faulty, *stack.filling)
    }
    for leg in dropped(stack):
        number = next(n for n in range(len(states)) if device(n) == leg)
        in_sync = {n for n, state in enumerate(states) if state is S}
        if number in in_sync and number not in stack.dead:
            rest = working - {number}
            assert number == stack.leaving
            assert len(rest & in_sync) >= copies
            joining = {n for n, state in enumerate(states) if state is J}
            assert may_acknowledge(in_sync, joining, rest)  # type: ignore[arg-type]


def test_leaving_leg_stays_while_another_copy_has_failed() -> None:
    """The other three would be a write quorum, but too few copies."""
    stack = Stack((S,) * 5, faulty=(1,), leaving=0, copies=4, places=5)
    assert device(0) not in dropped(stack)
