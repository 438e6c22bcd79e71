"""Defines the ports for replicated records and leader election among several managers."""

from collections.abc import Collection, Iterable, Mapping
from typing import Protocol, Self

import msgspec

from vastskyd.model.cluster.records import Node
from vastskyd.model.ids import NodeId
from vastskyd.model.state.member_report import MemberReport
from vastskyd.ports.store import Store

MEMBER_PORT = 8887
_DEAD_AFTER_ELECTIONS = 6
# A commit with its retries must end before the watchdog considers the manager hung.
_ELECTION_MAX_S = 20.0
_STALL_MAX_S = 120.0
# etcd itself gives a request this long, plus two elections (ReqTimeout in its source).
_QUEUED_S = 5.0


class SharedLimits(msgspec.Struct, frozen=True):
    """The time limits of several managers, as multiples of etcd's election timeout."""

    election_s: float = 1.0

    @classmethod
    def of(cls, dead_after_s: float) -> Self:
        """Returns the limits for the setting `timeouts.dead_after_s`: at least the defaults."""
        return cls(min(_ELECTION_MAX_S, max(1.0, dead_after_s / _DEAD_AFTER_ELECTIONS)))

    @property
    def answer_s(self) -> float:
        """The usual timeout of a request. etcd replaces its own leader within this time."""
        return 2 * self.election_s

    @property
    def lease_s(self) -> float:
        """The duration of the leader's lease."""
        return 5 * self.election_s

    @property
    def stall_s(self) -> float:
        """How long a leader without a successor waits for etcd, and repeats a commit."""
        return min(_STALL_MAX_S, 6 * self.lease_s)

    def interval_s(self, default_s: float) -> float:
        """Returns the interval of a periodic task. Hosts that need long timeouts are slow, and
        would otherwise spend all their CPU time on heartbeats and polls.

        >>> [SharedLimits.of(dead_after_s).interval_s(0.1) for dead_after_s in (6, 12, 120)]
        [0.1, 0.2, 2.0]
        """
        return default_s * max(1.0, self.election_s)

    def timeout_after(self, took_s: float, ago_s: float) -> float:
        """Returns the timeout of a request if the last one of its kind took this long. A request
        that was lost with etcd's leader must be repeated soon, but a slow one must not.

        >>> [SharedLimits().timeout_after(took_s, 1.0) for took_s in (0.1, 2.0, 4.0)]
        [2.0, 6.0, 7.0]
        """
        if ago_s >= self.lease_s:
            return self.answer_s
        return min(self.answer_s + _QUEUED_S, max(self.answer_s, 3 * took_s))


class SharedRecords(Protocol):
    """The replicated records. They are available while a majority of the managers can reach each
    other; otherwise calls raise UnreachableError. The lease only decides which manager tries to
    lead: `open` alone prevents two managers from interleaving writes."""

    @property
    def limits(self) -> SharedLimits: ...

    @property
    def are_used(self) -> bool:
        """Whether the shared records are in use, because this host has no local database with
        records."""

    async def fill(self, rows: Iterable[tuple[str, str, bytes]]) -> None:
        """Replaces all records with `rows`. Call it before the records are in use."""

    async def last_known(self) -> Iterable[tuple[str, str, bytes]]:
        """Returns this host's copy of the records. It may lack the latest commits, but needs no
        running member. It is empty if this host has none."""

    def copy_problem(self) -> str:
        """Returns why this host's copy cannot be updated; empty if it can."""

    def archive(self, now_s: float) -> str:
        """Renames this host's copy, which is no longer updated, and returns its path."""

    async def claim(self, *, defer_to: str = "", replaces: str = "") -> NodeId:
        """Renews the lease, or acquires a vacant one, unless `defer_to` held it last and has not
        resigned. A lease of `replaces` counts as vacant, but its reservation does not. Returns the
        leader; empty if there is none, or after a lost election."""

    def abandon(self) -> None:
        """Stops repeating the unanswered commits of the store that was opened last."""

    async def resign(self) -> None:
        """Releases the lease, so that another manager can lead immediately."""

    async def open(self) -> Store:
        """Reads the records and fences earlier writers: commits to stores opened before, by any
        manager, fail with NotLeadingError, including commits in flight."""


class ManagerMembers(Protocol):
    """Manages the etcd members that store the shared records, one on each manager host. Every step
    is idempotent."""

    @property
    def limits(self) -> SharedLimits: ...

    def can_start(self) -> bool:
        """Whether this host has everything installed that a member needs."""

    async def version(self) -> tuple[int, ...]:
        """Returns the installed etcd's major and minor version; nothing if it cannot be run."""

    async def check(self) -> MemberReport:
        """Returns whether this host's member works, has lost its files, or does not answer."""

    async def diagnose(self) -> MemberReport | None:
        """Returns the error with which this host's member has recently exited, if any."""

    async def low_space(self) -> str:
        """Describes a nearly full directory of this host's member or local database, if any."""

    async def found(self, token: str) -> None:
        """Starts the first member, on this host. One with another token is deleted first."""

    async def reserve(self) -> None:
        """Makes this host the leader without a lease, until its first `claim`, so that no other
        manager opens the records before they are filled."""

    async def members(self) -> Mapping[str, bool]:
        """Returns any one address of each member's host, and whether the member votes."""

    async def add(self, node: Node) -> str:
        """Adds a member that does not vote yet. Returns what its host needs to start it."""

    async def promote(self, address: str) -> bool:
        """Promotes the member to a voter. Returns False until it has caught up."""

    async def remove(self, address: str) -> None:
        """Removes a member, whether or not it runs."""

    async def hand_over(self, addresses: Collection[str]) -> None:
        """If this host's member is etcd's leader, makes a voter with one of these addresses the
        leader. That is independent of which manager leads."""

    async def start(self, membership: str) -> None:
        """Starts the member on this host, with the membership that `add` returned."""

    async def end(self) -> None:
        """Stops the member on this host and deletes its data."""
