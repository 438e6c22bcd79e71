"""Volumes that are offered by iSCSI to machines that are no hosts of the cluster."""

import asyncio

import msgspec
import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.recovery import HOSTS
from tests.sim.fixtures.services import ADDRESS, IQN, serve
from tests.sim.fixtures.volumes import at_the_end, writing
from tests.sim.shapes import converged, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.errors import ConflictError, InvalidError
from vastskyd.model.ids import NodeId
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import Bio, KernelState, Op


def served_on(cluster: SimCluster, head: str) -> tuple[str, ...]:
    """Returns to whom the head serves volumes."""
    served = cluster.world.hosts[head].kernel.served.values()
    return tuple(name for each in served for name in each.serving.initiators)


@simulated(lambda: SimCluster(31))
async def test_a_served_volume_moves_to_another_head(cluster: SimCluster) -> None:
    await cluster.create()
    found = await serve(cluster, address=ADDRESS)
    assert found.portals == ("192.0.2.10:3260",)
    await cluster.attach()
    writing(cluster, "h1")
    await cluster.until("h1 serves it", 5, lambda: _is(served_on(cluster, "h1") == (IQN,)))
    kernel = cluster.world.hosts["h1"].kernel
    (volume,) = kernel.served
    kernel.initiators[volume] = (IQN,)
    with pytest.raises(AssertionError, match=f"in use: used by {IQN} over iSCSI"):
        await cluster.detach()
    kernel.initiators.clear()
    await cluster.ask(requests.FailoverVolume(volume="v", head=NodeId("h2")))
    await cluster.until("h2 serves it", 30, lambda: _is(served_on(cluster, "h2") == (IQN,)))
    await cluster.until("h1 does not", 30, lambda: _is(not served_on(cluster, "h1")))
    assert await serve(cluster, address=ADDRESS) == msgspec.structs.replace(
        found, changed=False, changed_settings=()
    )
    await cluster.ask(requests.StopServing(volume="v"))
    await cluster.until("nobody does", 10, lambda: _is(not served_on(cluster, "h2")))
    await at_the_end(cluster, "h2")


@pytest.mark.parametrize("address", [ADDRESS, ""], ids=["floating", "no-address"])
@simulated(lambda: SimCluster(1))
async def test_failover_needs_the_network_only_for_a_floating_address(
    cluster: SimCluster, address: str
) -> None:
    standby = cluster.world.hosts["h1"].kernel
    standby.networks = ("198.51.100.0/24",)
    await cluster.create()
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h1"),)))
    await serve(cluster, address=address)
    await cluster.attach(head="h2")
    status_of = cluster.members["h1"].manager.status_of
    await cluster.until("h1 reports it", 60, lambda: status_of("h1").networks == standby.networks)
    cluster.world.power_cut("h2")
    if address:
        await asyncio.sleep(60)
        assert cluster.state_of("v").attachment.head == "h2"
        standby.networks = ("192.0.2.0/24",)
    await cluster.until("h1 serves it", 60, lambda: served_on(cluster, "h1"))


async def _is(truth: bool) -> bool:
    return truth


@pytest.mark.parametrize("name", ["win1", "iqn.1991-05.com/../x", "iqn.x", ""])
@simulated(lambda: SimCluster(32))
async def test_invalid_initiator_names(cluster: SimCluster, name: str) -> None:
    await cluster.create()
    with pytest.raises(InvalidError):
        await serve(cluster, initiators=(name,))


@simulated(lambda: SimCluster(33))
async def test_addresses_already_in_use(cluster: SimCluster) -> None:
    await cluster.create()
    await cluster.create("w")
    own = cluster.world.hosts["h1"].addresses[0]
    with pytest.raises(ConflictError, match="a host's own"):
        await serve(cluster, address=f"{own}/24")
    with pytest.raises(InvalidError, match="prefix length"):
        await serve(cluster, address="192.0.2.10")
    await serve(cluster, address=ADDRESS)
    with pytest.raises(ConflictError, match="volume v has the address"):
        await cluster.ask(
            requests.ServeVolume(volume="w", initiators=(IQN,), address="192.0.2.10/25")
        )


@simulated(lambda: SimCluster(34))
async def test_serving_failure_blocks_nothing_else(cluster: SimCluster) -> None:
    kernel = cluster.world.hosts["h1"].kernel
    for name in ("v", "w"):
        await cluster.create(name)
        await cluster.ask(requests.ServeVolume(volume=name, initiators=(IQN,)))
    first = min(cluster.state().volumes)
    kernel.unservable.add(first)
    await cluster.attach("v")
    await cluster.attach("w")
    await cluster.until("the other is served", 20, lambda: _is(len(kernel.served) == 1))
    kernel.unservable.clear()
    await cluster.until("both are served", 20, lambda: _is(len(kernel.served) == 2))


class SlowRemoval:
    """Removing a target waits for the I/O of its sessions, one after the other."""

    def at(self, host: str, point: str, now_s: float) -> Fault | None:
        return Fault(FaultKind.DELAY, 10.0) if point == "volumes.stop" else None


