"""The services of a mounted volume under failures of heads, networks, daemons and units."""

import asyncio
from functools import partial
from itertools import pairwise

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.fault_plans import ScriptedFaults
from tests.sim.served import (
    ADDRESS,
    N1,
    N2,
    OTHER_UNIT,
    UNIT,
    break_unit,
    hosts,
    kernel_of,
    mounted,
    problem_kinds,
    serve,
    served_on,
    service,
    steps_on,
    until_state,
)
from tests.sim.shapes import simulate, simulated
from tests.sim.storm import PLAIN_LAYOUTS
from tests.tiers import long_except
from vastskyd.head.observer import Observer
from vastskyd.head.shutdown import AT_MOST_S, GENTLY_S, HeadShutdown
from vastskyd.head.volume_services import POLL_S, RETRY_MAX_S
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.ports.device_changes import DeviceChanges
from vastskyd.ports.devicemapper import DmDevice
from vastskyd.ports.host import Clock, Kernel
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import Bio, IoError, Op


async def client_write(cluster: SimCluster, head: str, grain: int, value: int) -> str:
    """Writes like a kernel server, which cannot be killed. Returns what its client learns."""
    kernel, steps = kernel_of(cluster, head), steps_on(cluster, head)
    block = kernel.find(served_on(cluster, head).device)
    try:
        await kernel.spawn(block.submit(Bio(Op.WRITE, grain, value)))
    except IoError:
        return "error" if steps.may_answer else "nothing"
    return "success" if steps.may_answer else "nothing"


async def held_write(cluster: SimCluster) -> asyncio.Task[str]:
    """Starts a write on n2 that reaches only its own leg."""
    for network in range(2):
        cluster.world.network.cut_data("n1", "n2", network)
    write = cluster.spawn(client_write(cluster, "n2", 0, 77))
    await asyncio.sleep(0.1)
    return write


@pytest.mark.long
@simulated(lambda: hosts(3))
async def test_the_services_follow_power_cuts_there_and_back(cluster: SimCluster) -> None:
    await mounted(cluster, "n2")
    await mounted(cluster, "n2", "w", address="192.0.2.11/24", units=())
    await cluster.ask(requests.SetStandby(volume="w", heads=()))
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n3"), N2)))
    for lost, other in (("n2", "n3"), ("n3", "n2")):
        assert await client_write(cluster, lost, 1, 5) == "success"
        cluster.world.power_cut(lost)
        await cluster.until("moved", 20, lambda on=other: steps_on(cluster, on).reachable)
        assert await cluster.world.hosts[other].read("v", 1) == 5
        cluster.power_on(lost)
        await cluster.until("redundant", 60, cluster.redundant)
        assert served_on(cluster, lost) is None
    await until_state(cluster, "serving", "w")


@pytest.mark.long
@simulated(hosts)
async def test_one_of_two_volumes_moves(cluster: SimCluster) -> None:
    await mounted(cluster)
    await mounted(cluster, name="w", address="192.0.2.11/24", units=())
    staying = steps_on(cluster, "n2", "w")
    starts = staying.starts
    steps_on(cluster, "n2").programs.append("bash (pid 7)")
    await cluster.do(requests.FailoverVolume(volume="v", head=N1))
    await until_state(cluster, "serving")
    await cluster.until("n2 lets go", 30, lambda: served_on(cluster, "n2") is None)
    assert (staying.reachable, staying.starts) == (True, starts)


@simulated(hosts)
async def test_a_fenced_head_cuts_its_clients_off_before_it_fails_io(cluster: SimCluster) -> None:
    await mounted(cluster)
    faults = cluster.world.plan.faults
    faults["volumes.stop"] = faults["volumes.disconnect"] = Fault(FaultKind.FAIL)
    write = await held_write(cluster)
    await cluster.ask(requests.FailoverVolume(volume="v", head=N1))
    await asyncio.sleep(30)
    assert not write.done(), "the I/O stays held while the clients cannot be cut off"
    del faults["volumes.disconnect"]
    assert await write == "nothing"
    await asyncio.sleep(10)
    assert "stay mounted" in (await problem_kinds(cluster))["node-fails"]
    faults.clear()
    await cluster.until("unmounted", RETRY_MAX_S + 5, lambda: not served_on(cluster, "n2"))


@simulated(hosts)
async def test_no_io_fails_while_a_volume_is_served(cluster: SimCluster) -> None:
    """The invariant in the fake device-mapper is the only check."""
    await mounted(cluster)
    cluster.world.plan.faults["volumes.stop"] = Fault(FaultKind.DELAY, 5.0)
    await cluster.do(requests.FailoverVolume(volume="v", head=N1))
    await cluster.until("n2 lets go", 30, lambda: not cluster.stacks("n2"))


