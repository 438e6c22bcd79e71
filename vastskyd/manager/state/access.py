"""Limits what a host with only the storage role may request, and hides secrets from it."""

from typing import Final

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESSIV

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests
from vastskyd.model.api.statistics import ShowStatistics
from vastskyd.model.cluster.maintenance import SHUTDOWN_S
from vastskyd.model.cluster.manager_records import Access
from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.protocol.peer_requests import SendReport
from vastskyd.model.record import Record

# What any local user may read, without a polkit action.
_PUBLIC: Final = frozenset({
    requests.CountVolumes, requests.ExplainPlacement, requests.ListBackupTargets,
    requests.ListDisks, requests.ListEvents, requests.ListJobs, requests.ListNodes,
    requests.ListShares, requests.ListStores, requests.ListVolumes, requests.PlanRebalance,
    requests.ShowJob, requests.ShowRecovery, requests.ShowRevision, requests.ShowStatus,
    requests.ShowLoad, requests.ShowStoreStatistics, requests.ListPolicies, ShowStatistics,
    requests.ListVolumeNames, requests.ShowConfiguration,
})  # fmt: skip


def needs_trust(peer: NodeId, request: Record) -> bool:
    """Returns whether the request exceeds the duties of a storage host. Enrolling its own disks
    does not, because its `auto_enroll` setting has the same effect."""
    match request:
        case SendReport():
            return False
        case requests.EnrolDisk():
            return request.node != peer
        case requests.MaintainNode(shutting_down=True, empty=False, force=False):
            return request.node != peer or request.for_s > SHUTDOWN_S
    return type(request) not in _PUBLIC


def access_of(records: ClusterState) -> Access:
    cluster = records.the_cluster()
    return Access(
        cluster=cluster.id,
        roles={n.id: n.roles for n in records.nodes.values() if n.is_expected or not n.unseen},
        sealing_key=cluster.sealing_key,
        key_id=cluster.key_id,
        auto_managers=cluster.auto_managers,
    )


def seal(key: str, volume: VolumeId, revision: int, settings: VolumeSettings) -> bytes:
    """Encrypts and authenticates the settings for this volume and revision. AES-SIV (RFC 5297) is
    deterministic, so unchanged settings cause no disk write."""
    content = msgspec.msgpack.encode(settings)
    return AESSIV(bytes.fromhex(key)).encrypt(content, [f"{volume} {revision}".encode()])


def unseal(key: str, volume: VolumeId, revision: int, sealed: bytes) -> VolumeSettings | None:
    """Returns None unless `seal` has produced the bytes from the same arguments."""
    try:
        content = AESSIV(bytes.fromhex(key)).decrypt(sealed, [f"{volume} {revision}".encode()])
    except (InvalidTag, ValueError):
        return None
    return msgspec.msgpack.decode(content, type=VolumeSettings)
