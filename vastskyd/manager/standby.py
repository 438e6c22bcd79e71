"""Stands in for the manager while another host is the leader."""

import contextlib
import logging

from vastskyd.model.errors import NotLeadingError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock
from vastskyd.ports.shared_records import SharedRecords
from vastskyd.ports.store import Store

log = logging.getLogger(__name__)

_INTERVAL_S = 0.3
# After a boot, etcd or the other managers may need this long. Failures are logged only then.
_SILENT_S = 30.0


class Standby:
    """`run` returns the records when this host becomes the leader. With `resigns`, it first gives
    up the leadership and lets the other managers claim it."""

    def __init__(
        self, node: NodeId, shared: SharedRecords, clock: Clock, *, resigns: bool = False
    ) -> None:
        self._resigns = resigns
        self._node = node
        self._shared = shared
        self._clock = clock
        self._leader = ""
        self._why: VastskyError | None = None

    async def run(self) -> Store:
        if self._resigns:
            with contextlib.suppress(VastskyError):  # then the lease expires
                await self._shared.resign()
            await self._clock.sleep(2 * self._shared.limits.lease_s)
        heard_s, is_told = self._clock.monotonic_s(), False
        while True:
            try:
                self._leader = await self._shared.claim()
                if self._leader == self._node:
                    return await self._shared.open()
                self._why, heard_s, is_told = None, self._clock.monotonic_s(), False
            except VastskyError as error:
                self._leader, self._why = "", error
                if not is_told and self._clock.monotonic_s() - heard_s > _SILENT_S:
                    log.warning("no manager can decide: %s", error.message)
                    is_told = True
            await self._clock.sleep(_INTERVAL_S)

    @property
    def lacks_majority(self) -> bool:
        """Whether too few managers are connected to elect a leader."""
        return self._why is not None

    def session_changed(self, node: NodeId, up: bool) -> None:
        """Does nothing: a new manager is given all sessions when it starts."""

    def is_member(self, node: NodeId) -> bool:
        """Returns True: only the certificate can be checked."""
        return True

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        raise self._error()

    async def route(self, peer: NodeId, request: Record) -> Record:
        raise self._error()

    async def execute(self, request: Record) -> Record:
        raise self._error()

    def _error(self) -> NotLeadingError:
        if self._leader and self._leader != self._node:
            return NotLeadingError(f"{self._leader} leads the cluster, not {self._node}")
        if self._why is not None:
            return NotLeadingError(f"on {self._node}, {self._why.message}", hint=self._why.hint)
        return NotLeadingError("no manager leads the cluster yet")
