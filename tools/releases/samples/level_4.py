"""Adds the features of protocol level 4 to the sample cluster."""

from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from vastskyd.manager.state.cluster_state import Transaction, load
from vastskyd.model.api import requests
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.units import MIB

from . import level_3
from .cluster import execute

CLUSTER = level_3.CLUSTER
POLICY = VolumePolicy(
    name="prod", labels=("env=prod",), snapshot_every_s=3600, backup_every_s=86400, target="far",
    at="02:00", time_zone="UTC", keep_daily=7, standby=("n1", "any"), protected=True,
)  # fmt: skip
CHANGES = (
    requests.CreatePolicy(policy=POLICY),
    requests.CreateVolume(name="protected", size_bytes=8 * MIB, labels=POLICY.labels),
    requests.ListPolicies(),
    *(requests.CreateVolume(name=name, size_bytes=8 * MIB) for name in ("replaced", "successor")),
    requests.ReplaceVolume(volume="replaced", replacement="successor"),
    requests.CreateSnapshotGroup(volumes=("original", "replaced"), snapshot="together"),
)


def prepare(cluster: SimCluster) -> None:
    """Leaves the choice of managers to the cluster, before its first leader has started."""
    records = Transaction(load(cluster.records.load()))
    records.put(replace(records.the_cluster(), auto_managers=True))
    cluster.records.commit(records.puts(), records.deletes())


async def populate(cluster: SimCluster) -> None:
    for request in CHANGES:
        await execute(cluster, request)
