"""Simulates the managers' replicated store: one member on each manager's host, of which a majority
must be connected.
"""

import asyncio
import copy
import math
import random
from collections.abc import Callable, Collection, Coroutine, Iterable, Iterator
from typing import Any

from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, NotLeadingError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.member_report import MemberCondition, MemberReport
from vastskyd.ports.shared_records import MEMBER_PORT, SharedLimits
from vastskyd.ports.store import is_well_formed
from vastskyd.simulator.faults import Door
from vastskyd.simulator.network import FakeNetwork
from vastskyd.simulator.store import MemoryStore

# The maximum delay with which a request whose reply was lost may still be executed.
LATE_MAX_S = 10.0
# Waiting requests notice within this time that a delay has ended.
_DELAY_STEP_S = 0.25

Puts = tuple[tuple[str, str, bytes], ...]
Deletes = tuple[tuple[str, str], ...]


class SharedMembers:
    def __init__(
        self, network: FakeNetwork, spawn: Callable[[Coroutine[Any, Any, Any]], object]
    ) -> None:
        self.votes: dict[str, bool] = {}
        """Whether the member on each host votes."""
        self.running: dict[str, None] = {}
        self.dead: set[str] = set()
        """The hosts on which no member can run, although its data is intact."""
        self.damaged: set[str] = set()
        """The hosts whose member has lost its data. Only a new member can run there."""
        self.unlinked: set[str] = set()
        """The hosts whose member still runs, although its files were deleted."""
        self.nearly_full: set[str] = set()
        self.outdated: set[str] = set()
        """The hosts whose etcd is too old to join."""
        self.records = MemoryStore()
        self.opening = 0
        self.leader = NodeId("")
        self.leads_until_s = 0.0
        self.token = ""
        self.limits = SharedLimits()
        self.delay_s = 0.0
        """The additional time that each request takes."""
        self.host_delay_s: dict[str, float] = {}
        """Overrides `delay_s` for the requests of single hosts."""
        self._last: dict[str, tuple[float, float]] = {}
        self._lost_leader, self._elected_s = "", 0.0
        self.lost_answers = 0.01
        self.spawn = spawn
        self.network = network
        self.former: dict[str, SharedMembers] = {}
        """The hosts whose member belongs to an earlier etcd cluster, which may keep running."""

    def of(self, host: str) -> "SharedMembers":
        return self.former.get(host, self)

    def leave_behind(self, founder: str) -> None:
        """Gives the other members an etcd cluster of their own."""
        self.stop(founder)
        former = copy.copy(self)
        former.running, former.records = dict(self.running), MemoryStore(self.records.load())
        self.former.update(dict.fromkeys(self.running, former))

    def stop(self, host: str) -> None:
        """Removes the host's member from whichever etcd cluster it belongs to."""
        self.former.pop(host, self).running.pop(host, None)

    def runs(self, at: str) -> bool:
        return at in self.running and at not in self.dead | self.damaged | self.outdated

    def delete_data(self, at: str) -> None:
        self.damaged.discard(at)
        self.unlinked.discard(at)

    def absent_voters(self, at: str) -> int:
        """Counts the voting members to which the one on that host has no connection."""
        return sum(
            not (
                self.runs(name)
                and self.network.hosts[name].powered
                and (name == at or self.network.control_ok(at, name))
            )
            for name, votes in self.votes.items()
            if votes
        )

    def answers(self, at: str) -> bool:
        """Returns whether the member on that host is part of a connected majority."""
        return self.runs(at) and self.absent_voters(at) * 2 < sum(self.votes.values())

    def _serves(self, at: str) -> bool:
        """etcd's own leader is assumed to be on the leading manager's host, which is the worst
        case. Its successor is elected within two election timeouts, and renews every lease."""
        if not self.answers(at):
            return False
        now_s, limits = asyncio.get_running_loop().time(), self.limits
        has_lease = 0 < self.leads_until_s < math.inf
        if self.answers(self.leader) or not (has_lease and self.votes.get(self.leader)):
            self._lost_leader = ""
        elif self._lost_leader != self.leader:
            self._lost_leader, self._elected_s = self.leader, now_s + 2 * limits.election_s
            self.leads_until_s = self._elected_s + limits.election_s + limits.lease_s
        return now_s >= self._elected_s

    async def ask(self, at: str) -> None:
        """Raises UnreachableError unless the member on that host answers in time."""
        now_s = asyncio.get_running_loop().time
        began_s, (sent_s, ended_s) = now_s(), self._last.get(at, (0.0, 0.0))
        timeout_s = self.limits.timeout_after(ended_s - sent_s, began_s - ended_s)
        # A request is lost with etcd's leader. Once the member has noticed that, it queues them.
        is_late = not self._serves(at) and timeout_s == self.limits.answer_s
        if is_late:
            await asyncio.sleep(timeout_s)
        while not (is_late or (self._serves(at) and now_s() - began_s >= self.delay_of(at))):
            await asyncio.sleep(min(self.delay_of(at) or math.inf, _DELAY_STEP_S))
            is_late = now_s() - began_s >= timeout_s
        self._last[at] = began_s, now_s()
        if is_late:
            raise UnreachableError("etcd did not answer in time", hint="check the other managers")

    def delay_of(self, at: str) -> float:
        return self.host_delay_s.get(at, self.delay_s)

    def commit(self, opening: int, puts: Puts, deletes: Deletes) -> None:
        if opening != self.opening:
            raise NotLeadingError("another manager has opened the records since")
        self.records.commit(puts, deletes)


