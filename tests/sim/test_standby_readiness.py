"""Standby heads check what a failover would need, and `status` reports what they lack."""

import asyncio
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from tests.sim.cluster import POLICY, SimCluster
from tests.sim.fixtures.hosts import maintain
from tests.sim.fixtures.managers import leader
from tests.sim.served import UNIT, hosts, kernel_of, mounted, until_state
from tests.sim.shapes import simulated
from tests.sim.shares import new_share
from tests.tiers import long_except
from vastskyd.head.standby_checks import CHECK_AGAIN_S, StandbyChecks
from vastskyd.manager.derived import standby_heads
from vastskyd.manager.rules.hosts import ages
from vastskyd.manager.rules.readiness import has_client_link, obstacles
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Layout
from vastskyd.model.state.route_faults import Symptom
from vastskyd.model.units import MIB
from vastskyd.simulator.kernel.volume_target import FakeVolumeTarget
from vastskyd.simulator.peers import SimPeers

LAN, DATA = "192.0.2.0/24", "198.51.100.0/24"
KIND = "standby-unready"
# The message and the remedy of each fault of n3.
FAULTS = {
    UNIT: (f"n3 lacks the unit {UNIT}", "on n3, install the unit"),
    "postgres": ("n3 lacks the user postgres", "useradd --system postgres"),
    "e2fsck": ("n3 lacks the program e2fsck", "apt install e2fsprogs"),
    "ipvlan": ("n3 lacks the kernel module ipvlan", "kernel's modules"),
    "permission": (f"n3 does not allow {UNIT}", "[serve]"),
    "carrier": (f"n3 has no carrier in {LAN}", "cable"),
    "interface": (f"n3 has no interface in {LAN}", "give it an address"),
    "port": (":10812: the port is blocked", "open TCP port 10812 on n"),
    "route": ("n3 cannot connect to n2", "ip route get"),
}


def set_fault(cluster: SimCluster, fault: str, head: str = "n3") -> None:
    """Replaces the head's fault. An empty one repairs the head."""
    kernel, network = kernel_of(cluster, head), cluster.world.network
    kernel.not_installed = {fault}
    kernel.networks = (DATA,) if fault == "interface" else (LAN, DATA)
    kernel.without_carrier = {LAN} if fault == "carrier" else set()
    cluster.members[head]._head.set_allowed(() if fault == "permission" else (UNIT,), ())
    nodes = cluster.state().nodes
    ports = [(host, nodes[head].export_port) for host in nodes if fault == "port"]
    network.closed_ports = dict.fromkeys(ports, Symptom.SILENT)
    for number in range(len(nodes[head].addresses)):
        (network.cut_data if fault == "route" else network.heal_data)(head, "n2", number)


async def unready(cluster: SimCluster, *ignore: str) -> list[views.Problem]:
    status = await cluster.ask(requests.ShowStatus(ignore=ignore))
    return [each for each in status.worst_problems if each.kind == KIND]


async def reported(cluster: SimCluster, within_s: int = 120) -> list[views.Problem]:
    """Returns the first problems that appear in this time."""
    for _ in range(within_s // 2):
        if found := await unready(cluster):
            return found
        await asyncio.sleep(2)
    return []


def known(cluster: SimCluster, head: str = "n3") -> tuple[bool | None, list[str]]:
    """Returns what the rules for moves see."""
    context = cluster.members[leader(cluster) or "n1"].manager._current._context()
    about = context, cluster.state_of("v"), head
    return has_client_link(*about), [each.message for each in obstacles(*about)]


@simulated(lambda: hosts(3))
async def test_the_manager_knows_a_link_within_five_seconds(cluster: SimCluster) -> None:
    await mounted(cluster)
    assert known(cluster) == (None, [])
    kernel = kernel_of(cluster, "n3")
    kernel.networks = (LAN, DATA)
    for down, expected in ((DATA, (True, [])), (LAN, (False, [f"n3 has no carrier in {LAN}"]))):
        kernel.without_carrier = {down}
        await asyncio.sleep(5)
        assert known(cluster) == expected
    cluster.world.power_cut("n3")
    await asyncio.sleep(10)
    assert known(cluster) == (None, [])


@pytest.mark.parametrize("fault", long_except(list(FAULTS), UNIT, "port"))
@simulated(lambda: hosts(3))
async def test_status_names_head_obstacle_and_remedy(cluster: SimCluster, fault: str) -> None:
    await mounted(cluster, owner="postgres")
    await asyncio.sleep(11)
    set_fault(cluster, fault)
    (problem,), (message, remedy) = await reported(cluster), FAULTS[fault]
    assert problem.message.startswith("standby head n3 is not ready for v: ")
    assert message in problem.message
    assert remedy in problem.hint
    assert message in known(cluster)[1][0]
    assert not await unready(cluster, f"{KIND}:n3")
    set_fault(cluster, "")
    await asyncio.sleep(30)
    assert not await unready(cluster)


@pytest.mark.long
@simulated(lambda: hosts(3))
async def test_only_the_affected_volumes_are_named(cluster: SimCluster) -> None:
    await cluster.do(new_share(head="n2", standby=("n3",)))
    for name, layout in (("plain", {}), ("parity", {"layout": Layout.RAID5, "legs": 3})):
        await cluster.do(
            requests.CreateVolume(name=name, size_bytes=8 * MIB, standby=("n3",), **layout)
        )
        await cluster.attach(name, "n2")
    kernel = kernel_of(cluster, "n3")
    kernel.missing_packages, kernel.has_raid456 = {"smb": "samba"}, False
    await asyncio.sleep(15)
    (problem,) = await unready(cluster)
    assert "for docs and parity: n3 lacks samba; parity is not supported" in problem.message
    await cluster.detach("docs")
    assert "for parity: parity" in (await unready(cluster))[0].message
    await cluster.do(maintain("n3"))
    assert not await unready(cluster)


@simulated(lambda: hosts(3))
async def test_one_ready_head_suffices_for_any(cluster: SimCluster) -> None:
    await mounted(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=("any",)))
    set_fault(cluster, UNIT, "n1")
    assert not await reported(cluster, 90)
    cluster.world.power_cut("n3")
    assert not await reported(cluster, 20), "the ready head only reboots"
    cluster.power_on("n3")
    kernel_of(cluster, "n3").not_installed = {UNIT}
    assert [each.subject for each in await reported(cluster)] == ["n1", "n3"]


