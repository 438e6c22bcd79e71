"""Renews the leader's lease."""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable

from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.shared_records import SharedRecords
from vastskyd.ports.tasks import cancel_all

log = logging.getLogger(__name__)

_CLAIM_INTERVAL_S = 1.0


class Lease:
    """`held_s` is the last time at which this host knew that some manager held the lease."""

    def __init__(self, node: NodeId, clock: Clock) -> None:
        self.held_s = -math.inf
        self._silent_from_s = math.inf
        self._node = node
        self._clock = clock

    async def keep(self, shared: SharedRecords, is_unopposed: Callable[[], bool]) -> None:
        """Returns when another manager is the leader, or when renewals have failed for so long that
        the lease may have expired. While `is_unopposed`, it waits longer: etcd may be slow for all
        managers, and a new term would only add to their load."""
        self._silent_from_s, limits = math.inf, shared.limits
        renewing = asyncio.create_task(self._renew(shared), name="renew the lease")
        try:
            while not (await asyncio.wait([renewing], timeout=_CLAIM_INTERVAL_S))[0]:
                silent_s = self._clock.monotonic_s() - self._silent_from_s
                if silent_s >= limits.lease_s and not is_unopposed():
                    return
                if silent_s >= limits.stall_s:
                    return
        finally:
            await cancel_all(renewing)

    async def _renew(self, shared: SharedRecords) -> None:
        while True:
            began_s = self._clock.monotonic_s()
            self._silent_from_s = min(self._silent_from_s, began_s)
            try:
                if (leader := await shared.claim()) == self._node:
                    self._silent_from_s, self.held_s = math.inf, began_s
                elif leader:  # otherwise it may have lost against its own earlier request
                    return
            except VastskyError as error:
                log.debug("renewing the manager's leadership: %s", error)
            await self._clock.sleep(shared.limits.interval_s(_CLAIM_INTERVAL_S))

    async def await_majority(self, shared: SharedRecords) -> None:
        while True:
            with contextlib.suppress(VastskyError):
                await shared.claim()
                return
            await self._clock.sleep(_CLAIM_INTERVAL_S)