class FakeSharedRecords:
    def __init__(
        self,
        members: SharedMembers,
        node: NodeId,
        door: Door,
        rng: random.Random,
        own: MemoryStore,
    ) -> None:
        """`own` is the database of this host."""
        self.limits = members.limits
        self._own = own
        self._latest = members
        self._copied = -1
        self._is_abandoned = False
        self._node = node
        self._door = door
        self._rng = rng

    @property
    def members(self) -> SharedMembers:
        return self._latest.of(self._node)

    def _update_copy(self) -> None:
        """Does what store/etcd/local_copy.py does, with a similar delay."""
        store = self.members.records
        if self._copied == store.commits or not store.records.get("cluster"):
            return
        self._copied, before, self._own.copy = store.commits, self._own.copy, store.load()
        for kind, rows in self._own.copy.items():
            old = before.get(kind, {})
            for key, content in rows.items() - old.items():
                if not is_well_formed(content):
                    rows[key] = old.get(key, content)

    async def ask(self) -> None:
        """Waits for one round trip, or raises UnreachableError if there is no reply."""
        self._door.check()
        await asyncio.sleep(self._rng.uniform(0.001, 0.02))
        await self.members.ask(self._node)

    async def ask_repeatedly(self) -> None:
        now_s = asyncio.get_running_loop().time
        ends_s = now_s() + self.limits.stall_s
        while True:
            try:
                return await self.ask()
            except UnreachableError:
                if self._is_abandoned or now_s() >= ends_s:
                    raise

    def abandon(self) -> None:
        self._is_abandoned = True

    @property
    def are_used(self) -> bool:
        return not self._own.records

    async def fill(self, rows: Iterable[tuple[str, str, bytes]]) -> None:
        await self.ask()
        self.members.records.records.clear()
        self.members.records.commit(tuple(rows), ())

    async def last_known(self) -> Iterable[tuple[str, str, bytes]]:
        self._door.check()
        return MemoryStore(self._own.copy).rows()

    def copy_problem(self) -> str:
        return self._own.copy_problem

    def archive(self, now_s: float) -> str:
        self._own.kept.append(self._own.copy)
        self._own.copy = {}
        return f"kept-{len(self._own.kept)}"

    async def claim(self, *, defer_to: str = "", replaces: str = "") -> NodeId:
        await self.ask()
        members, now_s = self.members, asyncio.get_running_loop().time()
        if 0 < members.leads_until_s <= now_s and members.leader == defer_to:
            return NodeId("")
        is_replaced = members.leader == replaces and members.leads_until_s < math.inf
        if members.leader == self._node or now_s >= members.leads_until_s or is_replaced:
            members.leader, members.leads_until_s = self._node, now_s + self.limits.lease_s
        self._update_copy()
        return members.leader

    async def resign(self) -> None:
        await self.ask()
        if self.members.leader == self._node:
            self.members.leads_until_s = 0.0

    async def open(self) -> "SharedStore":
        await self.ask()
        self.members.opening += 1
        self._is_abandoned = False
        return SharedStore(self, self.members, self._door, self._rng)


class SharedStore:
    """Implements ports.Store.

    A commit without a reply may be applied later, and closes the store.
    """

    def __init__(
        self, port: FakeSharedRecords, members: SharedMembers, door: Door, rng: random.Random
    ) -> None:
        self._port = port
        self._door = door
        self._rng = rng
        self._token, self._opening = members.token, members.opening
        self._is_closed = False

    @property
    def _members(self) -> SharedMembers:
        return self._port.members

    def rows(self, kind: str = "") -> Iterator[tuple[str, str, bytes]]:
        return self._members.records.rows(kind)

    def commit(self, puts: Puts, deletes: Deletes) -> None:
        self._members.commit(self._opening, puts, deletes)

    async def commit_in_thread(self, puts: Puts, deletes: Deletes) -> None:
        if self._is_closed:
            raise UnreachableError("the records are closed: an answer is missing")
        self._door.point_now("store.commit")
        try:
            await self._port.ask_repeatedly()
            if self._rng.random() < self._members.lost_answers:
                raise UnreachableError("the answer was lost")
        except UnreachableError:
            self._is_closed = True
            if self._rng.random() < 0.5:
                self._members.spawn(self._commit_late(puts, deletes))
            raise
        self.commit(puts, deletes)
        self._door.point_now("store.commit.done")
        await asyncio.sleep(self._rng.uniform(0.001, 0.02))

    async def _commit_late(self, puts: Puts, deletes: Deletes) -> None:
        await asyncio.sleep(self._rng.uniform(0, LATE_MAX_S))
        if (self._token, self._opening) == (self._members.token, self._members.opening):
            self.commit(puts, deletes)


