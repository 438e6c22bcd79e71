"""VastSky's calls, answered by a simulated cluster."""

import asyncio
import errno
from xmlrpc.client import Fault, dumps, loads

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.disks import state_of
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulated
from tests.xmlrpc.client_fixtures import Client, large, small
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.ids import NodeId
from vastskyd.xmlrpc.methods import METHODS, answer_call

HIGH, OFFLINE = 1, 4
HEAD, STORE, DISK, EXTENT = 1, 2, 3, 4


@simulated(large)
async def test_volume_life_cycle(cluster: SimCluster) -> None:
    client = Client(cluster)
    number = await client.call("createLogicalVolume", lvolname="web", capacity=1, redundancy=2)
    assert await client.fault("createLogicalVolume", lvolname="web", capacity=1) == errno.EEXIST
    found = await client.volume("web")
    assert (found["lvolid"], found["capacity"], found["redundancy"]) == (number, 1, 2)
    assert (found["hsvrid"], found["bind_status"], found["fault"]) == (0, 0, False)
    head = (await client.call("listHeadServers"))[0]["hsvrid"]
    assert await client.call("attachLogicalVolume", lvolid=number, hsvrid=head) == 0
    assert (await client.volume("web"))["hsvrid"] == head
    again = await client.fault("attachLogicalVolume", lvolname="web", hsvrid=head)
    assert again == errno.EBUSY
    assert await client.fault("deleteLogicalVolume", lvolname="web") == errno.EBUSY
    assert await client.call("detachLogicalVolume", lvolname="web") == 0
    assert await client.call("detachLogicalVolume", lvolname="web") == 0
    assert await client.call("deleteLogicalVolume", lvolid=number) == 0
    assert await client.fault("deleteLogicalVolume", lvolid=number) == errno.ENOENT


@simulated(large)
async def test_a_volume_is_shown_with_all_its_parts(cluster: SimCluster) -> None:
    client = Client(cluster)
    await client.call("createLogicalVolume", lvolname="web", capacity=2)
    volume = await client.call("showLogicalVolume", lvolname="web")
    kinds, parts = [], [volume]
    while parts:
        kinds.append({part["lvoltype"] for part in parts})
        last, parts = parts, [each for part in parts for each in part["components"]]
    assert kinds == [{0}, {6}, {1}, {2}, {3}]
    disks = {disk["pdskid"]: disk for disk in await client.call("listPhysicalDisks")}
    assert len({part["lvolspec"]["pdskid"] for part in last} & disks.keys()) == 3
    assert {part["mirror_status"] for part in last} == {2}
    assert {disk["priority"] for disk in disks.values()} == {HIGH}


@simulated(small)
async def test_a_disk_that_a_monitor_reports_is_emptied(cluster: SimCluster) -> None:
    client = Client(cluster)
    await attached(cluster, 2, "h1")
    disk = next(d for d in await client.call("listPhysicalDisks") if "s1-0" in d["local_path"])
    assert await client.call("notifyFailure", target=DISK, targetid=disk["pdskid"]) == 0
    assert await state_of(cluster, "s1-0") is DiskState.FAILING
    assert await client.fault("deletePhysicalDisk", pdskid=disk["pdskid"]) == errno.EBUSY
    assert await client.fault("notifyFailure", target=DISK, targetid=1) == errno.EINVAL


@simulated(small)
async def test_false_report_does_not_fail_a_healthy_host(cluster: SimCluster) -> None:
    client = Client(cluster)
    store = (await client.call("listStorageServers"))[0]["ssvrid"]
    assert await client.call("notifyFailure", target=STORE, targetid=store) == 0
    assert not any(node.lost for node in cluster.state().nodes.values())
    cluster.world.power_cut("s1")
    await asyncio.sleep(20)
    (away,) = [s for s in await client.call("listStorageServers") if s["priority"] == OFFLINE]
    assert await client.call("notifyFailure", target=STORE, targetid=away["ssvrid"]) == 0
    assert cluster.state().nodes[NodeId("s1")].lost


@simulated(small)
async def test_bad_block_report_starts_a_scrub(cluster: SimCluster) -> None:
    client = Client(cluster)
    await attached(cluster, 2, "h1")
    disk = (await client.call("listPhysicalDisks"))[0]["pdskid"]
    assert await client.call("notifyBadBlocks", pdskid=disk, blocks=[0]) == 0
    await cluster.until("it is scrubbed", 60, lambda: _is_scrubbed(cluster))
    assert await client.fault("notifyBadBlocks", pdskid=disk, blocks=[9999]) == errno.EINVAL
    assert await client.fault("notifyBadBlocks", pdskid=disk, blocks=["a"]) == errno.EINVAL
    part = await client.call("showLogicalVolume", lvolname="v")
    while part["components"]:
        part = part["components"][0]
    assert await client.call("notifyFailure", target=EXTENT, targetid=part["lvolid"]) == 0


async def _is_scrubbed(cluster: SimCluster) -> bool:
    return (await cluster.volume("v")).scrubbed is not None


@simulated(small)
async def test_invalid_calls_return_faults(cluster: SimCluster) -> None:
    client = Client(cluster)
    assert await client.fault("listEvents", ver=4) == errno.EPROTO
    assert await client.fault("system.listMethods") == errno.ENOSYS
    for method in METHODS.keys() - {"listEvents", "shutdownAll"}:
        code = await client.fault(method, lvolid="x", pdskid=[], hsvrid=2.5, ssvrid=True)
        assert code == errno.EINVAL, method
    assert await client.call("listEvents") == []
    assert await client.fault("createSnapshot", origin_lvolname="a") == errno.ENOENT
    body = dumps((1, 2), "listEvents").encode()
    with pytest.raises(Fault, match="exactly one struct"):
        loads(await answer_call(cluster.ask, "192.0.2.9", body))
