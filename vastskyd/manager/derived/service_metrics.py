"""Derives the manager's metrics of the services that follow volumes."""

from collections.abc import Callable
from typing import Final

from vastskyd.manager.derived.volume_views import service_view
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.views import ServiceView
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.metrics import SERIES_MAX, Family, Metric, Steps

_SERVICE: Final = ("volume", "volume_id", "kind")
_VOLUMES_PER_STEP: Final = 1000

SERVICE_STATE = Metric(
    "vastsky_service_state",
    "The state of a share, an iSCSI export or mounted services; always 1",
    (*_SERVICE, "state"),
)
SERVICE_CLIENTS = Metric(
    "vastsky_service_clients", "The number of connected client addresses or initiators", _SERVICE
)

METRICS = (SERVICE_STATE, SERVICE_CLIENTS)

_Labels = tuple[str, ...]


def service_metrics(look: Callable[[], PlanningContext]) -> Steps:
    unhealthy, healthy = list[tuple[_Labels, ServiceView]](), list[tuple[_Labels, ServiceView]]()
    context = look()
    for number, listed in enumerate(tuple(context.records.volumes.values())):
        volume = context.records.volumes.get(listed.id) if listed.serving else None
        if volume is not None and (view := service_view(context, volume)) is not None:
            is_healthy = view.state in (ServiceState.SERVING, ServiceState.STOPPED)
            some = healthy if is_healthy else unhealthy
            if len(some) < SERIES_MAX:
                some.append(((volume.name, volume.id, view.kind.value), view))
        if (volume is not None or number % _VOLUMES_PER_STEP == 0) and (yield None):
            context = look()
    shown = (*unhealthy, *healthy)[:SERIES_MAX]
    yield Family(SERVICE_STATE, (((*labels, each.state.value), 1) for labels, each in shown))
    yield Family(SERVICE_CLIENTS, ((labels, each.clients) for labels, each in shown))
