"""Initializes a cluster on this host, or joins one with a token.

The identity file is written last. An attempt that fails before that can simply be repeated.
"""

import asyncio
import logging
import math
import shutil
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from vastskyd.config.settings import Config
from vastskyd.manager.issuer import Issuer
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.model.api import views
from vastskyd.model.api.requests import InitCluster, JoinCluster
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.identity import Identity, leave_command
from vastskyd.model.cluster.keys import SECRET_DIGITS
from vastskyd.model.cluster.manager_records import Generation
from vastskyd.model.cluster.network import free_export_port, is_loopback
from vastskyd.model.cluster.records import Cluster, Encryption, Node, Role
from vastskyd.model.errors import ConflictError, DamagedError, InvalidError, NotFoundError
from vastskyd.model.host_names import node_name
from vastskyd.model.ids import SHORT_ID_DIGITS, ClusterId, NodeId, node_id
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.node.addresses import checked, default_addresses, reachable, require_networks
from vastskyd.node.credentials import Credentials
from vastskyd.node.joining.from_disks import FoundCluster
from vastskyd.node.manager_client import across_restarts
from vastskyd.node.own_certificate import forget_revoked_keys
from vastskyd.peers import private_files
from vastskyd.peers.authorities import write_files
from vastskyd.peers.ca import (
    CA_CERT,
    CA_KEY,
    NODE_CERT,
    NODE_KEY,
    CertificateAuthority,
    NodeKey,
    csr_key,
    fingerprint,
    key_pem,
    parse_authorities,
    public_key_digest,
)
from vastskyd.peers.join_client import Applicant, join
from vastskyd.peers.join_token import JoinToken, parse_token
from vastskyd.peers.private_files import replace_link
from vastskyd.ports.host import Addresses, Clock
from vastskyd.store import identity_file as identities
from vastskyd.store.database_file import DATABASE, RESTORED, SqliteDatabaseFile, remove_database

log = logging.getLogger(__name__)

_NAME_LENGTH_MAX = 64


def tls_directory(config: Config) -> Path:
    return config.state_path / "tls"


def tls_in_use(config: Config, credentials: Credentials) -> Path:
    """Returns the directory with the certificates and key in use. It is in the state directory, or
    in memory if the key is a systemd credential, so that the key is never written to disk.

    /run/vastsky/tls always resolves to it, because other units load their credentials from there.
    """
    kept = tls_directory(config)
    made = config.runtime_path / "tls"
    key_pem = credentials.node_key()
    if not key_pem:
        _link(made, kept)
        return kept
    try:
        issued_pem, ca_pem = ((kept / name).read_text("ascii") for name in (NODE_CERT, CA_CERT))
    except OSError as error:
        raise NotFoundError(
            f"there is no certificate in {kept}: {error.strerror}",
            hint="join a cluster with `vastskyctl join TOKEN`",
        ) from error
    except UnicodeDecodeError as error:
        raise DamagedError(f"the certificate in {kept} is not text") from error
    key = NodeKey.parse(key_pem)
    if made.is_symlink():
        made.unlink()
    key.save(made, issued_pem, ca_pem)
    return made


def _link(path: Path, target: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)  # left from a key that was a credential
    path.parent.mkdir(parents=True, exist_ok=True)
    replace_link(path, target)


def _encryption(request: InitCluster, config: Config) -> Encryption:
    encryption = request.encryption or config.placement.data_encryption
    if not request.transport.encrypts and encryption is not Encryption.NONE:
        raise InvalidError(
            f"{request.transport.label} does not encrypt the data between hosts",
            hint="if the network is isolated or already encrypted, omit --transport and then run"
            " `vastskyctl cluster set --allow-unencrypted-transports --transport"
            " iscsi` (or nvme), or add --data-encryption none",
        )
    return encryption


def _new_key(credentials: Credentials) -> NodeKey:
    pem = credentials.node_key()
    return NodeKey.parse(pem) if pem else NodeKey.create()


def ca_directory(config: Config) -> Path:
    return config.state_path / "ca"


def database(config: Config) -> Path:
    return config.state_path / DATABASE