@simulated(hosts)
async def test_a_start_in_progress_does_not_undo_the_fence(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.attach(head="n2")
    cluster.world.hosts["n2"].mount("v")  # delays the removal of the device
    cluster.world.plan.faults["volumes.serve"] = Fault(FaultKind.DELAY, 1.0)
    await serve(cluster, address=ADDRESS)
    await asyncio.sleep(0.5)
    await cluster.ask(requests.FailoverVolume(volume="v", head=N1))
    for _ in range(3000):
        await asyncio.sleep(0.001)
        assert not kernel_of(cluster, "n2").steps


@simulated(hosts)
async def test_an_isolated_head_withdraws_the_address_until_its_writes_resume(
    cluster: SimCluster,
) -> None:
    await mounted(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=()))
    steps = steps_on(cluster, "n2")
    cluster.world.partition("n2")
    write = cluster.spawn(client_write(cluster, "n2", 0, 77))
    took_s = await cluster.until("withdrawn", 15, lambda: not steps.reachable)
    assert took_s >= 6.0
    await asyncio.sleep(20)
    assert steps.running
    assert not steps.reachable
    assert not write.done()
    cluster.world.heal()
    assert await write == "success"
    await cluster.until("announced again", 5, lambda: steps.reachable)
    assert not cluster.world.plan.times("stop")


@pytest.mark.long
@simulated(hosts)
async def test_an_isolated_head_acknowledges_nothing_that_its_successor_lacks(
    cluster: SimCluster,
) -> None:
    await mounted(cluster)
    cluster.world.partition("n2")
    write = cluster.spawn(client_write(cluster, "n2", 0, 77))
    await cluster.until("n1 serves it", 30, lambda: steps_on(cluster, "n1").reachable)
    await cluster.until("n2 does not", 2, lambda: not steps_on(cluster, "n2").reachable)
    cluster.world.heal()
    assert await write == "nothing"
    await cluster.until("n2 lets go", 30, lambda: served_on(cluster, "n2") is None)


@simulated(lambda: hosts(3))
async def test_losing_the_manager_the_daemon_or_one_leg_stops_nothing(cluster: SimCluster) -> None:
    await mounted(cluster)
    steps, calls = steps_on(cluster, "n2"), cluster.world.plan
    calls.seen.clear()
    cluster.world.kill_daemon("n1", down_s=30)
    await asyncio.sleep(40)
    cluster.world.kill_daemon("n2")
    await asyncio.sleep(10)
    assert (await service(cluster)).state == "serving"
    legs = cluster.state_of("v").segments
    assert any(cluster.state().disk_of(leg.extent).node == "n3" for s in legs for leg in s.legs)
    cluster.world.power_cut("n3")
    await asyncio.sleep(30)
    assert steps.reachable
    assert {call for _, call, _ in calls.seen if "." not in call} == {
        "served", "status", "initiators"
    }  # fmt: skip


@simulated(hosts)
async def test_a_failed_unit_is_a_problem_and_is_retried_less_and_less_often(
    cluster: SimCluster,
) -> None:
    await mounted(cluster)
    calls = cluster.world.plan
    calls.seen.clear()
    break_unit(cluster)
    assert (await until_state(cluster, "failed", within_s=POLL_S + 1)).problem
    await asyncio.sleep(300)
    message = (await problem_kinds(cluster))["service-failed"]
    assert message == f"volume v is not served on n2: {UNIT} has failed"
    assert cluster.attached_on("v") == "n2"
    pauses = [round(later - earlier) for earlier, later in pairwise(calls.times("serve"))]
    assert pauses == [1, 2, 4, 8, 16, 32, 60, 60, 60]
    await serve(cluster, units=(OTHER_UNIT,))
    assert (await service(cluster)).state == "starting"
    await until_state(cluster, "serving", within_s=1)
    assert (await cluster.status()).health == "ok"


@simulated(hosts)
async def test_a_stuck_volume_delays_no_other(cluster: SimCluster) -> None:
    for name in "vw":
        await cluster.create(name)
        await cluster.attach(name, "n2")
    faults = cluster.world.plan.faults
    faults["volumes.serve"] = Fault(FaultKind.DELAY, 200.0)
    await serve(cluster)
    await asyncio.sleep(1)
    faults.clear()
    await serve(cluster, "w")
    await until_state(cluster, "serving", "w", within_s=1)
    await cluster.do(requests.DetachVolume(volume="w"), 5)
    assert (await service(cluster)).state == "starting"
    await cluster.do(requests.DetachVolume(volume="v"), 5)


POINTS = [
    (f"volumes.{call}{end}", number)
    for call, numbers in {"served": [1], "serve": [1, 2, 3], "status": [1], "stop": [1]}.items()
    for end in ("", ".done")
    for number in numbers
]


@pytest.mark.parametrize("kind", [FaultKind.CRASH, FaultKind.FAIL])
@pytest.mark.parametrize(("point", "number"), long_except(POINTS, ("volumes.serve.done", 1)))
def test_a_fault_at_each_step(kind: FaultKind, point: str, number: int) -> None:
    plan = ScriptedFaults({("n2", point, number): Fault(kind)})

    async def body(cluster: SimCluster) -> None:
        await mounted(cluster)
        await serve(cluster, units=(OTHER_UNIT,))
        await asyncio.sleep(2 * POLL_S)
        await until_state(cluster, "serving")
        assert served_on(cluster, "n2").serving == cluster.state_of("v").serving
        await cluster.detach()
        assert not kernel_of(cluster, "n2").served
        assert plan.passed["n2", point] >= number

    simulate(body, lambda: hosts(plan=plan))


