"""udev never probes an initiator's disk, whose LVM volumes and arrays a head would activate."""

from tests.sim import backups
from tests.sim.cluster import TOGETHER, SimCluster
from tests.sim.fixtures.services import serve
from tests.sim.shapes import simulated
from vastskyd.model.api import requests
from vastskyd.model.device_names import GUEST_SUFFIX, volume_dm_name


async def is_probed(cluster: SimCluster, volume: str) -> bool:
    await cluster.do(requests.AttachVolume(volume=volume, head="n1"))
    blocks = cluster.world.hosts["n1"].kernel.blocks.values()
    (device,) = (b for b in blocks if getattr(b, "dm_name", "") == volume_dm_name(volume))
    await cluster.do(requests.DetachVolume(volume=volume))
    return not device.uuid.endswith(GUEST_SUFFIX)


@simulated(lambda: SimCluster(1, TOGETHER))
async def test_an_export_stays_unprobed_until_the_user_says_otherwise(cluster: SimCluster) -> None:
    await cluster.create()
    assert await is_probed(cluster, "v")
    await serve(cluster)
    assert not await is_probed(cluster, "v")
    await cluster.ask(requests.StopServing(volume="v"))
    assert not await is_probed(cluster, "v")
    await cluster.ask(requests.SetForGuest(volume="v", for_guest=False))
    assert await is_probed(cluster, "v")


def test_clones_and_restored_backups_of_an_export_are_not_probed() -> None:
    async def body(cluster: SimCluster) -> None:
        await backups.prepare(cluster)
        await serve(cluster)
        await cluster.do(backups.BACK_UP)
        await cluster.do(requests.RestoreBackup(backup="v", name="restored"), 900)
        await cluster.do(requests.CloneVolume(volume="v", name="clone"), 900)
        assert not await is_probed(cluster, "restored")
        assert not await is_probed(cluster, "clone")

    backups.simulate(body)
