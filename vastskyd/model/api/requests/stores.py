"""Defines the requests about object stores."""

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import JobRequest, Paged, UserRequest
from vastskyd.model.cluster.objects.stores import WEIGHT_DEFAULT
from vastskyd.model.ids import NodeId
from vastskyd.model.record import PointInTime


class ListStores(Paged):
    """Returns a page of the object stores, ordered by name, or one store."""

    ANSWER = views.StoreList

    store: str = ""
    """Select the store with this name or id."""


class OnHeads(JobRequest, kw_only=True):
    """Base of the requests that choose heads for a store or a set."""

    head: str = ""
    """The node that serves it. API: Empty for the suitable head with the fewest volumes."""
    standby: tuple[NodeId, ...] | None = None
    """Heads to fail over to, in order of preference; `any` for all suitable heads. API: Omit it for
    up to two suitable heads. An empty list disables failover."""


class NewStore(OnHeads, kw_only=True):
    """Base of the requests that start an object store."""

    name: str
    """The store's name. Its volumes are named NAME-index and NAME-set-ID."""
    address: str
    """The floating IP address of the S3 endpoint, with its prefix length, such as `192.0.2.20/24`.
    The store's heads need an interface in that network."""
    check_address: bool = False
    """Refuse an address that is in use even while some hosts await their upgrade."""
    force_address: bool = False
    """Use the new address although it seems to be in use, as when a proxy or a cloud's network
    answers for it. API: Otherwise the error is `AddressInUse`."""
    index_url: str = ""
    """The postgresql:// URL of a database to use as the index, instead of a volume. It needs the
    parameter sslmode."""
    locations: int = 1
    """The number of racks that receive each file. It needs as many sets, which are served by the
    head and by standby heads in other racks."""
    dns_names: tuple[str, ...] = ()
    """A DNS name of the floating address, for the TLS certificate."""

    def __repr__(self) -> str:
        return f"{type(self).__name__}(name={self.name!r})"


class CreateStore(NewStore, kw_only=True):
    """Creates an object store with its index and its first set, but without access keys. The job
    completes when S3 answers."""

    size_bytes: int
    """The size of the set's volume: at least 128 MiB, rounded up to a whole MiB."""
    copies: int = 2
    """The number of copies (replicas) of the set's volume. The index gets three if they fit.
    API: Omit it for the cluster's default."""
    thin: bool = False
    """Use thin provisioning for the set's volume."""
    index_size_bytes: int = 0
    """The size of the index volume. API: 0 for a fiftieth of the set, from 512 MiB to 64 GiB."""


class AdoptStore(NewStore, kw_only=True):
    """Starts an object store on restored or cloned volumes, which must be detached and are renamed.
    The store has a new CA and no access keys. The job completes when S3 answers."""

    index: str = ""
    """The volume that has the index. API: Empty with `index_url`."""
    sets: tuple[str, ...]
    """A set as ID=VOLUME, with the id that it had in the original store."""
    force: bool = False
    """Accept restored sets that are not from the hour after the index."""

    def named_volumes(self) -> tuple[str, ...]:
        return (self.index, *(each.partition("=")[2] for each in self.sets))


class StoreRequest(JobRequest):
    """Base of the requests that change a store."""

    store: str
    """The store's name or id."""


class SetStore(StoreRequest):
    """Changes an object store. Omitted settings stay unchanged. The job completes when its gateways
    have applied the change."""

    address: str = ""
    """A new floating IP address with its prefix length."""
    check_address: bool = False
    """Refuse an address that is in use even while some hosts await their upgrade."""
    force_address: bool = False
    """Use the new address although it seems to be in use, as when a proxy or a cloud's network
    answers for it. API: Otherwise the error is `AddressInUse`."""
    dns_names: tuple[str, ...] | None = None
    """Replace the DNS names in the TLS certificate."""
    locations: int | None = None
    """The number of racks that receive each new file."""
    index_url: str = ""
    """A new URL of the same external index, such as with another password."""
    reclaim: bool = False
    """Free the space of deleted objects now. Downloads of them fail, and a backup of the store
    that is in progress lacks them."""

    def __repr__(self) -> str:
        return f"SetStore(store={self.store!r})"


class DeleteStore(StoreRequest):
    """Deletes an object store with all its objects and volumes. An external index is kept."""

    keep_volumes: bool = False
    """Keep the volumes and their data. Those of an unfinished adoption get their names back."""


class AddStoreKey(StoreRequest):
    """Adds an S3 access key, whose id and secret the caller generates. The job completes when all
    running gateways accept it."""

    name: str
    """The key's name, such as that of its user."""
    key_id: str
    """The access key id: 1 to 128 letters, digits, dots, underscores and hyphens."""
    secret: str
    """The secret access key: 16 to 128 printable ASCII characters. No request returns it."""
    read_only: bool = False
    """Allow only reading."""
    buckets: tuple[str, ...] = ()
    """Limit the key to this bucket. API: Empty for all buckets."""
    append_only: bool = False
    """Allow reading and writing, but not destroying a version or changing a bucket."""

    def __repr__(self) -> str:
        return f"AddStoreKey(store={self.store!r}, name={self.name!r})"


class RemoveStoreKey(StoreRequest):
    """Removes an S3 access key. The job completes when all running gateways refuse it."""

    name: str
    """The key's name or id."""


class AddStoreSet(OnHeads, kw_only=True):
    """Adds a set on a new volume to an object store. Existing files are not moved. The job
    completes when the set accepts files."""

    store: str
    """The store's name or id."""
    size_bytes: int
    """The size of the set's volume: at least 128 MiB, rounded up to a whole MiB."""
    copies: int = 2
    """The number of copies (replicas) of the set's volume. API: Omit it for the cluster's
    default."""
    thin: bool = False
    """Use thin provisioning for the set's volume."""
    weight: int = WEIGHT_DEFAULT
    """The set's share of new files, from 0 to 1000000."""
    set_id: int = 0
    """The set's id, which must be higher than all that the store has had. API: Omit it for the next
    one."""


class SetStoreWeight(StoreRequest):
    """Changes a set's weight, which is its share of new files, and stops its removal."""

    set_id: int
    """The set's id."""
    weight: int
    """The set's share of new files, from 0 to 1000000; 0 accepts none."""


class RemoveStoreSet(StoreRequest):
    """Moves a set's files to the other sets, and then deletes its volume."""

    set_id: int
    """The set's id."""
    force: bool = False
    """Delete a set that cannot be drained. Objects that have no copy in another set are lost."""


class SetStoreSpread(StoreRequest):
    """Turns the SpreadOSD API of an object store on or off. That API has no authentication."""

    bucket: str = ""
    """The bucket to serve. API: Empty turns the API off."""
    networks: tuple[str, ...] = ()
    """A network whose clients have access."""
    read_only: bool = False
    """Refuse changes."""
    at_time_s: PointInTime = 0.0
    """Serve the versions of this time, read-only. API: 0 for the latest."""
    at_name: str = ""
    """Serve the versions with this name, read-only."""


class LocateObject(UserRequest):
    """Returns the versions of an object, with the sets and nodes that store them."""

    ANSWER = views.ObjectVersionList

    store: str
    """The store's name or id."""
    bucket: str
    """The object's bucket."""
    key: str
    """The object's key."""


class ShowStoreStatistics(UserRequest):
    """Returns the counters of an object store's gateways, and the contents of its sets."""

    ANSWER = views.StoreStatistics

    store: str
    """The store's name or id."""
