"""Checks the deduced holders against a model of md's writes, errors and logs."""

import itertools
import random
from dataclasses import dataclass, field, replace

import pytest

from vastskyd.head.planning.holders import Logs, advance, complete
from vastskyd.head.planning.recovery import Schedule, agreed
from vastskyd.model.cluster.lost_ranges import SegmentHolders
from vastskyd.model.protocol.peer_requests import ExtentData
from vastskyd.model.ranges import intersection, merged
from vastskyd.ports.md import LOST_MARKER

BLOCKS = range(4)
GARBAGE = -1
QUEUEING = frozenset(("b", "n3"))


@dataclass
class Leg:
    data: list[int] = field(default_factory=lambda: [0] * len(BLOCKS))
    log: set[int] = field(default_factory=set)
    stored: set[int] = field(default_factory=set)
    write_error: bool = False


class Array:
    """An entry that a write has cleared can return before the next observation."""

    def __init__(self, rng: random.Random) -> None:
        self.rng, self.assembly, self.versions = rng, 1, itertools.count(1)
        self.legs = {name: Leg() for name in "abc"[: rng.randint(1, 3)]}
        self.members = dict(self.legs)
        self.current = [0] * len(BLOCKS)
        self.syncing = False

    def store(self) -> None:
        for leg in self.members.values():
            leg.stored = set(leg.log)

    def write(self, block: int) -> None:
        version, has_failed = next(self.versions), False
        is_full = self.rng.random() < 0.1
        for name, leg in self.members.items():
            if leg.write_error and block in leg.log:
                continue
            if name not in QUEUEING and self.rng.random() < 0.5:
                leg.write_error = has_failed = True
                leg.log.add(block)
            else:
                self.current[block] = leg.data[block] = version
                if not is_full:
                    leg.log.discard(block)
        if has_failed:
            self.store()

    def fail_reads(self, block: int) -> None:
        readers = [leg for leg in self.members.values() if block not in leg.log]
        for leg in self.members.values() if readers else ():
            leg.log.add(block)
            if self.syncing and leg is not readers[0]:
                leg.data[block] = GARBAGE
        self.store()

    def change_members(self) -> None:
        if len(self.members) > 1 and self.rng.random() < 0.6:
            del self.members[self.rng.choice(list(self.members))]
        elif len(self.members) < 3:
            lost = set.intersection(*(leg.log for leg in self.members.values()))
            leg = Leg([GARBAGE if each in lost else self.current[each] for each in BLOCKS], lost)
            self.members[name := f"n{len(self.legs)}"] = leg
            self.legs[name] = leg
        self.store()

    def crash(self) -> None:
        self.assembly += 1
        for leg in self.members.values():
            leg.log, leg.write_error = set(leg.stored), False

    def run(self, before: SegmentHolders) -> None:
        self.syncing = self.rng.random() < 0.2
        for name, leg in self.members.items():
            leg.write_error &= name in before.reliable or self.rng.random() < 0.5
        if is_changed := self.rng.random() < 0.3:
            self.change_members()
        for block in self.rng.choices(BLOCKS, k=self.rng.randrange(4)):
            self.rng.choice((self.write, self.write, self.fail_reads))(block)
        if self.rng.random() < 0.15:
            self.crash()
        elif not is_changed and self.rng.random() < 0.2:
            self.change_members()

    def observe(self) -> Logs:
        members = self.members
        logs = {name: merged((n, n + 1) for n in leg.log) for name, leg in members.items()}
        if is_cut := self.rng.random() < 0.1:
            logs = {name: log[:1] for name, log in logs.items()}
        reliable = frozenset(name for name, leg in members.items() if not leg.write_error)
        found = Logs(1, logs, reliable, self.syncing, frozenset(members), is_cut)
        found = replace(found, resyncs=self.syncing)
        return replace(
            found, sync_source=next(iter(members)), assembly=str(self.assembly), queueing=QUEUEING
        )


