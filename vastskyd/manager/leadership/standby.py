"""Stands in for the manager while another host is the leader."""

import asyncio
import contextlib
import logging
import math
from collections.abc import Callable

from vastskyd.model.errors import NotLeadingError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.shared_records import SharedRecords
from vastskyd.ports.store import Store

log = logging.getLogger(__name__)

_INTERVAL_S = 0.3
_POLL_MAX_S = 3.0  # a leader that shuts down waits only 5 s for its successor
# After a boot, etcd or the other managers may need this long. Failures are logged only then.
_SILENT_S = 30.0
_RECOVER = "if most members cannot be repaired: `vastskyctl cluster recover --again`"


class Standby:
    """`run` returns the records when this host becomes the leader. With `yields_s`, it first gives
    up the leadership and leaves the other managers that long to claim it. `silent_timeout_s` is
    `Silences.timeout_s`."""

    def __init__(
        self,
        node: NodeId,
        shared: SharedRecords,
        peers: Peers,
        clock: Clock,
        silent_timeout_s: Callable[[NodeId], float | None],
        *,
        yields_s: float = 0.0,
    ) -> None:
        self._yields_s = yields_s
        self._node = node
        self._shared = shared
        self._peers = peers
        self._clock = clock
        self._silent_timeout_s = silent_timeout_s
        self._incumbent = ""
        self._has_verdict = asyncio.Event()
        self._slow_until_s, self._vacant_s = -math.inf, math.inf
        self.followed_s = -math.inf
        """When another manager was last seen as the leader."""
        self.leader = ""
        self._is_overdue = False
        self._why: VastskyError | None = None

    async def run(self) -> Store:
        if self._yields_s:
            with contextlib.suppress(VastskyError):  # then the lease expires
                await self._shared.resign()
            await self._clock.sleep(self._yields_s)
        heard_s = self._clock.monotonic_s()
        while True:
            try:
                self.leader = await self._claim()
                if self.leader == self._node:
                    self._why = None
                    return await self._shared.open()
                self._why, self._is_overdue = None, False
                heard_s = self.followed_s = self._clock.monotonic_s()
            except VastskyError as error:
                self.leader, self._why = "", error
                if not self._is_overdue and self._clock.monotonic_s() - heard_s > _SILENT_S:
                    log.warning("no manager can decide: %s", error.message)
                    self._is_overdue = True
            await self._pause()

    async def _pause(self) -> None:
        with contextlib.suppress(TimeoutError):
            interval_s = min(_POLL_MAX_S, self._shared.limits.interval_s(_INTERVAL_S))
            await asyncio.wait_for(self._has_verdict.wait(), interval_s)
        self._has_verdict.clear()

    def _silent_incumbent(self) -> str:
        """Its lease need not end first, because opening the records fences a former leader."""
        return "" if self._silent_timeout_s(NodeId(self._incumbent)) is None else self._incumbent

    async def _claim(self) -> NodeId:
        """A lease that expires while etcd is slow here too shows no fault of the leader. If that is
        still connected, it gets as long as the slow request took to claim the leadership again."""
        if self._incumbent in self._peers.connected():
            if leader := await self._timed_claim(self._incumbent):
                return leader
            now_s = self._clock.monotonic_s()
            self._vacant_s = min(self._vacant_s, now_s)
            if now_s < min(self._slow_until_s, self._vacant_s + self._shared.limits.lease_s):
                return leader
        return await self._timed_claim()

    async def _timed_claim(self, defer_to: str = "") -> NodeId:
        began_s, limits = self._clock.monotonic_s(), self._shared.limits
        try:
            replaces = self._silent_incumbent()
            if leader := await self._shared.claim(defer_to=defer_to, replaces=replaces):
                self._incumbent = "" if leader == self._node else leader
                self._vacant_s = math.inf
            return leader
        finally:
            now_s = self._clock.monotonic_s()
            if (took_s := now_s - began_s) >= limits.answer_s:
                self._slow_until_s = now_s + min(took_s, limits.lease_s)

    def lacks_majority(self, *, most_are_connected: bool) -> bool:
        """Returns whether no leader can be elected. Connected managers get time to start etcd."""
        return self._why is not None and (self._is_overdue or not most_are_connected)

    def session_changed(self, node: NodeId, up: bool) -> None:
        """Keeps no sessions: a new manager is given all of them when it starts."""
        if node == self._silent_incumbent():
            self._has_verdict.set()

    def is_member(self, node: NodeId) -> bool:
        """Returns True: only the certificate can be checked."""
        return True

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        raise self.refusal()

    async def route(self, peer: NodeId, request: Record) -> Record:
        raise self.refusal()

    async def execute(self, request: Record) -> Record:
        raise self.refusal()

    def refusal(self) -> NotLeadingError:
        if self.leader and self.leader != self._node:
            return NotLeadingError(f"{self.leader} leads the cluster, not {self._node}")
        if self._why is not None:
            hints = filter(None, (self._why.hint, _RECOVER * self._is_overdue))
            return NotLeadingError(f"on {self._node}, {self._why.message}", hint="; ".join(hints))
        return NotLeadingError("no manager leads the cluster yet")
