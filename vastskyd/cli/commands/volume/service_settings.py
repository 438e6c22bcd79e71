"""Reads the settings of a served volume back as the options of `vastskyctl volume serve`."""

from vastskyd.model.api import views
from vastskyd.model.cluster.serving import ServiceKind
from vastskyd.model.export_names import served_target
from vastskyd.model.mount_points import MOUNT_ROOT


def service_settings(volume: views.VolumeView) -> dict[str, object]:
    """Returns the values of the options that set the service up, by their parameters' names.

    The result is empty for a volume that is not served, or that belongs to a share or an object
    store. It has no secrets, and never `mkfs`, which is an action rather than a setting.
    """
    service = volume.service
    if service is None or service.kind not in (ServiceKind.ISCSI, ServiceKind.MOUNT):
        return {}
    has_default_path = service.mount_point == f"{MOUNT_ROOT}/{volume.name}"
    settings = {
        "mount": service.kind is ServiceKind.MOUNT,
        "initiators": volume.initiators,
        "target": "" if volume.target == served_target(volume.id) else volume.target,
        "mount_point": "" if has_default_path else service.mount_point,
        "mount_options": ",".join(service.mount_options),
        "owner": service.owner,
        "units": service.units,
        "address": service.addresses,
        "gateway": service.gateway,
        "host_network": service.host_network,
    }
    return {name: value for name, value in settings.items() if value}
