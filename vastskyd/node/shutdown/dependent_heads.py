"""Keeps a host that is shutting down in service while other heads rely on it.

It asks the heads themselves, because only they know which volumes are open, and the managers may
be gone. A host closes its own volumes before it waits, so two hosts never wait for each other.
"""

import asyncio
import logging
import math
from collections.abc import Callable, Mapping
from contextlib import suppress

from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import CheckReliance
from vastskyd.model.state.reliance import RELEASE_S, Need, Reliance, Situation, Stage, wait_limit_s
from vastskyd.node.managers import Managers
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers

log = logging.getLogger(__name__)

# The addresses and the port of a host's vastskyd.
Contact = tuple[tuple[str, ...], int]

_POLL_S = 0.5
_ASK_TIMEOUT_S = 5.0
# An answer stays valid for this long, so that it outlasts a short outage or a restart.
SILENT_S = 20.0


class DependentHeads:
    """`contacts` returns the hosts to which this one exports extents or shared volumes."""

    def __init__(
        self,
        managers: Managers,
        contacts: Callable[[], Mapping[NodeId, Contact]],
        peers: Peers,
        clock: Clock,
    ) -> None:
        self.is_closed = False
        """Neither this host's programs nor those of other hosts still need its own volumes."""
        self._managers = managers
        self._contacts = contacts
        self._peers = peers
        self._clock = clock
        self._answers: dict[NodeId, tuple[Reliance, float]] = {}
        self._questions: dict[NodeId, asyncio.Task[None]] = {}
        self._first_questions: list[asyncio.Task[None]] = []
        self._asked_s = -math.inf

    def note_question(self) -> None:
        """Records that another host is shutting down, and has asked this one."""
        self._asked_s = self._clock.monotonic_s()

    def is_joint(self) -> bool:
        """Returns whether another host is shutting down too."""
        return bool(self.departing()) or self._clock.monotonic_s() < self._asked_s + SILENT_S

    def has_other_hosts(self) -> bool:
        return bool(self._peers.connected() - {self._managers.here})

    def departing(self) -> set[NodeId]:
        return {node for node, head in self._heads().items() if head.stage is not Stage.RUNNING}

    def has_closing_head(self) -> bool:
        return any(head.stage is Stage.CLOSING for head in self._heads().values())

    async def await_programs(self) -> None:
        """Waits until no program on another host needs this one, or until each limit has passed."""
        began_s, logged = self._clock.monotonic_s(), set[NodeId]()
        while True:
            await self.ask()
            heads, situation = self._heads(), self._situation()
            limits_s = {node: wait_limit_s(head, situation) for node, head in heads.items()}
            waited_s = self._clock.monotonic_s() - began_s
            awaited = [node for node in sorted(heads) if waited_s < limits_s[node]]
            self.is_closed = not any(Need.EXPORT in heads[node].needs for node in awaited)
            if not awaited:
                break
            for node in sorted(set(awaited) - logged):
                log.info("%s still needs this host; waiting up to %.0f s", node, limits_s[node])
            logged.update(awaited)
            await self._clock.sleep(_POLL_S)
        if left := [node for node in sorted(heads) if limits_s[node]]:
            log.warning("this host is still needed by %s; stopping anyway", ", ".join(left))

    async def await_removals(self) -> None:
        """Waits until the heads that have closed their volumes have also stopped their arrays,
        which then need no resync."""
        with suppress(TimeoutError):
            async with asyncio.timeout(RELEASE_S):
                await self.ask()
                while any(map(_is_removing, self._heads().values())):
                    await self._clock.sleep(_POLL_S)
                    await self.ask()
        await self._clock.sleep(3 * _POLL_S)  # the others have yet to get this host's last answer

    async def ask(self) -> None:
        """Also asks the hosts that have a session, because they may need this manager. A silent
        host delays only the first round, or the last answers of the others would be missed."""
        contacts, connected = self._contacts(), self._peers.connected()
        nodes = connected | {node for node in contacts if self._may_run_unconnected(node)}
        started = []
        for node in sorted(nodes - {self._managers.here}):
            if node not in self._questions or self._questions[node].done():
                asking = self._ask(node, None if node in connected else contacts[node])
                self._questions[node] = asyncio.create_task(asking, name=f"reliance of {node}")
                started.append(self._questions[node])
        self._first_questions = self._first_questions or started
        if started:
            await asyncio.wait(started, timeout=_POLL_S / 2)
        if self._first_questions:
            await asyncio.wait(self._first_questions)

    def _may_run_unconnected(self, node: NodeId) -> bool:
        """A manager has a session with every running host, except after a recent outage."""
        return node in self._heads() or {node, self._managers.here}.isdisjoint(self._managers.hosts)

    async def _ask(self, node: NodeId, contact: Contact | None) -> None:
        """Asks a head whether it relies on this host. One that is down is not waited for."""
        request = CheckReliance()
        with suppress(VastskyError):
            if contact is None:  # a dead host's session ends much sooner
                answer = await self._peers.call(node, request, SILENT_S)
            else:
                answer, _ = await self._peers.reach(node, *contact, request, _ASK_TIMEOUT_S)
            if isinstance(answer, Reliance):
                self._answers[node] = answer, self._clock.monotonic_s()

    def _heads(self) -> dict[NodeId, Reliance]:
        since_s = self._clock.monotonic_s() - SILENT_S
        return {node: head for node, (head, at_s) in self._answers.items() if at_s > since_s}

    def _situation(self) -> Situation:
        here, managers = self._managers.here, set(self._managers.hosts)
        reachable = managers & self._peers.connected()
        staying = reachable - self.departing() - {here}
        has_managers = 2 * len(reachable) > len(managers)
        has_vote = has_managers and self._managers.are_several and here in managers
        return Situation(
            is_joint=self.is_joint(),
            has_managers=has_managers,
            is_only_manager=managers == {here},
            is_last_vote=has_vote and 2 * len(staying) <= len(managers),
        )


def _is_removing(head: Reliance) -> bool:
    return head.stage is Stage.CLOSED and Need.LEG in head.needs