class Authority(msgspec.Struct, frozen=True):
    """Issues certificates and tokens with the cluster's CA. Implements manager.issuer.Issuer."""

    loaded: CertificateAuthority | NotFoundError | DamagedError
    clock: Clock

    @property
    def authority(self) -> CertificateAuthority:
        if isinstance(self.loaded, CertificateAuthority):
            return self.loaded
        raise DamagedError(
            f"the cluster's CA cannot be used: {self.loaded.message}",
            hint="restore its directory from a backup of this host and restart vastskyd; without"
            " it no host can join, but existing members keep working",
        )

    def issue(
        self, csr_pem: str, node: NodeId, addresses: tuple[str, ...], *, is_manager: bool = False
    ) -> str:
        authority, now_s = self.authority, self.clock.now_s()
        return authority.issue(csr_pem, node, addresses, now_s, is_manager=is_manager)

    def key_of(self, csr_pem: str) -> str:
        return public_key_digest(csr_key(csr_pem))

    def ca_pem(self) -> str:
        return self.authority.certificate_pem

    def token(
        self,
        cluster: ClusterId,
        manager: Node,
        secret: str,
        expires_s: float,
        roles: tuple[Role, ...],
        *others: Node,
    ) -> str:
        return JoinToken(
            ca_fingerprint=self.authority.fingerprint,
            cluster=cluster,
            manager=manager.id,
            addresses=manager.addresses,
            port=manager.port,
            secret=secret,
            expires_s=expires_s,
            roles=roles,
            others=tuple((each.id, each.addresses, each.port) for each in others),
        ).encode()


def issuer(config: Config, clock: Clock, *, may_lack: bool = False) -> Issuer:
    """Returns the cluster's CA, which refuses to issue anything if its files are lost.
    `may_lack`: a standby manager may not have the CA until it leads."""
    try:
        return Authority(CertificateAuthority.load(ca_directory(config)), clock)
    except (NotFoundError, DamagedError) as error:
        if not may_lack:
            log.error("the cluster's CA cannot be used: %s", error.message)
        return Authority(error, clock)


def init_cluster(
    config: Config,
    clock: Clock,
    request: InitCluster,
    credentials: Credentials,
    here: Addresses,
    found: FoundCluster | None = None,
) -> Identity:
    """Makes this host the manager of a new cluster, or of one that was `found` on its disks. A dry
    run only validates the request and returns the identity that the host would get."""
    host = "" if request.node else socket.gethostname()
    node = node_id(request.node) if request.node else node_name(host)
    roles = _first_roles(request, config)
    addresses = request.addresses or config.addresses
    if request.single:
        addresses = addresses or default_addresses(here)
    addresses = checked(addresses, here)
    _check_leftovers(config)
    cluster = new_cluster(config, clock, request, node, found)
    key = _new_key(credentials)
    member = Node(
        id=node,
        roles=roles,
        addresses=addresses,
        port=config.port,
        export_port=free_export_port((), (config.port,)),
        rack=request.rack or config.rack,
        joined_s=clock.now_s(),
        key=public_key_digest(key.key.public_key()),
        host=host,
        level=LEVEL,
    )
    identity = first_identity(cluster, member)
    if not request.dry_run:
        remove_database(database(config))  # left by a failed attempt
        _create_ca(config, cluster.id, member, key, credentials, clock.now_s())
        write = _write_founding_records if found else _write_records
        write(database(config), cluster, member)
        identities.save(config.state_path, identity)
    return identity


def new_cluster(
    config: Config, clock: Clock, request: InitCluster, node: NodeId, found: FoundCluster | None
) -> Cluster:
    name = (found.name if found else request.name) or "vastsky"
    if len(name) > _NAME_LENGTH_MAX or not name.isprintable():
        raise InvalidError("a cluster name must have 1 to 64 printable characters")
    return Cluster(
        id=found.id if found else ClusterId(clock.new_token(SHORT_ID_DIGITS)),
        name=name,
        manager=node,
        created_s=clock.now_s(),
        encryption=_encryption(request, config),
        copies_apart=FailureDomain.DISK if request.single else FailureDomain.HOST,
        transport=request.transport,
        sealing_key=clock.new_token(SECRET_DIGITS),
        auto_managers=not request.one_manager,
        auto_copies=found is None,
    )


