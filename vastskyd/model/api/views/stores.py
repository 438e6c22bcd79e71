"""Defines the views of object stores. They contain no secrets."""

from enum import StrEnum

from vastskyd.model.api.views.cluster import Problem
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.record import Duration, PointInTime, Record


class StoreState(StrEnum):
    """Whether an object store answers."""

    STARTING = "starting"
    SERVING = "serving"
    DEGRADED = "degraded"  # it answers, but a set does not
    FAILED = "failed"  # it does not answer
    STOPPED = "stopped"  # its index volume is detached, or the cluster is stopped
    DELETING = "deleting"


class StorePartView(Record):
    """The index or a set of an object store."""

    id: int
    """The set's id; 0 for the index."""
    volume: str
    """The name of its volume."""
    volume_id: VolumeId
    """The id of its volume."""
    size_bytes: int
    """The size of the volume."""
    health: str
    """The health of the volume, as in VolumeView."""
    copies: int
    """The number of copies, or with parity of legs, that the volume should have."""
    copies_in_sync: int
    """The number of those that are in sync."""
    hosts: tuple[NodeId, ...]
    """The nodes that store the legs."""
    head: str
    """The node that has the volume; empty if it is detached."""
    standby: tuple[NodeId, ...]
    """The other heads that can take over, in order of preference."""
    rack: str
    """For a set, its location: the rack of its first head, or else that head's name."""
    state: ServiceState
    """Whether its gateway answers, as in ServiceView."""
    message: str
    """Why it does not answer, or its volume is unhealthy; otherwise empty."""
    endpoint: str
    """The S3 URL of its gateway. A set's URL changes with its head."""
    weight: int
    """The set's share of new files."""
    draining: bool
    """Whether the set is being removed."""
    errors: tuple[Problem, ...] = ()
    """The errors of the volume, as in VolumeView."""


class StoreKeyView(Record):
    """An S3 access key, without its secret."""

    name: str
    """The key's name."""
    key_id: str
    """The access key id."""
    read_only: bool
    """Whether it allows only reading."""
    buckets: tuple[str, ...]
    """The buckets that it can access; empty for all."""
    created_s: PointInTime
    """When it was added."""
    append_only: bool = False
    """Whether it can write, but not destroy a version or change a bucket."""


class StoreKeyList(Record):
    """The access keys of an object store."""

    keys: tuple[StoreKeyView, ...]
    """The keys, sorted by name."""


class SpreadView(Record):
    """The SpreadOSD API of an object store."""

    bucket: str
    """The bucket that it serves."""
    networks: tuple[str, ...]
    """The networks whose clients have access."""
    read_only: bool
    """Whether it refuses changes."""
    at_time_s: PointInTime
    """The time whose versions it serves; 0 for the latest."""
    at_name: str
    """The name of the versions that it serves; empty for the latest."""
    rpc_address: str
    """The address and port of MessagePack-RPC."""
    http_url: str
    """The URL of the HTTP API."""


class StoreView(Record):
    """An object store."""

    id: VolumeId
    """The store's id, which is that of its index volume."""
    name: str
    """The store's name."""
    state: StoreState
    """Whether it answers."""
    message: str
    """Why it is not serving, or a volume is unhealthy; otherwise empty."""
    address: str
    """The floating address with its prefix length."""
    endpoint: str
    """The S3 URL at the floating address."""
    dns_names: tuple[str, ...]
    """The DNS names in its TLS certificate."""
    ca_certificate: str
    """The certificate of the store's CA in PEM format, which clients must trust."""
    ca_expires_s: PointInTime
    """When the CA expires."""
    certificate_expires_s: PointInTime
    """When the gateways' certificate expires. The manager renews it a year earlier."""
    locations: int
    """The number of racks that receive each file."""
    size_bytes: int
    """The total size of the sets."""
    index_url: str
    """The URL of an external index, without password and parameters; otherwise empty."""
    index: StorePartView
    """The index volume. Its head has the floating address, also with an external index."""
    sets: tuple[StorePartView, ...]
    """The sets, sorted by id."""
    keys: tuple[StoreKeyView, ...]
    """The access keys, sorted by name."""
    spread: SpreadView | None
    """The SpreadOSD API; none if it is off."""


class StoreAccess(Record):
    """A new access key. Only vastskyctl, which generates the secret, prints this record."""

    store: StoreView
    """The store before the key was added, with its endpoint and CA certificate."""
    key_id: str
    """The access key id; empty if no key was added."""
    secret: str
    """The secret access key; empty unless it was generated."""

    def __repr__(self) -> str:
        return f"StoreAccess(key_id={self.key_id!r})"


class StoreList(Record):
    """A page of object stores."""

    stores: tuple[StoreView, ...]
    """The stores, sorted by name."""
    next: str = ""
    """The token of the next page; empty on the last page."""


class ObjectPlace(Record):
    """A set, or the index, that holds data of an object."""

    set_id: int
    """The set's id; 0 if the data is stored in the index."""
    volume: str
    """The name of its volume; empty if the index is external or the set was removed by force."""
    head: str
    """The node that has the volume."""
    hosts: tuple[NodeId, ...]
    """The nodes that store the volume's legs."""


class ObjectVersion(Record):
    """A version of an object."""

    version_id: str
    """The S3 version id."""
    time_s: PointInTime
    """When it was written."""
    name: str
    """Its SpreadOSD version name; may be empty."""
    size_bytes: int
    """The size of its data."""
    places: tuple[ObjectPlace, ...]
    """Where its data is stored."""


class ObjectVersionList(Record):
    """The versions of an object."""

    versions: tuple[ObjectVersion, ...]
    """The newest 1000 versions, newest first, without delete markers."""


class StorePartStatistics(Record):
    """The counters of a set, or of the gateway at the floating address. They restart at 0 with the
    gateway. Two samples of one epoch give rates."""

    id: int
    """The set's id; 0 for the gateway at the floating address."""
    head: str
    """The node that runs the gateway."""
    epoch: int
    """The number of the volume's attachment."""
    message: str = ""
    """Why the counters could not be read; otherwise empty."""
    clock_s: Duration = 0.0
    """The head's monotonic clock when the sample was taken."""
    reads: int = 0
    """The number of reads."""
    writes: int = 0
    """The number of writes."""
    deletes: int = 0
    """The number of DELETE requests to the gateway."""
    read_bytes: int = 0
    """The amount of data read."""
    written_bytes: int = 0
    """The amount of data written."""
    errors: int = 0
    """The number of requests that failed in the gateway."""
    free_bytes: int = 0
    """The free space of the volume's file system."""
    items: int | None = None
    """The number of files in the set, which can lag; none without an answer, and for id 0."""
    used_bytes: int | None = None
    """The size of these files; none whenever `items` is."""


class StoreStatistics(Record):
    """The counters of an object store."""

    parts: tuple[StorePartStatistics, ...]
    """The gateway at the floating address, and then the sets by id."""
