"""The answers on which VastSky's own programs rely: its commands, storage drivers and agents."""

import asyncio
import errno
import logging
from typing import Any
from xmlrpc.client import dumps, loads

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, Shape, SimCluster
from tests.sim.fixtures.volumes import attached
from tests.sim.shapes import simulate, simulated
from tests.xmlrpc.client_fixtures import Client, large, small
from vastskyd.model.api.requests import ShowJob
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.units import GIB, MIB
from vastskyd.xmlrpc import cluster as xmlrpc_cluster
from vastskyd.xmlrpc.methods import answer_call

HIGH, EVACUATE, OFFLINE, FAULTY = 1, 3, 4, 5
HEAD, STORE, DISK = 1, 2, 3
IN_SYNC = 2

# Two disks in one host, and a host with both roles.
MIXED: Shape = {
    "h1": ((Role.MANAGER, Role.HEAD), 0),
    "h2": ((Role.HEAD,), 0),
    "s1": ((Role.STORAGE,), 2),
    "s2": ((Role.STORAGE,), 1),
    "b1": ((Role.STORAGE, Role.HEAD), 1),
}


def mixed() -> SimCluster:
    return SimCluster(73, MIXED)


def mixed_large() -> SimCluster:
    policy = replace(POLICY, segment_max_bytes=4 * GIB)
    return SimCluster(74, MIXED, policy=policy, disk_bytes=12 * GIB)


async def numbers(client: Client, cluster: SimCluster, method: str, member: str) -> dict[str, int]:
    """Returns the number that each host has in the list."""
    names = {host.addresses: name for name, host in cluster.world.hosts.items()}
    return {names[tuple(each["ip_data"])]: each[member] for each in await client.call(method)}


async def heads_of(client: Client, cluster: SimCluster) -> dict[str, int]:
    return await numbers(client, cluster, "listHeadServers", "hsvrid")


async def stores_of(client: Client, cluster: SimCluster) -> dict[str, int]:
    return await numbers(client, cluster, "listStorageServers", "ssvrid")


async def disks_by_path(client: Client) -> dict[str, dict[str, Any]]:
    found = await client.call("listPhysicalDisks")
    return {disk["local_path"].rpartition("/")[2]: disk for disk in found}


def extents(part: dict[str, Any]) -> list[dict[str, Any]]:
    inner = [each for component in part["components"] for each in extents(component)]
    return inner or [part]


# --- lists -----------------------------------------------------------------------------------


@simulated(mixed)
async def test_disks_are_listed_as_pdsk_list_prints_them(cluster: SimCluster) -> None:
    """The command for SRP also prints a disk's SRP name."""
    client = Client(cluster)
    found = await client.call("listPhysicalDisks")
    assert [disk["local_path"].rpartition("/")[2] for disk in found] == [
        "b1-0", "s1-0", "s1-1", "s2-0"
    ]  # fmt: skip
    assert {(disk["srp_name"], *disk["iscsi_path"]) for disk in found} == {("", "", "")}


@simulated(mixed_large)
async def test_the_space_of_a_server_is_that_of_its_disks(cluster: SimCluster) -> None:
    client = Client(cluster)
    await client.call("createLogicalVolume", lvolname="web", capacity=1, redundancy=2)
    disks = await client.call("listPhysicalDisks")
    for store in await client.call("listStorageServers"):
        own = [disk for disk in disks if disk["ssvrid"] == store["ssvrid"]]
        for member in ("available", "capacity"):
            assert store[member] == sum(disk[member] for disk in own), (member, own)


@simulated(mixed_large)
async def test_an_empty_disk_is_not_shown_as_used(cluster: SimCluster) -> None:
    for disk in await Client(cluster).call("listPhysicalDisks"):
        assert disk["available"] == disk["capacity"] > 0


@simulated(mixed_large)
async def test_a_disk_that_takes_no_volumes_has_no_space(cluster: SimCluster) -> None:
    client = Client(cluster)
    cluster.world.power_cut("s2")
    await asyncio.sleep(20)
    away = (await disks_by_path(client))["s2-0"]
    assert (away["priority"], away["available"]) == (OFFLINE, 0)
    assert away["capacity"] > 0
    stores = {each["ssvrid"]: each for each in await client.call("listStorageServers")}
    assert stores[away["ssvrid"]]["available"] == 0


@simulated(small)
async def test_only_rebuilding_legs_count_as_resync(cluster: SimCluster) -> None:
    client = Client(cluster)
    await attached(cluster, 3, "h1")
    cluster.world.power_cut("s3")

    async def is_degraded() -> bool:
        return bool((await client.volume("v"))["fault"])

    await cluster.until("the volume has lost a copy", 30, is_degraded)
    for method in ("listHeadServers", "listStorageServers", "listPhysicalDisks"):
        assert {each["resync"] for each in await client.call(method)} == {0}, method


