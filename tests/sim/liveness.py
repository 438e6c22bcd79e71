"""Fails a simulated run whose work does not end.

Between two disturbances (a fault, a command, a step of the clock, or a schedule that is due):

- no piece of work is started more than REPEATS_MAX times;
- the manager stops changing records once no job runs, and the hosts stop changing devices once the
  records rest;
- every job advances or names its obstacle, as `status` judges that, but within STALLED_S.

A run that ends with work in progress is continued until it rests.
"""

import asyncio
import contextlib
import math
from collections import Counter
from collections.abc import Callable, Coroutine, Iterator
from typing import Any
from unittest.mock import patch

from vastskyd.manager.service import Manager
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.disks import Extent
from vastskyd.model.cluster.events import Event
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Volume
from vastskyd.simulator.faults import Door, Fault
from vastskyd.simulator.kernel.host import FakeHost
from vastskyd.simulator.network import FakeNetwork
from vastskyd.simulator.world import World

# A piece of work, and whether a schedule may have asked for it.
_Start = tuple[str, bool]

REPEATS_MAX = 8
STALLED_S = 300.0
# Changes are counted once in each period, so that the size of a volume does not matter.
PERIOD_S = 10.0
BUSY_PERIODS_MAX = 24
SCHEDULE_MIN_S = 50.0
# Longer than a detached volume waits for its repair.
RESTING_S = 20.0
EPILOGUE_MAX_S = STALLED_S + 70

_SENDING = "the manager keeps sending desired states"
_DISTURBANCES = {
    Manager: ("_make_change", "set_policy"),
    World: ("kill_daemon", "start_daemon", "power_cut", "power_on", "freeze", "thaw"),
    FakeNetwork: ("cut_data", "heal_data", "cut_control", "partition", "heal"),
    FakeHost: ("pull", "insert"),
}
_DEVICE_CHANGES = frozenset(
    f"{port}.{call}.done"
    for port, calls in {
        "dm": "ensure_copy ensure_leg ensure_linear ensure_mirror remove rename",
        "md": "add assemble assemble_parity create create_parity fail remove resize stop",
        "nbd": "connect disconnect",
        "exports": "add remove stop_server",
        "pools": "ensure_pool ensure_thin remove_pool take_step",
        "uses": "start stop",
        "volumes": "serve stop",
        "backups": "start",
    }.items()
    for call in calls.split()
)
_WIPING = {"disks.wipe": 1, "disks.wipe.done": -1}
_ALLOCATING = "allocating segment"
_SCHEDULED = (JobKind.BACKUP, JobKind.RESTORE, JobKind.VERIFY, JobKind.PRUNE, JobKind.SCRUB)

_watches: list["_Watch"] = []


def waive(reason: str) -> None:
    """Turns the checks off for the rest of the run, in a test of work that must not end."""
    assert reason
    _watches[-1].is_waived = True


def disturb() -> None:
    """Reports a fault that the checks cannot see, such as a disk's errors."""
    _watches[-1]._disturb()


async def watched[T](main: Coroutine[Any, Any, T]) -> T:
    """Awaits `main`, and cancels it at the first finding: a loop can take minutes of CPU time."""
    watch = _Watch()
    try:
        with watch.installed():
            result = await main
            await watch.come_to_rest()
    finally:
        assert not watch.finding, watch.finding
    return result


