"""Sends administrative requests to the manager, and limits how many are in flight."""

import asyncio
from collections.abc import Awaitable, Callable

import msgspec

from vastskyd.model.api.requests import (
    BeginRecovery,
    ChangeRequest,
    CreateToken,
    FinishRecovery,
    ServeVolume,
    ShowRecovery,
)
from vastskyd.model.disk_selection import FROM_DISKS
from vastskyd.model.errors import NotLeadingError, RefusedError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.node.managers import Managers
from vastskyd.peers.limits import WireLimits
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers

# The rest of a session's request slots are reserved for reports, so that administrative requests
# never delay them.
REQUESTS_MAX = WireLimits().requests_in_flight * 3 // 4

# Other refusals have the same code, so other hosts rely on this text.
NO_MANAGER = " is not the manager; "

_ASK_TIMEOUT_S = 45.0
_SLOT_TIMEOUT_S = 30.0
_RETRY_S = 0.3
# Within this time, lost sessions to running hosts have reconnected.
_MINORITY_TIMEOUT_S = 10.0
# An attempt with less time left says nothing about its manager if it times out.
_ATTEMPT_MIN_S = 5.0
_KEY_DIGITS = 32
_RESTART_S = 8.0


def with_key(request: Record, clock: Clock) -> Record:
    """Makes a change safe to repeat: it may have been executed although its answer was lost."""
    is_harmless = isinstance(request, CreateToken | ServeVolume)  # they take no key
    if isinstance(request, ChangeRequest) and not (is_harmless or request.idempotency_key):
        return msgspec.structs.replace(request, idempotency_key=clock.new_token(_KEY_DIGITS))
    return request


async def across_restarts[T](
    attempt: Callable[[], Awaitable[T]], since_s: Callable[[], float]
) -> T:
    """Repeats the attempt while the manager may only be restarting its services, as all hosts do
    when the managers change. `since_s` returns the loop's time at which that would have begun."""
    now_s = asyncio.get_running_loop().time
    deadline_s = now_s() + _ASK_TIMEOUT_S
    while True:
        try:
            return await attempt()
        except (UnreachableError, NotLeadingError) as error:
            if isinstance(error, RefusedError) or now_s() > min(deadline_s, since_s() + _RESTART_S):
                raise
        await asyncio.sleep(_RETRY_S)


class ManagerClient:
    def __init__(
        self, peers: Peers, managers: Managers, clock: Clock, most: int = REQUESTS_MAX
    ) -> None:
        self._peers = peers
        self._managers = managers
        self._clock = clock
        self._slots = asyncio.Semaphore(most)
        self.is_outdated = False  # the services restart, and the new client repeats the requests

    async def forward(self, request: Record) -> Record:
        try:
            async with asyncio.timeout(_SLOT_TIMEOUT_S):
                await self._slots.acquire()
        except TimeoutError:
            raise UnreachableError(
                "too many requests from this host are waiting for the manager",
                hint="try again; if the error persists, see `vastskyctl status --local`, and"
                " `journalctl -u vastskyd` on the manager",
            ) from None
        try:
            if self._managers.are_several:
                return await self._forward_to_leader(request)
            return await self._peers.call(self._managers.leader, request, _ASK_TIMEOUT_S)
        finally:
            self._slots.release()

    async def _forward_to_leader(self, request: Record) -> Record:
        """Tries the managers in turn until the leader answers."""
        request = with_key(request, self._clock)
        began_s = self._clock.monotonic_s()
        errors: dict[NodeId, VastskyError] = {}
        while (took_s := self._clock.monotonic_s() - began_s) < _ASK_TIMEOUT_S:
            if self.is_outdated:
                break
            if self.lacks_majority() and took_s > _MINORITY_TIMEOUT_S:
                raise self._no_majority(errors)
            for manager in self._in_turn(request):
                left_s = began_s + _ASK_TIMEOUT_S - self._clock.monotonic_s()
                if left_s <= 0:
                    break
                try:
                    return await self._peers.call(manager, request, left_s)
                except NotLeadingError as error:
                    if error.hint or manager not in errors:
                        errors[manager] = error
                except UnreachableError as error:
                    if isinstance(error, RefusedError):
                        raise
                    if left_s > _ATTEMPT_MIN_S:
                        errors[manager] = error
            await self._clock.sleep(_RETRY_S)
        raise self._cause(errors)

    def _cause(self, errors: dict[NodeId, VastskyError]) -> VastskyError:
        """Returns the error that explains most: preferably the last known leader's. A standby's
        refusal names a cause only if it has a hint."""
        found = [errors[node] for node in self._candidates() if node in errors]
        if not found:
            return UnreachableError("no manager has answered")
        error = min(found, key=lambda each: isinstance(each, NotLeadingError) and not each.hint)
        error.hint = error.hint or max(each.hint for each in found)
        leader = self._managers.leader
        if not error.hint and leader not in self._candidates():
            error.hint = (
                f"start {leader}. If it is lost and no other manager takes over, run `vastskyctl"
                " cluster recover --again` on a remaining manager"
            )
        if not isinstance(error, NotLeadingError):
            return error
        lost = "" if leader in self._candidates() else f"{leader} is not connected; "
        return UnreachableError(f"no manager is the leader: {lost}{error.message}", hint=error.hint)

    def lacks_majority(self) -> bool:
        return 2 * len(self._candidates()) <= len(self._managers.hosts)

    def _no_majority(self, errors: dict[NodeId, VastskyError]) -> UnreachableError:
        every, up = ", ".join(self._managers.hosts), ", ".join(self._candidates()) or "none"
        # The others may have been lost before a new manager has received its role.
        unaware = [node for node, error in errors.items() if NO_MANAGER in error.message]
        step = "`vastskyctl cluster recover --again` on a remaining manager"
        if unaware and set(unaware) == set(self._candidates()):
            step = f"{FROM_DISKS}, because the manager role has not reached {up}"
        return UnreachableError(
            f"the managers have no quorum (reachable: {up}; all: {every})",
            hint="start the other manager hosts: until then nothing fails over, and writes block on"
            f" volumes that have lost half of their copies. If those hosts are lost, run {step}",
        )

    def _in_turn(self, request: Record) -> list[NodeId]:
        """Without a leader, a recovery runs on the manager where the administrator has typed it."""
        if isinstance(request, ShowRecovery | BeginRecovery | FinishRecovery):
            return sorted(self._candidates(), key=lambda node: node != self._managers.here)
        return self._candidates()

    def _candidates(self) -> list[NodeId]:
        """Returns the reachable managers, the last known leader first."""
        found = self._peers.connected() & self._managers.hosts.keys()
        return sorted(found, key=lambda node: (node != self._managers.leader, node))
