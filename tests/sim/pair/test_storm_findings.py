"""Scripted forms of the faults that the pair's storm has found, and of its checks."""

import asyncio

from tests.sim.pair.site import paired
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.api import requests


async def choose_disks(site, without):
    for disk in list(site.state().disks.values()):
        name = "other" if disk.node == without else "chosen"
        await site.answer(site.manager, requests.SetDiskClass(disk=disk.id, disk_class=name))


async def add_volume(site, name, head, without):
    """Creates a volume with a leg on each of the two other hosts."""
    await choose_disks(site, without)
    await site.ctl(
        f"volume create {name} 16M --class chosen --standby n1 --standby n2 --attach {head}"
    )
    site.ledger.volumes += (name,)
    await site.write_on(head, name)


async def delete_second_volumes(site):
    for name in [each.name for each in site.state().volumes.values() if each.split_from]:
        await site.ctl(f"volume attach {name} {site.manager}")
        assert await site.ledger.inspect(name, site.manager)
        await site.ctl(f"volume detach {name}")
        await site.ctl(f"volume delete {name}")


async def await_readmission(site):
    await site.until("all hosts are back", 120, site.is_synchronized)
    await asyncio.sleep(30)
    await delete_second_volumes(site)


@paired(stores=1, unexpected=())
async def test_a_witness_that_follows_the_former_manager_further_is_readmitted(site):
    await add_volume(site, "c", "n1", without="n1")
    site.world.freeze("n1")
    await site.answer("n2", requests.TakeOver())
    site.world.power_cut("n2")
    site.world.thaw("n1")
    await site.write_on("n1", "c")
    await asyncio.sleep(10)
    site.boot("n2")
    await site.until("n2 leads", 30, lambda: site.leads("n2"))
    await await_readmission(site)


@paired(stores=1, unexpected=())
async def test_a_volume_does_not_continue_on_an_unseen_disk_alone(site):
    """s1 has missed the failover, and still exports its leg to the former head."""
    await add_volume(site, "c", "n2", without="n2")
    site.world.partition("n1")
    await site.write_on("n1", "c")
    site.world.power_cut("n1")
    site.world.kill_daemon("s1", down_s=60)
    await site.take_over("n2")
    site.world.spawn(site.ledger.write("n2", "c", 5))
    await asyncio.sleep(30)
    site.world.power_cut("s1")
    site.world.heal()
    site.boot("n1")
    site.boot("s1")
    await await_readmission(site)


@paired()
async def test_a_change_is_answered_only_when_the_standby_has_stored_it(site):
    disk = site.world.pair_disks["n2"]
    disk.store_s = lambda: 1.0
    await site.answer("n1", requests.SetLabels(volume="a", add=("kept",), remove=()))
    assert load(disk.copy.records).volume("a").labels == ("kept",)


@paired(stores=1, unexpected=())
async def test_a_clone_gives_up_the_new_legs_that_its_second_volume_has_taken(site):
    """The former manager has finished the copy, which has only begun in the standby's records."""
    await add_volume(site, "c", "n1", without="s1")
    await choose_disks(site, without="n2")

    def cut_cable(_):
        clone = load(copy.records).volume_named("d")
        if clone and any(each.change for each in clone.segments):
            site.world.partition("n2")
            copy.observers.clear()

    copy = site.world.pair_disks["n2"].copy
    copy.observers.append(cut_cable)
    await site.answer("n1", requests.CloneVolume(volume="c", name="d"))
    await site.until("d is copied", 120, lambda: site.redundant("d"))
    await asyncio.sleep(10)
    site.world.power_cut("n1")
    await site.take_over("n2")
    await site.write_on("n2", "c")
    site.world.heal()
    site.boot("n1")
    await site.await_problem("split-brain")
    state = site.state()
    clone = state.volume("d")
    assert any(each.split_from == clone.id for each in state.volumes.values())
    legs = (leg.extent for segment in clone.segments for leg in segment.all_legs())
    assert {state.extents[each].volume for each in legs if each in state.extents} == {clone.id}
    await site.ctl("volume set c --no-class")
    await await_readmission(site)
