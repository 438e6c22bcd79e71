"""Stands in for the manager while its database is missing or damaged, and rebuilds the records on
request.

It collects the hosts' inventories. It sends no desired state, so everything keeps running
unchanged.
"""

import asyncio
import logging

import msgspec

from vastskyd.manager.features.table import EXTENSIONS
from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.volumes import Rebuilt, rebuild
from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.model.api import requests
from vastskyd.model.api import views as answers
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import Encryption, Severity
from vastskyd.model.errors import ConflictError, DeviceError, NoSpaceError, VastskyError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.host_inventory import HostInventory, InventoriedHost
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.store import DatabaseFile

log = logging.getLogger(__name__)

_INTERVAL_S = 3.0
# Hosts have this much time to connect before they count as missing.
_CONNECT_TIME_S = 20.0
_INTRODUCE_TIMEOUT_S = 10.0
_DESCRIBE_TIMEOUT_S = 20.0

LOST_NOTE = (
    "disks do not store policies, backup targets, backup schedules or the defaults of new volumes;"
    " set them again afterwards"
)
NEXT = (
    "`vastskyctl cluster recover` on this host rebuilds them from what the other hosts and"
    " their disks report; attached volumes keep working meanwhile"
)


class RecoveryMode:
    """Answers requests in place of the manager.

    `why` is the error that makes its records unusable.
    """

    def __init__(
        self,
        identity: Identity,
        database: DatabaseFile,
        peers: Peers,
        clock: Clock,
        why: VastskyError,
        *,
        before: ClusterState | None = None,
        restored: ClusterState | None = None,
    ) -> None:
        """`before` holds the old records if they are intact, in which case the hosts have already
        had time to connect. `restored` holds the records from a backup.
        """
        self._identity = identity
        self._database = database
        self._peers = peers
        self._clock = clock
        self._why = why
        self._before = before or restored or ClusterState()
        access = access_of(before) if before and before.cluster else database.access()
        self._access = access if access and access.cluster == identity.cluster else None
        self._started_s = clock.monotonic_s() - (0.0 if before is None else _CONNECT_TIME_S)
        self._hosts: dict[NodeId, InventoriedHost] = {}
        self._errors: dict[NodeId, str] = {}
        self._collecting = asyncio.Lock()
        self._rounds_started = self._rounds_done = 0
        self._due = asyncio.Event()

    @property
    def why(self) -> str:
        return self._why.message

    @property
    def is_temporary(self) -> bool:
        """Whether the disk or file system is at fault, so that waiting may help."""
        return isinstance(self._why, DeviceError | NoSpaceError)

    async def run(self) -> None:
        """Collects the hosts' inventories until it is cancelled."""
        log.error("%s", self._problem())
        while True:
            await self._collect()
            try:
                async with asyncio.timeout(_INTERVAL_S):
                    await self._due.wait()
            except TimeoutError:
                pass
            self._due.clear()

    def session_changed(self, node: NodeId, up: bool) -> None:
        if not up:
            self._hosts.pop(node, None)
        self._due.set()

    # --- collecting inventories -------------------------------------------------------------

    async def _collect(self) -> None:
        """Asks all connected hosts for their inventories. Simultaneous callers share a round."""
        wanted = self._rounds_started + 1  # a running round may have missed the latest changes
        async with self._collecting:
            if self._rounds_done >= wanted:
                return
            self._rounds_started += 1
            nodes = sorted(self._peers.connected())
            hosts = await asyncio.gather(*(self._inventory_of(node) for node in nodes))
            self._hosts = {w.inventory.node: w for w in hosts if w is not None}
            self._rounds_done = self._rounds_started

    async def _inventory_of(self, node: NodeId) -> InventoriedHost | None:
        try:
            inventory = await self._peers.call(
                node, peer_requests.Introduce(), _INTRODUCE_TIMEOUT_S
            )
            if not isinstance(inventory, HostInventory) or inventory.node != node:
                raise ConflictError(f"{node} sent the inventory of another node")
            host = await self._with_descriptions(inventory)
        except VastskyError as error:
            if self._errors.get(node) != error.message:
                log.warning("node %s sends no inventory: %s", node, error.message)
            self._errors[node] = error.message
            return None
        self._errors.pop(node, None)
        return host

    async def _with_descriptions(self, inventory: HostInventory) -> InventoriedHost:
        before = self._hosts.get(inventory.node)
        known: dict[DiskId, DiskDescription] = {}
        for disk in inventory.disks:
            if before is not None and disk in before.inventory.disks:
                known[disk.id] = before.descriptions[disk.id]
            else:
                request = peer_requests.DescribeDisk(disk=disk.id)
                answer = await self._peers.call(inventory.node, request, _DESCRIBE_TIMEOUT_S)
                if isinstance(answer, peer_requests.DiskDescribed):
                    known[disk.id] = answer.description
        return InventoriedHost(inventory, known)

    def _rebuilt(self) -> Rebuilt:
        identity = self._identity
        rebuilt = rebuild(
            RebuildInput(
                cluster=identity.cluster,
                cluster_name=identity.cluster_name,
                manager=identity.node,
                encryption=Encryption.TLS,
                hosts=self._hosts,
                now_s=self._clock.now_s(),
                new_token=self._clock.new_token,
                before=self._before,
                access=self._access,
                extensions=EXTENSIONS,
            )
        )
        return msgspec.structs.replace(
            rebuilt, missing=(*rebuilt.missing, *self._not_collected(rebuilt))
        )

    def _not_collected(self, rebuilt: Rebuilt) -> list[str]:
        """Returns what may be missing because a host did not answer or has not connected yet."""
        missing = [f"node {node}: {why}" for node, why in sorted(self._errors.items())]
        if not rebuilt.records.disks:
            missing.append("any disk")
        if (time_left_s := self._connect_time_left_s()) > 0:
            missing.append(f"hosts that may still connect within {time_left_s:.0f} s")
        return missing

    def _connect_time_left_s(self) -> float:
        return max(0.0, self._started_s + _CONNECT_TIME_S - self._clock.monotonic_s())

    # --- answering --------------------------------------------------------------------------

    def is_member(self, node: NodeId) -> bool:
        """Returns True: without records, only the certificate can be checked."""
        return True

    def trusts(self, node: NodeId) -> bool:
        access = self._access or (access_of(self._before) if self._before.cluster else None)
        return access is not None and access.trusts(node)

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        raise ConflictError("the cluster's manager has lost its records", hint=NEXT)

    async def route(self, peer: NodeId, request: Record) -> Record:
        """Answers another node's request. Reports are accepted and ignored."""
        return (
            requests.Done()
            if isinstance(request, peer_requests.SendReport)
            else await self.execute(request)
        )

    async def execute(self, request: Record) -> Record:
        if isinstance(request, requests.ShowStatus):
            return self._status()
        raise ConflictError(f"the manager has no records: {self.why}", hint=NEXT)

    def _problem(self) -> str:
        hint = f" ({self._why.hint})" if self._why.hint else ""
        return f"the manager has no records: {self.why}{hint}; {NEXT}"

    def _status(self) -> answers.ClusterStatus:
        rebuilt = self._rebuilt().records
        disks = rebuilt.disks.values()
        problem = self._problem()
        return answers.ClusterStatus(
            cluster=self._identity.cluster,
            name=self._identity.cluster_name,
            manager=self._identity.node,
            encryption=rebuilt.the_cluster().encryption,
            health="critical",
            problems=(problem,),
            nodes=len(rebuilt.nodes),
            nodes_online=len(self._hosts),
            disks=len(disks),
            disks_online=sum(disk.size_bytes > 0 for disk in disks),
            volumes=len(rebuilt.volumes),
            volumes_redundant=0,
            capacity_bytes=sum(disk.area_end_bytes - disk.area_start_bytes for disk in disks),
            free_bytes=0,
            jobs_running=0,
            problem_count=1,
            worst_problems=(
                answers.Problem(kind="database", severity=Severity.ERROR, message=problem),
            ),
            time_s=self._clock.now_s(),
        )

    # --- recovery ---------------------------------------------------------------------------

    async def show(self) -> answers.RecoveryView:
        await self._collect()
        return self._view(self._rebuilt())

    def _view(self, rebuilt: Rebuilt) -> answers.RecoveryView:
        return answers.RecoveryView(
            recovering=True,
            why=self.why,
            nodes=tuple(sorted(self._hosts)),
            disks=sum(disk.size_bytes > 0 for disk in rebuilt.records.disks.values()),
            volumes=_volumes(rebuilt.records),
            missing=rebuilt.missing,
            blocked=rebuilt.blocked,
            listens_s=self._connect_time_left_s(),
            notes=rebuilt.notes if self._before.cluster else (*rebuilt.notes, LOST_NOTE),
        )

    async def finish(self, request: requests.FinishRecovery) -> answers.RecoveryView:
        """Stores the rebuilt records. The supervisor then starts a manager with them."""
        await self._collect()
        rebuilt = self._rebuilt()
        if rebuilt.blocked:
            raise ConflictError(
                f"the records cannot be rebuilt: {'; '.join(rebuilt.blocked)}",
                hint="start the hosts that have these disks, then try again",
            )
        if rebuilt.missing and not request.without_missing:
            raise ConflictError(
                f"the rebuilt records would be incomplete; missing: {'; '.join(rebuilt.missing)}",
                hint=(
                    "start any missing hosts and try again, or continue without what is missing:"
                    " `vastskyctl cluster recover --allow-missing`"
                ),
            )
        view = self._view(rebuilt)
        kept_as = self._database.replace(rebuilt.records.puts(), self._clock.now_s())
        before = f"; the old ones are kept as {kept_as}" if kept_as else ""
        log.warning("the manager's records were rebuilt%s", before)
        return msgspec.structs.replace(
            view, recovering=False, why="", listens_s=0.0, kept_as=kept_as
        )


def _volumes(records: Transaction) -> tuple[answers.RecoveredVolume, ...]:
    views = []
    for volume in sorted(records.volumes.values(), key=lambda volume: volume.name):
        legs = [leg.extent for segment in volume.active_segments() for leg in segment.legs]
        disks = [records.disk_of(extent) for extent in legs]
        seen = sum(disk is not None and disk.size_bytes > 0 for disk in disks)
        views.append(
            answers.RecoveredVolume(
                name=volume.name,
                size_bytes=volume.usable_bytes,
                copies=volume.copies,
                head=on.head if (on := volume.user_attachment()) is not None else "",
                legs=len(legs),
                legs_seen=seen,
                parity_legs=LAYOUTS[volume.layout].parity_legs,
            )
        )
    return tuple(views)
