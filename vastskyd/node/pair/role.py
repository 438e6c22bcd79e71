"""Assembles a host's part in a pair: that of the manager, or that of its standby manager."""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any

from msgspec.structs import replace

from vastskyd.manager.leadership.pair.active_manager import ActiveManager
from vastskyd.manager.leadership.pair.fence_devices import CHECK_S, FenceDevices
from vastskyd.manager.leadership.pair.fencer import Fencer
from vastskyd.manager.leadership.pair.replicated_database import ReplicatedDatabase
from vastskyd.manager.leadership.pair.replication import Replication
from vastskyd.manager.leadership.pair.standby_manager import StandbyManager
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.ages import Terms
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import DeniedError, InvalidError, UnreachableError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import pair_requests
from vastskyd.model.protocol.pair_requests import POLL_S
from vastskyd.model.record import Record
from vastskyd.model.state.pair_report import PairReport
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.pair import PairPorts
from vastskyd.ports.peers import Peers
from vastskyd.ports.watchdog import Watchdog

log = logging.getLogger(__name__)

_CHECK_S = CHECK_S + 10.0
# After a takeover, an agent would compete for the CPU with the volumes that fail over.
_FIRST_QUERY_S = 10.0
# Longer than Linux takes to retry a disk command that has timed out.
_HUNG_COMMIT_S = 45.0


