"""Finds the driver's volumes and snapshots by their CSI handles.

A volume's handle is its name, so that a restored or compacted volume can replace it. A snapshot's
handle is VOLUME-ID@NAME, which stays valid after its volume is deleted.
"""

import hashlib
from typing import Any, Final

from vastskyd.drivers.claims import Host
from vastskyd.drivers.csi.arguments import BLOCK, MINIMUM_BYTES, Access, check_sharing
from vastskyd.model.api import requests, views
from vastskyd.model.errors import InvalidError, NotFoundError
from vastskyd.model.ids import is_volume_id, volume_name

DRIVER_NAME: Final = "csi.vastsky.org"
CLUSTER_KEY: Final = f"{DRIVER_NAME}/cluster"
NODE_KEY: Final = f"{DRIVER_NAME}/node"
KIND_LABEL: Final = "csi"
UNFORMATTED_LABEL: Final = "csi-unformatted"
REQUEST_LABEL: Final = "csi-request"
HANDLE_LABEL: Final = "csi-handle"


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:30]


def name_for(text: str) -> str:
    try:
        return volume_name(text)
    except InvalidError:
        return f"csi-{digest(text)}"


def kind_of(volume: views.VolumeView) -> str:
    """Returns BLOCK or the file system; empty if the volume does not belong to the driver."""
    return next((kind for kind in MINIMUM_BYTES if f"{KIND_LABEL}={kind}" in volume.labels), "")


def label_of(volume: views.VolumeView, key: str) -> str:
    return next(
        (each.partition("=")[2] for each in volume.labels if each.startswith(f"{key}=")), ""
    )


def handle_of(volume: views.VolumeView) -> str:
    """A deleted volume has lost its name, by which its snapshots are still listed."""
    return (volume.deleting and label_of(volume, HANDLE_LABEL)) or volume.name


def check_access(volume: views.VolumeView, access: Access) -> None:
    kind = kind_of(volume)
    if access.kind != kind and (access.kind or kind == BLOCK):
        wanted = access.kind or "a file system"
        raise InvalidError(f"volume {volume.name} has type {kind}, and cannot be used as {wanted}")
    check_sharing(access, kind)
    if access.shared and kind == BLOCK and not volume.shared:
        raise InvalidError(f"volume {volume.name} was not created for use on several nodes")


def condition(state: str, normal: str, details: str) -> dict[str, Any]:
    message = f"{state}: {details}" if details else state
    return {"volume_condition": {"abnormal": state != normal, "message": message}}


def volume_condition(volume: views.VolumeView) -> dict[str, Any]:
    if volume.service and volume.service.state != "serving":
        return condition(volume.service.state, "serving", volume.service.problem or volume.message)
    state = "faulty" if volume.errors and volume.health == "redundant" else volume.health
    return condition(state, "redundant", volume.message)


class Catalog:
    def __init__(self, host: Host) -> None:
        self._host = host
        self._cluster = ""

    async def cluster(self) -> str:
        if not self._cluster:
            status = await self._host.ask(requests.ShowStatus(), views.ClusterStatus)
            self._cluster = status.cluster
        return self._cluster

    async def select(self, **filters: Any) -> list[views.VolumeView]:
        try:
            found = await self._host.ask(requests.ListVolumes(**filters), views.VolumeList)
        except NotFoundError:
            return []
        return [volume for volume in found.volumes if kind_of(volume)]

    async def owners(self, first: str, count: int) -> list[views.VolumeView]:
        """Returns at least the volumes of `count` snapshots, starting at the handle `first`."""
        request = requests.ListVolumeNames(
            labels=(KIND_LABEL,), with_snapshots=True, limit=requests.PAGE_MAX
        )
        names = await self._host.ask(request, views.VolumeNames)
        found = []
        for each in sorted(names.volumes, key=lambda each: each.id):
            if count > 0 and any(f"{each.id}@{name}" >= first for name in each.snapshots):
                for volume in await self.select(volume=each.id):
                    count -= sum(f"{each.id}@{one.name}" >= first for one in volume.snapshots)
                    found.append(volume)
        return found

    async def find(self, handle: str) -> views.VolumeView | None:
        found = await self.select(volume=name_for(handle), brief=True)
        return next((each for each in found if each.name == handle and not each.deleting), None)

    async def volume(self, handle: str) -> views.VolumeView:
        if (volume := await self.find(handle)) is None:
            raise NotFoundError(f"there is no volume {handle!r} with the label {KIND_LABEL}=TYPE")
        return volume

    async def snapshot(self, handle: str) -> tuple[views.VolumeView, views.SnapshotView]:
        volume_id, _, name = handle.partition("@")
        for volume in await self.select(volume=volume_id) if is_volume_id(volume_id) else ():
            for snapshot in volume.snapshots:
                if snapshot.name == name:
                    return volume, snapshot
        raise NotFoundError(f"there is no snapshot {handle!r}")