@pytest.mark.parametrize("seeds", [400, pytest.param(3000, marks=pytest.mark.long)])
def test_each_holding_has_a_leg_with_the_current_data(seeds: int) -> None:
    for seed in range(seeds):
        array = Array(random.Random(seed))
        known = complete(0, "1", array.legs, syncing=False)
        for step in range(12):
            array.run(known)
            known = advance(known, array.observe())
            for block in BLOCKS:
                for group in holders(known, block):
                    found = {array.legs[name].data[block] for name in group}
                    assert array.current[block] in found, (seed, step, block, group)


def holders(known: SegmentHolders, block: int) -> list[tuple[str, ...]]:
    return [h.extents for h in known.holdings if intersection(h.ranges, [(block, block + 1)])]


def seen(legs: str, logging: str, refusing: str = "", epoch: int = 1, **more: object) -> Logs:
    logs = {leg: ((0, 1),) if leg in logging else () for leg in legs}
    found = Logs(epoch, logs, frozenset(legs) - {*refusing}, False, frozenset(legs))
    return replace(found, assembly=str(epoch), **more)


MOVED = [seen("a", ""), seen("ac", "ac"), seen("acd", "acd"), seen("cd", "cd")]
CASES = {
    "both fail a read": ([seen("ab", "ab")], ["a", "b"]),
    "both fail a write": ([seen("ab", "ab", "ab")], ["ab"]),
    "one has missed a write": ([seen("ab", "a", "a"), seen("ab", "ab", "ab")], ["ab"]),
    "the last leg fails a write": ([seen("a", ""), seen("a", "a", "a")], ["a"]),
    "and a leg returns": ([seen("a", ""), seen("a", "a", "a"), seen("ab", "ab", "a")], ["ab"]),
    "a resync fails": ([seen("ab", "ab", syncing=True, sync_source="b")], ["b"]),
    "after its source has failed": (
        [seen("b", "", syncing=True, failed_sources=("a",)), seen("b", "b", sync_source="b")],
        ["ab"],
    ),
    "a rebuild fails": (MOVED[:2], ["a"]),
    "and the head crashes": ([*MOVED[:2], seen("ac", "ac", epoch=2)], ["ac"]),
    "with the other leg": (
        [MOVED[0], seen("ac", "ac", queueing={"a"}), seen("a", "a", epoch=2)],
        ["a"],
    ),
    "a move": (MOVED, ["acd"]),
    "all legs move": ([*MOVED, seen("de", "de")], ["acde"]),
    "a move and a crash": ([*MOVED, seen("cd", "cd", epoch=2)], ["acd"]),
}


@pytest.mark.parametrize("case", CASES)
def test_holders_are_not_forgotten_needlessly(case: str) -> None:
    known, (observations, expected) = complete(0, "1", "ab", syncing=False), CASES[case]
    for each in observations:
        known = advance(known, each)
    assert list(map("".join, holders(known, 0))) == expected


def test_entries_without_a_record_have_no_holder() -> None:
    assert not holders(advance(SegmentHolders(index=0), seen("ab", "ab")), 0)


def test_copies_must_be_readable_and_equal_unless_they_have_a_marker() -> None:
    x, y, marker = b"x" * 4096, b"y" * 4096, LOST_MARKER.ljust(512) * 8
    first = ExtentData(parts=((0, x + x + marker + marker + x + y),), end=6 * 4096)
    second = ExtentData(parts=((0, x + x[1:] + b"y" + y + marker), (5 * 4096, y)), end=6 * 4096)
    assert agreed([first, second]).parts == ((0, x), (2 * 4096, y), (5 * 4096, y))


@pytest.mark.parametrize(("was_slow", "most"), [(False, 330), (True, 7)])
def test_attempts_in_a_day_are_bounded(was_slow: bool, most: int) -> None:
    schedule, count = Schedule(), 0
    schedule.follow(((0, 1),), 0)
    while schedule.due_s < 24 * 3600:
        schedule.follow(((0, 1),), schedule.due_s)
        schedule.tried(schedule.due_s, was_slow=was_slow)
        count += 1
    assert most / 2 < count <= most
