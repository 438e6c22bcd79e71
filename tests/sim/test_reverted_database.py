"""Managers whose system disks were rolled back."""

import asyncio

import pytest

from tests.sim.disaster.images import DatabaseImage, DiskImage
from tests.sim.fixtures.managers import have
from tests.sim.fixtures.reversions import DETECTED_S, NEW, OLD, Machines, machines
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.model.cluster.manager_records import Generation

OUTDATED = r"its database is older .* `vastskyctl (cluster recover)`"


async def change_since_image(site: Machines, head: str) -> DatabaseImage:
    await site.fill(head=head)
    image = DatabaseImage(site)
    await site.ctl("snapshot create v@a")
    await site.put(NEW)
    await site.ctl("volume create w 8M")
    return image


async def recover(site: Machines, head: str) -> None:
    await site.ctl(await site.shows(OUTDATED))
    await site.ctl(f"volume attach v {head}")
    await site.ctl("volume clone v@a then")
    await site.ctl(f"volume attach then {head}")
    await site.heals()
    assert (await site.get(), await site.get("then")) == ({NEW}, {OLD})
    assert site.state().find_volume("w")
    assert "disk-reverted" not in site.event_kinds()


@machines(3)
async def test_older_database_changes_nothing_until_it_is_rebuilt(site: Machines) -> None:
    def metadata() -> list[list[bytes]]:
        return [list(host.media[0].slots) for host in site.world.hosts.values()]

    image = await change_since_image(site, "n1")
    await asyncio.sleep(1)
    before = metadata()
    await site.revert(site.running(), image)
    await site.shows(OUTDATED)
    assert (await site.run("n1", "volume create x 8M")).code
    assert (metadata(), await site.get()) == (before, set())
    await recover(site, "n1")


@machines(2)
async def test_running_head_keeps_its_volume(site: Machines) -> None:
    image = await change_since_image(site, "n2")
    await site.revert(["n1"], image)
    await site.shows(OUTDATED)
    assert site.world.hosts["n2"].has_volume("v")
    await recover(site, "n2")


@pytest.mark.parametrize("reboots", [True, pytest.param(False, marks=pytest.mark.long)])
@machines(3)
async def test_head_without_disks_does_not_follow_it(site: Machines, reboots: bool) -> None:
    """The storage hosts keep their exports, and cannot object because the manager is cut off."""
    await have(site, "n1")
    await site.ctl("disk retire n1:/dev/disk/by-id/n1-0")
    head = await site.join_clone(DiskImage(site, "n1"))
    site.world.hosts[head].pull(f"{head}-0")
    image = await change_since_image(site, head)
    with pytest.MonkeyPatch.context() as cut:
        for host in ("n2", "n3"):
            cut.setattr(site.members[host]._peers._peers, "dials", lambda _: False)
        await site.revert(["n1", head] if reboots else ["n1"], image)
        assert await site.get() == (set() if reboots else {NEW})
    await site.revert(["n1"])
    await recover(site, head)


@pytest.mark.long
@machines(2)
async def test_it_does_not_catch_up_before_a_disk_appears(site: Machines) -> None:
    image = await change_since_image(site, "n1")
    site.world.power_cut("n2")
    media = site.world.hosts["n1"].pull("n1-0")
    await site.revert(["n1"], image)
    for _ in range(2):
        for _ in range(20):
            await site.ctl("cluster token")
        await site.revert(["n1"])
    site.world.hosts["n1"].insert(media)
    await site.shows(OUTDATED)
    site.boot("n2")
    await recover(site, "n1")


@pytest.mark.parametrize("hosts", ["n1", pytest.param("n1 n2", marks=pytest.mark.long)])
@machines(2)
async def test_only_manager_is_reverted_with_its_data_disk(site: Machines, hosts: str) -> None:
    await site.fill(head="n1")
    images = DatabaseImage(site), DiskImage(site, "n1")
    await site.overwrite()
    await asyncio.sleep(DETECTED_S)
    await site.revert(hosts.split(), *images)
    await asyncio.sleep(3 * DETECTED_S)  # n1 has followed its own manager, and writes metadata
    await site.ctl(await site.shows(OUTDATED))
    await site.force("n1")
    await site.heals()
    assert await site.get() == {NEW}


@pytest.mark.parametrize("hosts", [pytest.param("n1", marks=pytest.mark.long), "n1 n2"])
@machines(2)
async def test_idle_host_notices_a_reverted_manager(site: Machines, hosts: str) -> None:
    await site.fill("--copies 1", "n1")
    assert site.holders() == ["n1"]
    await asyncio.sleep(3 * DETECTED_S)
    images = DatabaseImage(site), DiskImage(site, "n1")
    await site.overwrite()
    await site.revert(hosts.split(), *images)
    await site.ctl(await site.shows(OUTDATED))
    await site.force("n1")
    await site.heals()


@pytest.mark.long
@machines(3)
async def test_former_single_manager_rejoins(site: Machines) -> None:
    await have(site, "n1")
    await site.fill()
    images, identity = (DatabaseImage(site), DiskImage(site, "n1")), site.members["n1"].identity
    await have(site, "n1", "n2", "n3")
    await site.overwrite()
    site.identities["n1"] = identity
    site.world.shared.damaged.add("n1")
    await site.revert(["n1"], *images)
    await site.shows("n1 was rolled back, and n. leads", "n1")
    assert "join TOKEN --replace" in (await site.run("n1", "cluster recover")).output
    site.reinstall("n1")
    await asyncio.sleep(40)
    await site.ctl(f"join {(await site.ctl('cluster token')).split()[-1]} --replace", "n1")
    await site.ctl(await site.shows(r"`vastskyctl (cluster renew-ca)`"))
    await site.heals()
    assert await site.get() == {NEW}


@pytest.mark.long
@machines(3)
async def test_whole_cluster_returns_to_one_instant(site: Machines) -> None:
    await site.fill()
    images = DatabaseImage(site), *(DiskImage(site, host) for host in site.running())
    await site.overwrite()
    await site.revert(site.running(), *images)
    await site.heals()
    assert await site.get() == {OLD}


@machines(2)
async def test_term_of_an_older_release_is_no_rollback(site: Machines) -> None:
    await site.fill(head="n2")
    site.world.power_cut("n1")
    records = Transaction(site.state())
    records.put(Generation(number=records.term + 1))
    for disk in list(records.disks.values()):
        records.update(disk, generation=0)
    site.records.commit(records.puts(), ())
    site.boot("n1")
    await site.heals()
    assert site.event_kinds().isdisjoint({"disk-reverted", "leg-replaced"})
