"""Orders a head's work: releasing queued I/O comes first, and few volumes are assembled at once."""

import asyncio
import math
from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass

from msgspec.structs import replace

from vastskyd.head.legs.start_waits import LegWaits
from vastskyd.head.planning.actions import Action, Connect, Disconnect, StopQueueing
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.device_names import LegName
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.reported_state import VolumeCondition, VolumeStatus
from vastskyd.ports.host import Kernel
from vastskyd.ports.tasks import cancel_all

# An assembly mostly waits for RCU grace periods, which concurrent ones share; an own leg's adapter
# adds four. But it also causes work for udev: with 32 on one CPU, the first volume took almost
# twice as long as with 4.
_ASSEMBLED_PER_CPU = 8
_ASSEMBLED_MAX = 32
# A batch that takes longer may be waiting for a hung disk, and no longer counts.
_BATCH_S = 5.0
# Volumes that are requested this much later do not extend an earlier one's time limits.
_TOGETHER_S = 60.0
_REPORT_S = 15.0
# A journal replay counts as progress, but not a command that times out again and again.
_LONG_BATCHES = 2
_RELEASE_S = 1.0


class Releases:
    """Runs the releases of all volumes and segments concurrently."""

    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self.running: dict[LegName, asyncio.Task[None]] = {}

    def begin(self, actions: Iterable[StopQueueing]) -> list[asyncio.Task[None]]:
        tasks = {a.name: asyncio.create_task(a.run(self._kernel)) for a in dict.fromkeys(actions)}
        self.running |= tasks
        return list(tasks.values())

    async def wait(self, *own: asyncio.Task[None]) -> None:
        """Waits for `own` and raises their first error. Then waits until all others have ended,
        or none has for a while."""
        for error in filter(None, await asyncio.gather(*own, return_exceptions=True)):
            raise error
        while tasks := set(self.running.values()):
            done, stuck = await asyncio.wait(tasks, timeout=_RELEASE_S)
            self.running = {leg: t for leg, t in self.running.items() if t not in (done or stuck)}

    async def stop(self) -> None:
        await cancel_all(*self.running.values())


@dataclass
class Turn:
    """`passed` tells the manager of progress. It grows while other volumes advance, last at
    `passed_s`, and while this one's slow legs advance or a long batch runs, last at `worked_s`."""

    since_s: float
    batch_s: float = -math.inf
    stage: int = 0
    is_postponed: bool = False
    reported: int = 0
    passed: int = 0
    passed_s: float = -math.inf
    worked_s: float = -math.inf
    expiry_s: float = -math.inf
    running_s: float = math.inf
    long_batches: int = 0

    def note_work(self, now_s: float, expiry_s: float, *, is_running: bool) -> None:
        """`expiry_s` is the end of the wait for slow legs, which moves when they advance."""
        is_long = now_s >= self.running_s + _REPORT_S
        is_working = (is_long and self.long_batches < _LONG_BATCHES) or expiry_s > self.expiry_s
        if is_working and now_s >= max(self.since_s, self.worked_s) + _REPORT_S:
            self.passed, self.worked_s = self.passed + 1, now_s
        self.expiry_s = max(self.expiry_s, expiry_s)
        self.long_batches += is_long and not is_running
        self.running_s = min(self.running_s, now_s) if is_running else math.inf


