"""Sets the cluster's default cache mode, and checks the cache mode of a volume."""

from vastskyd.manager.commands.nodes import set_cluster
from vastskyd.manager.state.caches import volume_obstacle
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.requests import SetClusterCache
from vastskyd.model.cluster.records import CacheMode, Volume
from vastskyd.model.errors import ConflictError


def set_cluster_cache(context: PlanningContext, request: SetClusterCache) -> None:
    """Sets the cache mode of new volumes."""
    message = f"new volumes use {request.cache} from now on"
    set_cluster(context, "default-cache-set", message, cache=request.cache)


def check_cache(_context: PlanningContext, volume: Volume) -> None:
    """Raises ConflictError if the volume cannot use its cache mode."""
    if volume.cache is not CacheMode.WRITE_BACK:
        return
    if why := volume_obstacle(volume):
        raise ConflictError(
            f"volume {volume.name} cannot use write-back: {why}",
            hint="write-back needs layout raid1, two or more copies and transport nbd, and a volume"
            " that is not served",
        )
