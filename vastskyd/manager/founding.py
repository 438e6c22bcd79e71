"""Admits the hosts of a cluster that is founded again from its disks, until it is recovered.

`cluster init --from-disks` leaves founding records where a restored backup would be: the cluster
and its first node. Tokens and nodes are added to them, and the rebuild takes the rest from disks.
"""

from collections.abc import Callable, Collection, Iterator

from msgspec.structs import replace

from vastskyd.manager.commands.join import create_token, join
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.rebuild.volumes import NO_SEALING_KEY, Rebuilt
from vastskyd.manager.recovery_mode import LOST_NOTE, RecoveryMode
from vastskyd.manager.rules.hosts.certificates import note_certificates, revoke_tokens
from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.former import old_manager_caution
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.keys import SECRET_DIGITS
from vastskyd.model.cluster.records import Cluster, Node, Role
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import VolumeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.certificates import NoteCertificates
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.store import DatabaseFile

_WHY = "the cluster is being founded again from its disks"
_JOIN = "`vastskyctl cluster token`, then `vastskyctl join TOKEN` on each other host"
_NEXT = f"run {_JOIN}, then `vastskyctl cluster recover`"


def begin_founding(database: DatabaseFile, cluster: Cluster, node: Node) -> None:
    database.archive(cluster.created_s)
    _save(database, ClusterState(cluster={cluster.id: cluster}, nodes={node.id: node}))


def are_founding_records(restored: ClusterState) -> bool:
    """Unlike a backup's records, they have never been used by a manager."""
    return not restored.generation


def _save(database: DatabaseFile, records: ClusterState) -> None:
    kept = Transaction(ClusterState())
    for record in (records.the_cluster(), *records.nodes.values(), *records.secrets.values()):
        kept.put(record)
    database.save_restored(kept.puts())


class FoundingMode(RecoveryMode):
    """Recovery mode for a cluster with a new CA, which every other host has to join first."""

    def __init__(
        self,
        identity: Identity,
        database: DatabaseFile,
        peers: Peers,
        clock: Clock,
        issuer: Issuer,
        records: ClusterState,
    ) -> None:
        super().__init__(identity, database, peers, clock, ConflictError(_WHY), restored=records)
        self._issuer = issuer
        self._access = access_of(records)

    async def admit(self, request: peer_requests.Join) -> peer_requests.Joined:
        _refuse_old_manager(request)
        in_time = replace(request, survivor=False)  # the rebuild will include its volumes
        return self._change(lambda context: join(context, self._issuer, in_time))

    async def execute(self, request: Record) -> Record:
        match request:
            case requests.ShowStatus():
                return await super().execute(request)
            case requests.CreateToken():
                return self._change(lambda context: create_token(context, self._issuer, request))
            case requests.SetStorageTrust(dry_run=False):
                self._change(lambda context: _set_trust(context, trusted=request.trusted))
            case requests.RevokeTokens(dry_run=False):
                self._change(revoke_tokens)
            case NoteCertificates():
                self._change(lambda context: note_certificates(context, request))
            case _:
                raise ConflictError(_WHY, hint=_NEXT)
        return requests.Done()

    def _change[T](self, command: Callable[[PlanningContext], T]) -> T:
        online = dict.fromkeys(self._peers.connected(), NodeStatus(online=True))
        context = PlanningContext(
            records=Transaction(self._before),
            node_status=NodeStatuses(online),
            policy=Policy(),
            wall_s=self._clock.now_s(),
            monotonic_s=self._clock.monotonic_s(),
            new_token=self._clock.new_token,
        )
        answer = command(context)
        _save(self._database, context.records)
        self._before, self._access = context.records, access_of(context.records)
        return answer

    def _problem(self) -> str:
        return f"{_WHY}: {_NEXT}"

    def _rebuilt(self, abandon: Collection[str] = ()) -> Rebuilt:
        disks = (disk for host in self._hosts.values() for disk in host.descriptions.values())
        sealed = {extent.volume for disk in disks for extent in disk.extents if extent.sealed}
        return _as_founded(super()._rebuilt(abandon), self._before, sealed)


def _refuse_old_manager(request: peer_requests.Join) -> None:
    """Joining ends the manager role, and so deletes what may be the last copy of the records."""
    if request.survivor and Role.MANAGER in request.roles:
        raise ConflictError(
            f"{request.node} is a manager of the old cluster; joining would delete its records,"
            " including the policies, backup targets and keys that disks do not store",
            hint="to keep them, start with `vastskyctl cluster recover --again --dry-run` on"
            f" {request.node}; to give them up, run `systemctl stop vastskyd vastsky-etcd && mv"
            " /var/lib/vastsky /var/lib/vastsky.old && systemctl start vastskyd` there, and join"
            " again",
        )


def _set_trust(context: PlanningContext, *, trusted: bool) -> None:
    key = "" if trusted else context.new_token(SECRET_DIGITS)
    context.records.update(context.records.the_cluster(), sealing_key=key)


def _as_founded(rebuilt: Rebuilt, founding: ClusterState, sealed: set[VolumeId]) -> Rebuilt:
    """Sealed settings are reported as lost instead of missing: no host can supply their key, and
    --allow-missing would also accept missing hosts."""
    records = rebuilt.records
    if len({disk.node for disk in records.disks.values()}) == 1:
        records.update(records.the_cluster(), copies_apart=FailureDomain.DISK)
    missing = [f"node {node}" for node in sorted(founding.nodes.keys() - records.nodes.keys())]
    lost = []
    for line in rebuilt.missing:
        name = line.removeprefix(NO_SEALING_KEY)
        if name == line:
            missing.append(line)
        elif records.volume(name).id in sealed:
            lost.append(name)
        else:
            missing.append(
                f"proof that the settings of volume {name} are authentic; if the cluster trusted"
                " its storage hosts, run `vastskyctl cluster set --trust-storage-hosts`"
            )
    notes = [*rebuilt.notes, *_notes(records, lost)]
    if (encryption := records.the_cluster().encryption) is not founding.the_cluster().encryption:
        notes.append(f"the data encryption stays {encryption}, as in the old cluster")
    return replace(rebuilt, missing=tuple(missing), notes=tuple(notes))


def _notes(records: ClusterState, without_settings: list[str]) -> Iterator[str]:
    if any(node.unseen for node in records.nodes.values()):
        caution = old_manager_caution(records)
        yield f"missing hosts have to join, even if they were not reinstalled{caution}: {_JOIN}"
    for name in sorted(without_settings):
        yield (
            f"volume {name} keeps its data, but its settings were sealed with a lost key: set up"
            " its export, mount, share or object store, standby heads and snapshot schedule again"
        )
    for volume in sorted(records.volumes.values(), key=lambda each: each.name):
        if volume.key_id:
            yield (
                f"volume {volume.name} needs key {volume.key_id}: run `vastskyctl cluster key load`"
                " on each reinstalled head"
            )
    yield LOST_NOTE
