"""Maps each read-only request that needs no waiting to the function that answers it."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from vastskyd.manager.derived import placement_views, views, volume_views
from vastskyd.manager.derived.configuration.script import show_configuration
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.record import Record

QUERIES: Final[Mapping[type[Record], Callable[[PlanningContext, Any], Record]]] = {
    requests.ListNodes: views.list_nodes,
    requests.ListDisks: views.list_disks,
    requests.ListVolumes: volume_views.list_volumes,
    requests.ListVolumeNames: volume_views.list_volume_names,
    requests.CountVolumes: volume_views.count_volumes,
    requests.ShowConfiguration: show_configuration,
    requests.ListJobs: views.list_jobs,
    requests.ListEvents: views.list_events,
    requests.ExplainPlacement: views.explain_placement,
    requests.PlanRebalance: placement_views.plan_rebalance,
}
