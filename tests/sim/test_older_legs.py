"""A volume has lost its in-sync legs, and a forced attach takes the newest complete one."""

import asyncio
import re

import pytest
from msgspec.structs import replace

from tests.sim import runs
from tests.sim.disaster.images import DiskImage
from tests.sim.fixtures.hosts import declare_lost, shut_down
from tests.sim.fixtures.managers import leader, settle_on
from tests.sim.fixtures.reversions import NEW, OLD, Machines
from tests.sim.pair.site import PairSite
from vastskyd.model.cluster.records import LegState
from vastskyd.model.times import shown_time
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.kernel.devicemapper.mirror import FakeMirror
from vastskyd.storage.extents import outdated_status

NEWEST = 3
HEAD = "n3"
ADVICE = r", continue with .*older replica.* `vastskyctl (volume attach {} \w+ --force)`"
long = pytest.mark.long


class Site(Machines):
    """n1 to n3 are the managers. Only the other hosts have disks."""

    async def enrol_all(self):
        for name in ("n1", "n2", "n3"):
            self.world.hosts[name].pull(f"{name}-0")
        await super().enrol_all()

    def legs(self, name="v", index=0):
        state = self.state()
        legs = state.volume(name).segments[index].legs
        return {state.disk_of(leg.extent).node: leg.state for leg in legs}

    def kept(self):
        return [each for each in self.state().extents.values() if each.kept_at]

    async def leave(self, host, name="v"):
        """Switches the host off, and waits until its legs have left the in-sync sets."""
        self.world.power_cut(host)
        await self.put(NEW, name)
        await self.until("it is behind", 60, lambda: self.legs(name)[host] is LegState.BEHIND)

    async def fail_disk(self, host):
        self.world.hosts[host].media[0].failed = True
        await asyncio.sleep(70)

    async def strand(self, options="", *, loses_host=False):
        """Leaves n4 with OLD, and loses the in-sync leg with NEW on n5."""
        await self.fill(options)
        await self.leave("n4")
        await self.lose("n5", loses_host=loses_host)
        self.boot("n4")
        await asyncio.sleep(40)

    async def lose(self, host, *, loses_host=False):
        if loses_host:
            self.world.power_cut(host)
        await self.fail_disk(host)
        self.world.hosts[host].media[0].failed = not loses_host

    async def follow_advice(self, name="v"):
        """Runs the command that `status` suggests, and returns its output."""
        command = await self.shows(ADVICE.format(name))
        assert "volume delete" not in (await self.run(HEAD, "status")).output
        return await self.ctl(command.replace("HEAD", HEAD), HEAD)

    async def refusal(self, command):
        result = await self.run(HEAD, command)
        assert result.code, result.output
        return result.output

    async def second_volume(self, options=""):
        """Attaches the volume that a returned disk has become, and returns what it reads."""
        await self.until("a second volume exists", 180, lambda: len(self.state().volumes) > 1)
        (other,) = (each.name for each in self.state().volumes.values() if each.split_from)
        await self.ctl(f"volume attach {other} n2 {options}", HEAD)
        return await self.get(other)

    def running(self):
        return sorted(super().running(), key=lambda name: name == HEAD)


def _simulate(body, stores=2):
    async def main():
        site = Site(1, 3 + stores)
        await site.enrol_all()
        await settle_on(site, "n1", "n2", "n3")
        await body(site)
        site.world.check()

    runs.run(main(), 2400)


hosts = runs.decorator(_simulate)


@pytest.fixture
def slow_copies(monkeypatch):
    pace = FakeArray._pace
    monkeypatch.setattr(FakeArray, "_pace", lambda array, count=1: pace(array, 10_000 * count))
    copy = FakeMirror._copy

    async def copy_slowly(mirror, *arguments):
        await copy(mirror, *arguments)
        await asyncio.sleep(30)

    monkeypatch.setattr(FakeMirror, "_copy", copy_slowly)


VOLUMES = {
    "plain": "",
    "thin": "--thin",
    "mirror": "--layout mirror",
    "write-back": "--cache write-back",
    "shared": "--shared",
}