@simulated(lambda: SimCluster(35, HOSTS, SlowRemoval()))
async def test_a_fenced_head_disconnects_its_clients_before_their_writes_complete(
    cluster: SimCluster,
) -> None:
    """md reports success for a write that only the fenced head's own disk has."""
    await cluster.create()
    await serve(cluster)
    await cluster.attach(head="a")
    await cluster.until("a serves it", 5, lambda: served_on(cluster, "a"))
    kernel = cluster.world.hosts["a"].kernel
    (served,) = kernel.served.values()
    kernel.initiators[served.volume] = (IQN,)
    assert await cluster.checker.write("a", "v", 0)
    for network in range(2):
        cluster.world.network.cut_data("a", "b", network)
    write = kernel.spawn(kernel.find(served.device).submit(Bio(Op.WRITE, 0, 77)))
    await asyncio.sleep(0.1)
    await cluster.ask(requests.FailoverVolume(volume="v", head=NodeId("b")))
    await asyncio.wait((write,))
    assert served.volume not in kernel.initiators


async def logged_in(cluster: SimCluster, address: str = ADDRESS) -> KernelState:
    """Exports a volume on h2, with the standby head h1, and returns the kernel of h2."""
    await cluster.create()
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("h1"),)))
    await serve(cluster, address=address)
    await cluster.attach(head="h2")
    await cluster.until("h2 serves it", 5, lambda: served_on(cluster, "h2"))
    kernel = cluster.world.hosts["h2"].kernel
    kernel.initiators[cluster.state_of("v").id] = (IQN,)
    return kernel


MOVES = {
    "maintenance": requests.MaintainNode(node=NodeId("h2")),
    "shutdown": requests.MaintainNode(node=NodeId("h2"), shutting_down=True, force=True),
    "replacement": requests.ReplaceNode(node=NodeId("h2")),
}


@pytest.mark.parametrize("move", MOVES)
@simulated(lambda: SimCluster(36))
async def test_an_export_moves_while_an_initiator_is_logged_in(
    cluster: SimCluster, move: str
) -> None:
    await logged_in(cluster)
    job = await cluster.start_job(MOVES[move])
    await cluster.until("h1 serves it", 5, lambda: served_on(cluster, "h1"))
    assert not served_on(cluster, "h2")
    assert (await cluster.job(job)).state is JobState.DONE


@simulated(lambda: SimCluster(37))
async def test_an_export_stays_if_its_initiator_cannot_follow(cluster: SimCluster) -> None:
    kernel = await logged_in(cluster, address="")
    job = await cluster.job(await cluster.start_job(MOVES["maintenance"]))
    assert f"Still attached there: v (used by {IQN}" in job.message
    assert kernel.initiators


@simulated(lambda: SimCluster(38))
async def test_a_logged_in_initiator_prevents_a_cluster_stop(cluster: SimCluster) -> None:
    kernel = await logged_in(cluster)
    job = await cluster.job(await cluster.start_job(requests.StopCluster()))
    assert job.state is JobState.FAILED
    assert kernel.initiators


@simulated(lambda: SimCluster(39))
async def test_an_initiator_stays_connected_while_others_change(cluster: SimCluster) -> None:
    kernel = await logged_in(cluster)
    await serve(cluster, initiators=(IQN, f"{IQN}2"))
    await cluster.until("one is added", 5, lambda: len(served_on(cluster, "h2")) == 2)
    await serve(cluster)
    await cluster.until("it is removed", 5, lambda: served_on(cluster, "h2") == (IQN,))
    assert list(kernel.initiators.values()) == [(IQN,)]


@simulated(lambda: SimCluster(40))
async def test_trimming_begins_with_the_pool(cluster: SimCluster) -> None:
    kernel = await logged_in(cluster)
    (volume,) = kernel.served
    assert not kernel.served[volume].discards
    await cluster.do(requests.CreateSnapshot(volume="v"))
    await cluster.until("it can be trimmed", 5, lambda: kernel.served[volume].discards)
    assert kernel.initiators[volume] == (IQN,)


@pytest.mark.parametrize("standby", [("n3", "n1"), ("n3",)], ids="+".join)
@pytest.mark.parametrize("earlier_s", [0, 20])
@simulated(lambda: converged(41, 3, disks=1))
async def test_an_export_survives_maintenance_while_a_host_is_down(
    cluster: SimCluster, standby: tuple[NodeId, ...], earlier_s: int
) -> None:
    await cluster.create(copies=3)
    await cluster.ask(requests.SetStandby(volume="v", heads=standby))
    await serve(cluster, address=ADDRESS)
    await cluster.attach(head="n2")
    await cluster.until("n2 serves it", 5, lambda: served_on(cluster, "n2"))
    cluster.world.hosts["n2"].kernel.initiators[cluster.state_of("v").id] = (IQN,)
    cluster.world.power_cut("n3")
    await asyncio.sleep(earlier_s)
    await cluster.start_job(requests.MaintainNode(node=NodeId("n2")))
    await asyncio.sleep(60)  # half of the time for which open-iscsi waits
    heads = [each for each in ("n1", "n2") if served_on(cluster, each)]
    assert heads == ["n1" if "n1" in standby else "n2"]
