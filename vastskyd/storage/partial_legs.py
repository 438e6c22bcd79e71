"""Finds out for a forced attach whether a resync has begun on a stale leg.

The head reports that too, but may have died before the manager has recorded it.
"""

from collections.abc import Collection

from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.ports.disks import Disks


class PartialLegs:
    """Reads each leg once in an epoch. It must be fenced, so that no head can change the result."""

    def __init__(self, disks: Disks) -> None:
        self._disks = disks
        self._found: dict[tuple[ExtentId, int], bool] = {}

    def keep(self, specs: Collection[ExtentSpec]) -> None:
        keys = {(spec.id, spec.epoch) for spec in specs}
        self._found = {key: each for key, each in self._found.items() if key in keys}

    async def read(self, spec: ExtentSpec, path: str) -> None:
        if self.get(spec) is None:
            found = await self._disks.is_partial_leg(path, spec.offset_bytes)
            self._found[spec.id, spec.epoch] = found

    def get(self, spec: ExtentSpec) -> bool | None:
        return self._found.get((spec.id, spec.epoch))