@pytest.mark.parametrize("has_legs", [True, False], ids=["working", "leg-lost"])
@simulated(hosts)
async def test_a_shutdown_unmounts_and_removes_the_volume(
    cluster: SimCluster, has_legs: bool
) -> None:
    await mounted(cluster)
    world = cluster.world
    write = None if has_legs else await held_write(cluster)
    world.kill_daemon("n2", down_s=1000)
    await asyncio.sleep(0 if has_legs else 4)
    ports, began_s = world.ports("n2"), world.now_s()
    await HeadShutdown(ports.kernel, ports.clock).run()
    assert world.now_s() - began_s < (GENTLY_S if has_legs else AT_MOST_S)
    assert not kernel_of(cluster, "n2").served
    assert await ports.kernel.md.arrays() == ()
    assert write is None or await write == "nothing"


@simulated(hosts)
async def test_a_volume_that_was_only_disconnected_is_served_again(cluster: SimCluster) -> None:
    """As when a shutdown is aborted after its first step."""
    await mounted(cluster)
    cut = steps_on(cluster, "n2")
    target = cluster.world.ports("n2").kernel.volume_target
    await target.disconnect(cluster.state_of("v").id)
    await cluster.until("served again", 2 * POLL_S, lambda: steps_on(cluster, "n2").reachable)
    assert steps_on(cluster, "n2") is not cut


@pytest.mark.parametrize("layout", long_except(PLAIN_LAYOUTS, Layout.LINEAR))
@simulated(lambda: SimCluster(1))
async def test_an_unmount_gets_the_legs_that_it_waits_for(
    cluster: SimCluster, layout: Layout
) -> None:
    copies = 1 if layout is Layout.LINEAR else 2
    request = requests.CreateVolume(name="v", size_bytes=16 * MIB, copies=copies, layout=layout)
    await cluster.do(request)
    await serve(cluster)
    await cluster.attach(head="h2")
    await until_state(cluster, "serving")
    pairs = [(store, network) for store in ("s1", "s2", "s3") for network in range(2)]
    for store, network in pairs:
        cluster.world.network.cut_data("h2", store, network)
    detach = await cluster.start_job(requests.DetachVolume(volume="v"))
    await asyncio.sleep(30)
    assert served_on(cluster, "h2")
    assert (await service(cluster)).state == "stopped"
    cluster.world.heal()
    assert (await cluster.job(detach)).state == "done"


GLITCHES = {
    "link-pending": lambda device: [replace(device, named=False, open_count=0)],
    "no-slaves": lambda device: [replace(device, slaves=())],
    "not-listed": lambda device: [],
}


@pytest.mark.parametrize("glitch", long_except(GLITCHES, "link-pending"))
def test_a_transient_observation_stops_nothing(
    glitch: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A new device is open while udev probes it, and then closed until it has its link."""
    init, pending = Observer.__init__, []

    def with_glitches(observer: Observer, kernel: Kernel, clock: Clock) -> None:
        """Only for the head: in the storage role, host_passes.py would report a missed event."""
        init(observer, kernel, clock)
        monkeypatch.setattr(observer.changes, "devices", partial(observed, observer.changes))

    async def observed(changes: DeviceChanges, scope: set[str] | None) -> tuple[DmDevice, ...]:
        found = await DeviceChanges.devices(changes, scope)
        volume = next((each for each in found if each.name == "vastsky-volume-v"), None)
        if volume is None or not pending:
            return found
        return (*(each for each in found if each is not volume), *pending.pop()(volume))

    async def body(cluster: SimCluster) -> None:
        await mounted(cluster)
        for restarts in (False, True):
            if restarts:
                cluster.world.kill_daemon("n2")
            pending.extend([GLITCHES[glitch]] * 8)
            await cluster.until("observed", 60, lambda: not pending)
            await asyncio.sleep(POLL_S + 1)
            await until_state(cluster, "serving")
            assert not cluster.world.plan.times("stop")

    monkeypatch.setattr(Observer, "__init__", with_glitches)
    simulate(body, hosts)


@pytest.mark.parametrize("is_isolated", [True, False], ids=["isolated", "manager-down"])
@simulated(hosts)
async def test_a_daemon_without_a_desired_state_withdraws_only_for_held_writes(
    cluster: SimCluster, is_isolated: bool
) -> None:
    await mounted(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=()))
    steps = steps_on(cluster, "n2")
    if is_isolated:
        cluster.world.partition("n2")
    else:
        cluster.world.kill_daemon("n1", down_s=30)
    cluster.world.kill_daemon("n2")
    write = cluster.spawn(client_write(cluster, "n2", 0, 77))
    await asyncio.sleep(20)
    assert (steps.running, steps.reachable) == (True, not is_isolated)
    cluster.world.heal()
    await write
    await cluster.until("the address is back", 5, lambda: steps.reachable)
    await until_state(cluster, "serving")
    assert not cluster.world.plan.times("stop")
