"""A service, share or export with several floating addresses."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.groups import start_group
from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    NETWORK,
    SECOND,
    SOURCE,
    ctl,
    heads_so_far,
    must,
    start,
    three_hosts,
    until_on,
)
from tests.sim.served import ADDRESS, UNIT, kernel_of, steps_on
from tests.sim.shapes import simulate, simulated
from vastskyd.manager.rebuild.settings import settle_services
from vastskyd.manager.state.cluster_state import Transaction

OTHER_NETWORK, APART, IPV6 = "198.51.100.0/24", "198.51.100.10/24", "2001:db8::10/64"
NETWORKS = (NETWORK, OTHER_NETWORK, "2001:db8::/64")
CHANGES = {"service": "volume serve v --mount", "iscsi": "volume serve v", "share": "share set v"}


def in_three_networks() -> SimCluster:
    cluster = three_hosts()
    for host in cluster.world.hosts.values():
        host.kernel.networks = NETWORKS
    return cluster


def options(*addresses: str) -> str:
    return " ".join(f"--address {each}" for each in addresses)


def addresses_on(cluster: SimCluster, head: str, name: str = "v") -> tuple[str, ...]:
    served = kernel_of(cluster, head).served.get(cluster.state_of(name).id)
    return served.serving.addresses if served else ()


async def give(cluster: SimCluster, kind: str, *addresses: str) -> None:
    await must(cluster, f"{CHANGES[kind]} {options(*addresses)}")
    head = cluster.attached_on("v")
    await cluster.until("its head has them", 30, lambda: addresses_on(cluster, head) == addresses)


def disconnect(cluster: SimCluster, network: str, *heads: str) -> None:
    for head in heads:
        kernel_of(cluster, head).without_carrier.add(network)


def reconnect(cluster: SimCluster) -> None:
    for head in HEADS:
        kernel_of(cluster, head).without_carrier.clear()


async def start_with_a_dead_switch(cluster: SimCluster, kind: str = "service") -> None:
    await start(cluster, kind)
    await give(cluster, kind, ADDRESS, APART)
    disconnect(cluster, OTHER_NETWORK, *HEADS)
    await asyncio.sleep(30)


@pytest.mark.parametrize("kind", CHANGES)
def test_the_list_changes_without_a_stop_and_follows_the_volume(kind: str) -> None:
    async def body(cluster: SimCluster) -> None:
        await start(cluster, kind)
        steps = steps_on(cluster, SOURCE, "v")
        await give(cluster, kind, ADDRESS, APART, IPV6)
        assert f"{ADDRESS}, {APART}, {IPV6}" in await must(cluster, "volume show v")
        assert options(ADDRESS, APART, IPV6) in await must(cluster, "cluster config")
        listed = await must(cluster, "share list" if kind == "share" else "volume list --served")
        assert "192.0.2.10,198.51.100.10,2001:db8::10" in listed
        await give(cluster, kind, ADDRESS, IPV6)
        assert steps_on(cluster, SOURCE, "v") is steps, "a stop discards them"
        cluster.world.power_cut(SOURCE)
        await until_on(cluster, FIRST)
        assert addresses_on(cluster, FIRST) == (ADDRESS, IPV6)
        await give(cluster, kind, ADDRESS)
        cluster.power_on(SOURCE)

    simulate(body, in_three_networks)


@simulated(in_three_networks)
async def test_a_refused_list_changes_nothing(cluster: SimCluster) -> None:
    await start(cluster, "share")
    await give(cluster, "share", ADDRESS, APART)
    await must(cluster, f"volume create w 8M --attach {SOURCE}")
    own, many = "192.0.2.20/24", [f"192.0.2.{each}/24" for each in range(20, 29)]
    before = {each.name: each.serving for each in cluster.state().volumes.values()}
    commands = ("volume serve w --mount", "volume serve w --initiator iqn.2026-01.org.example:a")
    for addresses, refusal in (
        ((own, APART), "volume v has the address 198.51.100.10"),
        ((APART,), "volume v has the address 198.51.100.10"),
        ((own, "192.0.2.20/25"), "192.0.2.20 is given twice"),
        ((own, "203.0.113.9/24"), "no interface in 203.0.113.0/24, the network of 203.0.113.9/24"),
        ((own, "198.51.100.9"), "is not an address with the prefix length"),
        (many, "at most 8"),
    ):
        for command in commands:
            result = await ctl(cluster, f"{command} {options(*addresses)}")
            assert result.code
            assert refusal in " ".join(result.output.split())
    for command, refusal in (
        ("share set v --add-nfs 2001:db8::/64", "add an address of their version"),
        ("share set v --gateway 198.51.100.1", "address in the router's network first"),
        (f"objects create s 1G {options(own, IPV6)}", "an object store has only one address"),
        (f"objects change s {options(own, IPV6)}", "an object store has only one address"),
    ):
        assert refusal in " ".join((await ctl(cluster, command)).output.split())
    assert {each.name: each.serving for each in cluster.state().volumes.values()} == before
    both = f"{options(ADDRESS, IPV6)} --add-nfs 2001:db8::/64 --gateway 2001:db8::1"
    await must(cluster, f"share set v {both}")
    await must(cluster, f"volume serve w --mount --mkfs {options(own, APART)}")


@simulated(in_three_networks)
async def test_a_share_names_an_address_that_its_nfs_clients_can_use(cluster: SimCluster) -> None:
    await start(cluster, "share")
    assert "192.0.2.10:/v /mnt" in await must(cluster, f"share set v {options(IPV6, ADDRESS)}")
    assert "[2001:db8::10]:/v" in await must(cluster, "share set v --nfs 2001:db8::/64")


@simulated(in_three_networks)
async def test_a_lost_carrier_moves_the_service_only_to_a_head_with_more_networks(
    cluster: SimCluster,
) -> None:
    await start_with_a_dead_switch(cluster)
    await asyncio.sleep(90)
    assert cluster.attached_on("v") == SOURCE
    assert steps_on(cluster, SOURCE, "v").reachable
    problems = {each.kind: each.message for each in (await cluster.status()).worst_problems}
    assert "198.51.100.10" in problems.pop("floating-address")
    assert f"has no carrier in {OTHER_NETWORK}" in problems.pop("standby-unready")
    assert not problems
    disconnect(cluster, NETWORK, SOURCE)
    await until_on(cluster, FIRST)
    kernel_of(cluster, SOURCE).without_carrier.remove(OTHER_NETWORK)
    await asyncio.sleep(45)
    kernel_of(cluster, SECOND).without_carrier.clear()
    await until_on(cluster, SECOND)
    assert await heads_so_far(cluster) == [SOURCE, FIRST, SECOND]
    reconnect(cluster)


@simulated(in_three_networks)
async def test_an_export_fails_over_to_the_head_with_the_most_networks(cluster: SimCluster) -> None:
    await start_with_a_dead_switch(cluster, "iscsi")
    await give(cluster, "iscsi", ADDRESS, APART, IPV6)
    disconnect(cluster, NETWORK, FIRST)
    await asyncio.sleep(10)
    cluster.world.power_cut(SOURCE)
    await until_on(cluster, SECOND)
    assert await heads_so_far(cluster) == [SOURCE, SECOND]
    cluster.power_on(SOURCE)
    reconnect(cluster)


@simulated(in_three_networks)
async def test_a_broken_unit_fails_over_while_one_network_is_down(cluster: SimCluster) -> None:
    await start_with_a_dead_switch(cluster)
    kernel_of(cluster, SOURCE).broken_units.add(UNIT)
    steps_on(cluster, SOURCE, "v").running = False
    await until_on(cluster, FIRST, 120)
    kernel_of(cluster, SOURCE).without_carrier.clear()
    await asyncio.sleep(230)
    assert await heads_so_far(cluster) == [SOURCE, FIRST], "a link does not repair the unit"
    reconnect(cluster)


@pytest.mark.parametrize("dead", [NETWORK, OTHER_NETWORK])
@simulated(in_three_networks)
async def test_the_addresses_of_a_group_count_as_one_list(cluster: SimCluster, dead: str) -> None:
    await start_group(cluster)
    await must(cluster, f"volume serve wal --mount --address {APART} --host-network")
    disconnect(cluster, dead, *HEADS)
    await asyncio.sleep(10)
    kernel_of(cluster, SOURCE).broken_units.add(UNIT)
    steps_on(cluster, SOURCE, "v").running = False
    await until_on(cluster, FIRST, 120)
    await must(cluster, f"volume move v {SECOND}")
    kernel_of(cluster, FIRST).without_carrier.clear()
    await until_on(cluster, FIRST)
    assert f"no link to the clients in {dead}" in (await ctl(cluster, "volume move v n1")).output
    await until_on(cluster, FIRST)
    reconnect(cluster)


@simulated(in_three_networks)
async def test_a_broken_follower_fails_over_while_its_network_is_down(cluster: SimCluster) -> None:
    await start_group(cluster)
    await must(cluster, f"volume serve wal --mount --address {APART} --host-network")
    disconnect(cluster, OTHER_NETWORK, *HEADS)
    await asyncio.sleep(10)
    kernel_of(cluster, SOURCE).unservable.add(cluster.state_of("wal").id)
    steps_on(cluster, SOURCE, "wal").running = False
    await until_on(cluster, FIRST, 120)
    kernel_of(cluster, SOURCE).unservable.clear()
    reconnect(cluster)


@simulated(in_three_networks)
async def test_a_planned_move_is_undone_only_if_it_loses_a_network(cluster: SimCluster) -> None:
    await start_with_a_dead_switch(cluster)
    await must(cluster, f"volume move v {FIRST}")
    await must(cluster, f"node maintain {FIRST}")
    await must(cluster, f"node resume {FIRST}")
    own = cluster.attached_on("v")
    kernel_of(cluster, own).without_carrier.clear()
    await asyncio.sleep(10)
    for command in (f"volume move v {FIRST}", f"node maintain {own}"):
        result = await ctl(cluster, command)
        assert result.code or "Still attached there: v" in result.output
        assert f"no link to the clients in {OTHER_NETWORK}" in " ".join(result.output.split())
        await until_on(cluster, own)
    await must(cluster, f"node resume {own}")
    reconnect(cluster)


@simulated(in_three_networks)
async def test_a_recovery_gives_each_address_to_one_volume(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await give(cluster, "service", ADDRESS, IPV6)
    await must(cluster, "volume create w 8M")
    await must(cluster, f"volume serve w --mount {options('192.0.2.20/24', APART)}")
    records, other = Transaction(cluster.state()), cluster.state_of("w")
    stale = replace(other.serving, further_addresses=(IPV6, APART), gateway="2001:db8::1")
    records.update(other, serving=stale)
    records.delete(records.minimum_level["level"])
    notes = list(settle_services(records))
    assert notes == ["volume w has lost the address 2001:db8::10 to volume v"]
    assert records.volumes[other.id].serving == other.serving
    assert records.minimum_level, "hosts of the previous release are refused"
