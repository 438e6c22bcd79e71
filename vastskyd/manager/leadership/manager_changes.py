"""Changes the set of managers and rebuilds their damaged members, one step at a time.

The records hold the requested managers and the replicated store holds the actual members, so any
leader can continue an interrupted change. A single manager keeps using its local database until all
members vote and answer in time, so that it works whatever happens to them.
"""

import asyncio
import contextlib
import logging
import math

from vastskyd.manager.leadership.manager_retries import ManagerRetries
from vastskyd.manager.leadership.supervisor import ManagerSupervisor
from vastskyd.manager.rules.hosts.managers import CANCEL_HINT
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import NotLeadingError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.manager_requests import NoteManagers, NoteManagerStep
from vastskyd.model.protocol.peer_requests import Ping, StartMember
from vastskyd.model.state.member_report import MemberCondition
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.shared_records import MEMBER_PORT, ManagerMembers
from vastskyd.ports.watchdog import Watchdog

log = logging.getLogger(__name__)

_NAME = "the change of managers"
_START_TIMEOUT_S = 60.0
# Each request runs systemctl, which takes CPU time from a member that is starting.
_START_AGAIN_S = 10.0
_TRIAL_PAUSE_S = 0.2
# After a failure the trial is longer: each attempt to move the records pauses the manager.
_RETRIAL_LEASES = 6
# A step that takes longer is a problem in `vastskyctl status`, and its job gets a hint.
_OVERDUE_LEASES = 12
# Until then, a report of damage may concern the member's predecessor.
_NEW_MEMBER_S = 60.0
# The hosts notice a common delay, and its end, at different times.
_SLOW_ALONE_LEASES = 2
# Leading may be what makes a host slow.
_YIELD_AGAIN_S = 600.0
_LOG_HINT = "see `journalctl -u vastskyd -u vastsky-etcd` there"
_HINT = f"{_LOG_HINT}; etcd needs TCP port {MEMBER_PORT}"
# Messages of a member that is silent, or cannot reach the others.
_UNEXPLAINED = ("etcd", "cannot start: cannot fetch cluster info")