@pytest.mark.default_cases("plain")
@pytest.mark.parametrize("kind", VOLUMES)
@hosts()
async def test_stale_leg_is_used_and_the_lost_disk_returns_as_a_second_volume(site, kind):
    await site.strand(VOLUMES[kind])
    (left_s,) = {each.left_s for each in site.state().extents.values()} - {0}
    age = f"lacks any writes since about {shown_time(left_s)}"
    assert age in await site.follow_advice()
    assert await site.get() == {OLD}
    assert any(age in each.message for each in site.state().events.values())
    await site.put(NEWEST)
    site.world.power_cut("n5")
    site.world.hosts["n5"].media[0].failed = False
    site.boot("n5")
    assert await site.second_volume() == {NEW}
    assert await site.get() == {NEWEST}


@long
@hosts(3)
async def test_leg_of_a_rebooted_host_has_every_write_after_an_unnoticed_disk_failure(site):
    await site.fill()
    rebooted, lost = site.holders()
    site.world.hosts[lost].media[0].failed = True
    await shut_down(site, [rebooted])
    await asyncio.sleep(60)
    site.boot(rebooted)
    await site.follow_advice()
    assert await site.get() == {OLD}
    await site.until("it is redundant", 300, lambda: site.redundant("v"))
    await site.ctl(f"disk retire {lost}:/dev/disk/by-id/{lost}-0")
    await site.heals()


@long
@pytest.mark.parametrize("layout", ["raid1", "mirror"])
@hosts()
async def test_stale_leg_is_not_added_while_its_source_is_dead_unnoticed(site, layout):
    await site.fill(f"--layout {layout}")
    await site.leave("n4")
    await asyncio.sleep(20)
    site.world.power_cut("n5")
    site.boot("n4")
    await asyncio.sleep(60)
    await site.follow_advice()
    assert await site.get() == {OLD}


@long
@pytest.mark.parametrize("first", ["n4", "n5"])
@hosts(3)
async def test_newer_of_two_stale_legs_is_used_and_the_other_is_rebuilt(site, first):
    (second,) = {"n4", "n5"} - {first}
    await site.fill("--copies 3")
    await site.leave(first)
    site.world.power_cut(second)
    await site.put(NEWEST)
    await site.fail_disk("n6")
    assert "online, and continue" in await site.refusal(f"volume attach v {HEAD} --force")
    site.boot(first)
    await site.shows(f"older replica on {first}:.* first bring {second}:.* which has a newer one")
    site.boot(second)
    await site.shows(f"older replica on {second}:")
    await site.follow_advice()
    assert await site.get() == {NEW}
    await site.until("it is rebuilt", 300, lambda: site.legs().get(first) is LegState.IN_SYNC)
    assert await site.get() == {NEW}


@long
@hosts(3)
async def test_only_the_segments_without_an_in_sync_leg_go_back(site):
    await site.ctl(f"volume create v 48M --attach {HEAD}")
    head, starts = site.world.hosts[HEAD], (0, 16, 32)
    for start in starts:
        await head.write("v", start, OLD)
    placed = [set(site.legs(index=index)) for index in range(3)]
    stale, lost = sorted(placed[0])
    site.world.power_cut(stale)
    for start in starts:
        await head.write("v", start, NEW)
    await site.fail_disk(lost)
    site.boot(stale)
    await asyncio.sleep(40)
    back = [each == placed[0] for each in placed]
    assert not all(back)
    assert f"{sum(back)} of its 3 segments" in await site.follow_advice()
    found = [await head.read("v", start) for start in starts]
    assert found == [OLD if each else NEW for each in back]


@long
@pytest.mark.parametrize("change", ["snapshot", "rollback", "deletion"])
@hosts()
async def test_thin_volume_whose_snapshots_have_changed_since(site, change):
    await site.fill("--thin")
    await site.ctl("snapshot create v@early")
    await site.put(OLD)
    await site.leave("n4")
    await asyncio.sleep(20)
    if change == "rollback":
        await site.ctl("volume detach v")
        await site.ctl("volume rollback v@early")
        await site.ctl(f"volume attach v {HEAD}")
    await site.ctl("volume delete v@early" if change == "deletion" else "snapshot create v@late")
    await site.fail_disk("n5")
    site.boot("n4")
    await site.follow_advice()
    assert await site.get() == {OLD}
    await site.put(NEWEST)
    await site.ctl("snapshot create v@after")
    assert [each.name for each in site.state_of("v").pool.snapshots] == ["early", "after"]
    for snapshot in site.state_of("v").pool.snapshots:
        await site.ctl(f"volume attach v@{snapshot.name}")
        assert await site.get(f"v@{snapshot.name}") == {NEWEST if snapshot.name == "after" else OLD}