class PairRole:
    """Exactly one of `active` and `standby` is set. The manager must use `database`."""

    def __init__(
        self,
        identity: Identity,
        ports: PairPorts,
        kernel: Kernel,
        peers: Peers,
        clock: Clock,
        knows_later: Callable[[Terms], Awaitable[bool]],
    ) -> None:
        self._identity = identity
        self._ports = ports
        self._peers = peers
        self._clock = clock
        links = kernel.volume_target.linked_networks
        is_manager = identity.node == identity.manager
        self.other = identity.standby_manager if is_manager else identity.manager
        self._devices = FenceDevices(self.other, ports.make_agents(), clock)
        self._fencer = Fencer(self._devices, peers, clock, links, self._export_port)
        self._first_query_s = clock.monotonic_s() + _FIRST_QUERY_S
        self._replication: Replication | None = None
        self.active: ActiveManager | None = None
        self.standby: StandbyManager | None = None
        self.database = ports.database
        if is_manager:
            self._replication = Replication(self.other, ports.files, clock, kernel.boot_id())
            self.database = ReplicatedDatabase(ports.database, self._replication)
            self.active = ActiveManager(identity, self._replication, self._fencer, peers, clock)
        else:
            self.standby = StandbyManager(
                identity, ports, self._fencer, peers, clock, kernel.boot_id(), knows_later
            )

    @property
    def _side(self) -> ActiveManager | StandbyManager:
        if (side := self.active or self.standby) is None:
            raise TypeError("a host of a pair has one of the two parts")
        return side

    async def run(self, watchdog: Watchdog, report: Callable[..., None]) -> None:
        """Runs until cancelled. `report` sets fields of this host's reports."""

        async def repeat(name: str, step: Callable[[], Coroutine[Any, Any, None]]) -> None:
            while True:
                async with watchdog.turn(name):
                    await step()

        async def publish() -> None:
            report(pair=self._report())
            await self._clock.sleep(POLL_S)

        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(repeat("standby manager", self._side.step), name="pair")
                group.create_task(repeat("fence devices", self._query_devices), name="fences")
                group.create_task(repeat("reporting the pair", publish), name="pair's report")
                if self.active is not None:
                    group.create_task(self._discard_copy(), name="former copy")
        finally:
            await self._side.stop()
            await self._fencer.forget()
            await self._devices.stop()

    async def _discard_copy(self) -> None:
        try:
            await self._ports.files.discard_copy()
        except VastskyError as error:  # harmless: it belongs to an earlier history
            log.warning("cannot delete the copy from before the takeover: %s", error.message)

    def _report(self) -> PairReport:
        records = self._records()
        steps = records.the_pair().tested_steps(self.other) if records else []
        can_fence = any(map(self._devices.works, steps))
        report = PairReport(fence_faults=self._devices.faults(), can_fence=can_fence)
        if (replication := self._replication) is None:
            return report
        return replace(
            report,
            copy=replication.condition(),
            cause=replication.cause,
            waits_after_boot=replication.waits_after_boot,
        )

    def _records(self) -> ClusterState | None:
        if self.standby is not None:
            return self.standby.copy.outline
        return None if self.active is None else self.active.records()

    def _export_port(self) -> int:
        records = self._records()
        own = records.nodes.get(self._identity.node) if records else None
        return 0 if own is None else own.export_port

    async def _query_devices(self) -> None:
        records = self._records()
        node = records.nodes.get(self.other) if records else None

        async def is_running() -> bool:
            is_connected = self.other in self._peers.connected()
            return is_connected and node is not None and not await self._fencer.is_silent(node)

        is_due = self._clock.monotonic_s() >= self._first_query_s
        if records and (is_due or self.other in self._peers.connected()):
            fences = records.the_pair().fences_of(self.other)
            await self._devices.monitor([each.device for each in fences], is_running)
        await self._clock.sleep(POLL_S)

    def problems(self) -> tuple[str, ...]:
        """Returns what only this host knows while the manager is unreachable or waits."""
        if self.standby is not None and (problem := self.standby.copy.problem):
            return (f"this standby manager has an outdated copy of the records: {problem}",)
        if self.standby is not None and (failures := self._fencer.failures()):
            return (f"the automatic takeover cannot switch {self.other} off: {failures[0]}",)
        if self.active is not None and self._replication and self._replication.is_waiting:
            try:
                self.active.check_leading()
            except UnreachableError as error:
                return (f"{error.message}; {error.hint}",)
        return ()

    # --- requests ---------------------------------------------------------------------------

    async def route(self, peer: NodeId, request: Record) -> Record:
        if peer == self.other:
            match request:
                case pair_requests.FollowRecords() if self.active is not None:
                    return await self.active.answer(request)
                case pair_requests.Withdraw() if self._replication is not None:
                    self._replication.withdraw(request)
                    return requests.Done()
                case pair_requests.CheckFenceDevices():
                    await self._devices.check(request.devices)
                    return requests.Done()
        raise DeniedError(f"{self._identity.node} does not accept this request from {peer}")

    async def check_devices(self, peer: NodeId, request: requests.SetFenceDevices) -> None:
        """Has the host that would use the devices try them."""
        node, other = self._identity.node, self.other
        if peer not in (node, other):
            raise DeniedError(
                f"{peer} may not set fence devices", hint=f"run the command on {node} or {other}"
            )
        if not request.devices:
            return
        if other not in self._peers.connected():
            raise InvalidError(
                f"the fence devices cannot be checked while {other} is not connected",
                hint=f"start {other} first",
            )
        if request.node == other:
            await self._devices.check(request.devices)
        else:
            check = pair_requests.CheckFenceDevices(devices=request.devices)
            await self._peers.call(other, check, _CHECK_S)

    async def take_over(self, request: requests.TakeOver) -> views.Takeover:
        return await self._side.take_over(request)

    async def test_fence(self, request: requests.FenceNode) -> views.FenceTest:
        if request.node == self._identity.node:
            raise InvalidError(
                "a host does not fence itself", hint=f"run the command on {self.other}"
            )
        if request.node != self.other:
            raise InvalidError(
                f"{request.node!r:.80} is not the other host of the pair",
                hint=f"this host fences only {self.other}",
            )
        return await self._side.test_fence(request)

    async def leave(self) -> None:
        """Lets the other host continue, at the end of this one's shutdown."""
        await self._side.leave()

    async def prepare_stop(self) -> None:
        """Keeps the other host from waiting for this vastskyd, and from taking it for hung."""
        await self._side.disarm()

    def stuck(self) -> dict[str, float]:
        """Reports a manager that still answers polls while its system disk hangs. The watchdog then
        ends it, and the standby manager takes over unless it restarts."""
        replication = self._replication
        if replication and replication.must_fence and replication.blocked_s > _HUNG_COMMIT_S:
            return {"committing": replication.blocked_s}
        return {}

    @property
    def is_fenced(self) -> bool:
        """Whether the other host switches this one off if its vastskyd hangs."""
        records = self._records()
        return records is not None and records.the_pair().is_fenced