class ManagerChanges:
    def __init__(
        self,
        node: NodeId,
        supervisor: ManagerSupervisor,
        members: ManagerMembers,
        peers: Peers,
        clock: Clock,
        watchdog: Watchdog,
    ) -> None:
        self._node = node
        self._supervisor = supervisor
        self._members = members
        self._peers = peers
        self._clock = clock
        self._watchdog = watchdog
        self._limits = members.limits
        # The job for which this daemon has last taken a step, started etcd, and begun a trial.
        self._seen = self._founded = self._tried = ""
        self._overdue_s = 0.0
        self._slow_from_s, self._yielded_s = math.inf, -math.inf
        self._added_s: dict[NodeId, float] = {}
        self._started_s: dict[NodeId, float] = {}
        self._reached: set[object] = set()
        self._retries = ManagerRetries(supervisor, members, peers, clock)

    async def run(self) -> None:
        """Runs until cancelled. Does nothing while another host is the leader."""
        while True:
            async with self._watchdog.turn(_NAME):
                records, job = self._supervisor.records, self._job()
                if records is None or job is None:
                    self._watchdog.tell(_NAME, "")
                    await self._yield_if_slow()
                    await self._repair()
                    await self._retries.step()
                else:
                    await self._advance(records, job)
            await self._clock.sleep(self._limits.election_s)

    def _job(self) -> Job | None:
        """Returns the job of the unfinished change, if this host is the leader."""
        records = self._supervisor.records
        if records is None or not any(each.new_managers for each in records.cluster.values()):
            return None
        running = (job for job in records.jobs.values() if job.state is JobState.RUNNING)
        return next((job for job in running if job.kind is JobKind.MANAGE), None)

    async def _yield_if_slow(self) -> None:
        now_s, faster = self._clock.monotonic_s(), self._faster_majority()
        self._slow_from_s = min(self._slow_from_s, now_s) if faster else math.inf
        has_lasted = now_s - self._slow_from_s >= _SLOW_ALONE_LEASES * self._limits.lease_s
        if has_lasted and now_s - self._yielded_s >= _YIELD_AGAIN_S:
            self._yielded_s = now_s
            log.warning("handing the leadership over, because etcd is slow on this host")
            with contextlib.suppress(VastskyError):
                await self._members.hand_over([each for n in faster for each in n.addresses])
            with contextlib.suppress(NotLeadingError):
                await self._supervisor.hand_over()

    def _faster_majority(self) -> list[Node]:
        """Returns the managers with fast members, if they are most and the leader's is slow."""
        records, status_of = self._supervisor.records, self._supervisor.status_of
        if records is None or status_of(self._node).member_delay_s < self._limits.answer_s:
            return []
        managers = records.the_cluster().managers
        fast = [
            node
            for node in filter(None, map(records.nodes.get, managers))
            if status_of(node.id).counts_as_manager
            and status_of(node.id).member_delay_s < self._limits.election_s
        ]
        return fast if 2 * len(fast) > len(managers) else []

    async def _repair(self) -> None:
        """Takes the next step of a rebuild. That is no job, because the managers stay the same, and
        the hosts' reports and etcd's membership show any leader what remains to be done."""
        records = self._supervisor.records
        if records is None or not self._supervisor.shares_records:
            return
        settled = (cluster for cluster in records.cluster.values() if not cluster.new_managers)
        names = (name for cluster in settled for name in cluster.managers)
        managers = [records.nodes[name] for name in names if name in records.nodes]
        if any(self._supervisor.status_of(node.id).is_member_down for node in managers):
            try:
                await self._change_members(records, managers)
            except VastskyError as error:  # the member remains a problem in `vastskyctl status`
                log.debug("repairing the managers' members: %s", error.message)

    async def _advance(self, records: ClusterState, job: Job) -> None:
        if job.id != self._seen:
            self._seen, self._reached = job.id, set()
            self._allow_next_step()
        try:
            await self._step(records, job)
        except VastskyError as error:
            lost = sorted(set(records.the_cluster().new_managers) - self._peers.connected())
            cause = f"cannot reach {', '.join(lost)}; " if lost else ""
            if failed := list(filter(self._has_failed, records.the_cluster().managers)):
                cause += f"etcd does not work on {', '.join(failed)}; "
            if diagnosis := self._diagnosis(self._node):
                await self._report(cause + diagnosis, _LOG_HINT)
            else:
                await self._report(f"{cause}on {self._node}, {error.message}", error.hint)

    def _allow_next_step(self) -> None:
        self._overdue_s = self._clock.monotonic_s() + _OVERDUE_LEASES * self._limits.lease_s

    async def _reach(self, stage: object) -> None:
        """Notes progress, unless the change has been at this stage before."""
        if stage not in self._reached and (job := self._job()):
            self._reached.add(stage)
            self._allow_next_step()
            await self._report(job.message)

    def _diagnosis(self, node: NodeId) -> str:
        """Describes the error with which the node's member exits, if that names a cause."""
        member = self._supervisor.status_of(node).member
        if member is None or member.condition is not MemberCondition.FAILED:
            return ""
        is_unexplained = member.message.startswith(_UNEXPLAINED)
        return "" if is_unexplained else f"etcd fails on {node} ({member.message})"

    async def _report(self, message: str, hint: str = "") -> None:
        """Shows what the change waits for. Without a message, the job shows a derived one."""
        job = self._job()
        if job is None or job.id != self._seen:
            return
        is_overdue = bool(message) and self._clock.monotonic_s() > self._overdue_s
        cancel = f"{CANCEL_HINT}`vastskyctl job cancel {job.id}`"
        hint = f"{hint or _HINT}{cancel}" if is_overdue else ""
        self._watchdog.tell(_NAME, f"{message} (job {job.id})" if is_overdue else "")
        if (job.message, job.hint) != (message, hint):
            log.info("%s: %s", _NAME, message or "continuing")
            await self._supervisor.execute(NoteManagerStep(job=job.id, message=message, hint=hint))

    async def _step(self, records: ClusterState, job: Job) -> None:
        cluster = records.the_cluster()
        wanted = [records.nodes[name] for name in cluster.new_managers if name in records.nodes]
        uninformed = self._supervisor.uninformed_nodes()
        adds = not set(cluster.new_managers) <= {cluster.manager, *cluster.managers}
        if self._node in uninformed or (adds and uninformed):
            # A host that does not know the new managers would reject all of them.
            message = f"waiting for {', '.join(uninformed)} to accept the list of managers"
            if self._clock.monotonic_s() > self._overdue_s:
                await self._report(message, "see `journalctl -u vastskyd` there")
            return
        if not self._supervisor.shares_records:
            if len(wanted) > 1:
                await self._become_several(records, wanted, job)
                return
        elif not await self._change_members(records, wanted):
            return
        elif len(wanted) == 1:
            await self._become_single(records)
            return
        await self._report("")
        await self._supervisor.execute(NoteManagers(managers=tuple(node.id for node in wanted)))

    async def _become_several(self, records: ClusterState, wanted: list[Node], job: Job) -> None:
        """Advances the move to etcd. Each job founds a cluster: an old one may lack a majority."""
        if self._founded != job.id:
            await self._report(f"starting etcd on {self._node}")
            await self._members.found(job.id)
            self._founded = job.id
            await self._reach("founded")
            return
        await self._members.reserve()
        if await self._change_members(records, wanted) and await self._passes_trial(job):
            log.info("moving the manager's records to etcd")
            await self._supervisor.share_records()

    async def _passes_trial(self, job: Job) -> bool:
        """Writes to etcd for a while, and raises UnreachableError if a write is late. Returns False
        if the change was replaced or cancelled."""
        leases = _RETRIAL_LEASES
        if self._tried != job.id:
            self._tried, leases = job.id, 1
            await self._report("checking that etcd answers in time")
        ends_s = self._clock.monotonic_s() + leases * self._limits.lease_s
        while (running := self._job()) is not None and running.id == job.id:
            if self._clock.monotonic_s() >= ends_s:
                return True
            await self._write_in_time()
            await self._clock.sleep(_TRIAL_PAUSE_S)
        return False

    async def _write_in_time(self) -> None:
        """Repeats the write once, as a leader would. It must take less than a lease."""
        for is_last in (False, True):
            began_s = self._clock.monotonic_s()
            try:
                await self._members.reserve()
            except UnreachableError:
                if is_last:
                    raise
            else:
                if self._clock.monotonic_s() - began_s < self._limits.lease_s:
                    return
        raise UnreachableError(
            f"etcd needs more than {self._limits.lease_s:.0f} s for a write",
            hint="raise timeouts.dead_after_s on each of these hosts, and restart vastskyd on one"
            " at a time",
        )

    async def _become_single(self, records: ClusterState) -> None:
        """Moves the records to a local database, once this host has the CA's files. A new leader
        may not have them yet, and the copy in the records is deleted at the end of the change."""
        kept = records.authority.get("ca")
        if kept is None or kept.holder == self._node:
            log.info("moving the manager's records to a local database")
            await self._supervisor.keep_records()
            await self._members.end()

    async def _change_members(self, records: ClusterState, wanted: list[Node]) -> bool:
        """Takes the next step, and returns whether the change is complete.

        Failed members are removed first, because they count towards the majority, and so is an
        unwanted learner, because etcd allows only one. The leader is removed last, by its
        successor.
        """
        nodes = {address: node.id for node in records.nodes.values() for address in node.addresses}
        listed = await self._members.members()
        await self._reach(frozenset(listed.items()))
        votes = {nodes.get(address): is_voter for address, is_voter in listed.items()}
        names = {node.id for node in wanted}
        working = {node for node in self._peers.connected() if not self._has_failed(node)}
        unwanted = [address for address in listed if nodes.get(address) not in names]
        first = [each for each in unwanted if nodes.get(each) not in working or not listed[each]]
        followers = [address for address in unwanted if nodes.get(address) != self._node]
        missing = [node for node in wanted if not votes.get(node.id, False)]
        voters = {each: nodes.get(each, NodeId("")) for each in listed if listed[each]}
        damaged = [each for each in listed if each in nodes and self._needs_rebuild(nodes[each])]
        if first:
            await self._remove(first[0], voters)
        elif damaged and await self._remove(damaged[0], voters):
            log.warning("rebuilding the damaged etcd member of %s", nodes[damaged[0]])
        elif missing:
            node = min(missing, key=lambda each: each.id not in votes)
            await self._add(node, is_new=node.id not in votes)
        elif not unwanted:
            return True
        elif not await self._is_majority_alive(sorted(names)):
            await self._report(f"waiting for a majority of {', '.join(sorted(names))} to answer")
        elif followers:  # first those that may be switched off, or have changed their address
            held = {node.id for node in records.nodes.values() if node.maintenance}
            leaving = records.the_cluster().abandoned_managers[:1]
            followers.sort(key=lambda a: (nodes[a] not in held, nodes[a] not in leaving))
            await self._remove(followers[0], voters)
        else:
            log.info("handing the leadership over to a remaining manager")
            await self._supervisor.hand_over()
        return False

    def _has_failed(self, node: NodeId) -> bool:
        member = self._supervisor.status_of(node).member
        return member is not None and member.has_failed and node != self._node

    def _needs_rebuild(self, node: NodeId) -> bool:
        """A member that has lost data must not vote again, so it is removed and added as a new one.
        Its host deletes the old data only then, which proves that the others have a majority."""
        member = self._supervisor.status_of(node).member
        is_damaged = member is not None and member.condition is MemberCondition.DAMAGED
        age_s = self._clock.monotonic_s() - self._added_s.get(node, -math.inf)
        return is_damaged and age_s > _NEW_MEMBER_S and self._supervisor.shares_records

    async def _remove(self, address: str, voters: dict[str, NodeId]) -> bool:
        """Returns False and keeps the member while the others need its vote. That of a removed node
        is lost. The leader leaves the removal of its own member to its successor."""
        if not await self._is_majority_alive([voters[each] for each in voters if each != address]):
            return False
        if voters.get(address) == self._node:
            await self._supervisor.hand_over()
        else:
            await self._members.remove(address)
        return True

    async def _is_majority_alive(self, nodes: list[NodeId]) -> bool:
        """Pings the nodes, because the session of a dead host stays open for some seconds."""
        up = [node for node in nodes if not self._supervisor.status_of(node).is_member_down]
        calls = (self._peers.call(node, Ping(), self._limits.answer_s) for node in up)
        answers = await asyncio.gather(*calls, return_exceptions=True)
        return 2 * sum(not isinstance(each, BaseException) for each in answers) > len(nodes)

    async def _add(self, node: Node, *, is_new: bool) -> None:
        if not is_new and await self._members.promote(node.addresses[0]):
            return
        if node.id not in self._peers.connected():
            await self._report(f"waiting for {node.id}, which is unreachable")
            return
        if is_new:
            self._added_s[node.id] = self._clock.monotonic_s()
        elif self._clock.monotonic_s() < self._started_s.get(node.id, -math.inf) + _START_AGAIN_S:
            return
        membership = await self._members.add(node)
        try:
            await self._peers.call(node.id, StartMember(membership=membership), _START_TIMEOUT_S)
        except VastskyError as error:
            await self._report(f"cannot start etcd on {node.id}: {error.message}", error.hint)
        else:
            self._started_s[node.id] = self._clock.monotonic_s()
            if diagnosis := self._diagnosis(node.id):
                await self._report(diagnosis, _LOG_HINT)
            else:
                await self._report(f"waiting for etcd on {node.id} to start and join")