# --- volumes ---------------------------------------------------------------------------------


@simulated(small)
async def test_ids_may_be_given_as_text(cluster: SimCluster) -> None:
    """The storage driver for XCP does so when it attaches a volume."""
    client = Client(cluster)
    await cluster.create("v")
    number = str((await client.volume("v"))["lvolid"])
    head = (await client.call("listHeadServers"))[0]["hsvrid"]
    assert await client.call("attachLogicalVolume", lvolid=number, hsvrid=str(head)) == 0
    assert (await client.volume("v"))["hsvrid"] == head
    for wrong in ("-1", "1e3", "٣", "", " 7", "9" * 5000, "0x7"):
        code = await client.fault("attachLogicalVolume", lvolid=wrong, hsvrid=head)
        assert code == errno.EINVAL, wrong


@simulated(small)
async def test_id_zero_means_unset(cluster: SimCluster) -> None:
    client = Client(cluster)
    await cluster.create("v")
    assert len(await client.call("listHeadServers", hsvrid=0)) == 2
    assert len(await client.call("listStorageServers", ssvrid=0)) == 3
    assert len(await client.call("listPhysicalDisks", ssvrid=0)) == 3
    shown = await client.call("showLogicalVolume", lvolid=0, lvolname="v")
    assert shown["lvolspec"]["lvolname"] == "v"
    for method in ("showLogicalVolume", "listLogicalVolumes", "deleteLogicalVolume"):
        assert await client.fault(method, lvolid=0, lvolname="") == errno.EINVAL, method


@simulated(small)
async def test_volume_in_use_is_not_detached_or_deleted(cluster: SimCluster) -> None:
    client = Client(cluster)
    await attached(cluster, 2, "h1")
    cluster.world.hosts["h1"].mount("v")
    assert await client.fault("detachLogicalVolume", lvolname="v") == errno.EBUSY
    found = await client.volume("v")
    assert (found["bind_status"], found["bind_event"], found["fault"]) == (1, 0, False)


@simulated(small)
async def test_volume_fault_follows_its_extents(cluster: SimCluster) -> None:
    client = Client(cluster)
    await cluster.create("v")
    assert not (await client.volume("v"))["fault"]
    shown = await client.call("showLogicalVolume", lvolname="v")
    stores = await stores_of(client, cluster)
    host = next(n for n in stores if stores[n] == extents(shown)[0]["lvolspec"]["ssvrid"])
    cluster.world.power_cut(host)
    await asyncio.sleep(10)
    shown = await client.call("showLogicalVolume", lvolname="v")
    broken = [part for part in extents(shown) if part["mirror_status"] != IN_SYNC]
    assert {part["lvolspec"]["ssvrid"] for part in broken} == {stores[host]}
    assert (await client.volume("v"))["fault"]


@simulated(mixed_large)
async def test_the_parts_of_a_volume_add_up_to_its_capacity(cluster: SimCluster) -> None:
    """Segments seldom are whole GiB long."""
    client = Client(cluster)
    await cluster.create("odd", 5 * GIB + 300 * MIB)
    volume = await client.call("showLogicalVolume", lvolname="odd")
    mirrors = volume["components"][0]["components"][0]["components"]
    assert len(mirrors) == 2
    assert sum(mirror["capacity"] for mirror in mirrors) == volume["capacity"] == 6
    assert volume["labels"] == ["odd", f"lvol-{volume['lvolid']:08x}"]


@simulated(small)
async def test_a_volume_moves_off_a_dead_head(cluster: SimCluster) -> None:
    """VastSky's manager detaches all volumes of a head that does not answer."""
    client = Client(cluster)
    await attached(cluster, 2, "h2")
    heads = await heads_of(client, cluster)
    busy = await client.fault("attachLogicalVolume", lvolname="v", hsvrid=heads["h1"])
    assert busy == errno.EBUSY
    cluster.world.power_cut("h2")
    await asyncio.sleep(20)
    assert await client.call("attachLogicalVolume", lvolname="v", hsvrid=heads["h1"]) == 0
    assert (await client.volume("v"))["hsvrid"] == heads["h1"]


def test_a_volume_that_takes_long_to_prepare_has_an_id(monkeypatch: pytest.MonkeyPatch) -> None:
    """A program that got a fault would create a second volume."""
    monkeypatch.setattr(xmlrpc_cluster, "_JOB_TIMEOUT_S", 0.001)

    async def body(cluster: SimCluster) -> None:
        client = Client(cluster)
        number = await client.call("createLogicalVolume", lvolname="web", capacity=1, redundancy=2)
        assert (await client.volume("web"))["lvolid"] == number
        await cluster.until("it can be attached", 60, lambda: cluster.available("web"))

    simulate(body, large)


