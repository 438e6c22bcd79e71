"""Nothing that happens to a volume while it waits for missed disks outranks their later data."""

import pytest

from tests.sim.fixtures.majorities import (
    become_whole,
    power_cut,
    read,
    recover_on,
    rejoined,
    three_hosts,
    write,
    written,
)
from tests.sim.fixtures.managers import new_cluster
from tests.sim.fixtures.recovery import lose, recover
from tests.sim.shapes import all_roles, simulated
from vastskyd.manager.features import restrictions
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import Layout
from vastskyd.model.errors import ConflictError
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.model.units import MIB


async def leave_n3_behind(cluster, **options):
    await written(cluster, "n2", without="n1", **options)
    power_cut(cluster, "n3")
    await write(cluster, "n2", 2)
    await cluster.until("its legs are rebuilt on n1", 300, cluster.redundant)


async def recover_on_n3(cluster):
    power_cut(cluster, "n1", "n2")
    cluster.power_on("n3")
    await recover_on(cluster, "n3")


@pytest.fixture
def unrestricted(monkeypatch):
    """Lets requests stand in for the rules that change a waiting volume's settings."""
    monkeypatch.setattr(restrictions, "RESTRICTIONS", ())


@simulated(three_hosts)
async def test_settings_can_change_only_after_a_forced_attach(cluster):
    await leave_n3_behind(cluster)
    await recover_on_n3(cluster)
    changes = (
        requests.SetVolume(volume="v", add_labels=("a=1",)),
        requests.SetVolume(volume="v", protected=True),
        requests.RenameVolume(volume="v", name="w"),
    )
    for request in changes:
        with pytest.raises(ConflictError, match="is waiting for disks") as refused:
            await cluster.ask(request)
        assert "volume attach v HEAD --force" in refused.value.hint
    await cluster.attach(head="n3", force=True)
    for request in changes:
        await cluster.ask(request)
    assert cluster.state_of("w").protected


@simulated(three_hosts)
async def test_lost_volume_makes_way_for_another_one(cluster):
    await written(cluster, "n2", without="n3", protected=True)
    power_cut(cluster, "n1", "n2")
    await recover_on(cluster, "n3")
    await cluster.ask(requests.SetProtected(volume="v", protected=False))
    await cluster.ask(requests.RenameVolume(volume="v", name="lost"))
    await cluster.create(size_bytes=8 * MIB, copies=1)
    cluster.power_on("n1", "n2")
    await rejoined(cluster, "n1")
    await rejoined(cluster, "n2")
    await cluster.attach("lost", "n2")
    assert await read(cluster, "n2", "lost") == {1}


@pytest.mark.usefixtures("unrestricted")
@pytest.mark.default_cases("twice")
@pytest.mark.parametrize("recovered", ["once", "twice"])
@simulated(three_hosts)
async def test_settings_do_not_outrank_a_later_in_sync_set(cluster, recovered):
    await leave_n3_behind(cluster)
    await recover_on_n3(cluster)
    for number in range(10):
        await cluster.ask(requests.SetLabels(volume="v", add=(f"a={number}",), remove=()))
    if recovered == "twice":
        await cluster.ask(requests.BeginRecovery())
        await cluster.ask(requests.FinishRecovery(without_missing=True))
    cluster.power_on("n1")
    await rejoined(cluster, "n1")
    await cluster.attach(head="n1", force=True)
    assert await read(cluster, "n1") == {2}


@simulated(three_hosts)
async def test_failed_attach_does_not_outrank_a_later_layout(cluster):
    await written(cluster, "n1", standby=("n2",), layout=Layout.RAID5)
    cluster.world.partition("n1")
    cluster.manager = "n2"
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n2")
    await cluster.do(requests.SetLayout(volume="v", layout=Layout.RAID1, copies=2))
    await write(cluster, "n2", 2)
    power_cut(cluster, "n2", "n3")
    await recover_on(cluster, "n1")
    power_cut(cluster, "n1")
    cluster.power_on("n1")
    await cluster.until("v is unavailable", 60, lambda: cluster.find("v"))
    with pytest.raises(AssertionError, match="1 of 3 in-sync legs"):
        await cluster.attach(head="n1", force=True)
    cluster.world.heal()
    cluster.power_on("n2", "n3")
    await become_whole(cluster)
    head = cluster.attached_on("v") or "n1"
    await cluster.attach(head=head)
    assert (await read(cluster, head), cluster.state_of("v").layout) == ({2}, Layout.RAID1)


