"""Checks the quorum rules with a model of a head, a manager and the messages between them.

The model uses the real rules on both sides and tries all orders of events, up to a limit. An
acknowledged write is on every leg that md writes to at that time. Legs that have all acknowledged
writes are `whole`. The promise: every recovery quorum of the committed set contains a whole leg,
and the newest history wins.

With parity the promise is: md starts only from whole legs, whichever legs it is offered; some
choice of legs starts; and a running array never has too few.
"""

import itertools
import random
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.manager.quorum_fixtures import (
    ACTIVE,
    BEHIND,
    FILLING,
    HELD,
    IN,
    JOIN,
    OUT,
    Conditions,
    States,
    name,
    segment,
    status,
)
from tests.tiers import long_except
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.parity import JOURNAL_INDEXES, Parity, journal_copies
from vastskyd.model.cluster.records import LegState
from vastskyd.model.state.quorum import (
    legs_entering,
    legs_leaving,
    may_acknowledge,
    recovery_candidates,
    recovery_quorum,
    unfillable_legs,
    write_quorum,
)
from vastskyd.model.state.reported_state import LegCondition, LegStatus, SegmentStatus

IN_FLIGHT_MAX = 2
# With parity, this leg is on the head's own disk: md drops it at once if it refuses a write.
LOCAL = 0


@dataclass(frozen=True)
class Model:
    """`revision`, `seen` and the numbers in `documents` and `reports` count desired states. They
    are stored relative to the head's, so that the number of model states is finite.

    `down`: there is no array. `exposed`: the volume exists and is written to. `newest` are the legs
    whose superblocks have the newest history; recovery starts from one of these if it finds any.
    """

    committed: States
    revision: int
    document: States
    seen: int
    documents: tuple[tuple[int, States], ...]
    reports: tuple[tuple[int, Conditions], ...]
    heard: tuple[int, Conditions] | None
    legs: Conditions
    down: bool
    exposed: bool
    whole: tuple[bool, ...]
    newest: tuple[bool, ...]
    parity: Parity | None = None


def start(states: States, parity: Parity | None = None) -> Model:
    """Returns a model with all legs in the array, except those that are behind."""
    legs = tuple(OUT if state is BEHIND else ACTIVE for state in states)
    whole = tuple(state is not BEHIND for state in states)
    return Model(states, 0, states, 0, (), (), None, legs, False, True, whole, whole, parity)


def starts(n: int, parity: Parity | None = None) -> list[Model]:
    """Returns a model for every possible set. A leg that is behind may be whole again without being
    recorded as such."""
    found = [
        start(states, parity)
        for states in itertools.product((IN, JOIN, BEHIND), repeat=n)
        if states.count(IN) >= (parity.data_legs if parity else 1)
    ]
    every = (True,) * n
    return found + [
        replace(model, legs=(ACTIVE,) * n, whole=every, newest=every)
        for model in found
        if BEHIND in model.committed
    ]


def indices(states: States, *wanted: LegState) -> list[int]:
    return [i for i, state in enumerate(states) if state in wanted]


def with_item(items: tuple, index: int, item: object) -> tuple:  # type: ignore[type-arg]
    return (*items[:index], item, *items[index + 1 :])


def head_may_go_on_with(model: Model, legs: list[int]) -> bool:
    in_sync = [name(i) for i in indices(model.document, IN)]
    joining = [name(i) for i in indices(model.document, JOIN)]
    return may_acknowledge(in_sync, joining, [name(i) for i in legs], model.parity)


# --- what may happen next ---------------------------------------------------------------------


