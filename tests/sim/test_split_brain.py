"""Both sides of a recovery have written to a volume, and both histories are kept."""

import asyncio

import pytest

from tests.sim.fixtures.majorities import (
    HOSTS,
    become_whole,
    copied,
    heads_of,
    power_cut,
    read,
    recover_on,
    rejoined,
    remove,
    three_hosts,
    write,
    written,
)
from tests.sim.fixtures.managers import new_cluster
from tests.sim.fixtures.services import ADDRESS, IQN
from tests.sim.shapes import all_roles, simulated
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import JOINING_ROLES, Layout
from vastskyd.model.units import MIB
from vastskyd.simulator.reinstallation import join, reinstall


async def diverge(cluster, **options):
    """Writes 2 on n1, which recovers behind a partition, and 3 on n2."""
    await written(cluster, "n1", standby=("n2",), **options)
    cluster.world.partition("n1")
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
    await write(cluster, "n2", 3)
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)


async def second_volume(cluster, holds=3):
    await become_whole(cluster, "split-brain")
    (problem,) = (await cluster.status()).worst_problems
    await cluster.attach(problem.about, "n1")
    assert await read(cluster, "n1", problem.about) == {holds}
    await cluster.detach(problem.about)
    return problem.about


async def rebuild_again(cluster):
    await cluster.ask(requests.BeginRecovery())
    await cluster.ask(requests.FinishRecovery())


VOLUMES = {
    "two": {"without": "n3"},
    "three": {"copies": 3, "size_bytes": 32 * MIB},
    "thin": {"without": "n3", "thin": True},
    "mirror": {"without": "n3", "layout": Layout.MIRROR},
}


@pytest.mark.default_cases("three")
@pytest.mark.parametrize("kind", VOLUMES)
@simulated(three_hosts)
async def test_both_histories_are_kept(cluster, kind):
    await diverge(cluster, **VOLUMES[kind])
    cluster.world.heal()
    other = await second_volume(cluster)
    assert "split-brain" in await cluster.events()
    await rebuild_again(cluster)
    assert await second_volume(cluster) == other
    assert heads_of(cluster) == ["n1"]
    assert await read(cluster, "n1") == {2}


@pytest.mark.default_cases("replace")
@pytest.mark.parametrize("choice", ["delete", "rename", "replace"])
@simulated(three_hosts)
async def test_administrator_chooses_a_history(cluster, choice):
    await diverge(cluster, without="n3")
    cluster.world.heal()
    other = await second_volume(cluster)
    unhealthy = (await cluster.ask(requests.ListVolumes(unwell=True))).volumes
    assert [each.name for each in unhealthy if "split brain" in each.message] == ["v", other]
    assert (await cluster.status()).count_healthy() == 0
    await cluster.detach()
    choices = {
        "delete": requests.DeleteVolume(volume=other),
        "rename": requests.RenameVolume(volume=other, name="w"),
        "replace": requests.ReplaceVolume(volume="v", replacement=other),
    }
    await cluster.ask(choices[choice])
    await become_whole(cluster)
    await cluster.attach(head="n3")
    assert await read(cluster, "n3") == {3 if choice == "replace" else 2}


@simulated(three_hosts)
async def test_other_history_returns_host_by_host(cluster):
    await diverge(cluster, copies=3)
    power_cut(cluster, "n2", "n3")
    cluster.world.heal()
    cluster.power_on("n3")
    await rejoined(cluster, "n3")
    cluster.power_on("n2")
    await second_volume(cluster)
    assert await read(cluster, "n1") == {2}


@simulated(three_hosts)
async def test_rebuild_that_finds_two_histories_keeps_both(cluster):
    await diverge(cluster, copies=3)
    await cluster.ask(requests.BeginRecovery())
    cluster.world.heal()

    async def all_follow():
        follow = all(each.identity.history.number for each in cluster.members.values())
        return follow and not (await cluster.ask(requests.ShowRecovery())).missing

    await cluster.until("all hosts have sent their inventories", 60, all_follow)
    assert "has a split brain" in (await cluster.ask(requests.FinishRecovery())).notes[0]
    await second_volume(cluster)
    assert await read(cluster, "n1") == {2}


@simulated(three_hosts)
async def test_later_of_two_recoveries_prevails(cluster):
    await written(cluster, "n1", copies=3)
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)
    power_cut(cluster, "n1")
    cluster.power_on("n2")
    await recover_on(cluster, "n2")
    await cluster.attach(head="n2", force=True)
    await write(cluster, "n2", 3)
    cluster.power_on("n1", "n3")
    await second_volume(cluster, holds=2)
    assert await read(cluster, "n2") == {3}


