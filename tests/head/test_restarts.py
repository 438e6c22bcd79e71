"""Decides what happens to a leg whose host has restarted."""

from msgspec.structs import replace

from tests.head.stack_fixtures import EPOCH, Stack, extent
from vastskyd.head.legs.restarts import Restarts
from vastskyd.head.planning.actions import Connect
from vastskyd.model.cluster.records import Encryption, LegState
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.simulator.head_memory import FakeLegStartMemory

TWO = (LegState.IN_SYNC,) * 2


def connect(number: int, *, is_member: bool = True) -> Connect:
    return Connect(extent(number), EPOCH, 1, (), "x", Encryption.NONE, "s", is_member=is_member)


def after_restart_of(*numbers: int, memory: FakeLegStartMemory | None = None) -> Restarts:
    restarts = Restarts(memory)
    for number in (0, 1):
        assert not restarts.note(connect(number, is_member=False), "before")
    for number in numbers:
        assert restarts.note(connect(number), "after")
    return restarts


def outdated(restarts: Restarts, stack: Stack) -> list[int]:
    restarts.look(HeadDesiredState(volumes=(stack.spec(),)), stack.observed())
    return [number for number in (0, 1) if extent(number) in restarts.outdated]


def test_leg_is_outdated_only_while_another_one_works() -> None:
    restarts = after_restart_of(0)
    assert outdated(restarts, Stack(TWO, dead=(0,))) == [0]
    assert outdated(restarts, Stack(TWO, dead=(0, 1))) == []
    assert not restarts.note(connect(0), "after")
    assert outdated(restarts, Stack(TWO, dead=(1,))) == []
    assert outdated(restarts, Stack(TWO)) == [0]


def test_leg_that_md_has_dropped_may_return() -> None:
    restarts = after_restart_of(0)
    assert outdated(restarts, Stack(TWO, dead=(0,), faulty=(0,))) == []
    assert outdated(restarts, Stack(TWO)) == []


def test_legs_that_have_all_restarted_are_kept_and_then_trusted() -> None:
    restarts = after_restart_of(0, 1)
    assert outdated(restarts, Stack(TWO, dead=(1,))) == []
    assert outdated(restarts, Stack(TWO)) == []
    assert restarts.note(connect(1), "again")
    assert outdated(restarts, Stack(TWO, dead=(1,))) == [1]


def test_last_leg_of_the_in_sync_set_is_kept() -> None:
    stack = Stack((LegState.IN_SYNC, LegState.JOINING), dead=(0,))
    assert outdated(after_restart_of(0), stack) == []


def test_leg_is_kept_if_the_other_has_bad_blocks() -> None:
    restarts, stack = after_restart_of(0), Stack(TWO, dead=(0,))
    observed = stack.observed()
    observed.legs[extent(1)] = replace(observed.legs[extent(1)], masked=((0, 4096),))
    restarts.look(HeadDesiredState(volumes=(stack.spec(),)), observed)
    assert not restarts.outdated


def test_next_daemon_knows_the_restart_until_the_leg_is_forgotten() -> None:
    after_restart_of(0, memory=(memory := FakeLegStartMemory()))
    restarts = Restarts(memory)
    assert outdated(restarts, Stack(TWO, dead=(0,))) == [0]
    restarts.keep_only([extent(1)])
    assert (restarts.outdated, list(memory.read())) == (set(), [extent(1)])


def test_host_without_a_start_id_is_reconnected() -> None:
    restarts = Restarts(None)
    assert not any(restarts.note(connect(0), each) for each in ("", "", "upgraded", "", "upgraded"))
