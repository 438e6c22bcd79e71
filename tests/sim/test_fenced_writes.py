"""A fenced head acknowledges no flush, not even to a user that it cannot kill."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.served import Calls
from tests.sim.shapes import all_roles, simulated
from vastskyd.head.shutdown import HeadShutdown
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Layout
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm
from vastskyd.simulator.kernel.raid1 import Raid1Array

OLD, NEW, THIRD, MANAGER = "n2", "n3", "n4", "n1"
SERVER = "the host's NFS server"


@pytest.fixture(autouse=True)
def arrays_never_break(monkeypatch):
    """md refuses flushes once its last leg has failed. The gates must not depend on that."""
    never = property(lambda _: False, lambda *_: None)
    monkeypatch.setattr(Raid1Array, "broken", never, raising=False)


def hosts():
    shape = all_roles(4, disks=1)
    for name in (MANAGER, THIRD):  # so that the legs are on OLD and NEW
        shape[name] = (shape[name][0], 0)
    return SimCluster(1, shape, plan=Calls())


async def served(cluster, **options):
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, copies=2, **options))
    await cluster.attach(head=OLD)
    old = cluster.world.hosts[OLD]
    old.start_server("v", SERVER)
    await old.serve_write("v", 3, 1)


async def write_while_isolated(cluster):
    """Returns the server's write, which only the old head's own leg has."""
    cluster.world.partition(OLD)
    write = cluster.spawn(cluster.world.hosts[OLD].serve_write("v", 3, 2))
    await asyncio.sleep(20)
    await cluster.do(requests.FailoverVolume(volume="v", head=NEW))
    assert not write.done()
    return write


async def check_it_fails(cluster, write):
    cluster.world.heal()
    with pytest.raises(IoError):
        await asyncio.wait_for(write, 60)
    await cluster.until("the old head's leg is in sync", 120, cluster.redundant)
    assert await cluster.world.hosts[NEW].read("v", 3) == 1


OPTIONS = [
    {},
    {"thin": True},
    {"shared": True},
    {"cache": CacheMode.WRITE_BACK},
    {"layout": Layout.MIRROR},
]


@pytest.mark.parametrize("options", OPTIONS, ids=str)
@simulated(hosts)
async def test_the_write_of_a_server_in_the_kernel_fails(cluster, options):
    await served(cluster, **options)
    await check_it_fails(cluster, await write_while_isolated(cluster))


@simulated(hosts)
async def test_a_search_that_fails_delays_nothing(cluster):
    cluster.world.plan.faults["dm.end_writers"] = Fault(FaultKind.FAIL)
    await served(cluster)
    await check_it_fails(cluster, await write_while_isolated(cluster))


@simulated(hosts)
async def test_the_write_stays_queued_until_the_gates_are_closed(cluster):
    faults = cluster.world.plan.faults
    faults["dm.close_gates"] = Fault(FaultKind.FAIL)
    await served(cluster)
    write = await write_while_isolated(cluster)
    cluster.world.heal()
    await asyncio.sleep(120)
    assert not write.done()
    faults.clear()
    await check_it_fails(cluster, write)


@pytest.mark.parametrize("options", OPTIONS[:3], ids=str)
@simulated(hosts)
async def test_a_volume_of_the_previous_release_gets_gates(cluster, options):
    kernel = cluster.world.hosts[OLD].kernel
    kernel.has_gates = False
    await served(cluster, **options)
    kernel.has_gates = True
    cluster.world.kill_daemon(OLD)
    await asyncio.sleep(60)
    await cluster.world.hosts[OLD].serve_write("v", 3, 1)  # a clean array would hold the next one
    await check_it_fails(cluster, await write_while_isolated(cluster))


@simulated(hosts)
async def test_the_volume_returns_to_a_head_whose_server_still_has_the_old_device(cluster):
    await served(cluster)
    await check_it_fails(cluster, await write_while_isolated(cluster))
    await cluster.do(requests.FailoverVolume(volume="v", head=OLD))
    await cluster.world.hosts[OLD].serve_write("v", 3, 3)


@pytest.mark.parametrize("hangs", [False, True])
@simulated(hosts)
async def test_a_shutdown_fails_the_write(cluster, hangs):
    await served(cluster)
    write, world = await write_while_isolated(cluster), cluster.world
    world.kill_daemon(OLD, down_s=3600)
    ports = world.ports(OLD)
    world.hosts[OLD].kernel.is_shutting_down = True
    with pytest.MonkeyPatch.context() as patch:
        if hangs:
            patch.setattr(FakeDm, "end_writers", lambda *_: asyncio.Event().wait())
        await asyncio.wait_for(HeadShutdown(ports.kernel, ports.clock).run(), 600)
    with pytest.raises(IoError):
        await asyncio.wait_for(write, 1)


@simulated(hosts)
async def test_a_shutdown_ends_although_the_search_for_a_remote_use_hangs(cluster):
    await cluster.do(requests.CreateVolume(name="v", size_bytes=16 * MIB, copies=2, shared=True))
    await cluster.attach(head=OLD)
    await cluster.do(requests.AttachVolume(volume="v", head=THIRD, also=True))
    world = cluster.world
    world.kill_daemon(THIRD, down_s=3600)
    world.partition(THIRD)
    write = cluster.spawn(world.hosts[THIRD].write("v", 3, 2))
    await asyncio.sleep(60)
    ports = world.ports(THIRD)
    world.hosts[THIRD].kernel.is_shutting_down = True
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FakeDm, "end_writers", lambda *_: asyncio.Event().wait())
        await asyncio.wait_for(HeadShutdown(ports.kernel, ports.clock).run(), 600)
    with pytest.raises((IoError, PowerLostError)):
        await asyncio.wait_for(write, 1)


@simulated(hosts)
async def test_the_new_head_does_not_wait_for_a_slow_search(cluster):
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head=OLD)
    world = cluster.world
    world.power_cut(NEW)
    await world.hosts[OLD].write("v", 3, 2)  # only the old head's leg has it
    world.hosts[OLD].mount("v")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FakeDm, "end_writers", lambda *_: asyncio.Event().wait())
        await cluster.start_job(requests.FailoverVolume(volume="v", head=THIRD))
        await cluster.until("it is attached", 25, lambda: cluster.attached_on("v") == THIRD)
        assert await world.hosts[THIRD].read("v", 3) == 2