def test_call_survives_a_brief_manager_outage() -> None:
    """The volume is attached all the same, and the program would report that it is not."""

    async def body(cluster: SimCluster) -> None:
        client = Client(cluster)
        await cluster.create("v")
        asked = 0

        async def ask(request: Record) -> Record:
            nonlocal asked
            if isinstance(request, ShowJob):
                asked += 1
                if asked < 4:
                    raise UnreachableError("the manager is unreachable")
            found: Record = await cluster.ask(request)
            return found

        head = (await client.call("listHeadServers"))[0]["hsvrid"]
        call = dumps(({"ver": 5, "lvolname": "v", "hsvrid": head},), "attachLogicalVolume")
        assert loads(await answer_call(ask, "192.0.2.9", call.encode())) == ((0,), None)
        assert (await client.volume("v"))["hsvrid"] == head

    simulate(body, small)


# --- removing --------------------------------------------------------------------------------


@simulated(small)
async def test_a_disk_that_was_reported_can_be_deleted_once_it_is_empty(
    cluster: SimCluster,
) -> None:
    client = Client(cluster)
    await cluster.create("v")
    shown = await client.call("showLogicalVolume", lvolname="v")
    number = extents(shown)[0]["lvolspec"]["pdskid"]
    name = next(n for n, d in (await disks_by_path(client)).items() if d["pdskid"] == number)
    assert await client.call("notifyFailure", target=DISK, targetid=number) == 0

    async def is_faulty() -> bool:
        return bool((await disks_by_path(client))[name]["priority"] == FAULTY)

    await cluster.until("its data has moved", 120, is_faulty)
    assert await client.call("deletePhysicalDisk", pdskid=number) == 0
    assert name not in await disks_by_path(client)
    assert not (await client.volume("v"))["fault"]


@simulated(mixed)
async def test_deleting_a_head_server_leaves_its_disks_alone(cluster: SimCluster) -> None:
    client = Client(cluster)
    heads, stores = await heads_of(client, cluster), await stores_of(client, cluster)
    cluster.world.power_cut("b1")
    cluster.world.power_cut("h2")
    await asyncio.sleep(60)
    assert await client.fault("deleteHeadServer", hsvrid=heads["b1"]) == errno.EBUSY
    assert "b1-0" in await disks_by_path(client)
    assert await client.call("deleteHeadServer", hsvrid=heads["h2"]) == 0
    assert await client.call("deleteStorageServer", ssvrid=stores["b1"]) == 0
    assert set(await heads_of(client, cluster)) == {"h1"}


# --- agents ----------------------------------------------------------------------------------


@simulated(mixed)
async def test_agents_left_on_a_host_do_no_harm(cluster: SimCluster) -> None:
    """After EEXIST the one for storage shuts its host down, and the one for heads asks again at
    once, for ever. After EHOSTDOWN both wait a minute."""
    client = Client(cluster)
    heads, stores = await heads_of(client, cluster), await stores_of(client, cluster)
    addresses = list(cluster.world.hosts["b1"].addresses)
    assert await client.call("registerHeadServer", ip_data=addresses) == heads["b1"]
    assert await client.call("registerStorageServer", ip_data=addresses) == stores["b1"]
    for method in ("registerHeadServer", "registerStorageServer"):
        assert await client.fault(method, ip_data=["192.0.2.1"]) == errno.EHOSTDOWN
        assert await client.fault(method, ip_data=[]) == errno.EINVAL
    for path, code in (("b1-0", errno.EBUSY), ("none", errno.EINVAL)):
        disk = {"local_path": f"/dev/disk/by-id/{path}", "capacity": "1024", "srp_name": ""}
        got = await client.fault("registerPhysicalDisk", ssvrid=stores["b1"], **disk)
        assert got == code, path
    assert cluster.state().nodes[NodeId("b1")].lost is False


@simulated(small)
async def test_the_reason_of_a_fault_is_in_the_journal(
    cluster: SimCluster, caplog: pytest.LogCaptureFixture
) -> None:
    """The programs only show what the error number means."""
    client = Client(cluster)
    await attached(cluster, 2, "h1")
    with caplog.at_level(logging.INFO, "vastskyd.xmlrpc"):
        assert await client.fault("deleteLogicalVolume", lvolname="v") == errno.EBUSY
    (line,) = [record.getMessage() for record in caplog.records if "XML-RPC" in record.message]
    for word in ("192.0.2.9", "deleteLogicalVolume", "EBUSY", "attached to h1"):
        assert word in line
