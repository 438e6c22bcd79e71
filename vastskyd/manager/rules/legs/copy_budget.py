"""Enforces `rebuild.per_disk`, the limit of concurrent copies on each disk.

Each rule fills a budget with the work that it must wait for, which sets the priorities: a rebuild
waits only for other rebuilds, and rebalancing for all copies.
"""

from collections import Counter
from collections.abc import Iterable, Set
from itertools import chain

from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.ids import DiskId, ExtentId


class CopyBudget:
    """Counts the copies on each disk. `running` has the disks of each copy in progress."""

    def __init__(self, context: PlanningContext, running: Iterable[Set[DiskId]] = ()) -> None:
        self._limit = context.policy.rebuilds_per_disk
        self._copies = Counter(chain.from_iterable(running))

    def allows(self, disks: Set[DiskId]) -> bool:
        return all(self._copies[disk] < self._limit for disk in disks)

    def take(self, disks: Set[DiskId]) -> bool:
        """Counts another copy if all of its disks allow one, and returns whether they do."""
        if is_allowed := self.allows(disks):
            self._copies.update(disks)
        return is_allowed


def disks_of(context: PlanningContext, extents: Iterable[ExtentId]) -> set[DiskId]:
    return {extent.disk for e in extents if (extent := context.records.extents.get(e))}
