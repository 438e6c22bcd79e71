"""Lists volumes without the details that a caller does not need, also with an older manager."""

from msgspec.structs import replace

from vastskyd.cli.connect import Client
from vastskyd.model.api import requests, views
from vastskyd.model.errors import ConflictError, FailedError, InvalidError


def ask_volumes(client: Client, request: requests.ListVolumes) -> views.VolumeList:
    try:
        return client.ask(request, views.VolumeList)
    except ConflictError:  # release 0.2.0 lacks `brief`
        if not request.brief:
            raise
        return client.ask(replace(request, brief=False), views.VolumeList)


def ask_names(client: Client, request: requests.ListVolumeNames) -> views.VolumeNames:
    try:
        return client.ask(request, views.VolumeNames)
    except (InvalidError, FailedError):  # how an older manager or local daemon refuses it
        older = requests.ListVolumes(labels=request.labels, brief=not request.with_snapshots)
    return names_in(ask_volumes(client, older).volumes, request)


def names_in(
    volumes: tuple[views.VolumeView, ...], request: requests.ListVolumeNames
) -> views.VolumeNames:
    names = (
        views.VolumeName(
            name=each.name,
            size_bytes=each.size_bytes,
            snapshots=tuple(one.name for one in each.snapshots if request.with_snapshots),
            last_backups=tuple(one.last_backup for one in each.backups if one.last_backup),
        )
        for each in volumes
        if each.name.startswith(request.prefix)
    )
    return views.VolumeNames(volumes=tuple(names))
