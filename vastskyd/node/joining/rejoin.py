"""Lets a member join again, for a new certificate or new addresses."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

import msgspec

from vastskyd.config.settings import Config
from vastskyd.model.api.requests import JoinCluster
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.protocol.certificates import ChangeAddresses
from vastskyd.model.protocol.peer_requests import Renewed
from vastskyd.node import bootstrap
from vastskyd.node.addresses import can_bind
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.credentials import Credentials
from vastskyd.peers.ca import CA_CERT
from vastskyd.peers.join_token import parse_token
from vastskyd.ports.host import Addresses
from vastskyd.store import identity_file

_JOIN = "`vastskyctl join TOKEN --address ADDRESS`"
_RESTART_S = 30.0
_POLL_S = 0.1


def is_only_manager(identity: Identity, request: JoinCluster) -> bool:
    """A token from its standby manager shows that the standby has taken over."""
    if Role.MANAGER not in identity.roles or identity.managers:
        return False
    standby = identity.standby_manager
    return not standby or parse_token(request.token).manager != standby


async def await_identity(node: Callable[[], ClusterNode | None]) -> None:
    """Waits until a host that has just become the only manager has restarted its services, since
    a script's `join` may follow the recovery at once."""
    with suppress(TimeoutError):
        async with asyncio.timeout(_RESTART_S):
            while _has_outdated_identity(node()):  # noqa: ASYNC110 - the node is replaced
                await asyncio.sleep(_POLL_S)


def _has_outdated_identity(node: ClusterNode | None) -> bool:
    if node is None or node.manager is None or node.manager.records is None:
        return False
    cluster, own = node.manager.records.the_cluster(), node.identity
    is_alone = not (cluster.managers or cluster.new_managers)
    return is_alone and (bool(own.managers) or own.history.number < cluster.history.number)


def is_renewal(now: Identity, request: JoinCluster) -> bool:
    """Returns whether the request is for the current cluster, with the same name and roles. The
    only manager can join again only to change its addresses."""
    moves = request.addresses not in ((), now.addresses) and request.rack in ("", now.rack)
    return (
        (moves or not is_only_manager(now, request))
        and parse_token(request.token).cluster == now.cluster
        and request.node in ("", now.node)
        and {*request.roles} in (set(), {*now.roles} - {Role.MANAGER})
    )


def for_member(request: JoinCluster, before: Identity) -> JoinCluster:
    return msgspec.structs.replace(
        request,
        node=before.node,
        roles=before.roles,
        rack=request.rack or before.rack,
        addresses=request.addresses or before.addresses,
        replace=True,
        fewer_networks=request.fewer_networks or not request.addresses,
    )


async def renumber_manager(
    node: ClusterNode,
    config: Config,
    request: JoinCluster,
    credentials: Credentials,
    here: Addresses,
    warn: Callable[[str], None],
) -> Identity:
    """Changes the addresses of the only manager. Its identity is written last, so an interrupted
    command can be repeated."""
    if node.manager is None:
        raise ConflictError("this host's manager is starting", hint="try again in a moment")
    token, tls = parse_token(request.token), bootstrap.tls_directory(config)
    addresses = await asyncio.to_thread(
        bootstrap.joining_addresses, request.addresses, token, here, request.fewer_networks
    )
    key = bootstrap.stored_key(config, credentials)
    change = ChangeAddresses(secret=token.secret, addresses=addresses, csr_pem=key.csr_pem())
    renewed = msgspec.convert(await node.manager.execute(change), Renewed)
    trusted = (tls / CA_CERT).read_text("ascii")
    key.save(tls, renewed.certificate_pem, trusted, keep_key=not credentials.node_key())
    moved = msgspec.structs.replace(node.identity, addresses=addresses, manager_addresses=addresses)
    identity_file.save(config.state_path, moved)
    if (records := node.manager.records) and len(records.nodes) > 1:
        warn(f"the manager has moved: create a new token, and run {_JOIN} on every other host")
    return moved


async def lost_addresses(identity: Identity, here: Addresses) -> UnreachableError | None:
    """Returns an error if the host has none of its addresses. One network may just be down."""
    own = identity.addresses
    # Binding is much cheaper than asking for a route.
    if any(map(can_bind, own)) or await asyncio.to_thread(any, map(here.has, own)):
        return None
    hint = f"repair the network, or run {_JOIN} here with the new address"
    if identity.managers:
        hint += (
            "; if most managers have new addresses, begin on one of them, and first run"
            " `vastskyctl cluster recover --again --allow-missing` there"
        )
    hint += (
        "; only if this is a clone and the original still runs, stop vastskyd and vastsky-etcd"
        " instead, and delete /var/lib/vastsky"
    )
    return UnreachableError(f"this host no longer has its address {' or '.join(own)}", hint=hint)