class Assemblies:
    """`turns` has the volumes that are being assembled, in order of arrival."""

    def __init__(self, waits: LegWaits, kernel: Kernel) -> None:
        self._waits = waits
        self._kernel = kernel
        self._is_first_done = False  # since `turns` was last empty
        self.turns: dict[VolumeId, Turn] = {}

    def passed_s(self, volume: VolumeId) -> float:
        return self.turns[volume].passed_s if volume in self.turns else -math.inf

    def in_turn(
        self,
        observed: ObservedDevices,
        plans: Mapping[VolumeId, Plan],
        running: Container[VolumeId],
        failing: Container[VolumeId],
        now_s: float,
    ) -> dict[VolumeId, Plan]:
        """Returns the plans of the volumes that are being assembled. Those that must wait only
        connect their legs. Volumes whose actions keep `failing` take no turn from the others."""
        statuses, ready = {}, set()
        for volume, plan in plans.items():
            if plan.status and plan.status.condition is VolumeCondition.ASSEMBLING:
                statuses[volume] = plan.status
                turn = self.turns.setdefault(volume, Turn(now_s))
                self._advance(turn, _stage(plan.status, observed), now_s)
                expiry_s = self._waits.expiry_s.get(volume, -math.inf)
                turn.note_work(now_s, expiry_s, is_running=volume in running)
                is_exempt = plan.releases or volume in observed.volumes or volume in failing
                if _connections(plan) != plan.actions and not is_exempt:
                    ready.add(volume)
            elif (ended := self.turns.pop(volume, None)) and volume in observed.volumes:
                self._advance(ended, ended.stage + 1, now_s)
                self._is_first_done = True
        self._is_first_done &= bool(self.turns)
        postponed, changed = self._postponed(ready, running, now_s), {}
        for volume, status in statuses.items():
            actions, message = plans[volume].actions, status.message
            turn = self.turns[volume]
            turn.is_postponed, turn.reported = volume in postponed, turn.passed
            if turn.is_postponed:
                actions, message = _connections(plans[volume]), "other volumes are assembled first"
            after = replace(status, passed=turn.passed, message=message)
            changed[volume] = replace(plans[volume], actions=actions, status=after)
        return changed

    def to_examine(self, restless: Iterable[str]) -> set[str]:
        """Returns what the next pass must cover. Of the postponed volumes, these are only those
        with progress to report; otherwise the work would grow quadratically."""
        queue = [volume for volume, turn in self.turns.items() if turn.is_postponed]
        outdated = (volume for volume, turn in self.turns.items() if turn.passed != turn.reported)
        return set(restless).difference(queue).union(outdated)

    def next_in_turn(self, running: Container[VolumeId], now_s: float) -> list[VolumeId]:
        """Returns the postponed volumes for which a turn is free."""
        queue = [volume for volume, turn in self.turns.items() if turn.is_postponed]
        return queue[: self._free(running, now_s)]

    def _free(self, running: Container[VolumeId], now_s: float) -> int:
        taken = [v for v, t in self.turns.items() if v in running and now_s < t.batch_s + _BATCH_S]
        # Until the first volume is ready, only one CPU counts: all share this event loop.
        cpus = self._kernel.cpu_count() if self._is_first_done else 1
        return max(0, min(_ASSEMBLED_MAX, _ASSEMBLED_PER_CPU * cpus) - len(taken))

    def _advance(self, advanced: Turn, stage: int, now_s: float) -> None:
        """Only a volume's new stages count, so that every wait ends."""
        if stage > advanced.stage:
            advanced.stage, advanced.long_batches = stage, 0
            for turn in [each for each in self.turns.values() if each is not advanced]:
                is_due = now_s >= max(turn.since_s, turn.passed_s) + _REPORT_S
                if is_due and advanced.since_s < turn.since_s + _TOGETHER_S:
                    turn.passed, turn.passed_s = turn.passed + 1, now_s

    def _postponed(
        self, ready: Container[VolumeId], running: Container[VolumeId], now_s: float
    ) -> set[VolumeId]:
        """Returns which of the volumes that are `ready` for a batch must wait."""
        queue = [volume for volume in self.turns if volume in ready and volume not in running]
        free = self._free(running, now_s)
        for volume in queue[:free]:
            self.turns[volume].batch_s = now_s
        return set(queue[free:])


def _connections(plan: Plan) -> tuple[Action, ...]:
    return tuple(each for each in plan.actions if isinstance(each, Connect | Disconnect))


def _stage(status: VolumeStatus, observed: ObservedDevices) -> int:
    extents = [leg.extent for segment in status.segments for leg in segment.legs]
    legs = sum(bool(observed.paths_to(each)) + (each in observed.legs) for each in extents)
    return legs + sum(segment.created for segment in status.segments)
