"""Sets the cluster's default cache mode, and checks the cache mode of a volume."""

import msgspec

from vastskyd.manager.rules.releases import check_reported, older_release
from vastskyd.manager.state.caches import volume_obstacle
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.requests import SetClusterCache
from vastskyd.model.cluster.records import CacheMode, Role, Severity, Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId


def set_cluster_cache(context: PlanningContext, request: SetClusterCache) -> None:
    """Sets the cache mode of new volumes."""
    cluster = context.records.the_cluster()
    if cluster.cache is request.cache:
        return
    if request.cache is CacheMode.WRITE_BACK:
        _check_releases(context, ())
    context.records.put(msgspec.structs.replace(cluster, cache=request.cache))
    message = f"new volumes use {request.cache} from now on"
    context.event(Severity.INFO, "default-cache-set", cluster.id, message)


def check_cache(context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError if the volume cannot use its cache mode."""
    if volume.cache is not CacheMode.WRITE_BACK:
        return
    if why := volume_obstacle(volume):
        raise ConflictError(
            f"volume {volume.name} cannot use write-back: {why}",
            hint="write-back needs layout raid1, two or more copies and transport nbd, and a volume"
            " that is neither served nor shared",
        )
    heads = () if volume.attachment is None else (volume.attachment.head,)
    _check_releases(context, (*heads, *volume.standby))


def _check_releases(context: PlanningContext, heads: tuple[NodeId, ...]) -> None:
    """Checks `heads` and all heads that are online. Older storage hosts just decline write-back."""
    older = [
        node.id
        for node in context.records.nodes.values()
        if node.id in heads or (Role.HEAD in node.roles and context.node_status[node.id].online)
        if not context.node_status[node.id].knows_write_back
    ]
    if older:
        check_reported(context, older)
        raise older_release(older, "write-back")
