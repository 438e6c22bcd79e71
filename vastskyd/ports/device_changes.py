"""Finds the volumes and extents whose devices may have changed, so that a pass can skip all others.

A key is the id of a volume or an extent, a device's path, or a device-mapper UUID.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Container, Mapping

from vastskyd.model.changes import changed_keys
from vastskyd.model.device_names import UUID_PREFIX
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.host import ALL_DEVICES, Clock, Kernel

# Some changes raise no event. The interval of the full check that finds them grows with the number
# of devices, so that its share of the CPU does not.
CHECK_MIN_S, CHECK_PER_DEVICE_S = 5.0, 0.1
_FORGET_S = 3600.0
_ID = re.compile(r"[0-9a-f]{16,24}")


class DeviceChanges:
    """Tracks the changes for one role. `marked` are the keys that its next pass must cover, and
    `_taken` those of the current one, which are repeated if it ends without `finish`. `is_routine`:
    no event or mark has caused the current pass. `signalled` are the keys with a new event.

    `restless` keys and those with events are covered as well, but not while they are related to a
    `deferred` volume, and neither to a marked key nor to another of the `volumes`."""

    def __init__(self, kernel: Kernel, clock: Clock) -> None:
        self._kernel = kernel
        self._clock = clock
        self._events: Mapping[str, object] = {}
        self._related: defaultdict[str, set[str]] = defaultdict(set)
        self._check_s = self._forget_s = 0.0
        self.marked: set[str] = set()
        self.restless: set[str] = set()
        self.deferred: Collection[str] = ()
        self.volumes: Container[str] = ()
        self._taken: set[str] = set()
        self.is_routine = False
        self.signalled: set[str] = set()

    def relate(self, first: str, *others: str) -> None:
        """Makes each pass cover all of these keys or none."""
        self._related[first].update(others)
        for key in others:
            self._related[key].add(first)

    def own(self, device: str, owner: str) -> None:
        self._related[device] = {owner}

    async def take(self) -> Collection[str] | None:
        """Returns the keys that a pass must cover, or None for all."""
        events, now_s = await self._kernel.device_events(), self._clock.monotonic_s()
        if now_s >= self._forget_s:  # the relations of removed devices
            self._related.clear()
            self._events, self._forget_s = {}, now_s + _FORGET_S
            self.marked.add(ALL_DEVICES)
        self.signalled = set(changed_keys(self._events, events))
        for key in self.signalled:
            self.relate(key, *_ID.findall(key))
        self._taken = self._closure(self.marked | self._taken)
        others = (self.restless | self.signalled) - self._taken
        self.restless = others & self._deferred_keys() if others else set()
        self._taken |= self._closure(others - self.restless)
        self._events, self.marked = events, set()
        self.is_routine = not self._taken
        if ALL_DEVICES not in self._taken and now_s < self._check_s:
            return self._taken
        self._taken.add(ALL_DEVICES)
        self._check_s = now_s + max(CHECK_MIN_S, CHECK_PER_DEVICE_S * len(events))
        return None

    def _deferred_keys(self) -> set[str]:
        """A clone or a compaction relates two volumes, of which a program may use one."""
        found: set[str] = set()
        for volume in self.deferred:
            related = self._closure({volume})
            if not any(map(self.volumes.__contains__, related - {volume})):
                found |= related
        return found

    def _closure(self, pending: set[str]) -> set[str]:
        found: set[str] = set()
        while pending:
            found.add(key := pending.pop())
            pending |= self._related[key] - found
        return found

    async def devices(self, scope: Collection[str] | None) -> tuple[DmDevice, ...]:
        """Returns the device-mapper devices among the keys that `take` has returned."""
        listed = {key for key in scope or () if key.startswith(UUID_PREFIX) and key in self._events}
        if scope is not None and not listed:
            return ()
        found = await self._kernel.dm.devices(None if scope is None else listed)
        for device in found:
            self.own(device.device, device.uuid)
        return found

    def finish(self) -> None:
        self._taken = set()
