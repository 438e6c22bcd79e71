"""Derives the manager's metrics of the services that follow volumes."""

from collections.abc import Callable
from typing import Final

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import service_report, service_state
from vastskyd.model.cluster.serving import ServiceState
from vastskyd.model.metrics import SERIES_MAX, Family, Metric, Steps
from vastskyd.model.state.service_report import ServiceReport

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
USED = Metric("vastsky_service_used_bytes", "The used space of a share or served mount", _SERVICE)
FREE = Metric("vastsky_service_free_bytes", "The free space of a share or served mount", _SERVICE)
RESTARTS = Metric(
    "vastsky_service_recent_restarts",
    "How often systemd or the present head has restarted the services in the last hour",
    _SERVICE,
)

METRICS = (SERVICE_STATE, SERVICE_CLIENTS, USED, FREE, RESTARTS)

_Row = tuple[tuple[str, ...], ServiceState, ServiceReport]


def service_metrics(look: Callable[[], PlanningContext]) -> Steps:
    unhealthy, healthy = list[_Row](), list[_Row]()
    context = look()
    for number, listed in enumerate(tuple(context.records.volumes.values())):
        volume = context.records.volumes.get(listed.id) if listed.serving else None
        if volume is not None and volume.serving is not None:
            state = service_state(context, volume)
            report = service_report(context, volume) or ServiceReport()
            is_healthy = state in (ServiceState.SERVING, ServiceState.STOPPED)
            is_notable = report.is_nearly_full or (report.restarts and report.restarts.count)
            some = healthy if is_healthy and not is_notable else unhealthy
            if len(some) < SERIES_MAX:
                some.append(((volume.name, volume.id, volume.serving.kind.value), state, report))
        if (volume is not None or number % _VOLUMES_PER_STEP == 0) and (yield None):
            context = look()
    shown = (*unhealthy, *healthy)[:SERIES_MAX]
    yield Family(SERVICE_STATE, (((*labels, state.value), 1) for labels, state, _ in shown))
    yield Family(SERVICE_CLIENTS, ((labels, each.clients) for labels, _, each in shown))
    known = [(labels, each) for labels, _, each in shown if each.used_bytes or each.free_bytes]
    yield Family(USED, ((labels, each.used_bytes) for labels, each in known))
    yield Family(FREE, ((labels, each.free_bytes) for labels, each in known))
    counted = ((labels, each.restarts.count) for labels, _, each in shown if each.restarts)
    yield Family(RESTARTS, counted)