@long
@hosts()
async def test_detached_volume_is_not_attached_without_force(site):
    await site.fill()
    await site.leave("n4")
    await site.ctl("volume detach v")
    await site.fail_disk("n5")
    site.boot("n4")
    await asyncio.sleep(40)
    for command in (f"volume attach v {HEAD}", "disk retire n5:/dev/disk/by-id/n5-0"):
        refusal = await site.refusal(command)
        assert "older replica on n4:" in refusal
        assert "volume delete" not in refusal
    before = site.state_of("v")
    assert "lacks any writes since" in await site.ctl(f"volume attach v {HEAD} --force --dry-run")
    assert site.state_of("v") == before
    await site.follow_advice()
    assert await site.get() == {OLD}


@long
@hosts()
async def test_repair_of_a_detached_volume_has_begun_with_a_dead_source(site):
    await site.fill()
    await site.leave("n4")
    await site.ctl("volume detach v")
    await asyncio.sleep(300)
    site.world.hosts["n5"].media[0].failed = True
    site.boot("n4")
    await site.follow_advice()
    assert await site.get() == {OLD}


@long
@hosts()
async def test_followers_are_forced_with_their_main_volume(site):
    await site.fill()
    await site.ctl("volume create wal 8M --follow v")
    await site.until("it follows", 60, lambda: site.world.hosts[HEAD].has_volume("wal"))
    await site.put(OLD, "wal")
    await site.leave("n4")
    await site.put(NEW, "wal")
    await site.fail_disk("n5")
    site.boot("n4")
    await asyncio.sleep(40)
    assert "volume wal has no usable in-sync replica" in await site.follow_advice()
    assert (await site.get(), await site.get("wal")) == ({OLD}, {OLD})


@long
@pytest.mark.parametrize("moment", ["before", "during"])
@hosts()
async def test_leader_changes(site, moment):
    await site.strand()
    if moment == "during":
        await site.ctl(f"volume attach v {HEAD} --force --no-wait")
    site.world.kill_daemon(leader(site), down_s=30)
    await asyncio.sleep(60)
    if moment == "before":
        assert "lacks any writes since" in await site.follow_advice()
    await asyncio.sleep(60)
    assert await site.get() == {OLD}


@long
@hosts()
async def test_removal_of_the_lost_host_names_the_older_leg(site):
    await site.strand(loses_host=True)
    refusal = await site.refusal("node remove n5")
    assert "older replica on n4:" in refusal
    assert "volume delete" not in refusal
    await site.follow_advice()
    await site.ctl("node remove n5")
    assert await site.get() == {OLD}


@long
@hosts(3)
async def test_absent_stale_leg_is_neither_replaced_nor_given_up_until_its_host_is_lost(site):
    await site.fill()
    stale, lost = site.holders()
    await site.leave(stale)
    await site.ctl("volume detach v")
    site.world.hosts[lost].pull(f"{lost}-0")
    await asyncio.sleep(2 * site.policy.rebuild_delay_s)
    assert site.legs()[stale] is LegState.BEHIND
    refusal = await site.refusal(f"volume attach v {HEAD} --force")
    assert re.search(f"bring {stale}:.* online.*node fail {stale}", refusal)
    assert "volume delete" not in refusal
    await site.ctl(f"node fail {stale}")
    assert "volume delete v" in await site.refusal(f"volume attach v {HEAD} --force")


@long
@hosts(3)
async def test_replaced_leg_is_used_if_its_replacement_was_not_completed(site):
    await site.fill()
    stale, lost = site.holders()
    await site.leave(stale)
    site.world.kill_daemon(HEAD, down_s=3600)
    await declare_lost(site, stale)
    await site.until("it is replaced", 60, site.kept)
    site.world.power_cut(lost)
    await asyncio.sleep(30)
    site.world.start_again(HEAD)
    site.boot(stale)
    await asyncio.sleep(60)
    assert "keeps a replaced leg" in await site.refusal("volume discard-kept v")
    await site.follow_advice()
    assert await site.get() == {OLD}
    await site.until("it is redundant", 300, lambda: site.redundant("v"))
    assert await site.get() == {OLD}


