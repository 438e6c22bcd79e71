"""Defines the manager's internal records, in addition to those in records.py."""

from collections.abc import Mapping

from vastskyd.model.ages import TERMS_MAX, Terms
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ClusterId, DiskId, JobId, NodeId
from vastskyd.model.record import PointInTime, SparseRecord

STORAGE_ONLY = frozenset({Role.STORAGE})


class Retired(SparseRecord):
    """A disk that was retired. `auto_enroll` does not enrol it again."""

    disk: DiskId
    node: NodeId
    path: str
    serial: str
    at_s: PointInTime
    unseen: bool = False
    """A recovery had missed it, so its contents were not known."""
    history: int = 0
    """The cluster's history at that time."""


class Candidate(SparseRecord):
    """An unenrolled disk that was announced in an event or refused.

    The record is deleted when the host no longer reports the disk.
    """

    key: str
    node: NodeId
    claimed: DiskId = DiskId("")
    """The disk id found in its metadata."""
    tries: int = 0
    """How often its automatic enrolment was refused."""
    tried_s: PointInTime = 0.0
    """When it was last refused."""
    reason: str = ""
    """Why it was refused."""


class JoinSecret(SparseRecord):
    """The manager's record of a join token, with only a hash of its secret."""

    digest: str
    roles: tuple[Role, ...]
    expires_s: PointInTime


class Remembered(SparseRecord):
    """A request that was executed with an idempotency key."""

    key: str
    digest: str
    """A digest of the request."""
    job: JobId
    """The job that it started, or empty."""
    at_s: PointInTime
    warnings: tuple[str, ...] = ()


class KeptCa(SparseRecord):
    """The cluster CA's files by name. Stored only if there are several managers."""

    texts: Mapping[str, str]
    holder: str = ""
    """The last leader that confirmed that it has these files on its own disk."""


class Generation(SparseRecord):
    """The number of manager starts. It forms the upper half of each revision."""

    number: int
    terms: Terms = ()
    outdated_by: NodeId | None = None
    """A host that has seen later commits. No manager may lead with these records."""
    former_terms: Terms = ()
    """The commits before the standby manager took over."""
    witnesses: tuple[NodeId, ...] = ()
    """The hosts that had seen no other commits then. Until they learn of the takeover, they can
    still follow the former manager."""

    def terms_for(self, node: NodeId) -> Terms:
        """Returns the commits that the host may have seen."""
        return self.all_terms if node in self.witnesses else self.terms

    @property
    def all_terms(self) -> Terms:
        return (*self.former_terms, *self.terms)[-TERMS_MAX:]


class MinimumLevel(SparseRecord):
    """The protocol level that all hosts need, because the cluster has used a feature of it.

    It is a kind of its own, so that releases below level 9 refuse the database too.
    """

    level: int


class Access(SparseRecord):
    """A copy of what a rebuild must not take from other hosts. It is stored beside the database."""

    cluster: ClusterId
    roles: Mapping[NodeId, tuple[Role, ...]]
    sealing_key: str = ""
    key_id: str = ""
    auto_managers: bool = False

    def trusts(self, node: NodeId) -> bool:
        return not self.sealing_key or {*self.roles.get(node, STORAGE_ONLY)} != STORAGE_ONLY