class FakeManagerMembers:
    def __init__(self, members: SharedMembers, host: str, door: Door) -> None:
        self.limits = members.limits
        self._latest = members
        self._host = host
        self._door = door

    @property
    def _members(self) -> SharedMembers:
        return self._latest.of(self._host)

    def can_start(self) -> bool:
        return True

    async def version(self) -> tuple[int, ...]:
        return (3, 4) if self._host in self._members.outdated else (3, 5)

    async def check(self) -> MemberReport:
        members, host = self._members, self._host
        if host in members.unlinked:
            return MemberReport(condition=MemberCondition.DAMAGED, message="its data is missing")
        if members.votes.get(host) and members.answers(host):
            try:
                await members.ask(host)
            except UnreachableError as error:
                return MemberReport(condition=MemberCondition.FAILED, message=error.message)
            return MemberReport(condition=MemberCondition.WORKING)
        if members.answers(host):
            return MemberReport(condition=MemberCondition.JOINING, message="it has no vote yet")
        message = "etcd did not answer in time" if members.runs(host) else "etcd is not running"
        return MemberReport(condition=MemberCondition.FAILED, message=message)

    async def diagnose(self) -> MemberReport | None:
        if self._host in self._members.outdated:
            message = "cannot start: incompatible with current running cluster"
            return MemberReport(condition=MemberCondition.FAILED, message=message)
        if self._host not in self._members.damaged - self._members.dead:
            return None
        message = "cannot start: walpb: crc mismatch"
        return MemberReport(condition=MemberCondition.DAMAGED, message=message)

    async def low_space(self) -> str:
        is_low = self._host in self._members.nearly_full
        return "less than 1.0 GiB free in /var/lib/vastsky" if is_low else ""

    async def found(self, token: str) -> None:
        await self._door.point("members.found")
        members = self._members
        if members.token != token:
            members = self._latest
            members.leave_behind(self._host)
            members.token, members.votes, members.leads_until_s = token, {self._host: True}, 0.0
            members.running.clear()
            members.delete_data(self._host)
            members.records.records.clear()
        members.running[self._host] = None
        await self._door.point("members.found.done")

    async def reserve(self) -> None:
        await self._ask("members.reserve")
        self._members.leader, self._members.leads_until_s = NodeId(self._host), math.inf

    async def members(self) -> dict[str, bool]:
        await self._ask("members.list")
        hosts = self._members.network.hosts
        return {min(hosts[name].addresses): votes for name, votes in self._members.votes.items()}

    async def add(self, node: Node) -> str:
        await self._ask("members.add")
        if node.id not in self._members.votes and not all(self._members.votes.values()):
            raise ConflictError("etcd: too many learner members in cluster")
        if node.id not in self._members.votes and self._members.absent_voters(self._host):
            raise UnreachableError("etcd waits until all its members have been connected for 5 s")
        self._members.votes.setdefault(node.id, False)
        return f"member {node.id} of {self._members.token}"

    async def promote(self, address: str) -> bool:
        await self._ask("members.promote")
        name = self._name(address)
        if not self._members.runs(name) or not self._members.network.control_ok(self._host, name):
            return False
        if any(
            (each, MEMBER_PORT) in self._members.network.closed_ports for each in (name, self._host)
        ):
            return False
        self._members.votes[name] = True
        return True

    async def remove(self, address: str) -> None:
        await self._ask("members.remove")
        name = self._name(address)
        self._members.votes.pop(name, None)
        self._members.running.pop(name, None)

    async def hand_over(self, addresses: Collection[str]) -> None:
        """etcd's own leader follows the leading manager, so this only takes time, or fails."""
        await self._ask("members.hand_over")

    async def start(self, membership: str) -> None:
        await self._door.point("members.start")
        for each in (self._latest, *self._latest.former.values()):
            if membership == f"member {self._host} of {each.token}" and each is not self._members:
                self._latest.stop(self._host)
                self._latest.former.update({} if each is self._latest else {self._host: each})
        if self._host in self._members.votes:
            if self._host not in self._members.running:  # a new member deletes the old data
                self._members.delete_data(self._host)
            self._members.running[self._host] = None

    async def end(self) -> None:
        await self._door.point("members.end")
        self._latest.stop(self._host)
        self._members.delete_data(self._host)

    def _name(self, address: str) -> str:
        host = self._members.network.host_at(address)
        assert host is not None
        return host.name

    async def _ask(self, point: str) -> None:
        await self._door.point(point)
        await self._members.ask(self._host)


class FakeGenerationMemory:
    """Implements ports.GenerationMemory, and reports a failure if a host's generation decreases."""

    def __init__(self, kept: dict[str, int], host: str, failed: Callable[[str], None]) -> None:
        self._kept = kept
        self._host = host
        self._failed = failed

    def read(self) -> int:
        return self._kept.get(self._host, 0)

    def write(self, generation: int) -> None:
        if 0 < generation <= self.read():
            self._failed(f"{self._host} goes back to generation {generation}")
        self._kept[self._host] = generation
