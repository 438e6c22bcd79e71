"""Adds the features of protocol level 7 to the sample cluster."""

from tests.sim.cluster import SimCluster
from tests.sim.served import OTHER_UNIT, until_state
from vastskyd.model.api import requests
from vastskyd.model.units import MIB

from . import level_6
from .cluster import HEAD, execute

CLUSTER = level_6.CLUSTER
LABELS = ("claim=data", "namespace=shop")
CHANGES = (
    requests.CreateVolume(name="compose", size_bytes=24 * MIB, labels=LABELS, standby=(HEAD,)),
    requests.ServeMount(
        volume="compose", units=(OTHER_UNIT,), mkfs=True, address="192.0.2.41/24", host_network=True
    ),
    requests.AttachVolume(volume="compose", head="n3"),
    requests.MoveVolume(volume="compose", head=HEAD),
)


async def populate(cluster: SimCluster) -> None:
    for request in CHANGES:
        await execute(cluster, request)
    await until_state(cluster, "serving", "compose")
    # Like the backup of level 2, it is still running when the records are captured.
    await cluster.ask(requests.CreateBackup(volume="compose", target="nas"), "n4")
