"""Follows what heads report of the volumes that they serve."""

import msgspec

from vastskyd.manager.rules.attachment.attach import attach_on
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.services import service_report
from vastskyd.model.cluster.records import Volume


def record_file_systems(context: PlanningContext) -> None:
    """Clears `Mount.create` once a head has mounted the volume. Only then do its services start, so
    no head creates a file system over their data."""
    for volume in context.volumes():
        serving = volume.serving
        if serving is None or serving.mount is None or not serving.mount.create:
            continue
        report = service_report(context, volume)
        if report is not None and report.mounted and report.settings == serving.digest():
            mount = msgspec.structs.replace(
                serving.mount, create=False, created=True, if_blank=False
            )
            serving = msgspec.structs.replace(serving, mount=mount)
            context.records.update(volume, serving=serving)


def attach_new_service(context: PlanningContext, volume: Volume) -> None:
    """Attaches a new volume on the first of its standby heads. That head may seem offline only
    after a manager restart, so moving the volume is left to `fail_over`."""
    if heads := [head for head in volume.standby if head in context.records.nodes]:
        attach_on(context, volume, heads[0])
