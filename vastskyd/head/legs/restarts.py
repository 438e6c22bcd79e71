"""Finds the members of running raid1 arrays whose host or disk has restarted.

Such a leg may have lost its latest writes, and nothing on it would show that. If another leg can
supply them, it is dropped, and gets them in its resync (docs/internals/safety.md).
"""

from collections.abc import Iterable

from vastskyd.head.planning.actions import Connect
from vastskyd.head.planning.layouts.restarted_legs import judge_restarts
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.host import LegStart, LegStartMemory


class Restarts:
    """`outdated` are the legs that must be dropped, and get no connection until then."""

    def __init__(self, memory: LegStartMemory | None) -> None:
        self._memory = memory
        self._starts = {} if memory is None else memory.read()
        self._restarted = {extent for extent, each in self._starts.items() if each.has_changed}
        self.outdated: set[ExtentId] = set()

    def note(self, action: Connect, start_id: str) -> bool:
        """Takes the storage host's answer. Returns whether it reveals a member's restart, which
        `look` must judge before the leg is connected."""
        known = self._starts.get(action.extent)
        if not (known and known.epoch == action.epoch and action.is_member):
            self._store(action.extent, LegStart(action.epoch, start_id) if start_id else None)
            return False
        if start_id in ("", known.start_id):
            return False
        self._store(action.extent, LegStart(action.epoch, start_id, has_changed=True))
        return True

    def look(self, desired: HeadDesiredState, observed: ObservedDevices) -> None:
        if not self._restarted:
            return
        verdict = judge_restarts(desired, observed, self._restarted)
        self.outdated = {each for each in self.outdated if not observed.covers(each)}
        self.outdated |= verdict.outdated
        for extent in verdict.settled:
            self._store(extent, self._starts[extent]._replace(has_changed=False))

    def forget(self, extents: Iterable[ExtentId]) -> None:
        for extent in extents:
            self._store(extent, None)

    def keep_only(self, extents: Iterable[ExtentId]) -> None:
        self.forget(sorted(self._starts.keys() - extents))

    def _store(self, extent: ExtentId, start: LegStart | None) -> None:
        if start == self._starts.get(extent):
            return
        if start is None:
            del self._starts[extent]
        else:
            self._starts[extent] = start
        if start and start.has_changed:
            self._restarted.add(extent)
        else:
            self._restarted.discard(extent)
            self.outdated.discard(extent)
        if self._memory is not None:
            self._memory.write(extent, start)
