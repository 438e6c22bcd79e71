"""Repeats a failed automatic change of managers. Each attempt restarts the services of all hosts
twice, so checks that disturb nothing come first."""

import asyncio
import math

from vastskyd.manager.leadership.supervisor import ManagerSupervisor
from vastskyd.manager.rules.hosts.managers import retry_left_s
from vastskyd.model.cluster.identity import ManagerHost
from vastskyd.model.errors import UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.manager_requests import RetryManagers
from vastskyd.model.protocol.peer_requests import CheckMember, MemberChecked
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.shared_records import ManagerMembers

_INTERVAL_S = 30.0
_CHECK_TIMEOUT_S = 30.0
_WRITE_TIMEOUT_S = 300.0
_WRITE_INTERVAL_S = 120.0


def find_obstacle(
    checks: dict[NodeId, MemberChecked], present: tuple[NodeId, ...]
) -> tuple[str, NodeId | None]:
    """Returns it and its new host. etcd refuses a member that is older than all present ones."""
    versions = {node: each.version for node, each in checks.items() if each.version}
    needed = min(versions.get(node, ()) for node in present)
    for node, version in versions.items():
        if version < needed:
            old, new = (".".join(map(str, each)) for each in (version, needed))
            return f"etcd {old} on {node} cannot join etcd {new}; install that version there", node
    faults = [fault for each in checks.values() for fault in each.faults]
    ends = [node for each in faults for node in (each.target, each.source) if node not in present]
    return str(faults[0]) if faults else "", max(ends, key=ends.count, default=None)


class ManagerRetries:
    def __init__(
        self, supervisor: ManagerSupervisor, members: ManagerMembers, peers: Peers, clock: Clock
    ) -> None:
        self._supervisor = supervisor
        self._members = members
        self._peers = peers
        self._clock = clock
        self._next_s = -math.inf

    async def step(self) -> None:
        """Must not run beside a step of a change, because both use this host's member."""
        records = self._supervisor.records
        if records is None or self._clock.monotonic_s() < self._next_s:
            return
        if not (wanted := self._supervisor.managers_to_retry()):
            return
        self._next_s = self._clock.monotonic_s() + _INTERVAL_S
        cluster, nodes = records.the_cluster(), (records.nodes[name] for name in wanted)
        hosts = tuple(ManagerHost(node=n.id, addresses=n.addresses, port=n.port) for n in nodes)
        present = cluster.managers or (cluster.manager,)
        checks = await self._check(sorted({*wanted, *present}), CheckMember(hosts=hosts))
        obstacle, suspect = find_obstacle(checks, present)
        if not obstacle and retry_left_s(cluster, wanted, self._clock.now_s()):
            return
        if not obstacle and self._is_only_manager() and (error := await self._try_write()):
            self._next_s = self._clock.monotonic_s() + _WRITE_INTERVAL_S
            obstacle = f"on {cluster.manager}, {error}"
        if self._supervisor.records is not None:
            retry = RetryManagers(managers=wanted, obstacle=obstacle, suspect=suspect)
            await self._supervisor.execute(retry)

    async def _check(self, nodes: list[NodeId], check: CheckMember) -> dict[NodeId, MemberChecked]:
        """Omits the hosts that do not answer: an unfinished check prevents no attempt."""
        calls = (self._peers.call(node, check, _CHECK_TIMEOUT_S) for node in nodes)
        answers = zip(nodes, await asyncio.gather(*calls, return_exceptions=True), strict=True)
        return {node: each for node, each in answers if isinstance(each, MemberChecked)}

    def _is_only_manager(self) -> bool:
        records = self._supervisor.records
        if records is None or self._supervisor.shares_records:
            return False
        return not records.the_cluster().new_managers

    async def _try_write(self) -> str:
        """Returns why a temporary etcd on this host accepts no write; empty if it does."""
        try:
            await self._members.found(self._clock.new_token(16))
            error = await self._await_write()
            await self._members.end()
        except VastskyError as raised:
            return raised.message
        return error

    async def _await_write(self) -> str:
        ends_s = self._clock.monotonic_s() + _WRITE_TIMEOUT_S
        while True:
            await self._clock.sleep(self._members.limits.lease_s)
            try:
                await self._members.reserve()
            except UnreachableError as error:
                if cause := await self._members.diagnose():
                    return f"etcd fails: {cause.message}"
                if self._clock.monotonic_s() >= ends_s or not self._is_only_manager():
                    return f"{error.message}; {error.hint}"
            else:
                return ""