@long
@hosts()
async def test_single_copy_does_not_wipe_the_older_leg(site):
    await site.strand()
    await site.run(HEAD, "volume set v --copies 1 --no-wait")
    await asyncio.sleep(60)
    await site.follow_advice()
    assert await site.get() == {OLD}


@long
@pytest.mark.parametrize("absence", ["reboot", "restart"])
@hosts()
async def test_in_sync_leg_that_returns_soon_is_preferred(site, absence):
    await site.fill()
    await site.leave("n4")
    await site.ctl("volume detach v")
    if absence == "restart":
        site.world.kill_daemon("n5", down_s=20)
    else:
        site.world.power_cut("n5")
    site.boot("n4")
    await asyncio.sleep(8)
    await site.ctl(f"volume attach v {HEAD} --force --no-wait")
    await asyncio.sleep(10)
    if absence == "reboot":
        site.boot("n5")
    await site.until("it is attached", 100, lambda: site.world.hosts[HEAD].has_volume("v"))
    assert await site.get() == {NEW}


@long
@pytest.mark.parametrize("is_attached", [True, False])
@hosts()
async def test_in_sync_leg_in_maintenance_is_awaited(site, is_attached):
    await site.fill()
    await site.leave("n4")
    if not is_attached:
        await site.ctl("volume detach v")
    await site.ctl("node maintain n5 --force")
    site.world.power_cut("n5")
    site.boot("n4")
    await asyncio.sleep(60)
    assert "wait for n5" in await site.refusal(f"volume attach v {HEAD} --force")
    await site.ctl("node fail n5")
    await site.follow_advice()
    assert await site.get() == {OLD}


@long
@hosts()
async def test_volume_that_works_without_the_daemon_of_its_leg_is_left_alone(site):
    await site.fill()
    await site.leave("n4")
    await site.ctl("node maintain n4 --force")
    site.world.kill_daemon("n5", down_s=3600)
    await asyncio.sleep(600)
    assert "--force" not in (await site.run(HEAD, "status")).output
    epoch = site.state_of("v").epoch
    await site.ctl(f"volume attach v {HEAD} --force")
    assert (site.state_of("v").epoch, await site.get()) == (epoch, {NEW})


async def _interrupt_resync(site, host, source, monkeypatch, *, is_reported):
    if not is_reported:
        monkeypatch.setattr(
            "vastskyd.manager.rules.legs.redundancy._mark_partial_legs", lambda *_: None
        )
    for block in range(8):
        await site.world.hosts[HEAD].write("v", block, NEWEST)
    site.boot(host)
    await site.shows(f"rebuilding on {host}")
    await site.fail_disk(source)
    await site.run(HEAD, "volume failover v n2")


@long
@pytest.mark.parametrize("is_reported", [True, False])
@pytest.mark.parametrize("layout", ["raid1", "mirror"])
@pytest.mark.usefixtures("slow_copies")
@hosts()
async def test_partly_resynced_leg_is_never_chosen(site, layout, is_reported, monkeypatch):
    await site.fill(f"--layout {layout}")
    await site.leave("n4")
    await _interrupt_resync(site, "n4", "n5", monkeypatch, is_reported=is_reported)
    await site.refusal("volume attach v n2 --force")
    assert site.legs() == {"n4": LegState.BEHIND, "n5": LegState.IN_SYNC}
    assert "older replica" not in await site.refusal("volume attach v n2 --force")
    assert not site.world.hosts["n2"].has_volume("v")


@long
@pytest.mark.parametrize("layout", ["raid1", "mirror"])
@pytest.mark.usefixtures("slow_copies")
@hosts(3)
async def test_complete_leg_is_offered_after_an_unreported_resync(site, layout, monkeypatch):
    await site.fill(f"--layout {layout} --copies 3")
    await site.leave("n4")
    await site.leave("n5")
    await _interrupt_resync(site, "n5", "n6", monkeypatch, is_reported=False)
    site.boot("n4")
    await asyncio.sleep(40)
    assert "continue with the older replica on n4:" in await site.refusal(
        "volume attach v n2 --force"
    )
    assert "older replica on n4:" in await site.ctl("volume attach v n2 --force")
    assert await site.get() == {OLD}


