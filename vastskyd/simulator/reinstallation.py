"""Reinstalls simulated hosts, and runs `cluster init --from-disks` and `join` on them.

These functions replace the files and certificates of node/daemon.py, and share its decisions.
"""

import asyncio
import math
from functools import partial
from pathlib import Path

from vastskyd.config.settings import Config
from vastskyd.manager.founding import begin_founding
from vastskyd.model.api.requests import InitCluster
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.network import free_export_port
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.protocol.levels import LEVEL
from vastskyd.model.protocol.peer_requests import Join, Joined
from vastskyd.node import bootstrap
from vastskyd.node.joining import from_disks
from vastskyd.node.manager_client import across_restarts
from vastskyd.simulator.cluster import DaemonCluster
from vastskyd.simulator.faults import DaemonCrash
from vastskyd.simulator.peers import PORT

_STATE = Path("/var/lib/vastsky")
_REQUEST = InitCluster(name="", from_disks=True)


def reinstall(cluster: DaemonCluster, host: str) -> None:
    """Boots the host with an empty system disk. It runs no daemon until it has a cluster."""
    cluster.world.reinstall(host)
    cluster.identities.pop(host, None)
    cluster.members.pop(host, None)


async def no_cluster_error(cluster: DaemonCluster, host: str) -> ConflictError:
    """Returns the error of all other commands on a reinstalled host."""
    return from_disks.no_cluster_error(await _found(cluster, host))


async def init_from_disks(
    cluster: DaemonCluster, host: str, request: InitCluster = _REQUEST
) -> Identity:
    """Finds every manager that the host can reach, as if all had been named with --peer."""
    world, ports = cluster.world, cluster.world.ports(host)
    found = await _found(cluster, host)
    chosen = from_disks.choose_cluster(found, request, _identity(cluster, host), _STATE)
    if managers := _managers(cluster, host):
        raise from_disks.still_running_error(chosen, managers[0])
    node = Node(
        id=ports.node,
        roles=with_manager_role(ports.roles, True),
        addresses=ports.addresses,
        port=PORT,
        export_port=free_export_port((), (PORT,)),
        rack=cluster.racks.get(host, ""),
        joined_s=ports.clock.now_s(),
        level=LEVEL,
    )
    record = bootstrap.new_cluster(Config(), ports.clock, request, node.id, chosen)
    begin_founding(ports.database, record, node)
    cluster.manager = host
    world.connect(host)
    authority = max(world.network.authorities.values(), default=0) + 1
    return _start(cluster, bootstrap.first_identity(record, node), authority)


async def join(cluster: DaemonCluster, host: str, token: str, *, replace: bool = False) -> Identity:
    """Joins a reinstalled or a surviving host to the reachable cluster with the newest CA."""
    world, before = cluster.world, _identity(cluster, host)
    hardware, authority_of = world.hosts[host], world.network.authority_of
    leader = _leader(cluster, host)
    is_survivor = before is not None and authority_of(host) != authority_of(leader)
    if is_survivor and host in world.daemons:
        await world.daemons[host].door.spawn(from_disks.refuse_if_managed(cluster.members[host]))
    request = Join(
        secret=token,
        node=hardware.node,
        roles=with_manager_role(hardware.roles, False),
        addresses=hardware.addresses,
        port=PORT,
        rack=cluster.racks.get(host, ""),
        csr_pem=f"key {world.installations[host]} of {host}",
        replace=replace or before is not None,
        survivor=is_survivor,
        level=LEVEL,
    )
    joined = await across_restarts(partial(_admit, cluster, request), lambda: math.inf)
    identity = Identity(
        cluster=joined.cluster,
        cluster_name=joined.cluster_name,
        node=joined.node,
        roles=joined.roles,
        addresses=request.addresses,
        port=PORT,
        rack=request.rack,
        manager=joined.manager,
        manager_addresses=joined.manager_addresses,
        manager_port=joined.manager_port,
    )
    return _start(cluster, identity, authority_of(leader))


async def _admit(cluster: DaemonCluster, request: Join) -> Joined:
    leader = _leader(cluster, request.node)
    manager = cluster.members[leader].manager
    assert manager is not None
    task = cluster.world.daemons[leader].door.spawn(manager.admit(request))
    await asyncio.wait((task,))
    if task.cancelled() or isinstance(task.exception(), DaemonCrash):
        raise UnreachableError("the manager cannot be reached")
    joined: Joined = task.result()
    return joined


def _start(cluster: DaemonCluster, identity: Identity, authority: int) -> Identity:
    cluster.world.kill_daemon(identity.node)
    cluster.world.network.authorities[identity.node] = authority
    cluster.identities[identity.node] = identity
    cluster.start(identity.node)
    return identity


async def _found(cluster: DaemonCluster, host: str) -> from_disks.Found:
    return await from_disks.LocalClusters(cluster.world.ports(host).disks).find()


def _identity(cluster: DaemonCluster, host: str) -> Identity | None:
    return cluster.members[host].identity if host in cluster.members else None


def _managers(cluster: DaemonCluster, host: str) -> list[str]:
    """Returns the other running managers that the host reaches, whatever their CA."""
    running = (name for name in cluster.members if name in cluster.world.daemons and name != host)
    reached = (name for name in running if cluster.world.network.reaches(host, name))
    return [name for name in reached if cluster.members[name].manager is not None]


def _leader(cluster: DaemonCluster, host: str) -> str:
    def rank(name: str) -> tuple[int, bool]:
        manager = cluster.members[name].manager
        return cluster.world.network.authority_of(name), bool(manager and manager.records)

    if not (managers := _managers(cluster, host)):
        raise UnreachableError("the manager cannot be reached")
    return max(managers, key=rank)
