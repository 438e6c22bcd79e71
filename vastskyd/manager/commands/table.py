"""Maps each change request to the function that executes it."""

from collections.abc import Callable, Mapping
from typing import Any

from vastskyd.manager.commands import (
    caches,
    clones,
    copies,
    disks,
    failures,
    followers,
    growth,
    jobs,
    join,
    keys,
    maintenance,
    managers,
    mounts,
    moves,
    nodes,
    placement,
    replacement,
    serving,
    settings,
    snapshots,
    transports,
    volumes,
)
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.rules.hosts import certificates
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.protocol.certificates import ChangeAddresses, IssueCertificate, NoteCertificates
from vastskyd.model.protocol.manager_requests import (
    KeepCa,
    NoteManagers,
    NoteManagerStep,
    RetryManagers,
)
from vastskyd.model.record import Record

Command = Callable[[PlanningContext, Any], Record | None]
"""Validates a request and changes the records. Returns its job, another answer, or None."""

_COMMANDS: Mapping[type[Record], Command] = {
    # Volumes
    **settings.SETTERS,
    requests.SetFollow: followers.set_follow,
    requests.CreateVolume: volumes.create_volume,
    requests.DeleteVolume: volumes.delete_volume,
    requests.AttachVolume: volumes.attach_volume,
    requests.DetachVolume: volumes.detach_volume,
    requests.FailoverVolume: volumes.failover_volume,
    requests.MoveVolume: moves.move_volume,
    requests.ScrubVolume: volumes.scrub_volume,
    requests.GrowVolume: growth.grow_volume,
    requests.SetCopies: copies.set_copies,
    requests.DiscardKeptLegs: copies.discard_kept_legs,
    requests.SetLayout: copies.set_layout,
    requests.ServeVolume: serving.serve_volume,
    requests.ServeMount: mounts.serve_mount,
    requests.SetPaused: mounts.set_paused,
    requests.StopServing: serving.stop_serving,
    # Snapshots and clones
    requests.CreateSnapshot: snapshots.create_snapshot,
    requests.CreateSnapshotGroup: snapshots.create_group,
    requests.DeleteSnapshot: snapshots.delete_snapshot,
    requests.AttachSnapshot: snapshots.attach_snapshot,
    requests.DetachSnapshot: snapshots.detach_snapshot,
    requests.RollBackVolume: snapshots.roll_back_volume,
    requests.SetSnapshotSchedule: snapshots.set_snapshot_schedule,
    requests.CloneVolume: clones.clone_volume,
    # Disks and nodes
    requests.EnrolDisk: disks.enrol_disk,
    requests.RetireDisk: disks.retire_disk,
    requests.FailDisk: failures.fail_disk,
    requests.FailNode: failures.fail_node,
    requests.MaintainNode: maintenance.maintain_node,
    requests.ReplaceNode: replacement.replace_node,
    requests.StopCluster: maintenance.stop_cluster,
    requests.ResumeNode: maintenance.resume_node,
    requests.SetNode: nodes.set_node,
    requests.RemoveNode: nodes.remove_node,
    # Placement
    requests.SetSmartIgnored: disks.set_smart_ignored,
    requests.SetDiskClass: placement.set_disk_class,
    requests.SetVolumeClass: placement.set_volume_class,
    requests.Rebalance: placement.rebalance,
    # The cluster
    requests.SetCopiesApart: nodes.set_copies_apart,
    requests.SetStorageTrust: nodes.set_storage_trust,
    requests.SetClusterCopies: nodes.set_cluster_copies,
    requests.SetClusterCache: caches.set_cluster_cache,
    requests.SetClusterTransport: transports.set_cluster_transport,
    requests.SetUnencryptedTransports: transports.set_unencrypted_transports,
    requests.SetManagers: managers.set_managers,
    requests.SetKey: keys.set_key,
    requests.CancelJob: jobs.cancel_job,
    requests.RevokeTokens: lambda context, _: certificates.revoke_tokens(context),
    requests.RenewCa: lambda context, _: certificates.renew_ca(context),
    # Requests of the manager's own daemon
    NoteCertificates: certificates.note_certificates,
    NoteManagers: managers.note_managers,
    NoteManagerStep: managers.note_step,
    RetryManagers: managers.retry_change,
    KeepCa: managers.keep_ca,
}


def commands(issuer: Issuer) -> Mapping[type[Record], Command]:
    return {
        **_COMMANDS,
        requests.CreateToken: lambda context, request: join.create_token(context, issuer, request),
        ChangeAddresses: lambda context, request: join.change_addresses(context, issuer, request),
        IssueCertificate: lambda context, request: join.issue_certificate(context, issuer, request),
    }
