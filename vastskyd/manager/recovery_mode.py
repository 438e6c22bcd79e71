"""Stands in for the manager while its database is missing or damaged, and rebuilds the records on
request.

It collects the hosts' inventories. It sends no desired state, so everything keeps running
unchanged.
"""

import asyncio
import logging
from collections.abc import Collection, Iterator

import msgspec

from vastskyd.manager.age_monitor import OutdatedCopyError, OutdatedError, rejoin_error
from vastskyd.manager.features.table import EXTENSIONS
from vastskyd.manager.inventories import read_inventory
from vastskyd.manager.rebuild.hosts import RebuildInput
from vastskyd.manager.rebuild.volumes import Rebuilt, rebuild
from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.lost_legs import has_unseen_quorum, was_not_found
from vastskyd.manager.state.managers.former import outsiders
from vastskyd.model.api import requests
from vastskyd.model.api import views as answers
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.pairs import TAKE_OVER
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import (
    ConflictError,
    DamagedError,
    DeviceError,
    NoSpaceError,
    NotFoundError,
    SupersededError,
    VastskyError,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.host_inventory import InventoriedHost
from vastskyd.model.record import Record
from vastskyd.model.times import format_duration, shown_time
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.store import DatabaseFile

log = logging.getLogger(__name__)

_INTERVAL_S = 3.0
# Hosts have this much time to connect before they count as missing.
_CONNECT_TIME_S = 20.0

LOST_NOTE = (
    "disks do not store policies, backup targets, backup schedules or the default transport and"
    " cache mode; set them again afterwards"
)
_ROLLBACK_NOTE = "the rollback has undone later changes to policies, backup targets and schedules"
_COPY_NOTE = "later changes to policies, backup targets and schedules are not in the copy"
NEXT = (
    "`vastskyctl cluster recover` rebuilds them from what the hosts and their disks report;"
    " until then, volumes stay attached, but nothing fails over"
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
        since_s: float | None = None,
        managers: tuple[NodeId, ...] = (),
    ) -> None:
        """`before` holds the old records that can be read, and `restored` those from a backup.
        Hosts have been able to connect since `since_s`. `managers` are those that remain, if the
        new records are shared.
        """
        self.managers = managers
        self._are_recent = before is not None
        self._identity = identity
        self._database = database
        self._peers = peers
        self._clock = clock
        self._why = why
        self._before = before or restored or ClusterState()
        access = access_of(before) if before and before.cluster else database.access()
        self._access = access if access and access.cluster == identity.cluster else None
        self._started_s = clock.monotonic_s() if since_s is None else since_s
        self._hosts: dict[NodeId, InventoriedHost] = {}
        self._errors: dict[NodeId, str] = {}
        self._collecting = asyncio.Lock()
        self._rounds_started = self._rounds_done = 0
        self._due = asyncio.Event()

    @property
    def why(self) -> str:
        return self._why.message

    @property
    def before(self) -> ClusterState:
        return self._before

    def supersede(self, why: SupersededError) -> None:
        """Gives the latest reason why this host's records are outdated."""
        self._why, self.managers = why, ()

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
            host = await read_inventory(self._peers, node, self._before, self._hosts.get(node))
        except VastskyError as error:
            if self._errors.get(node) != error.message:
                log.warning("node %s sends no inventory: %s", node, error.message)
            self._errors[node] = error.message
            return None
        self._errors.pop(node, None)
        return host

    def _rebuilt(self, abandon: Collection[str] = ()) -> Rebuilt:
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
                are_recent=self._are_recent,
                managers=self.managers,
            ),
            abandon.__contains__,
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
        if isinstance(self._why, SupersededError):
            raise ConflictError(self.why, hint=self._why.hint)
        lost = ConflictError(f"the manager has no records: {self.why}", hint=self._remedies())
        raise self._rejoin_error() or lost

    def _rejoin_error(self) -> ConflictError | None:
        is_outdated = isinstance(self._why, OutdatedError)
        return rejoin_error(self._identity, self._hosts.values()) if is_outdated else None

    def _problem(self) -> str:
        if error := self._rejoin_error():
            return f"{error.message}; {error.hint}"
        if isinstance(self._why, SupersededError):
            return f"{self.why}; {self._why.hint}"
        hint = f" ({self._why.hint})" if self._why.hint else ""
        return f"the manager has no records: {self.why}{hint}; {self._remedies()}"

    def _remedies(self) -> str:
        advice = self._copy_advice()
        return f"{advice}. Otherwise {NEXT}" if advice else NEXT

    def _copy_advice(self) -> str:
        """A takeover keeps what no disk stores, and a rebuild replaces the copy."""
        me = self._identity
        standby = self._hosts.get(me.standby_manager)
        is_lost = isinstance(self._why, NotFoundError | DamagedError)
        if not (is_lost and standby and standby.inventory.has_copy):
            return ""
        return (
            f"the standby manager {me.standby_manager} has a copy of the records: to keep all"
            f" settings, switch {me.node} off, and run {TAKE_OVER} on {me.standby_manager}"
        )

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
            managers=self.managers,
            trust_storage_hosts=not rebuilt.the_cluster().sealing_key,
            problem_count=1,
            worst_problems=(answers.Problem.of(ProblemKind.DATABASE, problem),),
            time_s=self._clock.now_s(),
        )

    # --- recovery ---------------------------------------------------------------------------

    async def show(self) -> answers.RecoveryView:
        await self._collect()
        return self._view(self._rebuilt())

    def _view(self, rebuilt: Rebuilt) -> answers.RecoveryView:
        records = rebuilt.records
        lost = tuple(sorted(v.name for v in records.volumes.values() if was_not_found(records, v)))
        return answers.RecoveryView(
            recovering=True,
            why=self.why,
            nodes=tuple(sorted(self._hosts)),
            disks=sum(disk.size_bytes > 0 for disk in rebuilt.records.disks.values()),
            volumes=_volumes(rebuilt.records),
            missing=rebuilt.missing,
            blocked=rebuilt.blocked,
            listens_s=self._connect_time_left_s(),
            notes=(
                *rebuilt.notes,
                *self._notes(lost),
                *self._waiting_volumes(records),
                *self._lost_schedules(rebuilt),
            ),
            lost=lost,
            in_use=tuple(sorted(rebuilt.in_use.values())),
            warnings=tuple(self._warnings(rebuilt)),
            outsiders=outsiders(records),
        )

    def _notes(self, lost: tuple[str, ...]) -> Iterator[str]:
        for name in lost:
            yield f"volume {name} is lost unless its disks return; restore it from a backup"
        if self._left_behind():
            yield f"{self._identity.node} becomes the only manager until three heads are online"
        if isinstance(self._why, OutdatedError):
            yield _COPY_NOTE if isinstance(self._why, OutdatedCopyError) else _ROLLBACK_NOTE
        if not self._before.cluster:
            yield LOST_NOTE

    def _waiting_volumes(self, records: ClusterState) -> Iterator[str]:
        for volume in sorted(records.volumes.values(), key=lambda each: each.name):
            on = volume.user_attachment()
            if on and has_unseen_quorum(records, volume) and not was_not_found(records, volume):
                head = on.head if on.head in self._hosts else "HEAD"
                yield (
                    f"volume {volume.name} will wait for missing disks, which may have later"
                    " writes; if their hosts are off, you can accept that loss:"
                    f" `vastskyctl volume attach {volume.name} {head} --force`"
                )

    def _lost_schedules(self, rebuilt: Rebuilt) -> Iterator[str]:
        """A backup cannot tell a deleted volume from one on missing disks, so it keeps neither."""
        if self._are_recent or not rebuilt.missing:
            return
        for volume in sorted(self._before.volumes.values(), key=lambda each: each.name):
            is_scheduled = any(plan.schedule for plan in volume.backups)
            if is_scheduled and volume.id not in rebuilt.records.volumes:
                yield f"volume {volume.name} is missing; if it returns, schedule its backups again"

    def _left_behind(self) -> set[NodeId]:
        """Returns the hosts that lose the manager role."""
        managers = {each.node for each in self._identity.managers}
        managers.update(*(cluster.managers for cluster in self._before.cluster.values()))
        return managers - {self._identity.node, *self.managers}

    def _warnings(self, rebuilt: Rebuilt) -> Iterator[str]:
        if advice := self._copy_advice():
            yield f"{advice} instead"
        if absent := ", ".join(sorted(self._left_behind() - self._hosts.keys())):
            yield (
                f"{absent} must be switched off, not just unreachable: otherwise both sides may"
                " write to a volume (a split brain)"
            )
        if absent := " or ".join(outsiders(rebuilt.records)):
            yield (
                f"if {absent} was a manager, keep it off until you move its /var/lib/vastsky away:"
                " otherwise two clusters may serve the same volumes (a split brain)"
            )
        yield from self._stopped_services(rebuilt)
        is_backup = not self._are_recent and bool(self._before.generation)
        if (events := self._before.events) and (is_backup or self._left_behind()):
            time_s = max(events.values(), key=lambda each: each.number).time_s
            age = format_duration(max(0.0, self._clock.now_s() - time_s))
            source = f"the records on {self._identity.node}" if self._are_recent else "the backup"
            yield (
                f"the last event in {source} is from {shown_time(time_s)} ({age} ago): any later"
                " backup targets, schedules and policies are lost, even if other managers return"
            )

    def _stopped_services(self, rebuilt: Rebuilt) -> Iterator[str]:
        """Any other takeover starts them, so the administrator expects this one to."""
        if not isinstance(self._why, OutdatedCopyError):
            return
        served = (each for each in rebuilt.records.volumes.values() if each.serving)
        for name in sorted(each.name for each in served if each.user_attachment() is None):
            yield (
                f"volume {name} stays detached, and is not served until you attach it:"
                f" `vastskyctl volume attach {name} HEAD`"
            )

    def starts_history(self, records: ClusterState) -> bool:
        """Returns whether other managers may continue without the rebuilt records, or have."""
        if self._left_behind() or outsiders(records) or isinstance(self._why, SupersededError):
            return True
        known = records.the_cluster().history.number
        if any(disk.history > known for disk in records.disks.values()):
            return True
        is_restored = bool(self._before.cluster) and not self._are_recent
        return is_restored and any(node.unseen for node in records.nodes.values())

    async def finish(
        self, request: requests.FinishRecovery
    ) -> tuple[Transaction, answers.RecoveryView]:
        """Returns the rebuilt records, which the supervisor stores."""
        await self._collect()
        if error := self._rejoin_error():
            raise error
        rebuilt = self._rebuilt(request.abandon)
        view = self._view(rebuilt)
        asked = msgspec.structs.replace(view, in_use=(*request.abandon, *view.in_use))
        if rebuilt.blocked:
            raise ConflictError(
                f"the records cannot be rebuilt: {'; '.join(rebuilt.blocked)}",
                hint=asked.blocked_hint(),
            )
        if rebuilt.missing and not request.without_missing:
            raise ConflictError(
                f"the rebuilt records would be incomplete; missing: {'; '.join(rebuilt.missing)}",
                hint=asked.missing_hint(),
            )
        for warning in view.warnings:
            log.warning("%s", warning)
        done = msgspec.structs.replace(view, recovering=False, why="", listens_s=0.0)
        return rebuilt.records, done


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