def _write_founding_records(path: Path, cluster: Cluster, node: Node) -> None:
    from vastskyd.manager.founding import begin_founding  # noqa: PLC0415 - slow to load

    begin_founding(SqliteDatabaseFile(path), cluster, node)


def first_identity(cluster: Cluster, member: Node) -> Identity:
    return Identity(
        cluster=cluster.id,
        cluster_name=cluster.name,
        node=member.id,
        roles=member.roles,
        addresses=member.addresses,
        port=member.port,
        rack=member.rack,
        manager=member.id,
        manager_addresses=member.addresses,
        manager_port=member.port,
    )


def _first_roles(request: InitCluster, config: Config) -> tuple[Role, ...]:
    roles = _roles(request.roles or config.roles or tuple(Role))
    if Role.MANAGER not in roles:
        raise InvalidError(
            "the first host of a cluster must be its manager", hint="add --role manager"
        )
    if request.single and len(roles) < len(Role):
        raise InvalidError(
            "a single host must have all roles",
            hint="omit --role, and remove roles from /etc/vastsky/vastskyd.toml",
        )
    return roles


def _create_ca(
    config: Config,
    cluster: ClusterId,
    member: Node,
    key: NodeKey,
    credentials: Credentials,
    now_s: float,
) -> None:
    """Creates the cluster's CA, and the certificate of its first host."""
    authority = CertificateAuthority.create(cluster, now_s)
    # Also removes what a former manager has kept of a CA rotation, which hosts would trust.
    texts = {CA_KEY: key_pem(authority.key), CA_CERT: authority.certificate_pem}
    write_files(ca_directory(config), texts)
    issued = authority.issue(key.csr_pem(), member.id, member.addresses, now_s, is_manager=True)
    key.save(
        tls_directory(config),
        issued,
        authority.certificate_pem,
        keep_key=not credentials.node_key(),
    )


def _check_leftovers(config: Config) -> None:
    """Raises ConflictError if the database belongs to a real cluster, rather than to a failed
    initialization."""
    path = database(config)
    if not path.exists():
        return
    from vastskyd.store.sqlite import SqliteStore  # noqa: PLC0415 - only for managers

    store = SqliteStore(path)
    try:
        state = load(store.load())
    finally:
        store.close()
    if len(state.nodes) > 1 or state.disks or state.volumes:
        raise ConflictError(
            f"{path} already contains a cluster",
            hint=f"restore {config.state_path / identities.FILE_NAME}, or move the database away",
        )


def _write_records(path: Path, cluster: Cluster, node: Node) -> None:
    from vastskyd.store.sqlite import SqliteStore  # noqa: PLC0415 - only for managers

    path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    store = SqliteStore(path)
    try:
        transaction = Transaction(load(store.load()))
        transaction.put(cluster)
        transaction.put(node)
        transaction.put(Generation(number=0))
        store.commit(transaction.puts(), transaction.deletes())
    finally:
        store.close()


def already_member_error(config: Config, identity: Identity, nodes: int) -> ConflictError:
    """Returns the error that explains why this host cannot create or join a cluster, and how to
    leave its current one. `nodes` is that cluster's node count if this host manages it, otherwise
    0."""
    state = config.state_path
    message = f"this host is already node {identity.node} of cluster {identity.cluster_name}"
    leave = leave_command(str(state))
    if identity.manager != identity.node:
        return ConflictError(
            message,
            hint=f"to leave, run `vastskyctl node replace {identity.node}` on another host, then"
            f" {leave} here",
        )
    if not nodes and (state / RESTORED).exists():
        return ConflictError(
            f"{message}, and its manager, which has no records",
            hint="run `vastskyctl cluster recover`; if the cluster was also founded again on"
            f" another host, run {leave} here instead, then join that host",
        )
    if nodes != 1:
        return ConflictError(
            f"{message}, and its manager",
            hint=f"leaving destroys the cluster: remove the other nodes first (see `vastskyctl node"
            f" list`), then run {leave} here",
        )
    return ConflictError(
        f"{message}, and the only one",
        hint=f"if that cluster was a mistake and none of its volumes is needed: {leave}; then join"
        " the other cluster",
    )


