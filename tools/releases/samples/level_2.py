"""Adds the features of protocol level 2 to the sample cluster."""

from tests.sim import backups, shares, stores
from tests.sim.cluster import KEY, SimCluster
from tests.sim.served import UNIT, WITH_UNITS
from vastskyd.model.api import requests
from vastskyd.model.cluster.keys import id_of_key
from vastskyd.model.cluster.records import CacheMode, Layout, Role
from vastskyd.model.units import GIB, MIB

from .cluster import HEAD, SHAPE, execute

CLUSTER = {
    "shape": SHAPE | dict.fromkeys(("n5", "n6"), ((Role.STORAGE,), 1)),  # for raid6
    "disk_bytes": GIB,
    "tuning": WITH_UNITS,
}
VOLUMES = {
    "raid5": {"layout": Layout.RAID5, "auto_legs": True},
    "raid6": {"layout": Layout.RAID6, "legs": 5},
    "encrypted": {"encrypt": True},
    "shared": {"shared": True, "for_guest": True, "labels": ("vm=17",)},
    "cached": {"cache": CacheMode.WRITE_BACK, "local_copy": True},
    "classed": {"disk_class": "cold", "copies": 1},
    "template": {"thin": True},
}
CHANGES = (
    requests.AttachVolume(volume="shared", head="n3", also=True),
    requests.ScrubVolume(volume="raid5", rewrite_parity=True),
    requests.CloneVolume(volume="template", name="instance"),
    requests.CreateVolume(name="mounted", size_bytes=24 * MIB),
    requests.ServeMount(volume="mounted", units=(UNIT,), mkfs=True, owner="app"),
    requests.AttachVolume(volume="mounted", head=HEAD),
    requests.MoveVolume(volume="shared", head="n3"),
    requests.MoveVolume(volume="shared", head=HEAD),
    shares.new_share(head=HEAD, standby=("n3",), gateway="192.0.2.1"),
    shares.add_user(),
    stores.new_store(head=HEAD, standby=("n3",), dns_names=("s3.example.org",)),
    stores.new_set(head="n3", standby=(HEAD,), weight=5),
    stores.new_key(read_only=True, buckets=("bucket",)),
    requests.SetStoreSpread(store="media", bucket="bucket", networks=("192.0.2.0/24",)),
    requests.AddBackupTarget(name="nas", url=backups.URL, password=backups.PASSWORD),
    requests.CreateBackup(volume="encrypted"),
    requests.VerifyBackups(volume="encrypted"),
    requests.SetBackupSchedule(volume="encrypted", every_s=86400, at="03:00", keep_daily=7),
    requests.SetClusterCache(cache=CacheMode.WRITE_BACK),
    requests.ListBackups(),
    requests.ListBackupTargets(),
    requests.ListShares(),
    requests.ListStores(),
    requests.ShowStoreStatistics(store="media"),
)


async def populate(cluster: SimCluster) -> None:
    for head in cluster.heads:
        await cluster.load_key(head)
    await execute(cluster, requests.SetKey(key_id=id_of_key(KEY)))
    await execute(cluster, requests.SetDiskClass(disk="n1:/dev/disk/by-id/n1-0", disk_class="cold"))
    for name, options in VOLUMES.items():
        await execute(cluster, requests.CreateVolume(name=name, size_bytes=16 * MIB, **options))
        await execute(cluster, requests.AttachVolume(volume=name, head=HEAD))
        assert await cluster.checker.write(HEAD, name, 1)
    for request in CHANGES:
        await execute(cluster, request)
    stores.put(cluster, "key")
    await execute(cluster, requests.LocateObject(store="media", bucket="bucket", key="key"))
    # A backup and a restore have tasks only while they run.
    cluster.world.backup_targets[backups.URL].grain_s = 600.0
    await cluster.ask(requests.CreateBackup(volume="template"), "n4")
    await cluster.ask(requests.RestoreBackup(backup="encrypted", name="restored", head="n3"), "n4")
