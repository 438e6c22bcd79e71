"""Renews the leader's lease."""

import asyncio
import contextlib
import logging
import math

from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.shared_records import SharedRecords

log = logging.getLogger(__name__)

_CLAIM_INTERVAL_S = 1.0


class Lease:
    """`held_s` is the last time at which this host knew that some manager held the lease."""

    def __init__(self, node: NodeId, clock: Clock) -> None:
        self.held_s = -math.inf
        self._node = node
        self._clock = clock

    async def keep(self, shared: SharedRecords) -> None:
        """Returns when another manager is the leader, or when renewals have failed for so long that
        the lease may have expired."""
        silent_from_s = math.inf
        while (began_s := self._clock.monotonic_s()) < silent_from_s + shared.limits.lease_s:
            try:
                async with asyncio.timeout(shared.limits.lease_s):
                    if await shared.claim() != self._node:
                        return
                silent_from_s, self.held_s = math.inf, began_s
            except (VastskyError, TimeoutError) as error:
                log.debug("renewing the manager's leadership: %s", error)
                silent_from_s = min(silent_from_s, began_s)
            await self._clock.sleep(_CLAIM_INTERVAL_S)

    async def await_majority(self, shared: SharedRecords) -> None:
        while True:
            with contextlib.suppress(VastskyError):
                await shared.claim()
                return
            await self._clock.sleep(_CLAIM_INTERVAL_S)
