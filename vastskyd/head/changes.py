"""Lists, page by page, the ranges in which this head's volumes and their snapshots differ."""

import asyncio
import re
from functools import partial
from typing import NamedTuple

from vastskyd.model.api.paging import later_keys, page_in_order
from vastskyd.model.api.requests import ListChanges
from vastskyd.model.api.views import ChangedRange, ChangeList, VolumeView
from vastskyd.model.cluster.keys import header_bytes
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, ConflictError, NotFoundError
from vastskyd.model.state.desired_state import VolumeSpec
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.thin_pools import ThinPools

# Each comparison is a long kernel call, and any user may request one.
_AT_ONCE = 4
_WAITING_MAX = 32
# How many results are cached until their last page is requested.
_KEPT = 4
# After this time an empty page is returned. D-Bus clients wait 25 s by default.
_ANSWER_S = 20.0
_BEFORE_FIRST = "0"  # a page token that sorts before all keys


class _Question(NamedTuple):
    pool: PoolName
    device: int
    since: int | None
    header_bytes: int


_Ranges = dict[str, ChangedRange]  # by their ends, which are the page keys, in order


def tracked_device(volumes: tuple[VolumeSpec, ...], view: VolumeView) -> tuple[PoolName, int]:
    """Returns the volume's pool and thin device id. Raises ConflictError if it has none here."""
    spec = next((each for each in volumes if each.id == view.id and each.exposed), None)
    if spec is None:
        where = f"run this on {view.head}, where it is attached" if view.head else "attach it first"
        raise ConflictError(f"volume {view.name} is not attached to this host", hint=where)
    if spec.pool is None or not spec.pool.mapped:
        raise ConflictError(
            f"volume {view.name} has no snapshots, so its changes are not tracked",
            hint=f"create one: `vastskyctl snapshot create {view.name}`",
        )
    return PoolName(spec.id, spec.epoch), spec.pool.device


class Changes:
    def __init__(self, pools: ThinPools) -> None:
        self._pools = pools
        self._turn = asyncio.Semaphore(_AT_ONCE)
        self._asked: dict[_Question, asyncio.Task[_Ranges]] = {}
        self._kept: dict[_Question, _Ranges] = {}
        self._outdated: set[_Question] = set()

    async def stop(self) -> None:
        await cancel_all(*self._asked.values())

    async def page(
        self, pool: PoolName, current: int, view: VolumeView, request: ListChanges
    ) -> ChangeList:
        """Returns one page of changes.

        `current` is the volume's thin device id. The result includes all writes before the request
        for the first page. Pages are empty while the comparison is running.
        """
        device = _number(view, request.snapshot) if request.snapshot else current
        since = _number(view, request.since) if request.since else None
        question = _Question(pool, device, since, header_bytes(view.key_id))
        ranges = self._kept.pop(question, None) if request.after else None
        if ranges is None:
            task = self._find(question)
            if not request.snapshot and not request.after:
                self._outdated.add(question)  # a running comparison misses the latest writes
            await asyncio.wait((task,), timeout=_ANSWER_S)
            if not task.done():
                return ChangeList(changes=(), next=request.after or _BEFORE_FIRST)
            ranges = task.result()
        later = (
            (key, _after(ranges[key], request.after))
            for key in later_keys(tuple(ranges), request.after)
        )
        changes, more = page_in_order(later, request)
        if more:
            self._keep(question, ranges)
        else:
            self._kept.pop(question, None)
        return ChangeList(changes=tuple(changes), next=more)

    def _keep(self, question: _Question, ranges: _Ranges) -> None:
        self._kept[question] = ranges
        while len(self._kept) > _KEPT:
            del self._kept[next(iter(self._kept))]

    def _find(self, question: _Question) -> "asyncio.Task[_Ranges]":
        """Starts a comparison, which concurrent identical requests share.

        It continues if its callers are cancelled, so that at most _AT_ONCE are ever running.
        """
        task = self._asked.get(question)
        if task is None:
            if len(self._asked) >= _WAITING_MAX:
                raise BusyError("too many snapshots are being compared", hint="try again soon")
            self._kept.pop(question, None)
            task = self._asked[question] = asyncio.create_task(self._compare(question))
            task.add_done_callback(partial(self._end, question))
        return task

    def _end(self, question: _Question, task: "asyncio.Task[_Ranges]") -> None:
        del self._asked[question]
        self._outdated.discard(question)
        if not task.cancelled() and task.exception() is None:
            self._keep(question, task.result())

    async def _compare(self, question: _Question) -> _Ranges:
        while True:
            async with self._turn:
                self._outdated.discard(question)
                found = await self._pools.changed_ranges(*question[:3])
            if question not in self._outdated:
                found = _without_header(found, question.header_bytes)
                return {f"{each.offset_bytes + each.length_bytes:020}": each for each in found}


def _without_header(ranges: tuple[ChangedRange, ...], size_bytes: int) -> tuple[ChangedRange, ...]:
    """Converts ranges of a thin device to those of the volume that follows its header."""
    if not size_bytes:
        return ranges
    spans = (
        (max(0, each.offset_bytes - size_bytes), each.offset_bytes + each.length_bytes - size_bytes)
        for each in ranges
    )
    return tuple(ChangedRange(offset_bytes=a, length_bytes=b - a) for a, b in spans if b > a)


def _after(found: ChangedRange, token: str) -> ChangedRange:
    """Returns the part that follows the previous page, which may be from an older comparison."""
    start = max(found.offset_bytes, int(token) if re.fullmatch("[0-9]{20}", token) else 0)
    end = found.offset_bytes + found.length_bytes
    return ChangedRange(offset_bytes=start, length_bytes=end - start)


def _number(view: VolumeView, name: str) -> int:
    for snapshot in view.snapshots:
        if snapshot.name == name:
            return snapshot.number
    raise NotFoundError(
        f"volume {view.name} has no snapshot {name}",
        hint=f"`vastskyctl volume show {view.name}` lists its snapshots",
    )
