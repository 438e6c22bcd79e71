"""Measures how fast thin pools fill up, so that the manager can extend them in time."""

from collections import deque
from collections.abc import Collection, Mapping

import msgspec

from vastskyd.model.changes import without
from vastskyd.model.cluster.pools import RECENT_S
from vastskyd.model.device_names import PoolName
from vastskyd.ports.thin_pools import PoolStatus


class FillMeter:
    """Remembers each pool's former usages, with the time at which they ended."""

    def __init__(self) -> None:
        self._used_bytes: dict[str, int] = {}
        self._former: dict[PoolName, deque[tuple[float, int]]] = {}

    def look(
        self,
        pools: Mapping[PoolName, PoolStatus],
        now_s: float,
        scope: Collection[str] | None = None,
    ) -> dict[PoolName, PoolStatus]:
        """Returns the statuses with their `recent_bytes`. Pools outside `scope` have none."""
        self._former = {name: self._former.get(name, deque()) for name in pools}
        measured = {name: self._measured(name, status, now_s) for name, status in pools.items()}
        self._used_bytes = without(self._used_bytes, scope) | {
            name.dm_uuid(): each.used_bytes for name, each in pools.items() if each.size_bytes
        }
        return measured

    def _measured(self, name: PoolName, status: PoolStatus, now_s: float) -> PoolStatus:
        former = self._former[name]
        last_bytes = self._used_bytes.get(name.dm_uuid(), status.used_bytes)
        if last_bytes != status.used_bytes:
            former.append((now_s, last_bytes))
        while former and former[0][0] <= now_s - RECENT_S:
            former.popleft()
        least_bytes = min([status.used_bytes, *(used_bytes for _, used_bytes in former)])
        return msgspec.structs.replace(status, recent_bytes=status.used_bytes - least_bytes)
