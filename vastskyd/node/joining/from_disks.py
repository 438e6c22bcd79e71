"""Finds the clusters on this host's disks, and decides whether one may be founded again."""

import asyncio
import logging
import re
from pathlib import Path

import msgspec

from vastskyd.manager.state.cluster_state import NO_CLUSTER
from vastskyd.model.api.requests import InitCluster, ShowRecovery, ShowStatus
from vastskyd.model.api.views import RecoveryView
from vastskyd.model.cluster.identity import Identity, leave_command
from vastskyd.model.cluster.records import Role
from vastskyd.model.disk_selection import FROM_DISKS
from vastskyd.model.errors import (
    ConflictError,
    ExistsError,
    InvalidError,
    NotFoundError,
    VastskyError,
)
from vastskyd.model.ids import SHORT_ID_DIGITS, ClusterId, NodeId
from vastskyd.model.manager_role import with_manager_role
from vastskyd.model.ondisk.disk_metadata import DiskDescription
from vastskyd.model.ondisk.disk_metadata_slots import Current, Damaged, NeedsUpgrade, choose
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.managers import Managers
from vastskyd.peers.old_managers import await_manager, find_manager
from vastskyd.ports.disks import BlockDevice, Disks

log = logging.getLogger(__name__)

_ANSWER_S = 5.0


class FoundCluster(msgspec.Struct, frozen=True):
    """A cluster according to this host's disks, which were in `own_nodes`. `other_nodes` have
    further legs of their volumes. Disks store no addresses."""

    id: ClusterId
    name: str
    has_volumes: bool = False
    own_nodes: tuple[NodeId, ...] = ()
    other_nodes: tuple[NodeId, ...] = ()

    def __str__(self) -> str:
        return f"{self.name} ({self.id})"


Found = tuple[FoundCluster, ...]


class LocalClusters:
    """Reads the disks' metadata only if the list of disks has changed, because clients poll a host
    that has no cluster."""

    def __init__(self, disks: Disks) -> None:
        self._disks = disks
        self._known: dict[BlockDevice, DiskDescription | None] = {}

    async def find(self, *, reread: bool = False) -> Found:
        try:
            blocks = [each for each in await self._disks.list(reread=reread) if each.member]
        except VastskyError as error:
            log.warning("the disks of this host cannot be listed: %s", error.message)
            return ()
        if reread or blocks != list(self._known):
            self._known = {block: await self._read(block.path) for block in blocks}
        by_cluster: dict[ClusterId, list[DiskDescription]] = {}
        for disk in filter(None, self._known.values()):
            by_cluster.setdefault(disk.cluster, []).append(disk)
        return tuple(_cluster_of(by_cluster[cluster]) for cluster in sorted(by_cluster))

    async def _read(self, path: str) -> DiskDescription | None:
        try:
            found = choose((await self._disks.read_slots(path)).slots)
        except VastskyError as error:
            log.warning("%s cannot be read: %s", path, error.message)
            return None
        if isinstance(found, Damaged | NeedsUpgrade):
            log.warning("%s cannot be used: %s", path, found.message)
        return found.description if isinstance(found, Current) else None


def _cluster_of(disks: list[DiskDescription]) -> FoundCluster:
    here = {disk.disk for disk in disks}
    legs = [leg for disk in disks for extent in disk.extents for leg in extent.legs if leg.node]
    own = {leg.node for leg in legs if leg.disk in here}
    return FoundCluster(
        id=disks[0].cluster,
        name=max(disk.cluster_name for disk in disks) or "vastsky",
        has_volumes=any(disk.extents for disk in disks),
        own_nodes=tuple(sorted(own)),
        other_nodes=tuple(sorted({leg.node for leg in legs} - own)),
    )


def choose_cluster(
    found: Found, request: InitCluster, member: Identity | None, state: Path
) -> FoundCluster:
    """Returns the cluster to found again. `member` is this host's identity, if it has one."""
    wanted = request.cluster
    matches = [each for each in found if wanted in ("", each.id, each.name)]
    if matches[1:]:
        raise InvalidError(
            f"this host has disks of the clusters {' and '.join(map(str, matches))}",
            hint=f"choose one: add {' or '.join(f'`--cluster {each.id}`' for each in matches)}",
        )
    if matches:
        chosen = matches[0]
    elif member is not None and wanted in ("", member.cluster, member.cluster_name):
        chosen = FoundCluster(member.cluster, member.cluster_name)
    elif not found and re.fullmatch(f"[0-9a-f]{{{SHORT_ID_DIGITS}}}", wanted):
        chosen = FoundCluster(ClusterId(wanted), request.name)
    else:
        raise _no_disks_error(found, wanted)
    if member is not None:
        _check_member(member, chosen, state)
    return chosen


