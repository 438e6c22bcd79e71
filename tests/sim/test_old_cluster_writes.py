"""What an old cluster writes beside one that was founded from its disks becomes a second volume."""

import asyncio

from tests.sim.disaster.site import Site
from tests.sim.fixtures.majorities import read, rejoined, write
from tests.sim.fixtures.managers import settle_on
from tests.sim.fixtures.recovery import RECORDED_S
from tests.sim.shapes import simulated
from vastskyd.model.api import requests

OLD, NEW = 2, 3

on_four_hosts = simulated(lambda: Site(1, hosts=4))


async def run(site: Site, host: str, command: str) -> str:
    result = await site.run(host, command)
    assert not result.code, result.output
    return result.output


async def join(site: Site, manager: str, *hosts: str) -> None:
    for host in hosts:
        token = (await run(site, manager, "cluster token")).split()[-1]
        await run(site, host, f"join {token} --replace")


async def found_on_an_empty_disk(site: Site) -> None:
    """Leaves the legs of v on n1 and n2, so that the founding on n4 misses nothing."""
    await settle_on(site, "n1", "n2", "n3")
    for host in list(site.world.hosts)[2:]:
        await run(site, "n2", f"node maintain {host}")
    await run(site, "n2", "volume create v 8M --attach n2")
    await write(site, "n2", 1)
    await asyncio.sleep(RECORDED_S)
    site.world.partition("n4")
    site.reinstall("n4")
    await run(site, "n4", "cluster init --from-disks")
    await run(site, "n4", "cluster recover")
    site.world.heal()


async def add_one_leg(site: Site) -> None:
    """The old managers n2 and n3 continue with the other one."""
    site.reinstall("n1")
    await join(site, "n4", "n1")
    await run(site, "n4", "cluster recover --again --allow-missing")


async def found_beside_the_old_cluster(site: Site) -> None:
    await found_on_an_empty_disk(site)
    await run(site, "n4", "cluster set --manager n4")
    await add_one_leg(site)


async def end_the_old_cluster(site: Site) -> None:
    await write(site, "n2", OLD)
    await asyncio.sleep(RECORDED_S)
    for host in ("n2", "n3"):
        site.reinstall(host)


async def write_in_both_clusters(site: Site) -> None:
    await found_beside_the_old_cluster(site)
    await run(site, "n4", "volume attach v n4 --force")
    await write(site, "n4", NEW)
    await end_the_old_cluster(site)


async def assert_both_are_kept(site: Site, host: str) -> None:
    async def names() -> list[str]:
        listed = await site.ask(requests.ListVolumes(), by=host)
        return sorted(each.name for each in listed.volumes)

    async def is_split() -> bool:
        return len(await names()) == 2

    await site.until("there is a second volume", 60, is_split)
    first, second = await names()
    await run(site, host, f"volume attach {second} {host}")
    assert await read(site, host, first) == {NEW}
    assert await read(site, host, second) == {OLD}


@on_four_hosts
async def test_old_hosts_join_the_new_cluster(site: Site) -> None:
    await write_in_both_clusters(site)
    await join(site, "n4", "n2", "n3")
    await assert_both_are_kept(site, "n4")


@on_four_hosts
async def test_all_hosts_join_a_second_founding(site: Site) -> None:
    await write_in_both_clusters(site)
    for host in ("n1", "n4"):
        site.reinstall(host)
    await run(site, "n4", "cluster init --from-disks")
    await join(site, "n4", "n1", "n2", "n3")
    await run(site, "n4", "cluster recover")
    await run(site, "n4", "volume attach v n4")
    await assert_both_are_kept(site, "n4")


@on_four_hosts
async def test_volume_that_has_waited_continues_with_the_old_clusters_writes(site: Site) -> None:
    await found_beside_the_old_cluster(site)
    await end_the_old_cluster(site)
    await join(site, "n4", "n2", "n3")
    await rejoined(site, "n2")
    await run(site, "n4", "volume attach v n4")
    assert await read(site, "n4") == {OLD}
    assert len(site.state().volumes) == 1


@simulated(lambda: Site(1, hosts=6))
async def test_new_history_moves_no_volume_of_a_cluster_with_several_managers(site: Site) -> None:
    await found_on_an_empty_disk(site)
    for host in ("n5", "n6"):
        site.reinstall(host)
    await join(site, "n4", "n5", "n6")
    await settle_on(site, "n4", "n5", "n6")
    await run(site, "n4", "cluster recover --again")
    await run(site, "n4", "volume create w 8M --attach n5 --standby any")
    await write(site, "n5", 1, "w")
    epoch = site.state().volume("w").epoch
    await add_one_leg(site)
    await asyncio.sleep(60)
    await settle_on(site, "n4", "n5", "n6")
    await write(site, "n5", NEW, "w")
    assert site.state().the_cluster().history.number
    assert site.state().volume("w").epoch == epoch