@simulated(three_hosts)
async def test_volume_that_only_the_old_side_has_used_stays_attached_there(cluster):
    await written(cluster, "n2", copies=3)
    epoch = cluster.state_of("v").epoch
    cluster.world.partition("n1")
    await recover_on(cluster, "n1")
    await write(cluster, "n2", 3)
    cluster.world.heal()
    await become_whole(cluster)
    assert (await read(cluster, "n2"), cluster.state_of("v").epoch) == ({3}, epoch)


@simulated(three_hosts)
async def test_deletion_on_the_old_side_never_deletes_the_recovered_volume(cluster):
    await diverge(cluster, copies=3)
    cluster.manager = "n2"
    await cluster.detach()
    await cluster.delete()
    cluster.manager = "n1"
    cluster.world.heal()
    await become_whole(cluster)
    await cluster.detach()
    await rebuild_again(cluster)
    assert await cluster.find("v")
    await cluster.attach(head="n1")
    assert await read(cluster, "n1") == {2}


@simulated(three_hosts)
async def test_disk_of_a_later_history_is_not_overwritten_by_the_old_cluster(cluster):
    await diverge(cluster, without="n3")
    await asyncio.sleep(1)  # the disk records the lost leg only after the manager's commit
    power_cut(cluster, "n1")
    cluster.world.stores["n1"].lose()
    cluster.manager = "n2"
    cluster.world.move_disk(cluster.world.hosts["n1"].media.pop(), "n3")
    await cluster.until("it is a second volume", 60, lambda: len(cluster.state().volumes) == 2)
    (other,) = (each.name for each in cluster.state().volumes.values() if each.split_from)
    await cluster.attach(other, "n3")
    assert (await read(cluster, "n3", other), await read(cluster, "n2")) == ({2}, {3})


async def fail_over_behind_a_partition(cluster):
    cluster.world.partition("n1")
    cluster.manager = "n2"
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")


@simulated(three_hosts)
async def test_journal_follows_the_side_with_the_parity_quorum(cluster):
    await written(cluster, "n1", standby=("n2", "n3"), layout=Layout.RAID5)
    await fail_over_behind_a_partition(cluster)
    await write(cluster, "n2", 3)
    await cluster.ask(requests.SetStandby(volume="v", heads=("n3", "n1")))
    await recover_on(cluster, "n1")

    def has_own_journal():
        return len(cluster.state_of("v").journals[0].in_sync()) == 1

    await cluster.until("n1 drops the other leg of the journal", 120, has_own_journal)
    cluster.world.heal()
    await become_whole(cluster)
    assert cluster.state_of("v").standby == ("n3", "n1")
    assert await read(cluster, "n2") == {3}


@simulated(three_hosts)
async def test_user_of_a_shared_volume_is_not_switched_to_the_other_history(cluster):
    await written(cluster, "n1", without="n3", shared=True, for_guest=True)
    for user in ("n2", "n3"):
        await cluster.do(requests.AttachVolume(volume="v", head=user, also=True))
    await copied(cluster, *HOSTS)
    await fail_over_behind_a_partition(cluster)
    await write(cluster, "n3", 3)
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)
    cluster.world.heal()
    await second_volume(cluster)
    assert heads_of(cluster) == ["n1"]


