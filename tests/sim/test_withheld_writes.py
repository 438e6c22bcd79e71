"""A fenced head keeps writes blocked while a user that cannot be killed would see them succeed."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import shut_down
from tests.sim.served import Calls
from tests.sim.shapes import all_roles, simulated
from vastskyd.head.shutdown import HeadShutdown
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode, Layout
from vastskyd.model.errors import BusyError
from vastskyd.model.units import MIB
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import IoError, PowerLostError
from vastskyd.simulator.kernel.devicemapper.dm import FakeDm

OLD, NEW, THIRD, MANAGER = "n2", "n3", "n4", "n1"
SERVER = "the host's NFS server"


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
    return old


async def fenced_during_a_write(cluster, **options):
    """Returns the server's write, which only the old head's own leg has."""
    old = await served(cluster, **options)
    cluster.world.partition(OLD)
    write = cluster.spawn(old.serve_write("v", 3, 2))
    await asyncio.sleep(20)
    await cluster.do(requests.FailoverVolume(volume="v", head=NEW))
    cluster.world.heal()
    await asyncio.sleep(30)
    return write


async def withheld(cluster):
    problems = (await cluster.status()).worst_problems
    return [each for each in problems if each.kind == "writes-withheld"]


@simulated(hosts)
async def test_the_write_stays_blocked_and_nothing_else_waits_for_it(cluster):
    write = await fenced_during_a_write(cluster)
    await cluster.until("the old head's leg is in sync", 60, cluster.redundant)
    assert await cluster.world.hosts[NEW].read("v", 3) == 1
    cluster.world.kill_daemon(OLD)
    await asyncio.sleep(600)
    assert not write.done()
    (problem,) = (await cluster.status()).worst_problems
    assert problem.message == (
        "node n2 keeps its last writes to volume v blocked, so that they are not acknowledged to"
        " the host's NFS server"
    )
    assert problem.hint == "on n2, stop that user; if it hangs, reboot n2"
    await cluster.create("w", 16 * MIB)
    await cluster.attach("w", OLD)
    await cluster.detach()
    await cluster.delete()
    await asyncio.sleep(60)
    assert not write.done()


@simulated(hosts)
async def test_a_failover_avoids_that_head(cluster):
    await fenced_during_a_write(cluster, standby=(OLD, THIRD))
    await cluster.until("the old head's leg is in sync", 60, cluster.redundant)
    await cluster.do(requests.FailoverVolume(volume="v"))
    assert cluster.attached_on("v") == THIRD


@simulated(hosts)
async def test_an_attach_on_that_head_names_the_user(cluster):
    write = await fenced_during_a_write(cluster)
    await cluster.detach()
    with pytest.raises(BusyError, match=SERVER):
        await cluster.attach(head=OLD)
    assert not write.done()


@simulated(hosts)
async def test_an_attach_that_precedes_the_report_does_not_trap_the_volume(cluster):
    old = await served(cluster)
    cluster.world.partition(OLD)
    write = cluster.spawn(old.serve_write("v", 3, 2))
    await asyncio.sleep(20)
    await cluster.do(requests.FailoverVolume(volume="v", head=NEW))
    await cluster.detach()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(NodeStatus, "withholds_from", lambda *_: "")
        cluster.world.heal()
        await asyncio.sleep(30)
        job = await cluster.start_job(requests.AttachVolume(volume="v", head=OLD))
        await asyncio.sleep(600)
    assert SERVER in (await cluster.job(job)).message
    assert not write.done()
    await cluster.attach(head=NEW)
    assert await cluster.world.hosts[NEW].read("v", 3) == 1


@simulated(hosts)
async def test_a_shutdown_releases_it_only_without_a_network(cluster):
    write = await fenced_during_a_write(cluster)
    world, began_s = cluster.world, cluster.world.now_s()
    ports, kernel = world.ports(OLD), world.hosts[OLD].kernel
    await HeadShutdown(ports.kernel, ports.clock).run()  # as by an administrator
    assert not write.done()
    cut, world.power_cut = world.power_cut, lambda host: None
    world.plan.faults["shutdown.stop_network"] = Fault(FaultKind.FAIL)
    shutdown = cluster.spawn(shut_down(cluster, [OLD]))
    await cluster.until("vastskyd has stopped", 60, lambda: OLD not in world.daemons)
    await asyncio.sleep(5)
    assert not write.done()
    world.plan.faults.clear()
    await shutdown
    assert world.now_s() - began_s < 90
    assert not kernel.has_links
    assert not [name for name in cluster.stacks(OLD) if "leg" in name]
    with pytest.raises(PowerLostError):
        await asyncio.wait_for(write, 1)
    cut(OLD)
    cluster.power_on(OLD)
    await asyncio.sleep(120)
    assert not (await cluster.status()).problems


@simulated(hosts)
async def test_a_shutdown_ends_although_the_search_hangs(cluster):
    write = await fenced_during_a_write(cluster)
    world = cluster.world
    world.kill_daemon(OLD, down_s=3600)
    ports, kernel = world.ports(OLD), world.hosts[OLD].kernel
    kernel.is_shutting_down = True
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FakeDm, "end_writers", lambda *_: asyncio.Event().wait())
        await asyncio.wait_for(HeadShutdown(ports.kernel, ports.clock).run(), 600)
    assert not kernel.has_links
    with pytest.raises(PowerLostError):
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


@simulated(hosts)
async def test_an_idle_server_blocks_nothing(cluster):
    await served(cluster)
    await cluster.do(requests.FailoverVolume(volume="v", head=NEW))
    await asyncio.sleep(15)
    assert not cluster.world.hosts[OLD].has_volume("v")
    assert not await withheld(cluster)


@pytest.mark.parametrize("options", [{"thin": True}, {"cache": CacheMode.WRITE_BACK}], ids=str)
@simulated(hosts)
async def test_an_idle_server_counts_if_it_could_flush(cluster, options):
    old = await served(cluster, **options)
    await cluster.do(requests.FailoverVolume(volume="v", head=NEW))
    await asyncio.sleep(60)
    assert await withheld(cluster)
    old.stop_server("v", SERVER)
    await asyncio.sleep(15)
    assert not old.has_volume("v")
    assert not await withheld(cluster)


@simulated(hosts)
async def test_the_mirror_layout_fails_the_write(cluster):
    write = await fenced_during_a_write(cluster, layout=Layout.MIRROR)
    with pytest.raises(IoError):
        await asyncio.wait_for(write, 1)
    assert not await withheld(cluster)


@simulated(hosts)
async def test_the_heads_own_use_of_a_shared_volume(cluster):
    write = await fenced_during_a_write(cluster, shared=True)
    await cluster.until("the old head's leg is in sync", 60, cluster.redundant)
    await asyncio.sleep(120)
    assert not write.done()
    assert len(await withheld(cluster)) == 1


@simulated(hosts)
async def test_a_search_that_fails_releases_nothing(cluster):
    faults = cluster.world.plan.faults
    faults["dm.end_writers"] = Fault(FaultKind.FAIL)
    await cluster.create(size_bytes=16 * MIB)
    await cluster.attach(head=OLD)
    cluster.world.partition(OLD)
    write = cluster.spawn(cluster.world.hosts[OLD].write("v", 3, 2))
    await asyncio.sleep(20)
    await cluster.do(requests.FailoverVolume(volume="v", head=NEW))
    cluster.world.heal()
    await cluster.until("the old head's leg is in sync", 60, cluster.redundant)
    assert "the search has failed" in (await withheld(cluster))[0].message
    assert not write.done()
    faults.clear()
    with pytest.raises(PowerLostError):
        await asyncio.wait_for(write, 15)
    await asyncio.sleep(15)
    assert not await withheld(cluster)
