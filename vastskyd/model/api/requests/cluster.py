"""Defines the requests about the cluster, nodes, disks, jobs and events."""

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import ChangeRequest, JobRequest, Paged, UserRequest
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job
from vastskyd.model.cluster.records import CacheMode, Role, Transport
from vastskyd.model.ids import JobId, NodeId
from vastskyd.model.record import Duration, Record


class ShowStatus(UserRequest):
    """Returns the cluster's status: its health, problems and counts."""

    ANSWER = views.ClusterStatus
    brief: bool = False
    """Omit `problems` and `notes`, whose size grows with the cluster."""
    ignore: tuple[str, ...] = ()
    """Omit these from `worst_problems`, each as KIND or KIND:SUBJECT. A subject is an id or a
    name."""


class ListNodes(Paged):
    """Returns a page of the nodes, or one node."""

    ANSWER = views.NodeList

    node: str = ""
    """Select the node with this name."""


class ListDisks(Paged):
    """Returns a page of the disks, both enrolled ones and candidates, or one disk."""

    ANSWER = views.DiskList
    node: str = ""
    """List only the disks of this node."""
    disk: str = ""
    """Select the disk with this id or NODE:PATH."""
    state: str = ""
    """List only disks in this state."""
    match: str = ""
    """List only disks whose name, id or serial number contains this text (case-insensitive)."""


class ListJobs(Paged):
    """Returns a page of the jobs, running and finished, oldest first."""

    ANSWER = views.JobList

    running: bool = False
    """List only running jobs."""


class ShowJob(UserRequest):
    """Returns a job's record when the job has ended, when it differs from `seen`, or after
    `wait_s` seconds."""

    ANSWER = views.JobList

    job: JobId
    """The job's id."""
    wait_s: Duration = 0.0
    """The maximum wait in seconds, up to 30. Most clients time out after 25 seconds by default; use
    `busctl --timeout=40` or `gdbus call --timeout 40`."""
    seen: Job | None = None
    """The job record last seen by the caller. The call returns when the job differs from it."""


class ListEvents(UserRequest):
    """Returns the newest events, oldest first."""

    ANSWER = views.EventList
    after: int = 0
    """List only events with a higher number."""
    limit: int = 100
    """The maximum number of events to return."""
    before: int = 0
    """List only events with a lower number; 0 for no limit."""
    subject: str = ""
    """List only events about the node, disk or volume with this name or id."""
    severity: Severity = Severity.INFO
    """List only events of at least this severity."""


class Revision(Record):
    """A number that changes whenever the cluster state changes."""

    revision: int
    """The revision. It can decrease when the manager restarts."""


class ShowRevision(UserRequest):
    """Returns a number that changes whenever the cluster state changes. With `wait_s`, waits until
    the revision differs from `known`."""

    ANSWER = Revision

    known: int = 0
    """The revision last seen by the caller."""
    wait_s: Duration = 0.0
    """The maximum wait for a different revision in seconds, up to 30."""


class Token(Record):
    """A join token."""

    token: str
    """The secret that `vastskyctl join` takes."""


class CreateToken(ChangeRequest):
    """Creates a token with which hosts can join until it expires. It accepts no idempotency key,
    because the secret is not stored."""

    ANSWER = Token

    roles: tuple[Role, ...]
    """Roles allowed for hosts that join with the token. API: `storage`, `head` or both."""
    valid_s: Duration = 3600.0
    """The token's lifetime, at most 30 days. API: In seconds."""


class RevokeTokens(ChangeRequest):
    """Revokes all join tokens. Hosts that have joined stay in the cluster."""


class EnrolDisk(JobRequest):
    """Adds a disk to the cluster. The object's path has to contain NODE:PATH. Refused if the disk
    holds data, unless `wipe` is set. If the disk is already enrolled and in use, the job succeeds
    at once."""

    node: NodeId
    path: str
    wipe: bool = False
    """Enrol the disk even if it contains data. The data is destroyed."""
    failing: bool = False
    """Enrol the disk even if its SMART health check fails, and ignore that check from now on."""