def head_steps(model: Model) -> Iterator[Model]:
    if model.down:
        yield from assemblies(model)
        return
    n = len(model.legs)
    in_array = [i for i in range(n) if model.legs[i] in (ACTIVE, HELD)]
    for i in range(n):
        condition = model.legs[i]
        if condition is ACTIVE:
            yield replace(model, legs=with_item(model.legs, i, HELD))
        if condition is HELD:
            yield replace(model, legs=with_item(model.legs, i, ACTIVE))
        if model.parity is not None:
            yield from parity_leg_steps(model, model.parity, i)
            continue
        if condition is HELD:
            rest = [j for j in in_array if j != i]
            in_set = model.document[i] in (IN, JOIN)
            # md never drops the last leg, and records on the others that it dropped this one.
            if any(model.legs[j] is ACTIVE for j in rest) and (
                not in_set or head_may_go_on_with(model, rest)
            ):
                newest = tuple(
                    j in rest and (model.newest[j] or model.legs[j] is ACTIVE) for j in range(n)
                )
                yield replace(model, legs=with_item(model.legs, i, OUT), newest=newest)
        if condition is OUT and model.document[i] is BEHIND and model.exposed:
            yield replace(model, legs=with_item(model.legs, i, FILLING))
        if condition is FILLING:
            yield replace(model, legs=with_item(model.legs, i, OUT))
            if any(model.legs[j] is ACTIVE for j in range(n)):
                yield with_leg(model, i, ACTIVE, complete=True)
    if model.exposed and HELD not in model.legs and ACTIVE in model.legs:
        written = tuple(condition is ACTIVE for condition in model.legs)
        yield replace(model, whole=written, newest=written)
    if not model.exposed:
        committed = indices(model.document, IN, JOIN)
        if all(i in in_array for i in committed) and ACTIVE in model.legs:
            yield replace(model, exposed=True)
    if len(model.reports) < IN_FLIGHT_MAX:
        yield replace(model, reports=(*model.reports, (model.seen, model.legs)))
    yield replace(model, down=True, exposed=False, legs=(OUT,) * n)


def parity_leg_steps(model: Model, parity: Parity, i: int) -> Iterator[Model]:
    """Yields the ways in which leg `i` leaves or enters a parity array."""
    condition, legs = model.legs[i], range(len(model.legs))
    working = [j for j in legs if j != i and model.legs[j] is ACTIVE]
    members = tuple(j != i and model.legs[j] in (ACTIVE, HELD) for j in legs)
    is_refused = condition is ACTIVE and i == LOCAL and sum(members) >= parity.data_legs
    if is_refused or (condition is HELD and head_may_go_on_with(model, working)):
        yield replace(model, legs=with_item(model.legs, i, OUT), newest=members)
    if condition is OUT and model.document[i] is BEHIND and model.exposed:
        yield with_leg(model, i, FILLING, complete=False)  # there is no bitmap
    if condition is FILLING:
        yield replace(model, legs=with_item(model.legs, i, OUT))
        if len(working) >= parity.data_legs:
            yield with_leg(model, i, ACTIVE, complete=True)


def with_leg(model: Model, i: int, condition: LegCondition, *, complete: bool) -> Model:
    return replace(
        model,
        legs=with_item(model.legs, i, condition),
        whole=with_item(model.whole, i, complete),
        newest=with_item(model.newest, i, complete),
    )


def parity_arrays(model: Model, parity: Parity) -> Iterator[list[int]]:
    """Yields the members of the arrays that md starts from any recovery quorum of all legs. It
    cannot tell that legs are stale unless it is offered one with the newest history."""
    n = len(model.legs)
    for count in range(recovery_quorum(n, parity), n + 1):
        for found in itertools.combinations(range(n), count):
            best = [i for i in found if model.newest[i]] or list(found)
            if len(best) >= parity.data_legs:
                yield best


def assemblies(model: Model) -> Iterator[Model]:
    """Yields the arrays that can be assembled from any recovery quorum of the set that the head
    knows. md keeps the legs with the newest history."""
    if model.parity is not None:
        for members in parity_arrays(model, model.parity):
            legs = tuple(ACTIVE if i in members else OUT for i in range(len(model.legs)))
            yield replace(model, down=False, legs=legs)
        return
    in_sync = indices(model.document, IN)
    need = recovery_quorum(len(in_sync))
    for count in range(need, len(in_sync) + 1):
        for found in itertools.combinations(in_sync, count):
            best = [i for i in found if model.newest[i]] or list(found)
            legs = tuple(ACTIVE if i in best else OUT for i in range(len(model.legs)))
            yield replace(model, down=False, legs=legs)


def messages(model: Model) -> Iterator[Model]:
    if model.documents:
        (revision, states), *rest = model.documents
        yield replace(model, documents=tuple(rest), document=states, seen=revision)
    if model.reports:
        report, *others = model.reports
        yield replace(model, reports=tuple(others))  # lost
        yield decide(replace(model, reports=tuple(others), heard=report))