@pytest.mark.default_cases("thin")
@pytest.mark.parametrize("kind", ["thin", "thick"])
@simulated(three_hosts)
async def test_it_gets_no_segments_or_snapshots(cluster, kind):
    await leave_n3_behind(cluster, thin=kind == "thin")
    await cluster.do(requests.CreateSnapshot(volume="v", name="s"))
    await write(cluster, "n2", 3)
    await recover_on_n3(cluster)
    for request in (
        requests.CreateSnapshot(volume="v", name="t"),
        requests.CloneVolume(volume="v", name="c"),
        requests.GrowVolume(volume="v", size_bytes=16 * MIB),
    ):
        with pytest.raises(ConflictError, match="is waiting for disks"):
            await cluster.ask(request)
    cluster.power_on("n1", "n2")
    await become_whole(cluster)
    await cluster.attach(head="n2")
    assert await read(cluster, "n2") == {3}
    assert [each.name for each in cluster.state_of("v").pool.snapshots] == ["s"]


@simulated(lambda: new_cluster(all_roles(4, disks=1), 1))
async def test_blocked_head_does_not_outrank_a_rebuilt_parity_leg(cluster):
    await written(cluster, "n2", without="n4", standby=("n3",), layout=Layout.RAID5, legs=3)
    cluster.world.partition("n2")
    await cluster.until("v fails over", 120, lambda: cluster.attached_on("v") == "n3")
    await write(cluster, "n3", 2)
    await cluster.until("its legs are rebuilt on n4", 300, cluster.redundant)
    power_cut(cluster, "n1", "n3", "n4")
    await recover_on(cluster, "n2")

    def has_own_journal():
        return len(cluster.state_of("v").journals[0].in_sync()) == 1

    await cluster.until("n2 drops the other leg of the journal", 120, has_own_journal)
    power_cut(cluster, "n2")
    cluster.power_on("n2")
    await cluster.until("the manager answers", 60, lambda: cluster.find("v"))
    with pytest.raises(AssertionError, match="1 of 3 in-sync legs"):
        await cluster.attach(head="n2", force=True)
    cluster.world.heal()
    cluster.power_on("n3", "n4")
    await rejoined(cluster, "n4")
    await cluster.attach(head="n2", force=True)
    assert await read(cluster, "n2") == {2}


async def change_settings(cluster):
    for number in range(10):
        await cluster.ask(requests.SetLabels(volume="v", add=(f"a={number}",), remove=()))

    def is_recorded():
        (disk,) = cluster.world.hosts["n3"].media
        (record,) = choose(tuple(disk.slots)).description.extents
        return record.settings.labels == ("a=9",)

    await cluster.until("the disk has the settings", 10, is_recorded)


@pytest.mark.usefixtures("unrestricted")
@simulated(three_hosts)
async def test_settings_do_not_outrank_after_the_database_is_lost_again(cluster):
    await leave_n3_behind(cluster)
    await recover_on_n3(cluster)
    await change_settings(cluster)
    await lose(cluster)
    await recover(cluster, without=("n1", "n2"))
    cluster.power_on("n1")
    await cluster.ask(requests.BeginRecovery())
    await recover(cluster, without=("n2",))
    await cluster.attach(head="n1", force=True)
    assert await read(cluster, "n1") == {2}


@pytest.mark.usefixtures("unrestricted")
@simulated(three_hosts)
async def test_waiting_side_returns_to_a_later_recovery_with_newer_data(cluster):
    await leave_n3_behind(cluster)
    await recover_on_n3(cluster)
    await change_settings(cluster)
    power_cut(cluster, "n3")
    cluster.power_on("n1")
    await recover_on(cluster, "n1")
    cluster.power_on("n3")
    await rejoined(cluster, "n3")
    await cluster.attach(head="n1", force=True)
    assert await read(cluster, "n1") == {2}