@long
@pytest.mark.parametrize("ending", ["return", "force"])
@hosts()
async def test_failed_forced_attach_does_not_go_back_later(site, ending):
    await site.fill()
    await site.ctl("volume set v --standby n2")
    await site.leave("n4")
    site.world.power_cut("n5")
    await site.refusal("volume attach v n2 --force")
    await site.refusal("volume failover v n2")
    await site.refusal("volume attach v n2 --force")
    site.boot("n4")
    await asyncio.sleep(60)
    assert site.legs() == {"n4": LegState.BEHIND, "n5": LegState.IN_SYNC}
    if ending == "force":
        assert "lacks any writes since" in await site.follow_advice()
    else:
        site.boot("n5")
    await site.until("it is attached", 100, lambda: site.world.hosts["n2"].has_volume("v"))
    assert await site.get() == {OLD if ending == "force" else NEW}


@long
@pytest.mark.parametrize("is_lost", [False, True])
@hosts(3)
async def test_newer_stale_leg_that_was_absent_returns_as_a_second_volume(site, is_lost):
    await site.fill("--copies 3")
    await site.leave("n4")
    site.world.power_cut("n5")
    await site.put(NEWEST)
    await site.fail_disk("n6")
    site.boot("n4")
    await site.shows("first bring n5:")
    if is_lost:
        await site.ctl("node fail n5")
    assert ("has a newer replica" in await site.follow_advice()) is not is_lost
    assert await site.get() == {OLD}
    site.boot("n5")
    assert await site.second_volume("--force") == {NEW}
    assert await site.get() == {OLD}


@pytest.mark.default_cases("before")
@pytest.mark.parametrize("image_time", ["before", "after", "unreported"])
@hosts()
async def test_newer_of_a_reverted_and_a_stale_leg_is_used(site, image_time, monkeypatch):
    if image_time == "unreported":  # as by a host of the previous release
        monkeypatch.setattr(
            "vastskyd.storage.disk_ages.outdated_status",
            lambda *each: replace(outdated_status(*each), reverted_revision=0),
        )
    await site.fill()
    image = DiskImage(site, "n5")
    await site.overwrite()
    site.world.power_cut("n4")
    await site.put(NEWEST)
    await asyncio.sleep(20)
    if image_time != "before":
        image = DiskImage(site, "n5")
    await site.put(NEWEST + 1)
    await site.ctl("volume detach v")
    await asyncio.sleep(20)
    await site.revert(["n5"], image)
    site.boot("n4")
    await asyncio.sleep(30)
    await site.follow_advice()
    await site.heals()
    assert await site.get() == {NEW if image_time == "before" else NEWEST}


@long
@hosts()
async def test_recovered_database_finds_only_the_stale_leg(site):
    await site.strand(loses_host=True)
    await site.ctl("cluster recover --again --allow-missing", HEAD)
    await asyncio.sleep(60)
    assert "lacks any writes since" in await site.follow_advice()
    assert await site.get() == {OLD}
    site.boot("n5")
    assert await site.second_volume() == {NEW}


@long
def test_survivor_of_a_pair_was_off_when_the_manager_was_lost():
    async def main():
        site = PairSite()
        await site.set_up(volumes=False)
        await site.ctl("volume create v 8M --attach n1")
        await site.world.hosts["n1"].write("v", 0, OLD)
        await shut_down(site, ["n2"])
        await site.world.hosts["n1"].write("v", 0, NEW)
        await asyncio.sleep(30)
        site.world.power_cut("n1")
        site.boot("n2")
        await asyncio.sleep(30)
        await site.take_over("n2", force=True)
        await asyncio.sleep(60)
        status = (await site.run("n2", "status")).output
        assert "volume attach v" in status
        assert "volume delete" not in status
        await site.ctl("volume attach v n2 --force", "n2")
        assert await site.world.hosts["n2"].read("v", 0) == OLD
        await site.world.hosts["n2"].write("v", 0, NEWEST)
        site.boot("n1")
        other = (await site.await_problem("split-brain")).about
        await site.ctl(f"volume attach {other} n2", "n2")
        assert await site.world.hosts["n2"].read(other, 0) == NEW

    runs.run(main(), 7200)
