"""Defines the views of one host, which are available without the manager."""

from vastskyd.model.api.views.nodes import DiskView
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ClusterId, NodeId, VolumeId
from vastskyd.model.record import Record


class LocalVolume(Record):
    """A volume that is attached to this host, in the state that the host's kernel shows."""

    id: VolumeId
    """The volume's id."""
    name: str
    """The volume's name."""
    device: str
    """The volume's device, such as `/dev/vastsky/data`."""
    state: str
    """`active`, `degraded`, `rebuilding`, `stalled` (writes wait), `assembling`, `in-use`,
    `detaching` or `failed`."""
    message: str
    """A human-readable note on missing legs, or on what the volume is waiting for."""
    rebuilt_bytes: int = 0
    """The resynced part of the legs that are being rebuilt, else 0."""
    rebuild_bytes: int = 0
    """The total size of the legs that are being rebuilt, else 0."""
    shared: bool = False
    """Whether other hosts may use the volume as well."""


class LocalView(Record):
    """The state of this host, available without the manager."""

    version: str
    """The version of the running vastskyd."""
    node: str
    """This host's name in the cluster; empty if it belongs to none."""
    cluster_name: str
    """The cluster's name; empty if this host belongs to none."""
    roles: tuple[Role, ...]
    """This host's roles."""
    connected: bool
    """Whether this host is connected to the manager, or runs it."""
    volumes: tuple[LocalVolume, ...] = ()
    """The volumes that are attached to this host."""
    disks: tuple[DiskView, ...] = ()
    """This host's disks."""
    problems: tuple[str, ...] = ()
    """Descriptions of vastskyd's own current problems on this host."""
    standby_manager: str = ""
    """The standby manager, as far as this host knows; empty if there is none."""


class Initialised(Record):
    """This host after it has created or joined a cluster."""

    cluster: ClusterId
    """The cluster's id."""
    cluster_name: str
    """The cluster's name."""
    node: NodeId
    """This host's name in the cluster."""
    roles: tuple[Role, ...]
    """This host's roles."""
    addresses: tuple[str, ...] = ()
    """The addresses at which other hosts reach this one, one for each data network."""
    problems: tuple[str, ...] = ()
    """What this host lacks for its roles and how to get it, as sentences."""
    warnings: tuple[str, ...] = ()
    """Other things that the administrator should know, as sentences."""


class NewKey(Record):
    """A new key for encrypted volumes."""

    key: str
    """The secret key."""
    key_id: str
    """Its id, which is public."""


class LoadedKey(Record):
    """A key that this head has stored."""

    key_id: str
    """The key's id."""
    node: NodeId
    """This host's name in the cluster."""


class ReportView(Record):
    """An archive for a bug report."""

    file: str
    """The archive's path."""
    missing: tuple[str, ...]
    """What could not be collected, and why."""