class _Watch:
    def __init__(self) -> None:
        self.finding = ""
        self.is_waived = False
        self._loop, self._task = asyncio.get_running_loop(), asyncio.current_task()
        self._starts = Counter[str]()
        self._wipes = Counter[Door]()
        self._scheduled_s: dict[str, float] = {}
        # The periods in which each record, and each host's devices, changed.
        self._records: dict[str, set[float]] = {}
        self._devices: dict[str, set[float]] = {}
        self._disturbed_s = self._changed_s = self._wiped_s = self._skew_s = 0.0
        self._sampled_s = self._revision = 0.0
        self._samplings = self._generations = 0
        self._manager: Manager | None = None

    @contextlib.contextmanager
    def installed(self) -> Iterator[None]:
        commit, point_now, write = Manager._commit, Door.point_now, FakeHost.write

        def written(*arguments: Any, **options: Any) -> Any:
            self._devices.pop(_SENDING, None)  # writes advance the generations of their disks
            return write(*arguments, **options)

        async def committed(manager: Manager, context: PlanningContext) -> None:
            old, changes = manager.records, context.records._changes
            started = {each for record in changes.values() for each in _started(old, record)}
            changed = [key for key, record in changes.items() if not _has_grown(old, record)]
            await commit(manager, context)
            if changed or started:
                self._follow_records(context.records, started, changed)
            self._follow_pass(manager, context)

        def passed(door: Door, point: str) -> Fault | None:
            if point in _DEVICE_CHANGES:
                self._busy(self._devices, f"{door.host} keeps calling {point[:-5]}")
            elif point in _WIPING:
                self._wipes[door] += _WIPING[point]
            elif point == "dm.retry_leg":
                self._devices.pop(_SENDING, None)  # repeated writes count, even if they fail
            is_fault = True  # unless the call returns
            try:
                is_fault = (fault := point_now(door, point)) is not None
            finally:
                if is_fault:
                    self._disturb()
            return fault

        with contextlib.ExitStack() as stack:
            stack.enter_context(patch.object(Manager, "_commit", committed))
            stack.enter_context(patch.object(Door, "point_now", passed))
            stack.enter_context(patch.object(FakeHost, "write", written))
            for owner, names in _DISTURBANCES.items():
                for name in names:
                    stack.enter_context(patch.object(owner, name, self._noted(owner, name)))
            _watches.append(self)
            stack.callback(_watches.pop)
            yield

    def _noted(self, owner: type, name: str) -> Callable[..., Any]:
        method = getattr(owner, name)

        def disturbing(*arguments: Any, **options: Any) -> Any:
            self._disturb()
            return method(*arguments, **options)

        return disturbing

    def _disturb(self) -> None:
        self._disturbed_s = self._changed_s = self._loop.time()
        for counts in (self._starts, self._records, self._devices):
            counts.clear()

    def _fail(self, what: str) -> None:
        if self._task is not None and not (self.finding or self.is_waived):
            since = f"no fault or command since {self._disturbed_s:.1f} s"
            self.finding = f"at {self._loop.time():.1f} s, with {since}, {what}"
            self._task.cancel()

    def _busy(self, periods: dict[str, set[float]], what: str) -> None:
        self._changed_s = self._loop.time()
        periods.setdefault(what, set()).add(self._changed_s // PERIOD_S)
        if len(periods[what]) > BUSY_PERIODS_MAX:
            self._fail(f"the cluster does not come to rest: {what}")

    def _follow_records(
        self, state: ClusterState, started: set[_Start], changed: list[tuple[str, str]]
    ) -> None:
        self._changed_s = now_s = self._loop.time()
        self._devices.clear()
        if any(what.startswith(_ALLOCATING) for what, _ in started):
            # Each move of a leg needs its own attachment and events. Allocations count the moves.
            counts = self._starts.items()
            self._starts = Counter({what: n for what, n in counts if what.startswith(_ALLOCATING)})
        for what, is_scheduled in sorted(started):
            if is_scheduled and now_s - self._scheduled_s.get(what, -math.inf) >= SCHEDULE_MIN_S:
                self._scheduled_s[what] = now_s
                self._disturb()
            self._starts[what] += 1
            if self._starts[what] > REPEATS_MAX:
                self._fail(f"work is repeated {self._starts[what]} times: {what}")
        for table, key in () if _has_running_jobs(state) else changed:
            self._busy(self._records, f"record {key} of the {table} keeps changing")

    def _follow_pass(self, manager: Manager, context: PlanningContext) -> None:
        self._manager, now_s = manager, self._loop.time()
        if abs((skew_s := context.wall_s - context.monotonic_s) - self._skew_s) > 1:
            self._skew_s = skew_s
            self._disturb()
        generations = sum(each.generation for each in context.records.disks.values())
        if generations != self._generations and _has_running_jobs(context.records):
            self._devices.pop(_SENDING, None)  # a copy's writes advance the generations too
        self._generations = generations
        if manager._sender.revision != self._revision:
            self._revision = manager._sender.revision
            self._busy(self._devices, _SENDING)
        if context.history.next_s == self._sampled_s:
            return
        self._sampled_s, self._samplings = context.history.next_s, self._samplings + 1
        if any(count and not door.closed for door, count in self._wipes.items()):
            self._wiped_s = now_s  # large disks are wiped in chunks that take hours here
        quiet_s = now_s - max(self._disturbed_s, self._wiped_s)
        for job_id, sample in context.history.jobs.items():
            if min(sample.idle_s, quiet_s) >= STALLED_S:
                job = context.records.jobs[job_id]
                self._fail(
                    f"the job `{job.kind} {job.about}` neither advances nor names an obstacle:"
                    f" {sample.progress}"
                )

    async def come_to_rest(self) -> None:
        self._samplings = 0
        for _ in range(round(EPILOGUE_MAX_S / PERIOD_S)):
            if self.is_waived or not self._is_restless():
                return
            await asyncio.sleep(PERIOD_S)

    def _is_restless(self) -> bool:
        if (manager := self._manager) is None or manager._changes.has_ended:
            return False
        is_changing = self._loop.time() - self._changed_s < RESTING_S
        if not _has_running_jobs(manager.records):
            return is_changing and bool(manager._pending._not_at_rest)
        samples = manager._history.jobs.values()
        return is_changing or self._samplings < 2 or any(each.idle_s for each in samples)


def _has_running_jobs(state: ClusterState) -> bool:
    return any(job.state is JobState.RUNNING for job in state.jobs.values())


def _has_grown(old: ClusterState, record: object) -> bool:
    """Returns whether it is a volume with a new segment: a pool grows while it is written to."""
    if not isinstance(record, Volume) or record.id not in old.volumes:
        return False
    return len(record.segments) > len(old.volumes[record.id].segments) or bool(record.growing)


def _started(old: ClusterState, record: object) -> Iterator[_Start]:
    """Yields the work that a changed record starts."""
    match record:
        case Job() if record.id not in old.jobs:
            where = f", segment {record.segment}" if record.extent else ""
            yield f"the job `{record.kind} {record.about}`{where}", record.kind in _SCHEDULED
        case Extent() if record.id not in old.extents:
            yield f"{_ALLOCATING} {record.segment} of volume {record.volume}", False
        case Event():
            yield f"the event {record.kind}: {record.message}", False
        case Volume() if before := old.volumes.get(record.id):
            if record.epoch != before.epoch:
                yield f"attaching volume {record.name}", False
            if _snapshots(record) - _snapshots(before):
                yield f"a snapshot of volume {record.name}", True


def _snapshots(volume: Volume) -> set[str]:
    return {each.name for each in volume.pool.snapshots} if volume.pool else set()
