"""Disks that return older than the database, copies of disks, and what must not look like them."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.sim.disaster.images import DiskImage
from tests.sim.fixtures.managers import have
from tests.sim.fixtures.reversions import DETECTED_S, NEW, OLD, Machines, machines
from vastskyd.model.ondisk.disk_metadata_slots import choose
from vastskyd.simulator.kernel.array_members import LegSuper
from vastskyd.simulator.kernel.disks import FakeMedia
from vastskyd.storage import enrolled_disks
from vastskyd.storage.disk_ages import ADVANCE_S, DiskAges

long = pytest.mark.long


@pytest.mark.parametrize(
    ("options", "host", "off_s"),
    [
        ("", "n2", 1),
        pytest.param("", "n1", 20, marks=long),
        pytest.param("--copies 3", "n3", 20, marks=long),
        pytest.param("--thin", "n2", 20, marks=long),
        pytest.param("--cache write-back", "n2", 20, marks=long),
        pytest.param("--layout mirror", "n2", 1, marks=long),
        pytest.param("--layout raid5 --legs 3", "n2", 1, marks=long),
    ],
)
@machines(3)
async def test_reverted_leg_is_rebuilt(site: Machines, options: str, host: str, off_s: int) -> None:
    await site.fill(options)
    image = DiskImage(site, host)
    await site.overwrite()
    await site.revert([host], image, off_s=off_s)
    assert await site.get() <= {NEW}
    await site.heals()
    assert await site.get() == {NEW}
    assert {"disk-reverted", "leg-replaced"} <= site.event_kinds()


@machines(3)
async def test_outdated_leg_does_not_stand_in_for_an_offline_one(site: Machines) -> None:
    await site.fill()
    image = DiskImage(site, "n2")
    await site.put(NEW)
    await site.ctl("volume detach v")
    await asyncio.sleep(1)
    site.world.power_cut("n2")
    await asyncio.sleep(7)
    site.world.power_cut("n1")
    image.restore()
    site.boot("n2")
    await site.shows("v is unavailable: n2:.* was reverted")
    assert "was reverted" in (await site.run("n3", "volume attach v n3")).output
    site.boot("n1")
    await site.heals()
    await site.ctl("volume attach v n3")
    assert await site.get() == {NEW}


@pytest.mark.parametrize(
    ("options", "head"),
    [
        ("--copies 1", "n3"),
        pytest.param("--copies 1", "n1", marks=long),
        pytest.param("--thin", "n3", marks=long),
        pytest.param("--layout mirror", "n3", marks=long),
        pytest.param("--layout raid5 --legs 3", "n3", marks=long),
    ],
)
@machines(3)
async def test_last_legs_need_force_each_time(site: Machines, options: str, head: str) -> None:
    await site.fill(options, head)
    for _ in range(2):
        hosts = site.running() if "thin" in options else site.holders()
        images = [DiskImage(site, host) for host in hosts]
        await site.overwrite()
        await site.revert(hosts, *images)
        await site.revert(hosts)  # the marks are on the disks
        await site.force(head)
        await site.heals()
        assert await site.get() == {OLD}


@long
@machines(3)
async def test_newer_leg_never_rejoins_an_accepted_one(site: Machines) -> None:
    await site.fill()
    image = DiskImage(site, "n2")
    await site.overwrite()
    site.world.power_cut("n1")
    await site.put(NEW)
    await site.revert(["n2"], image)
    await site.force("n3")
    site.boot("n1")
    await site.heals()
    assert await site.get() == {OLD}


@pytest.mark.parametrize("hosts", [pytest.param("n1 n2", marks=long), "n2 n1"])
@machines(3)
async def test_later_of_two_images_is_accepted(site: Machines, hosts: str) -> None:
    await site.fill()
    images = []
    for host in hosts.split():
        images.append(DiskImage(site, host))
        await site.overwrite()
    await site.revert(hosts.split(), *images)
    await site.revert(hosts.split())
    await site.force("n3")
    assert await site.get() == {NEW}


@machines(2)
async def test_reused_space_neither_fails_the_disk_nor_shows_old_data(site: Machines) -> None:
    await site.fill(head="n1")
    await site.ctl("volume create gone 8M --attach n1")
    await site.put(OLD, "gone")
    image = DiskImage(site, "n2")
    for name in ("v", "gone"):
        await site.ctl(f"volume detach {name}")
        await site.ctl(f"volume delete {name}")
    await asyncio.sleep(10)
    await site.ctl("volume create blank 8M")
    await site.ctl("volume create w 12M --attach n1")
    await site.put(NEW, "w")
    await site.revert(["n2"], image)
    await site.heals()
    await site.ctl("volume attach blank n2")
    assert (await site.get("blank"), await site.get("w")) == ({0}, {NEW})


@long
@machines(3)
async def test_volume_that_the_image_lacks_is_not_served_blank(site: Machines) -> None:
    image = DiskImage(site, "n1")
    await site.fill("--copies 1")
    await site.ctl("volume detach v")
    await site.revert(["n1"], image)
    assert (await site.run("n3", "volume attach v n3 --force")).code
    await site.ctl(await site.shows(r"was reverted .* `vastskyctl (volume delete v)`"))
    await site.heals()


@long
@machines(3)
async def test_reversion_below_a_running_host_is_noticed(site: Machines) -> None:
    await site.fill()
    image = DiskImage(site, "n2")
    await site.overwrite()
    image.restore()
    await asyncio.sleep(DETECTED_S)
    await site.heals()
    assert await site.get() == {NEW}


@long
@machines(2)
async def test_marks_outlast_the_database(site: Machines) -> None:
    await site.fill("--copies 1", "n1")
    image = DiskImage(site, *site.holders())
    await site.overwrite()
    await site.revert([image.host], image)
    site.records.lose()
    await site.revert(["n1", "n2"])
    await site.ctl("cluster recover")
    await site.force("n1")
    assert await site.get() == {OLD}


@machines(2)
async def test_md_counts_no_event_for_writes_between_two_pauses(site: Machines) -> None:
    def events() -> list[int]:
        found = site.world.hosts["n2"].media[0].meta.values()
        return [each.events for each in found if isinstance(each, LegSuper)]

    await site.fill(head="n1")
    (clean,) = events()
    await site.put(NEW)
    assert events() == [clean + 1]
    await asyncio.sleep(20)
    assert events() == [clean]


# --- copies ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("rebuilds", [False, pytest.param(True, marks=long)])
@machines(3)
async def test_copy_never_replaces_its_original(site: Machines, rebuilds: bool) -> None:
    await site.fill("--copies 1")
    await asyncio.sleep(5 * ADVANCE_S)
    await site.join_clone(DiskImage(site, "n1"))
    await site.shows("n4: .* is a copy of n1:")
    await site.put(NEW)
    site.world.power_cut("n1")
    await asyncio.sleep(60)
    if rebuilds:
        await site.ctl("cluster recover --again --allow-missing --abandon v")
        await asyncio.sleep(30)
    assert not site.state().disks_of("n4")
    site.boot("n1")
    await asyncio.sleep(40)
    await site.ctl("volume attach v n3")
    assert (site.holders(), await site.get()) == (["n1"], {NEW})
    site.world.hosts["n4"].pull("n4-0")
    await site.heals()


@long
@machines(3)
async def test_copy_of_a_lost_disk_can_be_used(site: Machines) -> None:
    await site.fill("--copies 1")
    image = DiskImage(site, "n1")
    await site.overwrite()
    site.world.hosts["n1"].pull("n1-0")
    clone = await site.join_clone(image)
    host = await site.shows(r"if the original is lost, move the copy to (\w+)")
    site.world.move_disk(site.world.hosts[clone].media[0], host)
    await site.force("n3")
    assert await site.get() == {OLD}


async def leave_only_the_copy(site: Machines, options: str) -> tuple[DiskImage, FakeMedia]:
    """Loses the database while n2 lacks its disk, of which there is an older image."""
    await have(site, "n1")
    await site.ctl("volume create first 8M --copies 1")
    await site.fill(options, "n1")
    image = DiskImage(site, "n2")
    await site.overwrite()
    await site.ctl("volume detach v")
    return image, site.world.hosts["n2"].pull("n2-0")


async def lose_records(site: Machines, options: str = "") -> str:
    site.records.lose()
    await site.revert(["n1"])
    return await site.ctl(f"cluster recover {options}", "n1")


@pytest.mark.parametrize("is_forced", [False, pytest.param(True, marks=long)])
@machines(2)
async def test_rebuild_does_not_trust_a_copy_in_another_host(
    site: Machines, is_forced: bool
) -> None:
    image, original = await leave_only_the_copy(site, "--copies 1")
    clone = await site.join_clone(image)
    assert "was last used in n2" in await lose_records(site)
    assert "may be an older copy" in (await site.run("n1", "volume attach v n1")).output
    assert not await site.get()
    site.world.hosts["n2"].insert(original)
    await site.shows(f"n2: .* may be the original of {clone}:")
    if is_forced:
        await site.ctl("volume attach v n1 --force")
        await site.put(3)
        await site.revert([clone], off_s=90)
        await site.shows(f"n2: .* may be the original of {clone}:")
        assert (site.holders(), await site.get()) == ([clone], {3})
        return
    site.world.hosts[clone].pull(f"{clone}-0")
    await site.force("n1")
    await site.heals()
    assert await site.get() == {NEW}


@pytest.mark.parametrize("joins_later", [pytest.param(False, marks=long), True])
@machines(2)
async def test_other_replica_prevails_over_a_copy(site: Machines, joins_later: bool) -> None:
    image, _ = await leave_only_the_copy(site, "--copies 2")
    if joins_later:
        await lose_records(site, "--allow-missing")
    clone = await site.join_clone(image)
    if not joins_later:
        await lose_records(site)
    await site.shows(f"{clone}:.* may be an older copy")
    await site.ctl("volume attach v n1 --force")
    assert await site.get() == {NEW}
    await site.heals()
    assert await site.get() == {NEW}


@long
@machines(2)
async def test_moved_disk_costs_a_rebuild_only_a_confirmation(site: Machines) -> None:
    _, disk = await leave_only_the_copy(site, "--copies 1")
    token = (await site.ctl("cluster token")).split()[-1]
    spare = site.add_spare("n1")
    await site.ctl(f"join {token}", spare)
    site.records.lose()
    await site.revert(["n1"])
    site.world.move_disk(disk, spare)
    await asyncio.sleep(15)
    await site.ctl("cluster recover", "n1")
    await site.ctl("volume attach v n1 --force")
    await site.heals()
    assert await site.get() == {NEW}


@machines(2)
async def test_disks_that_have_all_moved_are_trusted(site: Machines) -> None:
    await have(site, "n1")
    await site.ctl("volume create single 8M --copies 1")
    await site.fill("--copies 2", "n1")
    await site.ctl("volume detach v")
    site.records.lose()
    await site.revert(["n1"])
    disks = {host: site.world.hosts[host].pull(f"{host}-0") for host in ("n1", "n2")}
    site.world.move_disk(disks["n1"], "n2")
    site.world.move_disk(disks["n2"], "n1")
    await site.revert(["n1", "n2"])
    assert "was last used" not in await site.ctl("cluster recover", "n1")
    await site.ctl("volume attach v n1")
    await site.heals()
    assert await site.get() == {OLD}
    assert_no_alarm(site)


# --- false alarms and cost ------------------------------------------------------------------------


def assert_no_alarm(site: Machines) -> None:
    assert site.event_kinds().isdisjoint({"disk-reverted", "leg-replaced"})


@machines(4)
async def test_disk_moves_before_its_host_is_missed(site: Machines) -> None:
    await site.fill()
    await site.put(NEW)
    site.world.power_cut("n2")
    site.world.move_disk(site.world.hosts["n2"].media[0], "n4")
    await asyncio.sleep(40)
    assert (site.holders(), await site.get()) == (["n1", "n4"], {NEW})
    assert_no_alarm(site)


@pytest.mark.parametrize("rounds", [3, pytest.param(30, marks=long)])
@machines(3)
async def test_power_cuts_around_metadata_writes_raise_no_alarm(
    site: Machines, rounds: int
) -> None:
    await site.fill()
    rng = site.world.rng("cuts")
    for value in range(rounds):
        await site.put(value)
        await site.ctl(f"volume set v --label n={value}")
        await asyncio.sleep(rng.uniform(0, rng.choice((0.005, 0.05, 70))))
        await site.revert(rng.sample(site.running(), 3 - value % 3))
        await site.heals()
        assert await site.get() == {value}
    assert_no_alarm(site)


@machines(2)
async def test_loss_of_the_newest_slot_is_no_reversion(site: Machines) -> None:
    await site.fill(head="n1")
    slots = site.world.hosts["n2"].media[0].slots
    slots[choose(tuple(slots)).slot] = b""
    await site.revert(["n2"])
    await site.heals()
    assert_no_alarm(site)


@pytest.mark.parametrize("slot", [0, pytest.param(1, marks=long)])
@machines(2)
async def test_slot_that_stays_damaged_is_no_reversion(site: Machines, slot: int) -> None:
    await site.fill(head="n1")
    for value in range(40):
        await site.put(value)
        await asyncio.sleep(ADVANCE_S / 6)
        site.world.hosts["n2"].media[0].slots[slot] = b""
    await site.revert(["n2"])
    await site.heals()
    assert_no_alarm(site)


@long
@machines(3)
async def test_downgrade_raises_no_alarm_but_its_image_does(site: Machines) -> None:
    """An older host stores no stamp, and neither reports nor advances a generation."""
    with pytest.MonkeyPatch.context() as older:
        older.setattr(DiskAges, "with_age", lambda _, status: status)
        older.setattr(DiskAges, "usable_part", lambda _, desired: desired)
        older.setattr(enrolled_disks, "with_lineage", lambda d, _: replace(d, stamp=None))
        await site.revert(site.running())
        await site.fill()
        image = DiskImage(site, "n2")
    await site.revert(site.running())
    await site.heals()
    assert_no_alarm(site)
    await site.overwrite()
    await site.revert(["n2"], image)
    await site.heals()
    assert await site.get() == {NEW}


@pytest.mark.parametrize("options", ["", pytest.param("--copies 1", marks=long)])
@machines(2)
async def test_volume_that_is_only_read_causes_no_commit_and_no_write(
    site: Machines, options: str
) -> None:
    def work() -> list[int]:
        return [
            site.records.commits,
            *(h.media[0].written_bytes for h in site.world.hosts.values()),
        ]

    await site.fill(options, "n1")
    await asyncio.sleep(8 * ADVANCE_S)
    before = work()
    for _ in range(5):
        await site.get()
        await asyncio.sleep(ADVANCE_S)
    assert work() == before


@pytest.mark.parametrize("is_reverted", [False, True])
@machines(2)
async def test_manager_that_cannot_record_generations_still_sends_them(
    site: Machines, is_reverted: bool
) -> None:
    await site.fill(head="n1")
    image, (disk,) = DiskImage(site, "n2"), site.state().disks_of("n2")
    site.world.full_stores["n1"] = None
    await site.overwrite()
    sender = site.members["n1"].manager._current._sender
    revision = sender.revision
    if is_reverted:
        await site.revert(["n2"], image, off_s=1)
    else:
        site.world.kill_daemon("n2")
        await asyncio.sleep(20)
        site.world.hosts["n2"].kill_export_server("n1")
        await asyncio.wait_for(site.put(NEW), 60)
    assert sender.revision == revision + 1, "changes that were not stored cause no new state"
    assert site.state().disks[disk.id].generation == disk.generation
    found = choose(tuple(site.world.hosts["n2"].media[0].slots))
    assert bool(found.description.outdated) == is_reverted
    site.world.full_stores.clear()
    await site.heals()
    assert await site.get() == {NEW}
    assert ("disk-reverted" in site.event_kinds()) == is_reverted
