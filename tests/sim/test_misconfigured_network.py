"""Jobs and `status` name a closed port, a broken route and a wrong MTU within a minute."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim import runs
from tests.sim.cluster import POLICY, TUNING, SimCluster
from tests.sim.shapes import all_roles, simulate
from vastskyd.config.settings import Config
from vastskyd.model.api import requests
from vastskyd.model.cluster.network import USE_PORTS
from vastskyd.model.errors import UnreachableError
from vastskyd.model.state.route_faults import Symptom
from vastskyd.model.units import MIB

KINDS = ("port-closed", "route-broken", "mtu-mismatch")
ATTACH = requests.AttachVolume(volume="v", head="n2")


def _with_volume(body, managers: int) -> None:
    async def main(cluster: SimCluster) -> None:
        await cluster.create(size_bytes=8 * MIB, copies=3)
        await asyncio.sleep(20)
        await body(cluster)

    tuning = replace(TUNING, leg_timeout_s=Config().timeouts.leg_timeout_s)
    policy = replace(POLICY, attach_timeout_s=120)
    simulate(
        main, lambda: SimCluster(1, all_roles(3, managers=managers), policy=policy, tuning=tuning)
    )


three_hosts = runs.decorator(_with_volume)


async def faults(cluster: SimCluster) -> dict[str, str]:
    found = (await cluster.status()).worst_problems
    return {each.kind: f"{each.message}; {each.hint}" for each in found if each.kind in KINDS}


async def named(cluster: SimCluster, kind: str) -> str:
    await cluster.until("the fault is named", 45, lambda: faults(cluster))
    found = await faults(cluster)
    assert list(found) == [kind]
    return found[kind]


async def cleared(cluster: SimCluster) -> None:
    async def is_clear() -> bool:
        return not await faults(cluster)

    await cluster.until("the fault is cleared", 10, is_clear)


def address(cluster: SimCluster, host: str, network: int = 0) -> str:
    return cluster.world.hosts[host].addresses[network]


def cut(cluster: SimCluster, one: str, two: str) -> None:
    cluster.world.network.cut_control(one, two)
    for network in range(len(cluster.world.hosts[one].addresses)):
        cluster.world.network.cut_data(one, two, network)


@pytest.mark.parametrize("symptom", [Symptom.BLOCKED, Symptom.REFUSED])
@three_hosts(managers=1)
async def test_closed_data_port(cluster: SimCluster, symptom: Symptom) -> None:
    port = cluster.state().nodes["n2"].export_port
    seen = Symptom.SILENT if symptom is Symptom.BLOCKED else symptom
    cluster.world.network.closed_ports["n3", port] = seen
    job = await cluster.start_job(ATTACH)
    text = await named(cluster, "port-closed")
    assert text.startswith(f"n2 cannot connect to n3 at {address(cluster, 'n3')}:{port}: ")
    assert f"{symptom}; open TCP port {port} on n3 (`ufw allow vastsky`" in text
    assert (await cluster.ask(requests.ShowJob(job=job.id))).jobs[0].hint == text
    assert (await cluster.job(job)).message == f"volume v attached on n2, but {text}"
    await asyncio.sleep(60)
    assert await faults(cluster) == {"port-closed": text}
    cluster.world.network.closed_ports.clear()
    await cleared(cluster)


@three_hosts(managers=1)
async def test_closed_port_of_a_shared_volume(cluster: SimCluster) -> None:
    await cluster.ask(requests.SetShared(volume="v", shared=True))
    await cluster.do(ATTACH)
    cluster.world.network.closed_ports = {("n2", port): Symptom.SILENT for port in USE_PORTS}
    job = await cluster.start_job(requests.AttachVolume(volume="v", head="n3", also=True))
    text = await named(cluster, "port-closed")
    assert f"n3 cannot connect to n2 at {address(cluster, 'n2')}:18" in text
    assert text in (await cluster.job(job)).hint


@pytest.mark.parametrize("is_new", [True, False])
@three_hosts(managers=1)
async def test_broken_route_to_a_storage_host(cluster: SimCluster, is_new: bool) -> None:
    if not is_new:
        await cluster.do(ATTACH)
        await cluster.detach()
    cut(cluster, "n2", "n3")
    job = await cluster.start_job(ATTACH)
    text = await named(cluster, "route-broken")
    assert f"n2 cannot connect to n3 at {address(cluster, 'n3')}:8884" in text
    assert text in (await cluster.job(job)).message
    cluster.world.network.heal()
    await cleared(cluster)


@three_hosts(managers=1)
async def test_broken_route_to_the_manager_is_named_on_both_sides(cluster: SimCluster) -> None:
    cut(cluster, "n1", "n3")
    assert "n1 cannot connect to n3" in await named(cluster, "route-broken")
    with pytest.raises(UnreachableError) as raised:
        await cluster.members["n3"].forward(requests.ShowStatus())
    assert f"n3 cannot connect to n1 at {address(cluster, 'n1')}:8884" in raised.value.hint


@three_hosts(managers=1)
async def test_lost_jumbo_frames_are_named_although_the_leg_connects(cluster: SimCluster) -> None:
    cluster.world.network.small_mtu.add(lossy := address(cluster, "n3", -1))
    await cluster.do(ATTACH)
    text = await named(cluster, "mtu-mismatch")
    assert f"n2 loses packets of 9000 bytes to n3 at {lossy}:8884" in text
    assert f"`ping -M do -s 8972 {lossy}`" in text
    cluster.world.network.small_mtu.clear()
    await cleared(cluster)


@three_hosts(managers=3)
async def test_wrong_mtu_is_named_between_idle_managers_and_without_a_leader(
    cluster: SimCluster,
) -> None:
    cluster.world.network.small_mtu.add(address(cluster, "n3"))
    await named(cluster, "mtu-mismatch")
    for other in ("n1", "n3"):
        cluster.world.network.cut_control("n2", other)
    await asyncio.sleep(20)
    with pytest.raises(UnreachableError) as raised:
        await cluster.members["n2"].forward(requests.ShowStatus())
    assert raised.value.hint.startswith("n2 loses packets")


@three_hosts(managers=1)
async def test_a_host_that_fails_and_returns_is_no_network_fault(cluster: SimCluster) -> None:
    await cluster.do(ATTACH)
    for change in (cluster.world.power_cut, cluster.power_on):
        change("n3")
        for _ in range(60):
            assert not await faults(cluster)
            await asyncio.sleep(0.5)


@three_hosts(managers=1)
async def test_a_connection_clears_the_fault_whichever_network_it_tries_first(
    cluster: SimCluster,
) -> None:
    await cluster.do(ATTACH)
    for _ in range(2):
        cut(cluster, "n2", "n3")
        assert await cluster.checker.write("n2", "v", 0)
        assert f"at {address(cluster, 'n3')}:" in await named(cluster, "route-broken")
        cluster.world.network.heal()
        await cluster.until("the leg is back", 30, cluster.redundant)
        assert not await faults(cluster)


@three_hosts(managers=1)
async def test_a_stopped_daemon_is_no_network_fault(cluster: SimCluster) -> None:
    cluster.world.kill_daemon("n3", 50)
    await cluster.start_job(ATTACH)
    for _ in range(160):
        assert not await faults(cluster)
        await asyncio.sleep(0.5)
