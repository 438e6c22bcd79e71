"""A cluster whose managers have lost their system disks is founded again from its data disks."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import APART, SimCluster
from tests.sim.fixtures.recovery import RECORDED_S, heard, recover, writes_go_on
from tests.sim.fixtures.services import problems, serve
from tests.sim.fixtures.volumes import at_the_end, attached
from tests.sim.shapes import all_roles, converged, simulated
from vastskyd.manager.recovery_mode import LOST_NOTE
from vastskyd.model.api import requests
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.records import JOINING_ROLES, Role
from vastskyd.model.errors import ConflictError, DeniedError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.reinstallation import init_from_disks, join, reinstall


def three(managers: int = 3) -> SimCluster:
    return SimCluster(1, all_roles(3, 1, managers))


def has_three_managers(cluster: SimCluster) -> bool:
    return len(cluster.state().the_cluster().managers) == 3


async def token(cluster: SimCluster) -> str:
    made: requests.Token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    return made.token


async def lose_all(cluster: SimCluster) -> None:
    await asyncio.sleep(RECORDED_S)
    for host in cluster.world.hosts:
        reinstall(cluster, host)
    for task in cluster.checker.tasks:
        task.cancel()


async def found(cluster: SimCluster, first: str, *others: str) -> None:
    await init_from_disks(cluster, first)
    for host in others:
        await join(cluster, host, await token(cluster))


async def intact(cluster: SimCluster, name: str, head: str) -> None:
    assert cluster.checker.grains[name]
    await cluster.attach(name, head)
    await cluster.checker.read_all(head, name)


async def only_on(cluster: SimCluster, host: str) -> str:
    """Returns an attached volume that no other host's disk mentions."""
    for name in "abc":
        await cluster.create(name, 8 * MIB, copies=1)
        if {leg.node for s in (await cluster.volume(name)).segments for leg in s.legs} == {host}:
            await cluster.attach(name, host)
            assert await cluster.checker.write(host, name, 0)
            return name
    raise AssertionError(f"no volume is on {host}")


@simulated(three)
async def test_all_hosts_are_reinstalled(cluster: SimCluster) -> None:
    await attached(cluster, 2, "n1")
    await lose_all(cluster)
    slots = [list(host.media[0].slots) for host in cluster.world.hosts.values()]
    await found(cluster, "n2", "n1", "n3")
    assert LOST_NOTE in (await heard(cluster)).notes
    assert [host.media[0].slots for host in cluster.world.hosts.values()] == slots
    assert not (await recover(cluster)).missing
    await intact(cluster, "v", "n3")
    await cluster.until("three managers", 200, lambda: has_three_managers(cluster))
    await at_the_end(cluster, "n3")


@simulated(lambda: converged(1, 1))
async def test_a_single_host_keeps_copies_on_different_disks(cluster: SimCluster) -> None:
    await attached(cluster, 2, "n1")
    await lose_all(cluster)
    await found(cluster, "n1")
    await recover(cluster)
    assert cluster.state().the_cluster().copies_apart is FailureDomain.DISK
    await intact(cluster, "v", "n1")


@simulated(lambda: three(1))
async def test_survivors_keep_their_volumes_attached(cluster: SimCluster) -> None:
    await attached(cluster, 3, "n2")
    epoch = cluster.state_of("v").epoch
    reinstall(cluster, "n1")
    await found(cluster, "n1", "n2", "n3")
    await recover(cluster)
    await writes_go_on(cluster, 60)
    assert (cluster.attached_on("v"), cluster.state_of("v").epoch) == ("n2", epoch)
    await at_the_end(cluster, "n2")


@simulated(lambda: three(1))
async def test_a_survivor_succeeds_the_only_manager(cluster: SimCluster) -> None:
    await attached(cluster, 3, "n2")
    cluster.world.power_cut("n1")
    await found(cluster, "n2", "n3")
    await recover(cluster, without=("n1",))
    await writes_go_on(cluster, 60)
    await cluster.checker.read_all("n2", "v")


@simulated(three)
async def test_tokens_and_nodes_outlast_a_reboot(cluster: SimCluster) -> None:
    await lose_all(cluster)
    await found(cluster, "n1", "n2")
    made = await token(cluster)
    for host in ("n1", "n2"):
        cluster.world.power_cut(host)
    cluster.power_on("n1")
    assert "cluster token" in (await problems(cluster))["database"]
    with pytest.raises(DeniedError):
        await join(cluster, "n3", "another token")
    await join(cluster, "n3", made)
    assert "node n2" in (await heard(cluster, without=("n2",))).missing
    await cluster.ask(requests.RevokeTokens())
    with pytest.raises(DeniedError):
        await join(cluster, "n3", made)


@simulated(three)
async def test_a_late_host_brings_its_volumes(cluster: SimCluster) -> None:
    own = await only_on(cluster, "n3")
    await attached(cluster, 3, "n1")
    await lose_all(cluster)
    await found(cluster, "n1", "n2")
    assert "node n3" in (await recover(cluster, without=("n3",))).missing
    await join(cluster, "n3", await token(cluster), replace=True)
    await cluster.until("its volume is back", 60, lambda: cluster.available(own))
    await intact(cluster, own, "n1")
    await intact(cluster, "v", "n1")
    await cluster.until("three managers", 200, lambda: has_three_managers(cluster))


