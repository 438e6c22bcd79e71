"""Monitors the etcd member and the state directories of a manager's host, for its reports."""

import asyncio
import logging
import math
from collections import deque
from collections.abc import Callable

from vastskyd.model.cluster.identity import ManagerHost
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import CheckMember, MemberChecked
from vastskyd.model.state.member_report import MemberCondition, MemberReport
from vastskyd.model.state.route_faults import RouteFault, Symptom
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.shared_records import MEMBER_PORT, ManagerMembers, SharedRecords
from vastskyd.ports.tasks import cancel_all
from vastskyd.ports.watchdog import Watchdog

log = logging.getLogger(__name__)

_INTERVAL_S = 2.0
_STARTING_INTERVAL_S = 0.5
_SPACE_INTERVAL_S = 30.0
# Reading the journal takes CPU time from a member that is only slow.
_SILENT_LOG_S = 10.0
# A member restarts within this time, as it does for new certificates.
_RESTART_LEASES = 4
_TIMED_CHECKS = 5
_COPY_HINT = " (check the system disk, then run `systemctl restart vastskyd` there)"
_STARTING = MemberReport(condition=MemberCondition.STARTING)
_SLOW = MemberReport(condition=MemberCondition.FAILED, message="etcd does not answer")
_HUNG = MemberReport(condition=MemberCondition.FAILED, message="the system disk does not respond")


async def check_member(
    node: NodeId, request: CheckMember, members: ManagerMembers, peers: Peers
) -> MemberChecked:
    """Answers the request on a future manager."""

    async def fault_to(host: ManagerHost) -> RouteFault | None:
        fault = None
        for address in reversed(host.addresses):
            found = await peers.check_route("", address, MEMBER_PORT, large=False)
            if found is None or found[0] is Symptom.REFUSED:  # no member listens yet
                return None
            fault = RouteFault(
                source=node, target=host.node, address=address, port=MEMBER_PORT, symptom=found[0]
            )
        return fault

    faults = await asyncio.gather(*(fault_to(each) for each in request.hosts if each.node != node))
    return MemberChecked(version=await members.version(), faults=tuple(filter(None, faults)))


class MemberMonitor:
    """Calls `report` with fields of NodeReportedState."""

    def __init__(self, members: ManagerMembers, clock: Clock, report: Callable[..., None]) -> None:
        self._members = members
        self._clock = clock
        self._report = report
        self._last = _STARTING
        self._took_s = deque([0.0] * _TIMED_CHECKS, _TIMED_CHECKS)
        self._diagnose_s = -math.inf
        self._worked_s = clock.monotonic_s()

    async def follow_space(self) -> None:
        while True:
            self._report(low_space=await self._members.low_space())
            await self._clock.sleep(_SPACE_INTERVAL_S)

    async def follow_copy(self, shared: SharedRecords, watchdog: Watchdog) -> None:
        while True:
            problem = shared.copy_problem()
            watchdog.tell("copying the records for a recovery", problem and problem + _COPY_HINT)
            await self._clock.sleep(_SPACE_INTERVAL_S)

    async def follow_member(self) -> None:
        self._publish(_STARTING)
        while True:
            check = asyncio.create_task(self._check(), name="check etcd")
            try:
                # A hung check is not repeated, because each would occupy a thread.
                limits, late = self._members.limits, _SLOW
                while not (await asyncio.wait([check], timeout=limits.lease_s))[0]:
                    self._publish(self._last if self._last.has_failed else late)
                    late = _HUNG  # by then, the request to etcd has timed out
            finally:
                await cancel_all(check)
            self._publish(check.result())
            default_s = _STARTING_INTERVAL_S if self._last == _STARTING else _INTERVAL_S
            await self._clock.sleep(limits.interval_s(default_s))

    async def _check(self) -> MemberReport:
        began_s = self._clock.monotonic_s()
        found = await self._members.check()
        if found.condition is MemberCondition.WORKING:
            self._took_s.append(self._clock.monotonic_s() - began_s)
            median_s = sorted(self._took_s)[_TIMED_CHECKS // 2]
            return MemberReport(condition=found.condition, delay_s=median_s // 1.0)
        if found.condition is MemberCondition.FAILED and not self._may_be_restarting():
            return await self._diagnose() or found
        return found

    async def _diagnose(self) -> MemberReport | None:
        if self._clock.monotonic_s() < self._diagnose_s:
            return None
        if (cause := await self._members.diagnose()) is None:
            self._diagnose_s = self._clock.monotonic_s() + _SILENT_LOG_S
        return cause

    def _may_be_restarting(self) -> bool:
        silent_s = self._clock.monotonic_s() - self._worked_s
        return silent_s < _RESTART_LEASES * self._members.limits.lease_s

    def _publish(self, found: MemberReport) -> None:
        if found.condition is MemberCondition.WORKING:
            self._worked_s = self._clock.monotonic_s()
            if self._last.has_failed:
                log.info("this host's etcd member works again")
        elif self._may_be_restarting():
            found = _STARTING
        elif found.has_failed and found.condition is not self._last.condition:
            log.warning("this host's etcd member does not work: %s", found.message)
        self._last = found
        self._report(member=found)
