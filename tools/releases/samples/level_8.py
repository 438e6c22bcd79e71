"""Adds the features of protocol level 8 to the sample cluster."""

from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests
from vastskyd.model.units import MIB

from . import level_7
from .cluster import HEAD, execute

MOUNT_POINT = "/var/lib/ledger-log"
CLUSTER = level_7.CLUSTER | {
    "tuning": replace(level_7.CLUSTER["tuning"], allowed_mount_points=(MOUNT_POINT,))
}
CHANGES = (
    requests.CreateVolume(name="ledger", size_bytes=8 * MIB, standby=(HEAD,)),
    requests.CreateVolume(name="ledger-log", size_bytes=8 * MIB, follow="ledger"),
    # The follower then records an identity that is not the id of its main volume.
    requests.CreateVolume(name="ledger-new", size_bytes=8 * MIB),
    requests.ReplaceVolume(volume="ledger", replacement="ledger-new"),
    requests.ServeMount(
        volume="ledger-log", mkfs=True, mount_point=MOUNT_POINT, mount_options="noatime"
    ),
)


async def populate(cluster: SimCluster) -> None:
    for request in CHANGES:
        await execute(cluster, request)