class RetireDisk(JobRequest):
    """Moves a disk's data to other disks, and removes the disk from the cluster. The disk is named
    by its id or as NODE:PATH. A lost disk is removed at once. Refused if a lost disk has the only
    copy of a volume."""

    disk: str


class FailDisk(ChangeRequest):
    """Marks a disk as failing, or clears the mark. The disk stays in use until its data has been
    moved to other disks."""

    disk: str
    reason: str = ""
    """A note that is shown with the disk."""
    undo: bool = False
    """Clear the failing mark."""


class FailNode(ChangeRequest):
    """Declares an unreachable node lost. Its volumes fail over to standby heads and its legs are
    rebuilt immediately. Refused if the node is reachable."""

    node: NodeId


class MaintainNode(JobRequest):
    """Puts a node into maintenance: its volumes move to standby heads, and its legs are not rebuilt
    elsewhere. The job completes when it is safe to shut the node down. Refused if it holds the only
    copy of a volume, unless `force` is set."""

    node: NodeId
    for_s: Duration = 7200.0
    """The length of the maintenance window, at most 30 days. API: In seconds."""
    empty: bool = False
    """Move all of the node's data to other nodes first."""
    force: bool = False
    """Proceed even if the managers lose their majority, or the node holds the only copy of a
    volume. That volume is unavailable while the node is offline."""
    until_back: bool = False
    """End the maintenance when the node has gone offline and reconnected."""
    shutting_down: bool = False
    """Set by the node itself to announce that it is shutting down."""


class ReplaceNode(JobRequest):
    """Moves everything off a node (its legs, attachments, standby entries and manager role), and
    removes it."""

    node: NodeId
    successor: str = ""
    """The node that takes them over where it can. By default, the cluster chooses."""


class StopCluster(JobRequest):
    """Takes all volumes offline for a shutdown, until all hosts have rebooted or a node is
    resumed."""


class ResumeNode(ChangeRequest):
    """Ends a node's maintenance."""

    node: NodeId


class SetNode(JobRequest):
    """Changes a node's rack or roles. Omitted settings stay unchanged."""

    node: NodeId
    rack: str | None = None
    """The node's rack; empty for none."""
    roles: tuple[Role, ...] = ()
    """All roles of the node. A manager keeps that role even if it is omitted."""


class SetClusterCopies(ChangeRequest):
    """Sets the default number of copies, for new volumes, shares and stores."""

    copies: int
    """The number of copies of new volumes, shares and object stores. A new cluster uses three if
    three hosts have disks, and otherwise two."""


class SetClusterTransport(ChangeRequest):
    """Sets the default transport. Existing volumes keep theirs."""

    transport: Transport
    """The default transport for new volumes. Only `nbd` supports encryption."""


class SetUnencryptedTransports(ChangeRequest):
    """Sets whether the volumes of a cluster with TLS may use iSCSI and NVMe/TCP, which are not
    encrypted. The permission cannot be withdrawn while a volume or the default transport needs
    it."""

    allowed: bool
    """Whether volumes may use `iscsi` and `nvme`, which send their data unencrypted. Volumes over
    `nbd` keep TLS."""


class SetClusterCache(ChangeRequest):
    """Sets the default cache mode. Existing volumes keep theirs."""

    cache: CacheMode
    """The cache mode of new volumes. Volumes that cannot use `write-back` fall back to
    `write-through`."""


class SetCopiesApart(ChangeRequest):
    """Sets the failure domain. Existing copies are moved as space allows."""

    copies_apart: FailureDomain
    """Whether the copies of a volume must be on different hosts, or only on different disks."""


class SetStorageTrust(ChangeRequest):
    """Sets whether hosts with only the storage role may change the cluster, as heads may."""

    trusted: bool
    """Whether hosts with only the storage role may change the cluster, and read the secrets in
    their disks' metadata."""