@pytest.mark.long
@simulated(lambda: hosts(3))
async def test_a_ready_head_that_stays_offline_does_not_suffice(cluster: SimCluster) -> None:
    await mounted(cluster)
    await cluster.ask(requests.SetStandby(volume="v", heads=("any",)))
    set_fault(cluster, UNIT, "n1")
    cluster.world.power_cut("n3")
    await asyncio.sleep(920)
    assert [each.subject for each in await unready(cluster)] == ["n1"]


@pytest.mark.parametrize(
    "fault", long_except([UNIT, "carrier", "interface", "port", "route"], "port")
)
@simulated(lambda: hosts(3))
async def test_short_faults_are_not_reported(cluster: SimCluster, fault: str) -> None:
    await mounted(cluster)
    for lasts_s in (4, 40, 40):
        set_fault(cluster, fault)
        assert not await reported(cluster, lasts_s)
        set_fault(cluster, "")
        assert not await reported(cluster, 26)


@pytest.mark.parametrize("off_s", long_except([4, 100], 100))
@simulated(lambda: hosts(3, policy=replace(POLICY, rebuild_delay_s=600.0)))
async def test_a_reboot_is_not_reported(cluster: SimCluster, off_s: int) -> None:
    """n2 is a standby head whose link comes up late, and has a leg that n3 would need."""
    await mounted(cluster, "n1")
    cluster.world.power_cut("n2")
    assert not await reported(cluster, off_s)
    cluster.power_on("n2")
    kernel_of(cluster, "n2").networks = (DATA,)
    assert not await reported(cluster, 40)
    set_fault(cluster, "", "n2")
    assert not await reported(cluster, 40)


@simulated(lambda: hosts(3))
async def test_a_port_without_a_server_or_without_a_leg_is_no_obstacle(cluster: SimCluster) -> None:
    await cluster.do(requests.CreateVolume(name="v", size_bytes=8 * MIB, standby=("any",)))
    nodes = cluster.state().nodes
    legs = {leg.node for each in (await cluster.volume("v")).segments for leg in each.legs}
    (unused,), (used, head) = nodes.keys() - legs, sorted(legs)
    cluster.world.network.closed_ports = {
        (used, nodes[head].export_port): Symptom.REFUSED,
        (unused, nodes[head].export_port): Symptom.SILENT,
    }
    await asyncio.sleep(90)
    assert known(cluster, head) == (None, [])


@simulated(lambda: hosts(3, managers=3))
async def test_a_new_leader_knows_the_obstacles_at_once(cluster: SimCluster) -> None:
    old = leader(cluster)
    head, standby = sorted(set(cluster.heads) - {old})
    await mounted(cluster, head)
    set_fault(cluster, UNIT, standby)
    before = await reported(cluster)
    cluster.world.power_cut(old)
    await cluster.until("another host leads", 30, lambda: leader(cluster) in (head, standby))
    assert await reported(cluster, 6) == before != []
    await asyncio.sleep(90)
    assert await unready(cluster) == before


@pytest.mark.long
@simulated(lambda: hosts(2))
async def test_a_failed_check_does_not_prevent_the_last_attempt(cluster: SimCluster) -> None:
    await mounted(cluster)
    set_fault(cluster, "mdadm", "n1")  # simulated arrays start without it
    assert await reported(cluster)
    cluster.world.power_cut("n2")
    await cluster.until("it fails over", 30, lambda: cluster.attached_on("v") == "n1")
    await until_state(cluster, "serving")


@pytest.mark.parametrize("count", long_except([4, 100], 4))
@simulated(lambda: hosts(3, disk_bytes=4096 * MIB))
async def test_the_cost_at_rest_does_not_grow_with_the_volumes(
    cluster: SimCluster, count: int
) -> None:
    def spy(owner: object, name: str):
        return patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))

    async def cost(numbers: range) -> tuple[int, ...]:
        for name in (f"v{number}" for number in numbers):
            await cluster.do(requests.CreateVolume(name=name, size_bytes=8 * MIB, standby=("any",)))
            await cluster.attach(name, "n2")
        await asyncio.sleep(30)
        manager = cluster.members["n1"].manager
        records = manager.records
        with (
            patch.object(ages, "record_batch"),  # the generations of disks in use keep rising
            spy(FakeVolumeTarget, "unmet") as checks,
            spy(SimPeers, "check_route") as routes,
            spy(StandbyChecks, "set_checklist") as lists,
            spy(standby_heads, "obstacles") as judged,
        ):
            await asyncio.sleep(2 * CHECK_AGAIN_S)
            assert not await unready(cluster)
        assert manager.records is records, "nothing is committed"
        assert not lists.called
        needs = sum(len(call.args[1]) for call in checks.call_args_list)
        return needs, routes.call_count, judged.call_count

    for_one = await cost(range(1))
    assert all(for_one)
    assert await cost(range(1, count)) == for_one
