"""Adds the features of protocol level 3 to the sample cluster."""

from tests.sim import backups, stores
from tests.sim.cluster import SimCluster
from vastskyd.model.api import requests
from vastskyd.model.units import MIB

from . import level_2
from .cluster import execute

CLUSTER = level_2.CLUSTER
CHANGES = (
    requests.SetClusterCopies(copies=3),
    requests.SetNode(node="n5", rack="b"),
    stores.new_key("carol", append_only=True),
    # Level 2 has left slow transfers in progress on its target and heads.
    requests.AddBackupTarget(name="far", url="/mnt/far", password=backups.PASSWORD, head="n1"),
    requests.CreateVolume(name="original", size_bytes=8 * MIB),
    requests.AttachVolume(volume="original", head="n1"),
    requests.CreateBackup(volume="original", target="far"),
    requests.SetBackupSchedule(
        volume="original", target="far", every_s=86400, full_every_s=7 * 86400
    ),
    requests.RestoreBackup(backup="original", name="standby", target="far", head="n1", every_s=900),
    requests.UpdateStandby(volume="standby"),
    *(requests.CreateVolume(name=name, size_bytes=8 * MIB) for name in ("deferred", "compacted")),
    *(requests.CreateSnapshot(volume=name, name="kept") for name in ("deferred", "compacted")),
    requests.DeleteVolume(volume="deferred", when_unused=True),
    requests.DeleteSnapshot(volume="compacted", snapshot="kept"),
    requests.CompactVolume(volume="compacted"),
)


async def populate(cluster: SimCluster) -> None:
    for request in CHANGES:
        await execute(cluster, request)