def is_survivor(config: Config, token: JoinToken) -> bool:
    """Returns whether this host is a node already, but does not know the token's CA."""
    try:
        trusted = parse_authorities((tls_directory(config) / CA_CERT).read_text("ascii"))
    except (OSError, UnicodeDecodeError, DamagedError):
        return False
    is_node = identities.load(config.state_path) is not None
    return is_node and token.ca_fingerprint not in map(fingerprint, trusted)


async def join_cluster(
    config: Config,
    clock: Clock,
    request: JoinCluster,
    credentials: Credentials,
    here: Addresses,
    warn: Callable[[str], None] = log.warning,
) -> Identity:
    """Joins the token's cluster, or gets a new certificate if this host is one of its nodes. Raises
    NotFoundError if the host lacks one of its addresses. A dry run does not contact the manager."""
    token = parse_token(request.token)
    wanted = request.addresses or config.addresses
    addresses = await asyncio.to_thread(
        joining_addresses, wanted, token, here, request.fewer_networks
    )
    applicant = _applicant(config, request, token, addresses)
    identity = _planned_identity(token, applicant)
    if request.dry_run:
        return identity
    key, began_s = stored_key(config, credentials), asyncio.get_running_loop().time()
    attempt = partial(join, token, applicant, key, now_s=clock.now_s())
    # A node that is replaced may first have to give up the manager role.
    joined = await across_restarts(attempt, lambda: math.inf if request.replace else began_s)
    for warning in joined.warnings:
        warn(warning)
    key.save(
        tls_directory(config),
        joined.certificate_pem,
        joined.ca_pem,
        keep_key=not credentials.node_key(),
    )
    forget_revoked_keys(tls_directory(config), joined.manager)
    identity = msgspec.structs.replace(
        identity,
        cluster=joined.cluster,
        cluster_name=joined.cluster_name,
        node=joined.node,
        roles=joined.roles,
        manager=joined.manager,
        manager_addresses=joined.manager_addresses,
        manager_port=joined.manager_port,
    )
    identities.save(config.state_path, identity)
    return identity


def _applicant(
    config: Config, request: JoinCluster, token: JoinToken, addresses: tuple[str, ...]
) -> Applicant:
    host = "" if request.node else socket.gethostname()
    return Applicant(
        node=node_id(request.node) if request.node else node_name(host),
        roles=_roles(request.roles or config.roles or token.roles),
        addresses=addresses,
        port=config.port,
        rack=request.rack or config.rack,
        host=host,
        replace=request.replace,
        survivor=is_survivor(config, token),
    )


def _planned_identity(token: JoinToken, applicant: Applicant) -> Identity:
    return Identity(
        cluster=token.cluster,
        cluster_name="",
        node=applicant.node,
        roles=applicant.roles,
        addresses=applicant.addresses,
        port=applicant.port,
        rack=applicant.rack,
        manager=token.manager,
        manager_addresses=token.addresses,
        manager_port=token.port,
    )


def joining_addresses(
    wanted: tuple[str, ...], token: JoinToken, here: Addresses, fewer: bool
) -> tuple[str, ...]:
    # A cluster on loopback addresses has all its nodes on this host.
    if all(map(is_loopback, token.addresses)):
        return checked(wanted, here)
    addresses = reachable(wanted, here)
    if not fewer:
        require_networks(addresses, token.addresses, here)
    return addresses


def stored_key(config: Config, credentials: Credentials) -> NodeKey:
    """Returns the host's key. A new key is stored before its first use: if the manager's answer is
    lost, it recognises the host by the key at the next attempt."""
    if credentials.node_key():
        return _new_key(credentials)
    directory = tls_directory(config)
    try:
        return NodeKey.load(directory)
    except (NotFoundError, DamagedError):
        key = NodeKey.create()
    private_files.write(directory, {NODE_KEY: key_pem(key.key)})
    return key


def _roles(roles: tuple[Role, ...]) -> tuple[Role, ...]:
    return tuple(role for role in Role if role in roles)


def initialised(identity: Identity, problems: tuple[str, ...], *more: str) -> views.Initialised:
    return views.Initialised(
        cluster=identity.cluster,
        cluster_name=identity.cluster_name,
        node=identity.node,
        roles=identity.roles,
        addresses=identity.addresses,
        problems=problems,
        warnings=more,
    )
