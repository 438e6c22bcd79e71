"""Adds the features of protocol level 6 to the sample cluster."""

from tests.sim.cluster import SimCluster
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.model.api import requests
from vastskyd.model.units import MIB

from . import level_5
from .cluster import HEAD, execute

CLUSTER = level_5.CLUSTER
CHANGES = (
    requests.SetCluster(allow_unencrypted_transports=True),
    requests.CreateVolume(name="blank", size_bytes=8 * MIB, protected=True),
    requests.AttachVolume(volume="blank", head=HEAD),
    requests.DetachVolume(volume="blank"),
    requests.ServeMount(volume="blank", mkfs=True),
    requests.ShowStatus(ignore=("disk-slow",)),
)


def prepare(cluster: SimCluster) -> None:
    """Revokes the key of a former machine, which this cluster never had."""
    records = Transaction(load(cluster.records.load()))
    records.update(records.the_cluster(), revoked_keys=((HEAD, "5a" * 32),))
    cluster.records.commit(records.puts(), records.deletes())


async def populate(cluster: SimCluster) -> None:
    for request in CHANGES:
        await execute(cluster, request)