@simulated(three)
async def test_status_reports_late_disks_that_no_other_disk_names(cluster: SimCluster) -> None:
    own = await only_on(cluster, "n3")
    await lose_all(cluster)
    await found(cluster, "n1", "n2")
    await recover(cluster, without=("n3",))
    await join(cluster, "n3", await token(cluster))
    await cluster.until("three managers", 200, lambda: has_three_managers(cluster))
    await asyncio.sleep(2 * cluster.policy.rebuild_delay_s)
    assert "disks-unknown" in await problems(cluster)
    with pytest.raises(ConflictError) as refused:
        await cluster.ask(requests.EnrolDisk(node=NodeId("n3"), path="/dev/disk/by-id/n3-0"))
    assert refused.value.hint.startswith("to keep its volumes: `vastskyctl cluster recover --again")
    await cluster.ask(requests.BeginRecovery())
    await recover(cluster)
    await intact(cluster, own, "n1")
    assert "disks-unknown" not in await problems(cluster)


@simulated(lambda: three(1))
async def test_a_late_survivor_keeps_its_volume_attached(cluster: SimCluster) -> None:
    own = await only_on(cluster, "n3")
    reinstall(cluster, "n1")
    await found(cluster, "n1", "n2")
    await recover(cluster, without=("n3",))
    await join(cluster, "n3", await token(cluster))
    await asyncio.sleep(60)
    assert await cluster.checker.write("n3", own, 1)
    assert cluster.attached_on(own) == "n3"
    await cluster.checker.read_all("n3", own)


@simulated(three)
async def test_the_disks_are_in_hosts_with_other_names(cluster: SimCluster) -> None:
    await attached(cluster, 3, "n1")
    await cluster.ask(requests.SetStandby(volume="v", heads=(NodeId("n2"),)))
    await lose_all(cluster)
    old = tuple(cluster.world.hosts)
    for name in old:
        cluster.world.add_host(f"new-{name}", *JOINING_ROLES)
        (media,) = cluster.world.hosts[name].media
        cluster.world.hosts[name].pull(media.serial)
        cluster.world.move_disk(media, f"new-{name}")
    await found(cluster, "new-n1", "new-n2", "new-n3")
    assert not (await recover(cluster, without=old)).missing
    await intact(cluster, "v", "new-n2")
    assert (await cluster.status()).nodes == 3


@simulated(lambda: SimCluster(1, APART))
async def test_sealed_settings_and_keys_are_named(cluster: SimCluster) -> None:
    cluster.encrypted = True
    await cluster.load_key("h1")
    await attached(cluster, 2, "h1")
    await serve(cluster)
    diskless = requests.InitCluster(name="sim", cluster=cluster.state().the_cluster().id)
    await lose_all(cluster)
    await init_from_disks(cluster, "h1", replace(diskless, from_disks=True))
    for host in sorted({*APART} - {"h1"}):
        await join(cluster, host, await token(cluster))
    with pytest.raises(DeniedError, match="neither a head nor a manager"):
        await cluster.ask(requests.CreateToken(roles=(Role.HEAD,)), by="s1")
    notes = "\n".join((await recover(cluster)).notes)
    assert "volume v keeps its data, but its settings were sealed" in notes
    assert f"volume v needs key {cluster.state_of('v').key_id}" in notes
    assert cluster.state().the_cluster().sealing_key
    await cluster.load_key("h1")
    await intact(cluster, "v", "h1")


@simulated(three)
async def test_unsealed_settings_return_if_storage_hosts_are_trusted(cluster: SimCluster) -> None:
    await cluster.ask(requests.SetStorageTrust(trusted=True))
    await attached(cluster, 2, "n1")
    await serve(cluster)
    serving = cluster.state_of("v").serving
    await lose_all(cluster)
    await found(cluster, "n1", "n2", "n3")
    with pytest.raises(ConflictError, match="cluster set --trust-storage-hosts"):
        await recover(cluster)
    await cluster.ask(requests.SetStorageTrust(trusted=True))
    await recover(cluster)
    assert cluster.state_of("v").serving == serving


@simulated(lambda: three(1))
async def test_a_host_does_not_leave_a_working_cluster(cluster: SimCluster) -> None:
    reinstall(cluster, "n3")
    cluster.world.partition("n3")
    await found(cluster, "n3")
    cluster.world.heal()
    with pytest.raises(ConflictError, match="manager n1 answers"):
        await join(cluster, "n2", await token(cluster))


@simulated(three)
async def test_a_cluster_is_founded_again_twice(cluster: SimCluster) -> None:
    await attached(cluster, 3, "n1")
    for hosts in (("n2", "n1", "n3"), ("n3", "n2", "n1")):
        await lose_all(cluster)
        await found(cluster, *hosts)
        await recover(cluster)
        await intact(cluster, "v", hosts[0])
        assert await cluster.checker.write(hosts[0], "v", 0)
        await cluster.until("three managers", 200, lambda: has_three_managers(cluster))
    assert len(cluster.state().volumes) == 1