@simulated(lambda: new_cluster(all_roles(5, disks=1), 1))
async def test_segments_that_only_the_other_side_has_are_kept(cluster):
    await written(cluster, "n1", standby=("n2",))
    await fail_over_behind_a_partition(cluster)
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await write(cluster, "n2", 3)
    first, *_ = sorted(hosts_of(cluster, 1) - hosts_of(cluster, 0))
    power_cut(cluster, "n2", "n3", "n4", "n5")
    await recover_on(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    await write(cluster, "n1", 2)
    cluster.world.heal()
    cluster.power_on(first)
    await rejoined(cluster, first)
    assert len(cluster.state().volumes) == 2
    cluster.power_on(*cluster.world.hosts)
    await second_volume(cluster)


def hosts_of(cluster, index):
    legs = cluster.state_of("v").segments[index].in_sync()
    return {cluster.state().disk_of(leg).node for leg in legs}


@simulated(three_hosts)
async def test_deleted_volume_returns_if_the_other_side_has_written_to_it(cluster):
    await written(cluster, "n1", standby=("n2", "n3"), size_bytes=48 * MIB)
    await fail_over_behind_a_partition(cluster)
    await recover_on(cluster, "n1", "v")
    await cluster.delete()
    await write(cluster, "n2", 3)
    cluster.world.heal()
    await become_whole(cluster)
    await rebuild_again(cluster)
    await become_whole(cluster)
    assert await read(cluster, "n2") == {3}


@simulated(lambda: new_cluster(all_roles(4, disks=1), 1))
async def test_volume_that_the_other_side_has_converted_to_parity_is_kept(cluster):
    await written(cluster, "n3", standby=("n2",), without="n4", copies=3)
    cluster.world.partition("n3")
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
    await cluster.until("v is rebuilt", 300, cluster.redundant)
    await cluster.do(requests.SetLayout(volume="v", layout=Layout.RAID5, legs=3))
    await write(cluster, "n2", 3)
    await recover_on(cluster, "n3")
    await cluster.attach(head="n3", force=True)
    await write(cluster, "n3", 2)
    cluster.world.heal()
    await second_volume(cluster)
    assert await read(cluster, "n3") == {2}
    problems = (await cluster.status()).worst_problems
    (split,) = (each for each in problems if each.kind == "split-brain")
    assert f"`vastskyctl volume scrub {split.about}`" in split.hint


@simulated(three_hosts)
async def test_returning_volume_does_not_take_an_address_that_is_in_use(cluster):
    await written(cluster, "n2", without="n1")
    await cluster.ask(requests.ServeVolume(volume="v", initiators=(IQN,), address=ADDRESS))
    await copied(cluster, *HOSTS)
    cluster.world.partition("n1")
    await recover_on(cluster, "n1")
    await cluster.delete()
    await cluster.create("w", 8 * MIB, copies=1)
    await cluster.ask(requests.ServeVolume(volume="w", initiators=(IQN,), address=ADDRESS))
    cluster.world.heal()
    await rejoined(cluster, "n2")
    assert cluster.state_of("v").serving is None
    assert cluster.state_of("w").serving.address == ADDRESS


@pytest.mark.default_cases("n1-n2")
@pytest.mark.parametrize(("kept", "removed"), [("n1", "n2"), ("n2", "n1")])
@simulated(three_hosts)
async def test_removed_host_returns_with_another_history(cluster, kept, removed):
    await diverge(cluster, without="n3")
    power_cut(cluster, removed, *["n3"] * (kept == "n1"))
    cluster.manager = kept
    if kept == "n2":
        cluster.world.stores["n1"].lose()
    await remove(cluster, removed)
    reinstall(cluster, removed)
    cluster.world.heal()
    token = await cluster.ask(requests.CreateToken(roles=JOINING_ROLES))
    await join(cluster, removed, token.token)

    async def has_warning():
        return "disks-unknown" in {each.kind for each in (await cluster.status()).worst_problems}

    await cluster.until("status names its disk", 60, has_warning)
    await cluster.ask(requests.BeginRecovery())
    await cluster.ask(requests.FinishRecovery(without_missing=True))
    found = set()
    for volume in cluster.state().volumes.values():
        await cluster.attach(volume.name, kept, force=True)
        found |= await read(cluster, kept, volume.name)
    assert found == {2, 3}
    assert not await has_warning()


async def diverge_thin(cluster):
    """The administrator then continues on the old side."""
    await written(cluster, "n3", standby=("n2",), thin=True, without="n1")
    cluster.world.partition("n3")
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
    await write(cluster, "n2", 3)
    await recover_on(cluster, "n3")
    await cluster.attach(head="n3", force=True)
    await write(cluster, "n3", 2)
    cluster.manager = "n1"
    await cluster.ask(requests.FailNode(node="n3"))


@simulated(three_hosts)
async def test_unfinished_clone_follows_its_side_of_the_source(cluster):
    await diverge_thin(cluster)
    await cluster.ask(requests.CloneVolume(volume="v", name="c"))
    await cluster.attach("c", "n2")
    cluster.world.heal()
    cluster.manager = "n3"
    await rejoined(cluster, "n2")
    await cluster.until("the clone is copied", 200, lambda: cluster.redundant("c"))
    assert (await read(cluster, "n2", "c"), await read(cluster, "n3")) == ({3}, {2})


@pytest.mark.default_cases("finished")
@pytest.mark.parametrize("state", ["running", "finished"])
@simulated(three_hosts)
async def test_volume_that_the_other_side_has_compacted_has_a_split_brain(cluster, state):
    await diverge_thin(cluster)
    await cluster.detach()
    first = (await cluster.volume("v")).id
    await cluster.ask(requests.CompactVolume(volume="v"))

    async def is_replaced():
        new = await cluster.volume("v")
        has_source = first in cluster.members["n1"].manager.records.volumes
        return new.id != first and not new.clone_pending and has_source == (state == "running")

    await cluster.until("v is replaced", 200, is_replaced)
    await cluster.attach(head="n2")
    await write(cluster, "n2", 4)
    cluster.world.heal()
    cluster.manager = "n3"
    name = await second_volume(cluster, holds=4)
    assert name.startswith("v-split-")
    await rebuild_again(cluster)
    assert {each.name for each in cluster.state().volumes.values()} == {"v", name}
    assert (cluster.state_of("v").repository, heads_of(cluster)) == (first, ["n3"])
    assert await read(cluster, "n3") == {2}
