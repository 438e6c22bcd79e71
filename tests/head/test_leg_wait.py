"""Enumerates what can happen to a leg while one request waits for it."""

import math
import re
from collections.abc import Callable, Iterator
from pathlib import Path as FilePath
from typing import Any, NamedTuple

import pytest
from msgspec.structs import replace

from tests.tiers import long_except
from vastskyd.config import settings
from vastskyd.head.planning.backlogs import SAMPLE_S, Stall
from vastskyd.head.planning.leg_wait import (
    DRAIN_S,
    Command,
    Facts,
    Leg,
    Need,
    Path,
    Search,
    State,
    Step,
    Timeouts,
    advance,
)

TIMEOUTS = Timeouts(settings.Timeouts().leg_timeout_s)
MANUAL = (FilePath(__file__).parents[2] / "docs/reference/failures.md").read_text()
# Besides the shortest, these end just before the leg timeout, a disk's retries, or a search's time.
DURATIONS_S = (0.5, 4.5, 7.5, 12.5)


class World(NamedTuple):
    """A request was sent at time 0. It is sent again over each new path, last at `sent_s`."""

    facts: Facts = Facts(path=Path.WORKS)
    step: Step = Step(Leg())
    now_s: float = 0.0
    sent_s: float = 0.0
    is_blamed: bool = False
    is_scrubbed: bool = False
    is_queued: bool = False
    others_s: float = 0.0

    def having(self, **facts: Any) -> "World":
        return self._replace(facts=replace(self.facts, **facts))

    def stall(self) -> Stall | None:
        """After an error, other requests may still be in flight."""
        if self.facts.path is Path.DEAD or self.sent_s == math.inf:
            return None
        seen_s = self.sent_s + SAMPLE_S
        return Stall(
            self.now_s, seen_s, seen_s, self.others_s, is_checked=True, is_blamed=self.is_blamed,
            is_scrubbed=self.is_scrubbed, is_serial=self.facts.has_parity,
        )  # fmt: skip

    def decide(self) -> "World":
        served_s = self.now_s if self.is_queued else -math.inf
        facts = replace(self.facts, stall=self.stall(), served_s=served_s)
        step = advance(self.step.leg, facts, TIMEOUTS, self.now_s)
        after = self._replace(step=step)
        if facts.path in (Path.DEAD, Path.ERROR) and not step.failure:
            assert step.due_s <= self.now_s + TIMEOUTS.of(facts) + DRAIN_S, "no timer ends the wait"
        if step.command is Command.CUT:
            is_searched = facts.search in (Search.RUNNING, Search.FOUND)
            assert not (is_searched and facts.queues_io), "a cut cancels a search"
            return dies(after).decide()
        if step.command is Command.SEARCH:
            return after.having(search=Search.RUNNING)
        return after if step.spared_s is None else after.having(disk_spared_s=step.spared_s)

    def after(self, length_s: float) -> "World":
        """Stops early if the leg fails."""
        world = self.decide()
        while world.now_s < self.now_s + length_s and not world.step.failure:
            world = world._replace(now_s=world.now_s + SAMPLE_S).decide()
        return world


def dies(world: World) -> World:
    return world.having(path=Path.DEAD, search=Search.IMPOSSIBLE)


def queues(world: World) -> World:
    return dies(world)._replace(is_queued=True)


def falls_silent(world: World) -> World:
    return dies(world).having(silent_s=world.now_s)


def gets_path(world: World) -> World:
    world = world.having(path=Path.WORKS, search=Search.IMPOSSIBLE, silent_s=None)
    return world._replace(sent_s=world.now_s, is_queued=False)


def hangs(world: World) -> World:
    return world._replace(is_blamed=True)


def hangs_in_scrub(world: World) -> World:
    return hangs(world)._replace(is_scrubbed=True)


def neighbour_is_searched(world: World) -> World:
    return hangs(world).having(disk_searched_s=world.now_s + SAMPLE_S)


def read_fails(world: World) -> World:
    return world.having(path=Path.ERROR, search=Search.POSSIBLE)


def fails_unsearchably(world: World) -> World:
    return world.having(path=Path.ERROR)


def search_finds(world: World) -> World:
    return world.having(search=Search.FOUND)


def search_is_in_vain(world: World) -> World:
    return world.having(search=Search.IN_VAIN)


def answers(world: World) -> World:
    return gets_path(world)._replace(sent_s=math.inf)


Event = Callable[[World], World]
EVENTS: dict[Path, tuple[Event, ...]] = {
    Path.WORKS: (
        dies,
        queues,
        hangs,
        hangs_in_scrub,
        neighbour_is_searched,
        read_fails,
        fails_unsearchably,
    ),
    Path.ERROR: (dies, search_finds, search_is_in_vain, gets_path),
    Path.DEAD: (gets_path, queues, falls_silent),
}


def sequences(first: World, length: int) -> Iterator[tuple[World, str]]:
    """Yields each distinct result of up to `length` events, none of which answers the request."""
    level, known = {first: ""}, {first}
    for _ in range(length):
        level = {
            result: f"{story} {event.__name__} at {world.now_s} s,"
            for world, story in level.items()
            for event in (() if world.step.failure else EVENTS[world.facts.path])
            for length_s in DURATIONS_S
            if (result := event(world).after(length_s)) not in known
        }
        known.update(level)
        yield from level.items()


