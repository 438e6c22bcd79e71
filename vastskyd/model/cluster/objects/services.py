"""Defines what a head needs to run one volume of an object store, and what its gateway reports."""

from typing import Final

from vastskyd.model.cluster.digests import digest_of
from vastskyd.model.record import SparseRecord

OBJECTS_USER: Final = "vastsky-objects"
"""Runs the gateways and the index, and owns their volumes."""
SETS_MAX: Final = 32
"""Each gateway opens up to nine connections to the index."""
LOCATED_MAX: Final = 1000
"""The number of versions that a gateway locates, newest first."""


class TlsIdentity(SparseRecord):
    """A certificate, followed by its chain, and the private key. Both are PEM."""

    certificate: str
    key: str

    def __repr__(self) -> str:
        return "TlsIdentity(...)"


class SetRoute(SparseRecord):
    """How gateways reach and use a set."""

    id: int
    port: int
    host: str = ""
    """An IP address of the set's head; empty while the volume is detached."""
    weight: int = 10
    rack: str = ""
    draining: bool = False
    direct_port: int = 0
    """The port of its gateway's SpreadOSD HTTP API; 0 if that is off."""


class GatewayKey(SparseRecord):
    """An S3 access key."""

    id: str
    secret: str
    name: str = ""
    read_only: bool = False
    buckets: tuple[str, ...] = ()
    """Empty: all buckets."""
    append_only: bool = False
    """Overrides `read_only`, as in StoreKey."""

    def __repr__(self) -> str:
        return f"GatewayKey({self.id!r})"


class GatewayConfig(SparseRecord):
    """The part of a gateway's settings that changes without a restart."""

    sets: tuple[SetRoute, ...] = ()
    keys: tuple[GatewayKey, ...] = ()
    index_host: str = ""
    """An IP address of the index's head; empty while its volume is detached."""
    index_port: int = 0
    reclaimed_ms: int = 0
    """As in StoreSettings."""
    keeps_files: bool = False
    """No file may be deleted, because the other index of a split brain may list it."""


class Spread(SparseRecord):
    """The settings of the SpreadOSD API."""

    bucket: str
    networks: tuple[str, ...]
    read_only: bool = False
    at_time: int | None = None
    """A `vtime`: whole seconds since 1970."""
    at_name: str | None = None

    def grant(self) -> str:
        return digest_of(Spread(**{key: getattr(self, key) for key in Spread.__struct_fields__}))


class SpreadService(Spread, kw_only=True):
    """A gateway's SpreadOSD API, at the same addresses as its S3."""

    rpc_port: int
    http_port: int


class ObjectService(SparseRecord):
    """The services on one volume of a store: a gateway and, on the index volume unless there is an
    `index_url`, PostgreSQL."""

    set_id: int
    """0 for the index."""
    port: int
    """On all of the head's addresses, for the store's gateways."""
    authority: str
    """The certificate of the store's CA, in PEM."""
    identity: TlsIdentity
    """For mutual TLS, as a client and as a server. Names are not checked."""
    new: bool = False
    """Whether an index may be created. False once a gateway of the store has been ready."""
    s3_port: int = 0
    """0: no S3. The gateway listens on the volume's floating address, or on all addresses if the
    volume has none."""
    s3_identity: TlsIdentity | None = None
    """None: plain HTTP."""
    locations: int = 1
    index_url: str = ""
    """The site's own PostgreSQL database, which can contain a password."""
    spread: SpreadService | None = None
    config: GatewayConfig = GatewayConfig()

    def __repr__(self) -> str:
        return f"ObjectService(set_id={self.set_id}, port={self.port})"

    def digest(self) -> str:
        return digest_of(self)

    def grants(self) -> tuple[str, ...]:
        """Returns a digest of each access key, and of the settings of the SpreadOSD API."""
        spread = () if self.spread is None else (self.spread.grant(),)
        return (*map(digest_of, self.config.keys), *spread)


class GatewayReport(SparseRecord):
    """The contents of a gateway's own set, and counters since the gateway's start."""

    items: int = 0
    """The files in the set. Objects of up to 16 KiB are in the index, and are not counted."""
    stored_bytes: int = 0
    """The size of these files. Both figures can lag by minutes in a large set."""
    size_bytes: int = 0
    free_bytes: int = 0
    """Of the file system."""
    lost_sets: tuple[int, ...] = ()
    """From the index volume: the sets that have files in the index, but are not in the store."""
    missing_files: int = 0
    """The files that the index lists in the set, and that were not found so far."""
    drained: bool = False
    """Whether the set is draining and empty, and the index refuses new files for it."""
    drain_problem: str = ""
    set_reads: int = 0
    set_writes: int = 0
    set_read_bytes: int = 0
    set_written_bytes: int = 0
    """The accesses to the set's files, by all gateways."""
    reads: int = 0
    writes: int = 0
    deletes: int = 0
    errors: int = 0
    """The S3 requests to this gateway by method, and those among them with a status of 5xx."""


class LocatedVersion(SparseRecord):
    """A version of an object, and where its data is."""

    version_id: str
    modified_ms: int
    size_bytes: int
    name: str = ""
    """The version's name in the SpreadOSD API."""
    sets: tuple[int, ...] = ()
    """Empty if the data is in the index."""