def decide(model: Model) -> Model:
    """Changes the set as manager/rules/legs/redundancy.py does. Any report can make it smaller;
    only one that reflects the newest desired state can make it larger."""
    if model.heard is None:
        return model
    seen, conditions = model.heard
    now = segment(model.committed, model.parity)
    changes = legs_leaving(now, status(conditions))
    if not changes and seen == model.revision:
        changes = legs_entering(now, status(conditions))
    if not changes:
        return model
    committed = tuple(changes.get(name(i), state) for i, state in enumerate(model.committed))
    revision = model.revision + 1
    # Only the newest messages are kept; each one alone is sufficient.
    documents = (*model.documents, (revision, committed))[-IN_FLIGHT_MAX:]
    return replace(model, committed=committed, revision=revision, documents=documents)


def steps(model: Model) -> Iterator[Model]:
    yield from head_steps(model)
    yield from messages(model)
    yield decide(model)


def reboot(model: Model) -> Model:
    """Starts a new session: messages on their way are lost, and the head gets the newest state."""
    return replace(
        model, documents=(), reports=(), heard=None, document=model.committed, seen=model.revision
    )


def relative(model: Model) -> Model:
    base = model.seen
    heard = None
    if model.heard is not None:
        heard = (max(model.heard[0] - base, -IN_FLIGHT_MAX - 1), model.heard[1])
    return replace(
        model,
        revision=model.revision - base,
        seen=0,
        documents=tuple((r - base, s) for r, s in model.documents),
        reports=tuple((max(r - base, -IN_FLIGHT_MAX - 1), c) for r, c in model.reports),
        heard=heard,
    )


def check(model: Model) -> None:
    """Fails unless every recovery quorum of the committed set has a whole leg with the newest
    history, and no leg with that history lacks anything."""
    in_sync = indices(model.committed, IN)
    assert in_sync, "nothing is committed"
    if model.parity is not None:
        check_parity(model, model.parity)
        return
    need = recovery_quorum(len(in_sync))
    for found in itertools.combinations(in_sync, need):
        best = [i for i in found if model.newest[i]] or list(found)
        assert all(model.whole[i] for i in best), f"{found} recovers {best}: {model}"


def check_parity(model: Model, parity: Parity) -> None:
    arrays, in_sync = list(parity_arrays(model, parity)), indices(model.committed, IN)
    for members in arrays:
        assert all(model.whole[i] for i in members), f"md starts {members}: {model}"
    assert arrays, f"no array starts: {model}"
    assert len(in_sync) >= parity.data_legs, f"the set is too small: {model}"
    if not model.down:
        members = sum(condition in (ACTIVE, HELD) for condition in model.legs)
        assert members >= parity.data_legs, f"the array is broken: {model}"


def follow(model: Model) -> Iterator[Model]:
    for after in steps(model):
        yield after
        if after.down:
            yield reboot(after)


def explore(first: Model, states_max: int) -> int:
    """Searches breadth first, so that the first violation found is one of the shortest."""
    parents: dict[Model, Model | None] = {first: None}
    queue = deque([first])
    while queue and len(parents) < states_max:
        model = queue.popleft()
        for found in follow(model):
            after = relative(found)
            if after in parents:
                continue
            parents[after] = model
            try:
                check(after)
            except AssertionError as error:
                path = [str(after)]
                at: Model | None = model
                while at is not None:
                    path.append(str(at))
                    at = parents[at]
                raise AssertionError(f"{error}\n" + "\n".join(reversed(path))) from error
            queue.append(after)
    return len(parents)


@pytest.mark.parametrize(("n", "states_max"), [(1, 60_000), (2, 4_000), (3, 700)])
def test_event_orders_from_every_set(n: int, states_max: int) -> None:
    for first in starts(n):
        explore(first, states_max)


def test_event_orders_with_three_legs() -> None:
    explore(start((IN, IN, IN)), 25_000)


@pytest.mark.parametrize("n", [3, 4, 5])
def test_long_random_walks(n: int) -> None:
    for seed in range(12):
        rng = random.Random(seed)
        model = rng.choice(starts(n))
        for _ in range(600):
            model = relative(rng.choice(list(follow(model))))
            check(model)


@settings(max_examples=80, deadline=None)
@given(st.integers(2, 5), st.lists(st.integers(0, 1 << 16), max_size=120))
def test_shrinkable_random_walks(n: int, choices: list[int]) -> None:
    model = start((IN,) * n)
    for choice in choices:
        found = list(follow(model))
        model = relative(found[choice % len(found)])
        check(model)