@pytest.mark.parametrize("length", long_except([3, 4], 3))
@pytest.mark.parametrize("has_parity", [False, True])
def test_every_wait_ends_within_the_documented_bound(has_parity: bool, length: int) -> None:
    bounds = re.search(r"within (\d+) s, or (\d+) s with parity", " ".join(MANUAL.split()))
    assert bounds
    bound_s, longest_s, states = int(bounds[1 + has_parity]), 0.0, set()
    for world, story in sequences(World().having(has_parity=has_parity), length):
        end = world if world.step.failure else world.after(2 * bound_s)
        if end.facts.path is Path.DEAD:  # a new path may arrive before the manager has answered
            end = gets_path(end).after(2 * bound_s)
            assert gets_path(end).decide().step.failure, story
        assert end.step.failure, story
        assert end.now_s <= bound_s, story
        if not end.step.leg.is_broken:
            for released in (end, gets_path(end).decide()):  # a new path may precede the release
                assert released.having(queues_io=False).decide().stall() is None, story
        if not world.step.failure:
            recovered = answers(world).after(5).step
            assert (recovered.leg.wait, recovered.failure) == (None, None), story
        longest_s = max(longest_s, end.now_s)
        states.add(world.step.leg.state)
    assert states == set(State) - {State.MASKED}
    assert longest_s >= bound_s - (1 if length > 3 else 6)


@pytest.mark.parametrize(
    ("event", "mirrored_s", "parity_s"),
    [
        (dies, 5, 10),
        (falls_silent, 2, 5),
        (queues, 25, 30),
        (gets_path, 8, 13),
        (hangs, 8, 13),
        (hangs_in_scrub, 13, 13),
        (read_fails, 15, 20),
    ],
)
def test_when_one_event_fails_a_leg(event: Event, mirrored_s: int, parity_s: int) -> None:
    assert event(World()).after(60).now_s == mirrored_s
    assert event(World().having(has_parity=True)).after(60).now_s == parity_s


def test_a_new_mask_and_its_removal_are_progress() -> None:
    masked = answers(read_fails(World()).after(14)).having(is_masked=True).after(1)
    assert (masked.step.leg.state, masked.step.leg.wait) == (State.MASKED, None)
    written = masked.having(path=Path.ERROR).after(1)
    assert written.step.leg.state is State.MASKED
    assert written.after(60).now_s == masked.now_s + 15
    assert not gets_path(written).having(is_masked=False).decide().step.leg.wait


def test_a_mask_that_ends_with_its_connection_is_no_progress() -> None:
    lost = dies(World().having(is_masked=True).decide()).after(4)
    assert dies(gets_path(lost).having(is_masked=False).after(0.5)).after(60).now_s == 5


def test_a_queue_does_not_extend_the_wait_for_a_stalled_or_flapping_leg() -> None:
    assert queues(World().after(6.5)).after(60).now_s == 8
    assert queues(gets_path(dies(World()).after(1)).after(1)).after(60).now_s == 5


def test_an_indispensable_leg_is_cut_once_and_gets_time_to_drain() -> None:
    cut = World(others_s=math.inf).after(20)
    assert (cut.facts.path, cut.step.failure) == (Path.DEAD, None)
    assert gets_path(cut).after(160).facts.path is Path.WORKS


@pytest.mark.parametrize("need", [Need.REDUNDANT, Need.LAST])
def test_a_second_error_breaks_a_leg_unless_it_is_the_last(need: Need) -> None:
    recovered = answers(fails_unsearchably(World().having(need=need)).after(1)).after(30)
    failed = fails_unsearchably(recovered).decide()
    assert failed.step.failure
    assert failed.step.failure.broken is (need is Need.REDUNDANT)
    assert failed.decide().step.command is (Command.RETRY if need is Need.LAST else None)
    assert not fails_unsearchably(recovered.after(30)).decide().step.failure


def test_a_new_path_does_not_excuse_a_stall() -> None:
    assert gets_path(hangs(World()).after(60)).decide().step.failure
    assert not gets_path(dies(World()).after(60)).decide().step.failure


@pytest.mark.parametrize(
    ("need", "left_s"), [(Need.REDUNDANT, 0), (Need.LAST, 15), (Need.ONLY_COPY, 15)]
)
def test_an_outage_without_other_legs_leaves_time_for_a_search(need: Need, left_s: int) -> None:
    lost = dies(World().having(need=need)).after(60)._replace(now_s=100).decide()
    returned = gets_path(lost).having(need=Need.REDUNDANT).decide()
    assert read_fails(returned).after(60).now_s == 100 + left_s


@pytest.mark.parametrize(("away_s", "left_s"), [(1, 6), (20, 8)])
def test_a_stall_soon_after_a_cut_keeps_the_deadline(away_s: int, left_s: int) -> None:
    dropped = World().after(60)._replace(sent_s=math.inf).having(path=Path.UNMAPPED).after(away_s)
    assert gets_path(dropped).after(60).now_s == dropped.now_s + left_s


def test_a_dropped_leg_returns_with_time_for_a_search() -> None:
    dropped = dies(World()).after(60).having(queues_io=False)._replace(now_s=100).decide()
    assert read_fails(gets_path(dropped).having(queues_io=True).decide()).after(60).now_s == 115