def _no_disks_error(found: Found, wanted: str) -> NotFoundError:
    return NotFoundError(
        f"this host has no readable disk of {f'cluster {wanted}' if wanted else 'a cluster'}",
        hint=f"its disks belong to {' and '.join(map(str, found))}"
        if found
        else "run the command on a host with data disks, or add `--cluster ID` with the id that"
        " `vastskyctl status` shows there; `journalctl -u vastskyd` names unreadable disks",
    )


def _check_member(member: Identity, chosen: FoundCluster, state: Path) -> None:
    if member.cluster != chosen.id:
        raise ConflictError(
            f"this host has disks of cluster {chosen}, but is a node of cluster"
            f" {member.cluster_name} ({member.cluster})",
            hint="if that was created by mistake and none of its volumes is needed, run"
            f" {leave_command(str(state))} on each of its hosts, then repeat this command",
        )
    if Role.MANAGER in member.roles:
        raise ExistsError(
            f"this host is a manager of cluster {chosen}, which needs no new CA",
            hint="`vastskyctl status` shows the next step",
        )


def for_survivor(request: InitCluster, member: Identity) -> InitCluster:
    """A host that still has its identity keeps the name and roles, which its devices depend on."""
    roles = with_manager_role(member.roles, True)
    if request.node not in ("", member.node) or {*request.roles} not in (set(), {*roles}):
        raise InvalidError(
            f"this host stays node {member.node}, with its roles", hint="omit --node and --role"
        )
    return msgspec.structs.replace(
        request,
        node=member.node,
        roles=roles,
        addresses=request.addresses or member.addresses,
        rack=request.rack or member.rack,
    )


def no_cluster_error(found: Found) -> ConflictError:
    if not found:
        return ConflictError("this host belongs to no cluster", hint=NO_CLUSTER)
    if not any(each.has_volumes for each in found):
        return ConflictError(
            "this host belongs to no cluster, but has empty disks of cluster"
            f" {' and '.join(map(str, found))}",
            hint="if that cluster has volumes on other hosts and all its managers are lost, run"
            f" {FROM_DISKS} on one host; otherwise {NO_CLUSTER}",
        )
    names = " and ".join(str(each) for each in found if each.has_volumes)
    return ConflictError(
        f"this host belongs to no cluster, but its disks hold volumes of cluster {names}",
        hint="if that cluster has a manager, run `vastskyctl cluster token` there and `vastskyctl"
        f" join TOKEN --replace` here; if all managers are lost, run {FROM_DISKS} on one host",
    )


async def running_manager(
    cluster: FoundCluster, peers: tuple[str, ...], planned: Identity, before: Identity | None
) -> str:
    """Returns where a manager of the cluster answers. An empty string does not prove that there is
    none: it may be off, cut off, or unknown to this host."""
    known = () if before is None else Managers(before).hosts.values()
    answers = await asyncio.gather(
        find_manager(cluster.id, (*peers, *cluster.other_nodes), planned.port),
        *(find_manager(cluster.id, each.addresses, each.port) for each in known),
    )
    if any(answers) or before is not None:
        return max(answers)
    return await await_manager(cluster.id, planned.addresses, planned.port)


def still_running_error(cluster: FoundCluster, manager: str) -> ConflictError:
    return ConflictError(
        f"a manager of cluster {cluster} answers at {manager}",
        hint="run `vastskyctl cluster token` there, then `vastskyctl join TOKEN --replace` here",
    )


async def refuse_if_managed(node: ClusterNode) -> None:
    """Keeps a host from leaving a working cluster for one that was founded from the same disks."""
    try:
        async with asyncio.timeout(_ANSWER_S):
            await node.forward(ShowStatus(brief=True))
    except (VastskyError, TimeoutError):
        return
    raise ConflictError(
        f"the token is from another CA, but this host's manager {node.managers.leader} answers",
        hint="create a new token with `vastskyctl cluster token`; if the cluster was founded a"
        " second time, first stop vastskyd on the managers of the one that you give up",
    )


async def awaits_recovery(node: ClusterNode) -> bool:
    """Returns whether a manager without records has this node's inventory."""
    try:
        view = await node.forward(ShowRecovery())
    except VastskyError:
        return False
    return isinstance(view, RecoveryView) and node.identity.node in view.nodes


def disk_warnings(found: Found, identity: Identity) -> tuple[str, ...]:
    """Returns what a host that creates or joins a cluster should know about its disks."""
    warnings = []
    for each in found:
        if each.id != identity.cluster and each.has_volumes:
            warnings.append(
                f"this host's disks hold volumes of cluster {each}, which are left alone; to"
                f" recover that cluster instead, run {FROM_DISKS}"
            )
        elif each.own_nodes and identity.node not in each.own_nodes:
            warnings.append(
                f"this host's disks were in node {' and '.join(each.own_nodes)}; settings with"
                f" that name, such as standby heads, do not apply to {identity.node}"
            )
    return tuple(warnings)