def geometry(data_legs: int, parity_legs: int) -> Parity:
    return Parity(data_legs=data_legs, parity_legs=parity_legs, journal=JOURNAL_INDEXES[0])


@pytest.mark.parametrize("states_max", long_except([300, 4_000], 300))
def test_event_orders_from_every_set_with_parity(states_max: int) -> None:
    for first in starts(3, geometry(2, 1)):
        explore(first, states_max)


@pytest.mark.parametrize(("k", "m"), long_except([(2, 1), (3, 1), (3, 2)], (2, 1)))
def test_all_event_orders_with_parity(k: int, m: int) -> None:
    """The head may act on any set at each step, which includes all delays and losses of messages.
    That leaves few enough states to visit them all."""
    first = start((IN,) * (k + m), geometry(k, m))
    sets = [each for each in itertools.product((IN, BEHIND), repeat=k + m) if each.count(IN) >= k]
    seen, queue = {first}, [first]
    while queue:
        model = queue.pop()
        check(model)
        found = {after for each in sets for after in head_steps(replace(model, document=each))}
        new = {replace(after, document=first.document, reports=()) for after in found} - seen
        seen |= new
        queue += new
    assert any(not model.down and model.legs.count(OUT) == m for model in seen)


@pytest.mark.parametrize(("k", "m"), long_except([(3, 1), (3, 2), (4, 2)], (3, 2)))
def test_long_random_walks_with_parity(k: int, m: int) -> None:
    for seed in range(6):
        rng = random.Random(seed)
        model = rng.choice(starts(k + m, geometry(k, m)))
        for _ in range(400):
            model = relative(rng.choice(list(follow(model))))
            check(model)


def test_data_legs_must_outnumber_parity_legs() -> None:
    with pytest.raises(AssertionError, match="md starts"):
        explore(start((IN,) * 4, geometry(2, 2)), 5_000)
    for traits in LAYOUTS.values():
        assert all(2 * traits.data_legs(legs) > legs for legs in traits.legs)


def test_committed_set_with_parity_may_need_a_leg_from_outside() -> None:
    """md has dropped the local leg after a rebuild that the manager has not committed yet."""
    parity = geometry(2, 1)
    now, seen = segment((IN, IN, BEHIND), parity), status((OUT, ACTIVE, ACTIVE))
    assert legs_leaving(now, seen) == {}
    assert legs_entering(now, seen) == {name(2): JOIN}
    assert name(2) in recovery_candidates(now)


@pytest.mark.parametrize("m", [1, 2])
def test_journal_keeps_a_recovery_quorum_with_as_many_failures_as_its_array(m: int) -> None:
    copies = journal_copies(m)
    assert copies - m >= recovery_quorum(copies)


@pytest.mark.parametrize("n", range(1, 8))
def test_write_and_recovery_quorums_intersect(n: int) -> None:
    assert write_quorum(n) + recovery_quorum(n) == n + 1


def test_leg_enters_the_set_one_state_at_a_time() -> None:
    conditions = (ACTIVE, ACTIVE)
    assert legs_entering(segment((IN, BEHIND)), status(conditions)) == {name(1): JOIN}
    assert legs_entering(segment((IN, JOIN)), status(conditions)) == {name(1): IN}


def test_committed_leg_that_md_resyncs_leaves_the_set() -> None:
    """Its superblock says that it lacks something."""
    assert legs_leaving(segment((IN, IN)), status((ACTIVE, FILLING))) == {name(1): BEHIND}
    assert legs_leaving(segment((IN, JOIN)), status((ACTIVE, FILLING))) == {name(1): BEHIND}
    assert legs_leaving(segment((IN, BEHIND)), status((ACTIVE, FILLING))) == {}


def test_leg_outside_the_set_fails_only_on_io_errors() -> None:
    legs = (
        LegStatus(extent=name(0), condition=HELD, broken=True),
        LegStatus(extent=name(1), condition=OUT, broken=True),
        LegStatus(extent=name(2), condition=OUT, message="no path for 5 s or longer"),
    )
    seen = SegmentStatus(index=0, created=True, legs=legs)
    assert unfillable_legs(segment((IN, BEHIND, BEHIND)), seen) == {name(1): LegState.FAILED}
