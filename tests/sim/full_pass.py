"""Compares what the manager does with what it would do if it looked at all volumes each time."""

import itertools
import math
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any
from weakref import WeakKeyDictionary

import msgspec

from tests.manager.desired_states import desired_states
from vastskyd.manager.derived.desired_state_builder import DesiredStateBuilder
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.rules.scope import SWEEP_MIN_S, SWEEP_PER_VOLUME_S
from vastskyd.manager.service import Manager
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.pending_volumes import PendingVolumes
from vastskyd.manager.state.space.balancing import Balancing
from vastskyd.manager.state.tables.indexes import Indexes
from vastskyd.model.changes import changed_keys
from vastskyd.model.ids import NodeId
from vastskyd.model.memo import Memo
from vastskyd.model.protocol.patches import desired_after
from vastskyd.model.state.desired_state import NodeDesiredState

_fresh_indexes = Memo(Indexes)
_tokens = itertools.count()


@contextmanager
def compared() -> Iterator[None]:
    """Compares after each pass inside the `with` block."""
    reconcile_pending, build = Manager._reconcile, DesiredStateBuilder.request
    apply_rules = Manager._apply_rules
    passed_s: WeakKeyDictionary[Manager, float] = WeakKeyDictionary()
    rechecked_s: WeakKeyDictionary[Manager, float] = WeakKeyDictionary()
    skews_s: WeakKeyDictionary[Manager, float] = WeakKeyDictionary()
    overlooked: list[str] = []
    # Weak, because each comparison creates a builder of its own.
    told: WeakKeyDictionary[DesiredStateBuilder, dict[NodeId, NodeDesiredState]] = (
        WeakKeyDictionary()
    )

    async def checked(manager: Manager) -> None:
        recheck_s, wall_s = manager._recheck_s, manager._clock.now_s()
        skew_s = wall_s - manager._clock.monotonic_s()
        await reconcile_pending(manager)
        if manager._recheck_s != recheck_s or manager not in rechecked_s:
            rechecked_s[manager], skews_s[manager] = wall_s, skew_s
        if abs(skew_s - skews_s[manager]) > 1:  # a step of the clock is left to the next recheck
            skews_s[manager] = math.inf
        is_comparable = not overlooked and skews_s[manager] < math.inf
        # Schedules and scrubs that have become due since the last recheck are left to the next.
        if is_comparable and _overlooked(manager, passed_s[manager], manager._clock.now_s()):
            overlooked.extend(_overdue(manager, passed_s[manager], rechecked_s[manager]))
        if not overlooked:
            overlooked.extend(_told_wrongly(manager, told.get(manager._sender._desired, {})))
        if not overlooked:
            overlooked.extend(_indexed_wrongly(manager.records))

    def timed(manager: Manager) -> PlanningContext:
        context = apply_rules(manager)
        passed_s[manager] = context.monotonic_s
        return context

    def remembered(builder: DesiredStateBuilder, context: Any, node: NodeId, *more: Any) -> Any:
        request, states = build(builder, context, node, *more), told.setdefault(builder, {})
        states[node] = desired_after(states.get(node), request)
        return request

    Manager._reconcile = checked  # type: ignore[method-assign]
    Manager._apply_rules = timed  # type: ignore[method-assign]
    DesiredStateBuilder.request = remembered  # type: ignore[method-assign]
    try:
        yield
    finally:
        Manager._reconcile = reconcile_pending  # type: ignore[method-assign]
        Manager._apply_rules = apply_rules  # type: ignore[method-assign]
        DesiredStateBuilder.request = build  # type: ignore[method-assign]
    assert not overlooked, "\n".join(overlooked)


def _overdue(manager: Manager, passed_s: float, wall_s: float) -> list[str]:
    """Omits what the next sweep of the parked volumes will find, if it is not overdue itself."""
    found, swept_s = _overlooked(manager, passed_s, wall_s), manager._scope.swept_s
    parked_s = max(SWEEP_MIN_S, SWEEP_PER_VOLUME_S * len(manager._state.volumes))
    if found and swept_s < passed_s < swept_s + parked_s:
        swept_wall_s = manager._clock.now_s() - (manager._clock.monotonic_s() - swept_s)
        return found if _overlooked(manager, swept_s, min(wall_s, swept_wall_s)) else []
    return found


