"""Lists the names of volumes, also with an older manager."""

from vastskyd.cli.connect import Client
from vastskyd.model.api import requests, views
from vastskyd.model.errors import FailedError, InvalidError


def ask_names(client: Client, request: requests.ListVolumeNames) -> views.VolumeNames:
    try:
        return client.ask(request, views.VolumeNames)
    except (InvalidError, FailedError):  # how an older manager or local daemon refuses it
        older = requests.ListVolumes(labels=request.labels, brief=not request.with_snapshots)
    return names_in(client.ask(older, views.VolumeList).volumes, request)


def names_in(
    volumes: tuple[views.VolumeView, ...], request: requests.ListVolumeNames
) -> views.VolumeNames:
    names = (
        views.VolumeName(
            id=each.id,
            name=each.name,
            size_bytes=each.size_bytes,
            snapshots=tuple(one.name for one in each.snapshots if request.with_snapshots),
            last_backups=tuple(one.last_backup for one in each.backups if one.last_backup),
        )
        for each in volumes
        if each.name.startswith(request.prefix)
    )
    return views.VolumeNames(volumes=tuple(names))
