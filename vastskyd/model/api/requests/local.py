"""Defines the requests that the local host answers itself. They are available over D-Bus only."""

from vastskyd.model.api import views
from vastskyd.model.api.requests.base import Done, Paged, UserRequest
from vastskyd.model.cluster.records import Encryption, Role, Transport


class ShowLocal(UserRequest):
    """Returns this host's state, disks and attachments, without contacting the manager."""

    ANSWER = views.LocalView


class Subscribe(UserRequest):
    """Enables the Changed signal until Unsubscribe is called or the caller disconnects."""

    ANSWER = Done


class Unsubscribe(UserRequest):
    """Cancels the caller's subscription."""

    ANSWER = Done


class ListChanges(Paged):
    """Returns a page of the ranges in which a snapshot differs from an earlier one. Must be called
    on the volume's head. While a long comparison runs, pages are empty but have a next page."""

    ANSWER = views.ChangeList

    volume: str
    since: str
    """The earlier snapshot; empty for all ranges ever written (the rest reads as zeros)."""
    snapshot: str
    """The later snapshot; empty for the volume's current contents."""


class InitCluster(UserRequest):
    """Creates a cluster with this host as its first node and manager. Empty options use the
    configuration."""

    ANSWER = views.Initialised
    name: str
    """The cluster's name. API: Empty for `vastsky`."""
    addresses: tuple[str, ...] = ()
    """This host's address in each data network, in the same order on every host."""
    rack: str = ""
    """This host's rack, used as a failure domain."""
    node: str = ""
    """This host's node name. API: Empty for the host name."""
    encryption: Encryption | None = None
    """The encryption of data between hosts. Use `none` only on isolated networks."""
    roles: tuple[Role, ...] = ()
    """This host's roles. API: Empty for the configured roles, or all."""
    single: bool = False
    """Create a single-host cluster: this host gets all roles, copies go on different disks, and the
    address is detected automatically."""
    transport: Transport = Transport.NBD
    """The default transport for new volumes. Only `nbd` supports encryption."""
    dry_run: bool = False
    """Check this host and report its node name, roles and addresses, without changing anything."""
    one_manager: bool = False
    """Keep this host as the only manager. By default, the first two heads that join and have etcd
    become managers too."""
    from_disks: bool = False
    """Found the cluster on this host's disks again, with a new CA, after all its managers were
    lost. It keeps its id and name."""
    cluster: str = ""
    """The id or name of the cluster to found again, if the disks belong to several. A host without
    disks needs the id."""
    peers: tuple[str, ...] = ()
    """Another host of the cluster to found again. The command is refused if a manager answers
    there."""


class JoinCluster(UserRequest):
    """Adds this host to the cluster that issued `token`. Empty options use the configuration."""

    ANSWER = views.Initialised
    token: str
    """A token from CreateToken."""
    addresses: tuple[str, ...] = ()
    """This host's address in each data network, in the same order on every host."""
    rack: str = ""
    """This host's rack, used as a failure domain."""
    node: str = ""
    """This host's node name. API: Empty for the host name."""
    roles: tuple[Role, ...] = ()
    """This host's roles, which the token must allow. API: Empty for the configured roles, or all
    that the token allows."""
    replace: bool = False
    """Replace an unreachable node of the same name, for example after a reinstallation. Its disks
    are reused if they are in this host, and its certificate is revoked."""
    fewer_networks: bool = False
    """Join even if this host is in fewer data networks than the manager."""
    dry_run: bool = False
    """Check this host and report its node name, roles and addresses, without joining."""


class LoadKey(UserRequest):
    """Checks a key as SetKey does, and stores it on this head."""

    ANSWER = views.LoadedKey
    key: str
    """The key, as `vastskyctl cluster key create` has printed it."""
    replace: bool = False
    """Also make it the key of new encrypted volumes."""


class TakeOver(UserRequest):
    """Makes this standby manager the manager. Make a dry run first, and have a person confirm that
    the manager's host has been off since the time that it returns in `complete_until`. With
    `force`, it also starts a manager that has booted and waits for its standby manager."""

    ANSWER = views.Takeover

    force: bool = False
    """Take over although the other host may have continued alone. Its later writes are missing
    until it returns."""
    dry_run: bool = False
    """Check this host and report the risks, without changing anything."""


class FenceNode(UserRequest):
    """Tests a fence device: cuts a node's power, checks that the node has stopped answering, and
    restores the power. Must be called on the other host of the pair, which takes over if the node
    was the manager."""

    ANSWER = views.FenceTest

    node: str
    """The other host of the pair."""
    device: int = 0
    """The device's position, from 1. By default, the first one that has not been tested. Devices
    that are switched together are tested together."""
    dry_run: bool = False
    """Check the request and query the device, without switching anything."""