def _overlooked(manager: Manager, passed_s: float, wall_s: float) -> list[str]:
    """Returns what the rules would still change if they looked at all volumes, unless there was
    news while the pass was written to the disk: then another pass follows."""
    if not manager._state.cluster or manager.is_behind or manager._due.is_set():
        return []
    # A timer that has expired during the commit is left to the next pass.
    context = msgspec.structs.replace(_fresh_context(manager), monotonic_s=passed_s, wall_s=wall_s)
    reconcile(context, set(manager._paused_rules))
    if not context.records.changed:
        return _other_timers(manager, context)
    pending = list(manager._pending._not_at_rest)
    changes = (
        difference
        for (table, key), record in context.records._changes.items()
        for difference in _differences(getattr(manager._state, table).get(key), record, str(key))
    )
    return [f"of {pending} pending:", *changes]


def _other_timers(manager: Manager, full: PlanningContext) -> list[str]:
    """Returns the timers of parked volumes that a full pass has started, restarted or stopped."""
    parked, known = manager._pending.parked, manager._condition_timers
    changed = [key for key in changed_keys(known, full.condition_timers) if key[0] in parked]
    jobs = changed_keys(manager._job_timers, full.job_timers)
    changed += [key for key in jobs if full.records.jobs[key[0]].subject in parked]
    return [f"a full pass changes the timer {key} of a parked volume" for key in changed]


def _indexed_wrongly(records: ClusterState) -> list[str]:
    """Returns the indexes that would be others if they were made anew."""
    tables = (records.disks, records.extents, records.volumes)
    made = _fresh_indexes(*(list(table.values()) for table in tables))
    numbers = records.indexes._numbers  # a superset, or empty until it is first used
    if numbers and not numbers >= made.volume_numbers():
        return [f"the index _numbers lacks {made.volume_numbers() - numbers}"]
    lazy = ("deletions", "_names", "_numbers")
    return [
        f"the index {name} is\n{kept}\nand not\n{getattr(made, name)}"
        for name, kept in vars(records.indexes).items()
        if name not in lazy and kept != getattr(made, name)
    ]


def _told_wrongly(manager: Manager, told: Mapping[NodeId, NodeDesiredState]) -> list[str]:
    """Returns the nodes whose desired state would be another if it were computed anew."""
    if not manager._state.cluster or manager.is_behind:
        return []
    nodes = [
        node
        for node in told
        if node in manager._state.nodes
        and manager._node_status[node].online
        and node not in manager._sender._unaccepted
    ]
    states = desired_states(_fresh_context(manager), nodes) if nodes else {}
    return [
        difference
        for node in nodes
        for difference in _differences(_contents(told[node]), _contents(states.get(node)), node)
    ]


def _differences(old: Any, new: Any, where: str) -> Iterator[str]:
    if old == new:
        return
    if isinstance(old, msgspec.Struct) and type(old) is type(new):
        for name in old.__struct_fields__:
            yield from _differences(getattr(old, name), getattr(new, name), f"{where}.{name}")
    elif isinstance(old, tuple) and isinstance(new, tuple) and len(old) == len(new):
        for number, pair in enumerate(zip(old, new, strict=True)):
            yield from _differences(*pair, f"{where}[{getattr(pair[0], 'id', number)}]")
    else:
        yield f"{where} is {old}, and a full pass gives {new}"


def _contents(state: NodeDesiredState | None) -> object:
    if state is None:
        return None
    extents = tuple(sorted(state.storage.extents, key=lambda each: each.id))
    return msgspec.structs.replace(state.storage, extents=extents), state.head, state.backups


def _fresh_context(manager: Manager) -> PlanningContext:
    return msgspec.structs.replace(
        manager._context(),
        records=Transaction(manager._state),
        pending=PendingVolumes(),
        balancing=Balancing(next_s=math.inf),  # it works by the clock, also on volumes at rest
        new_token=lambda digits: f"{next(_tokens) % 16**digits:f>{digits}x}",
        job_timers=dict(manager._job_timers),
        condition_timers=dict(manager._condition_timers),
        to_ping=set(),
    )
