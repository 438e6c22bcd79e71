"""What the former manager has done alone must not be confused with what the new one does."""

import asyncio

from tests.sim.pair.site import paired
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.api import requests


async def lose_leg(site, volume, head):
    """Lets the leg on n2 fall behind, while the copy of the records stays current."""
    for network in (0, 1):
        site.world.network.cut_data("n1", "n2", network)
    await site.write_on(head, volume)


async def avoid(site, host):
    for disk in list(site.state().disks.values()):
        name = "other" if disk.node == host else "chosen"
        await site.answer("n1", requests.SetDiskClass(disk=disk.id, disk_class=name))


async def await_readmission(site):
    site.world.heal()
    await site.until("n1 is readmitted", 60, lambda: not site.state().node("n1").unseen)


async def delete_second_volumes(site):
    for name in [each.name for each in site.state().volumes.values() if each.split_from]:
        await site.ctl(f"volume attach {name} {site.manager}")
        assert await site.ledger.inspect(name, site.manager)
        await site.ctl(f"volume detach {name}")
        await site.ctl(f"volume delete {name}")


async def reset_and_take_over(site):
    await asyncio.sleep(10)
    site.world.power_cut("n1")
    await site.take_over("n2")
    await asyncio.sleep(20)
    site.boot("n1")
    await await_readmission(site)


@paired(unexpected=())
async def test_a_move_to_the_former_manager_does_not_reuse_its_epoch(site):
    site.world.partition("n2")
    await site.write_on("n1", "b")
    used = site.state_of("b").epoch
    await site.take_over("n2")
    await site.write_on("n2", "b")
    assert site.state_of("b").epoch == used - 1
    await await_readmission(site)
    await site.answer("n2", requests.MoveVolume(volume="b", head="n1"))
    await site.until("b has moved", 60, lambda: site.attached_on("b") == "n1")
    assert site.state_of("b").epoch > used
    await site.write_on("n1", "b")
    await delete_second_volumes(site)


@paired(unexpected=())
async def test_a_snapshot_is_kept_that_the_former_manager_took_of_a_waiting_volume(site):
    await site.ctl("volume create own 16M --thin --attach n1")
    await lose_leg(site, "own", "n1")
    site.world.partition("n2")
    await site.ctl("snapshot create own@alone")
    await site.write_on("n1", "own")
    await asyncio.sleep(10)
    site.world.power_cut("n1")
    await site.take_over("n2")
    # It would get the number of the other snapshot, and thus its contents.
    later = requests.CreateSnapshot(volume="own", name="later")
    assert "own is waiting for n1" in await site.refusal("n2", later)
    site.boot("n1")
    await await_readmission(site)
    await site.ctl("snapshot create own@later")
    assert "alone" in await site.ctl("snapshot list own")
    await delete_second_volumes(site)


@paired(stores=1, unexpected=())
async def test_a_waiting_volume_keeps_the_size_that_the_former_manager_gave_it(site):
    await avoid(site, "n2")
    await site.ctl("volume create own 16M --class chosen --attach n1")
    await site.write_on("n1", "own")
    site.world.partition("n2")
    await site.ctl("volume resize own 32M")
    await reset_and_take_over(site)
    assert site.state_of("own").usable_bytes == 32 << 20
    await delete_second_volumes(site)


@paired(stores=1, unexpected=())
async def test_a_snapshot_is_kept_that_the_former_manager_took_with_all_legs_in_sync(site):
    await avoid(site, "n2")
    await site.ctl("volume create own 16M --thin --class chosen --attach n1")
    await site.write_on("n1", "own")
    site.world.partition("n2")
    await site.ctl("snapshot create own@alone")
    await reset_and_take_over(site)
    assert "alone" in await site.ctl("snapshot list own")
    await delete_second_volumes(site)


@paired(stores=1, unexpected=())
async def test_a_clone_is_reported_whose_snapshot_the_former_manager_has_deleted(site):
    def cut_cable(_):
        clone = load(copy.records).volume_named("d")
        if clone and any(each.change for each in clone.segments):
            site.world.partition("n2")
            copy.observers.clear()

    await avoid(site, "s1")
    await site.ctl("volume create c 16M --thin --class chosen --attach n1")
    await lose_leg(site, "c", "n1")
    await site.ctl("volume set c --no-class")
    await avoid(site, "n2")
    copy = site.world.pair_disks["n2"].copy
    copy.observers.append(cut_cable)
    await site.answer("n1", requests.CloneVolume(volume="c", name="d", disk_class="chosen"))
    await site.until("d is copied", 120, lambda: site.redundant("d"))
    await reset_and_take_over(site)
    await asyncio.sleep(60)
    assert "`vastskyctl volume delete d`" in (await site.run("n2", "status")).output
    await site.ctl("volume delete d")
    await site.ctl("volume attach c n1")
    await site.ledger.check("c", "n1")
    await delete_second_volumes(site)
