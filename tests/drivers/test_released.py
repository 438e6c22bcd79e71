"""The drivers find the volumes that those of an earlier release created."""

from tests.requirements import require_program
from tests.samples import lost, sample, since
from tests.sim.cluster import SimCluster
from tools.releases.samples import claim_share, drivers
from vastskyd.model.api import requests, views
from vastskyd.model.units import GIB
from vastskyd.simulator import loop


@since(3)
def test_repeated_csi_calls_return_the_released_volumes(version):
    released = sample(version, "drivers")["csi"]

    async def body():
        cluster = SimCluster(1, disk_bytes=GIB)
        await cluster.enrol_all()
        for each in released["volumes"]:
            name, labels = each["name"], tuple(each["labels"])
            options = {"size_bytes": each["size_bytes"], "shared": each["shared"]}
            await cluster.do(requests.CreateVolume(name=name, labels=labels, **options))
            for snapshot in each["snapshots"]:
                await cluster.do(requests.CreateSnapshot(volume=name, name=snapshot))
        assert await drivers.provision(cluster) == released["handles"]
        assert await drivers.inventory(cluster) == released["volumes"]

    loop.run(body())


@since(7)
def test_a_repeated_csi_call_returns_the_released_share(version):
    released = sample(version, "drivers")["csi_share"]

    async def body():
        cluster = await claim_share.new_cluster()
        options = {name: released[name] for name in ("name", "size_bytes", "address")}
        options["path"] = released["nfs_source"].partition(":")[2]
        nfs = tuple(views.NfsAccess(**each) for each in released["nfs"])
        await cluster.do(requests.CreateShare(labels=tuple(released["labels"]), nfs=nfs, **options))
        assert list(lost(released, await claim_share.provision(cluster))) == []

    loop.run(body())


@since(3)
def test_proxmox_disks_keep_their_names(version):
    require_program("json_pp", "perl")  # perl-base lacks the modules
    assert drivers.proxmox_names() == sample(version, "drivers")["proxmox"]
