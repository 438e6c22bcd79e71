"""Records the share by which the CSI driver provides a ReadWriteMany file system claim."""

from typing import Any

import msgspec

from tests.drivers.csi_client import FILES, new_volume, request_for
from tests.sim.cluster import SimCluster
from tests.sim.hypervisors import SimHost
from tests.sim.sharing import HEADS
from vastskyd.drivers.csi.controller import Controller
from vastskyd.model.api import requests
from vastskyd.model.units import GIB
from vastskyd.simulator import loop

_CLASS = {"share-addresses": "192.0.2.100-192.0.2.199/24", "share-clients": "192.0.2.0/28"}


def export() -> dict[str, Any]:
    async def run() -> dict[str, Any]:
        return await provision(await new_cluster())

    return loop.run(run())


async def new_cluster() -> SimCluster:
    cluster = SimCluster(1, HEADS, disk_bytes=GIB)
    await cluster.enrol_all()
    return cluster


async def provision(cluster: SimCluster) -> dict[str, Any]:
    """Creates the claim as Kubernetes does, or finds it. Describes the cluster's only volume."""
    claim = request_for("CreateVolume", new_volume("pvc-3", FILES, parameters=_CLASS))
    created = await Controller(SimHost(cluster, "h1")).create_volume(claim)
    (volume,) = (await cluster.ask(requests.ListVolumes())).volumes
    (share,) = (await cluster.ask(requests.ListShares())).shares
    return {
        "handle": created["volume"]["volume_id"],
        "name": volume.name,
        "size_bytes": volume.size_bytes,
        "labels": list(volume.labels),
        "address": volume.service.address,
        "nfs": [msgspec.structs.asdict(each) for each in share.nfs],
        "nfs_source": share.nfs_source,
    }