class SetCluster(ChangeRequest):
    """Changes several settings of the cluster at once, or none if one is refused. Omitted settings
    stay unchanged. The option `trusted` also needs the polkit action of SetStorageTrust."""

    copies_apart: FailureDomain | None = None
    """The failure domain."""
    transport: Transport | None = None
    """The transport of new volumes."""
    cache: CacheMode | None = None
    """The cache mode of new volumes."""
    copies: int | None = None
    """The number of copies of new volumes."""
    trusted: bool | None = None
    """Whether hosts with only the storage role are trusted like heads."""
    allow_unencrypted_transports: bool | None = None
    """Whether volumes may use `iscsi` and `nvme` in a cluster with TLS."""

    def parts(self) -> dict[str, ChangeRequest]:
        """Returns the requests for the single settings. Their names extend idempotency keys."""
        parts: dict[str, ChangeRequest] = {}
        if apart := self.copies_apart:
            parts[f"--copies-apart {apart}"] = SetCopiesApart(copies_apart=apart)
        if self.allow_unencrypted_transports:
            parts["--allow-unencrypted"] = SetUnencryptedTransports(allowed=True)
        if self.transport:
            parts[f"--transport {self.transport}"] = SetClusterTransport(transport=self.transport)
        if self.allow_unencrypted_transports is False:  # the old default may have needed it
            parts["--no-allow-unencrypted"] = SetUnencryptedTransports(allowed=False)
        if self.cache:
            parts[f"--default-cache {self.cache}"] = SetClusterCache(cache=self.cache)
        if self.copies is not None:
            parts["--default-copies"] = SetClusterCopies(copies=self.copies)
        if self.trusted is not None:
            flag = "--trust-storage-hosts" if self.trusted else "--no-trust-storage-hosts"
            parts[flag] = SetStorageTrust(trusted=self.trusted)
        return parts


class SetManagers(JobRequest):
    """Sets the nodes that run the manager. Three tolerate the loss of one, and five the loss of
    two."""

    managers: tuple[NodeId, ...]
    """The complete set of manager nodes: 1, 3 or 5, including at least one current manager."""


class RenewCa(ChangeRequest):
    """Replaces the cluster's CA and its key. Existing join tokens become invalid."""


class CancelJob(ChangeRequest):
    """Cancels a job, if its operation allows that."""

    job: JobId


class RemoveNode(ChangeRequest):
    """Removes a node that has no disks and no attached volumes. A node that has been unreachable
    for 30 s is removed with everything on it. Refused if the node has the only copy of a volume."""

    node: NodeId


class ShowRecovery(UserRequest):
    """Previews a rebuild of the manager's lost database from the connected hosts."""

    ANSWER = views.RecoveryView
    again: bool = False
    """Preview the rebuild even if the database is intact."""


class BeginRecovery(UserRequest):
    """Enters recovery mode although the database is intact, so that it can be rebuilt: because the
    other managers are lost, or to add disks that it lacks. The manager makes no decisions until
    FinishRecovery."""

    ANSWER = views.RecoveryView


class FinishRecovery(UserRequest):
    """Rebuilds the manager's database from what the connected hosts and their disks report."""

    ANSWER = views.RecoveryView
    without_missing: bool = False
    """Continue even if some hosts or disks are missing."""
    abandon: tuple[str, ...] = ()
    """Detach this volume, which is in use although its disks are missing. Its pending I/O fails."""


class SetKey(ChangeRequest):
    """Names the key of new encrypted volumes. If the cluster has one, only checks that the cluster
    or a volume uses this key, unless `replace` is set. The manager never receives the key
    itself."""

    key_id: str
    """The key's id, 16 hexadecimal digits."""
    replace: bool = False
    """Replace the cluster's key. Existing volumes and their backups still need the old one."""


class ShowConfiguration(Paged):
    """Returns the cluster's configuration as a shell script of vastskyctl commands, without
    secrets. The limit counts volumes."""

    ANSWER = views.Configuration
