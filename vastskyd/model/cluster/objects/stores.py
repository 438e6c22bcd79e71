"""Defines object stores: volumes for an index and for sets, whose heads run the gateways.

Each volume's `Serving.store` names its store. The record of the index volume also holds the store's
settings, so that its disks keep them. With an external index, that volume is only a small anchor
for the settings and the floating address.
"""

from typing import Final

from vastskyd.model.cluster.objects.services import Spread
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import PointInTime, SparseRecord

INDEX: Final = 0
"""The part number of the index volume. A set's part number is its id."""
SET_ID_MAX: Final = 65535
LOCATIONS_MAX: Final = 3
WEIGHT_DEFAULT: Final = 10
WEIGHT_MAX: Final = 1_000_000

# The ports at the floating address.
S3_PORT: Final = 9000
SPREAD_RPC_PORT: Final = 18800
SPREAD_HTTP_PORT: Final = 18080

# From the mount step and the gateway.
_FOREIGN: Final = (
    "is not this part of an object store",
    "has no file system",
    "is not a file system",
    "belongs to another set",
)


def foreign_cause(problem: str) -> str:
    """Returns how a head's problem shows that the volume has other contents than its part, if it
    does. The advice that follows is omitted, because it is meant for a damaged volume."""
    return problem.partition(";")[0] if any(each in problem for each in _FOREIGN) else ""


class StorePart(SparseRecord):
    """The role of a volume in an object store. Its ports are those of its current head's addresses,
    and no other part in the cluster has them."""

    store: VolumeId
    """The store's id, which is that of its index volume."""
    number: int
    """`INDEX`, or the set's id."""
    port: int
    """PostgreSQL's port, or the port at which other gateways reach the set."""
    database: bool = False
    """Whether the head runs PostgreSQL on the volume."""

    @property
    def s3_port(self) -> int:
        return self.port + 1

    @property
    def spread_rpc_port(self) -> int:
        return self.port + 2

    @property
    def spread_http_port(self) -> int:
        return self.port + 3


class StoreSet(SparseRecord):
    id: int
    volume: VolumeId
    weight: int = WEIGHT_DEFAULT
    location: str = ""
    """The rack of its first head, or that head's name if it has none. It does not follow the head,
    because writes would stop whenever a failover leaves too few locations."""
    joining: bool = False
    """It gets no files until its gateway answers and the others know it."""
    draining: bool = False
    deleting: bool = False
    """The gateways no longer use it, and its volume is deleted once it is detached."""
    forced: bool = False
    """It is being deleted without a drain."""


class StoreKey(SparseRecord):
    """An S3 access key."""

    name: str
    id: str
    secret: str
    read_only: bool = False
    buckets: tuple[str, ...] = ()
    """Empty for all buckets."""
    created_s: PointInTime = 0.0
    append_only: bool = False
    """Overrides `read_only`, which is set too."""

    def __repr__(self) -> str:
        return f"StoreKey(name={self.name!r}, id={self.id!r})"


class KeyPair(SparseRecord):
    """A certificate and its private key, in PEM format."""

    certificate: str
    key: str
    begins_s: PointInTime
    ends_s: PointInTime
    names: tuple[str, ...] = ()
    """The IP addresses and DNS names for which it is valid."""

    def __repr__(self) -> str:
        return f"KeyPair(ends_s={self.ends_s!r}, names={self.names!r})"


class CertificateOrder(SparseRecord):
    """What to certify a new key for."""

    subject: str
    begins_s: PointInTime
    ends_s: PointInTime
    ca: KeyPair | None = None
    """The issuer; None for a new CA."""
    names: tuple[str, ...] = ()
    is_client: bool = False


class AdoptedVolume(SparseRecord):
    """The settings that a volume had before a store adopted it."""

    volume: VolumeId
    name: str
    standby: tuple[NodeId, ...] = ()


class StoreSettings(SparseRecord):
    name: str
    ca: KeyPair
    internal: KeyPair
    """What the gateways and PostgreSQL present to each other. It expires with the CA."""
    tls: KeyPair
    """What S3 clients see."""
    new: bool = False
    """Whether the index has never answered. Only then may it be created."""
    sets: tuple[StoreSet, ...] = ()
    last_set: int = 0
    """The highest id that a set has had. Ids are never reused."""
    keys: tuple[StoreKey, ...] = ()
    index_url: str = ""
    """The URL of an external index, which may contain a password."""
    locations: int = 1
    dns_names: tuple[str, ...] = ()
    spread: Spread | None = None
    deleting: bool = False
    reclaimed_ms: int = 0
    """Files that were deleted by this time are freed without the usual delay."""
    adopted: tuple[AdoptedVolume, ...] = ()
    """Empty once the gateways have accepted all volumes of an adoption."""
    releasing: bool = False
    """The store is removed once its volumes are detached, and they stay."""
    refusal: str = ""
    """Why an adoption is being undone."""

    def __repr__(self) -> str:
        return f"StoreSettings(name={self.name!r}, sets={self.sets!r})"


def set_matches_index(set_s: float, index_s: float) -> bool:
    """Returns whether a set at one time has every file that the index lists at the other. Gateways
    keep deleted files for an hour."""
    return 0 <= set_s - index_s <= 3600
