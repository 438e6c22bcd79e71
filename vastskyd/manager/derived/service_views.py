"""Builds the view of the services that follow a volume."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import service_report, service_state
from vastskyd.model.api.views import ServiceView
from vastskyd.model.cluster.records import Volume
from vastskyd.model.cluster.serving import mount_point
from vastskyd.model.state.reported_state import ServiceReport


def service_view(context: PlanningContext, volume: Volume) -> ServiceView | None:
    """Returns None if the volume is not served."""
    serving = volume.serving
    if serving is None:
        return None
    report = service_report(context, volume) or ServiceReport()
    return ServiceView(
        kind=serving.kind,
        state=service_state(context, volume),
        address=serving.address,
        gateway=serving.gateway,
        mount_point="" if serving.mount is None else mount_point(volume.name),
        owner="" if serving.mount is None else serving.mount.owner,
        units=serving.units,
        clients=report.clients,
        problem=report.problem,
    )
