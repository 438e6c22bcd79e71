"""Disk faults that end cost no data: the storm, and what it has found."""

import asyncio

import pytest

from tests.sim import liveness, runs
from tests.sim.fixtures.releases import (
    no_adapters,  # noqa: F401
)
from tests.sim.transient_storm import HEAD, NAME, POLICY, Fault, Setup, TransientStorm
from tests.tiers import long_except, regression_seeds
from vastskyd.manager.rules.legs.copy_budget import CopyBudget
from vastskyd.model.api import requests
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.records import Layout, Transport
from vastskyd.model.device_names import MirrorName
from vastskyd.ports.devicemapper import MirrorTable
from vastskyd.simulator.kernel.devicemapper.mirrors import FakeMirrorDm
from vastskyd.simulator.kernel.parity import ParityArray

FOUND = regression_seeds(
    100314,
    100419,
    100869,
    200018,
    300217,
    400349,
    400363,
    400438,
    400471,
    400759,
    500334,
    501006,
    502001,
    502152,
)


@pytest.mark.parametrize("seed", long_except(range(1, 12), 1) + FOUND)
def test_storm(seed: int) -> None:
    TransientStorm.run_seed(seed)


async def prepared(setup: Setup) -> TransientStorm:
    storm = TransientStorm(1, setup)
    await storm.prepare()
    return storm


@pytest.mark.default_cases("raid1-2")
@pytest.mark.parametrize(
    ("layout", "legs"),
    [(Layout.RAID1, 2), (Layout.MIRROR, 2), (Layout.RAID5, 3), (Layout.LINEAR, 1)],
)
def test_failed_disks_return_if_they_are_needed(layout: Layout, legs: int) -> None:
    async def main() -> None:
        storm = await prepared(Setup(layout, legs, spares=0))
        cluster = storm.cluster

        def states() -> list[DiskState]:
            return [disk.state for disk in cluster.state().disks.values()]

        faults = [Fault(storm.disk_of(each)[1], "fails_writes") for each in storm.extents()]
        outage = cluster.spawn(storm.inject(100, *faults))
        cluster.spawn(cluster.checker.write(HEAD, NAME, 7))
        await cluster.ask(requests.SetProtected(volume=NAME, protected=True))
        await outage
        assert set(states()) == {DiskState.FAILED}
        await cluster.until("they return", 60, lambda: set(states()) == {DiskState.ONLINE})
        await storm.verify()

    runs.run(main())


@pytest.mark.default_cases("raid1-2-apart")
@pytest.mark.parametrize("hosts", ["apart", "converged", "single"])
@pytest.mark.parametrize(
    ("layout", "legs"),
    [(Layout.RAID1, 2), (Layout.RAID1, 3), (Layout.MIRROR, 3), (Layout.RAID5, 3)],
)
def test_a_write_outlasts_errors_of_all_legs(layout: Layout, legs: int, hosts: str) -> None:
    async def main() -> None:
        storm = await prepared(Setup(layout, legs, hosts=hosts))
        faults = [Fault(storm.disk_of(each)[1], "failed") for each in storm.extents()]
        outage = storm.cluster.spawn(storm.inject(1, *faults))
        write = storm.cluster.spawn(storm.checker.write(HEAD, NAME, 7))
        await outage
        await storm.cluster.until("the write ends", 90, write.done)
        assert write.result()
        await storm.verify()
        assert not storm.notes

    runs.run(main())


@pytest.mark.usefixtures("no_adapters")
@pytest.mark.parametrize("is_target_lost", [False, pytest.param(True, marks=pytest.mark.long)])
def test_parity_starts_again_after_a_read_error_in_its_rebuild(
    is_target_lost: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only the target's own superblock shows that it has not taken the failed leg's place."""

    async def main() -> None:
        storm = await prepared(Setup(Layout.RAID5, 3, transport=Transport.NVME))
        cluster, (host, media) = storm.cluster, storm.disk_of(storm.extents()[0])
        array = parity_array(storm)
        host.pull(media.serial)
        await cluster.until("it is being rebuilt", 60, lambda: array.sync_done)
        (host, target), (_, source), _ = map(storm.disk_of, storm.extents())
        await asyncio.sleep(0.3)  # md has copied a row, and pauses
        reads = (cluster.checker.read(HEAD, NAME, number) for number in range(8))
        await asyncio.gather(storm.inject(0.1, Fault(source, "fails_reads")), *reads)
        assert array.broken
        await cluster.detach()
        monkeypatch.setattr(CopyBudget, "take", lambda *_: False)
        if is_target_lost:
            host.pull(target.serial)
            attach = requests.AttachVolume(volume=NAME, head=HEAD)
            assert "--force" in (await cluster.job(await cluster.start_job(attach))).hint
            await cluster.until("it is detached", 60, lambda: not cluster.owner(NAME))
        await cluster.attach(force=is_target_lost)
        await cluster.checker.read_all(HEAD, NAME)
        liveness.waive("no rebuild is admitted")

    runs.run(main())


def parity_array(storm: TransientStorm) -> ParityArray:
    blocks = storm.world.hosts[HEAD].kernel.blocks.values()
    (array,) = (each for each in blocks if isinstance(each, ParityArray))
    return array


def test_a_parity_leg_is_retried_after_md_has_failed_another() -> None:
    """The failed leg still has a path, and cannot leave the set while the other holds I/O."""

    async def main() -> None:
        storm = await prepared(Setup(Layout.RAID5, 3, hosts="single"))
        array, (_, media) = parity_array(storm), storm.disk_of(storm.extents()[0])
        media.plain_errors = True
        array.fault(array.members[1])
        reads = (storm.checker.read(HEAD, NAME, number) for number in range(8))
        both = asyncio.gather(storm.inject(30, Fault(media, "fails_reads")), *reads)
        await storm.cluster.until("the reads end", 90, both.done)
        assert all(both.result()[1:])
        await storm.verify()

    runs.run(main())


def test_a_failed_parity_array_holds_no_request() -> None:
    async def main() -> None:
        storm = await prepared(Setup(Layout.RAID5, 3))
        host, _ = storm.disk_of(storm.extents()[0])
        storm.world.power_cut(host.name)
        reads = asyncio.gather(*(storm.checker.read(HEAD, NAME, number) for number in range(8)))
        await asyncio.sleep(0.1)
        array = parity_array(storm)
        for member in array.members[:2]:
            array.fault(member)
        await storm.cluster.until("the reads end", 30, reads.done)
        assert not all(reads.result())
        liveness.waive("the array has failed")

    runs.run(main())


def test_a_journal_outlasts_full_disks_of_which_one_is_the_heads() -> None:
    async def main() -> None:
        storm = await prepared(Setup(Layout.RAID5, 3, hosts="converged", spares=0))
        state = storm.cluster.state()
        (journal,) = state.volume(NAME).journals
        disks = [storm.disk_of(state.extents[leg.extent]) for leg in journal.legs]
        assert HEAD in {host.name for host, _ in disks}
        outage = storm.inject(30, *(Fault(media, "full") for _, media in disks))
        _, is_written = await asyncio.gather(outage, storm.checker.write(HEAD, NAME, 7))
        assert is_written
        await storm.verify()
        assert not storm.notes

    runs.run(main())


def test_a_restart_outlasts_the_attach_timeout() -> None:
    async def main() -> None:
        storm = await prepared(Setup(Layout.RAID1, 2, write_back=True, spares=0))
        faults = [Fault(storm.disk_of(each)[1], "failed") for each in storm.extents()]
        storm.cluster.spawn(storm.checker.write(HEAD, NAME, 7))
        await storm.inject(POLICY.attach_timeout_s + 30, *faults)
        assert {"cache-lost", "attach-failed"} <= set(await storm.cluster.events())
        await storm.verify()
        assert not storm.notes

    runs.run(main())


def test_a_full_disk_gets_one_new_leg_a_minute() -> None:
    async def main() -> None:
        storm = await prepared(Setup(Layout.RAID1, 2, spares=0))
        cluster, (_, media) = storm.cluster, storm.disk_of(storm.extents()[0])
        write = cluster.checker.write(HEAD, NAME, 7)
        await asyncio.gather(storm.inject(10, Fault(media, "full")), write)
        assert (await cluster.events()).count("leg-replaced") == 2
        assert "keep failing on" in " ".join((await cluster.status()).problems)
        await cluster.until("it is redundant", 100, cluster.redundant)

    runs.run(main())


def test_a_mirror_leg_fails_as_its_rebuild_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        storm = await prepared(Setup(Layout.MIRROR, 2))
        cluster, set_up, writes = storm.cluster, FakeMirrorDm._set_up_mirror, []

        async def interrupted(dm: FakeMirrorDm, name: MirrorName, table: MirrorTable) -> None:
            if len(table.legs) == 2 and not writes:
                cluster.spawn(storm.inject(2, Fault(storm.disk_of(storm.extents()[0])[1], "full")))
                writes.append(cluster.spawn(cluster.checker.write(HEAD, NAME, 7)))
                await asyncio.sleep(0.01)
            await set_up(dm, name, table)

        monkeypatch.setattr(FakeMirrorDm, "_set_up_mirror", interrupted)
        host, media = storm.disk_of(storm.extents()[0])
        host.pull(media.serial)
        await cluster.until("the leg is rebuilt", 60, lambda: writes)
        await cluster.until("the write completes", 60, writes[0].done)
        assert writes[0].result()
        await storm.verify()

    runs.run(main())


@pytest.mark.usefixtures("no_adapters")
@pytest.mark.parametrize("seed", regression_seeds(233, 357))
def test_a_volume_whose_journal_has_failed_can_be_attached_again(seed: int) -> None:
    assert any("attach again" in note for note in TransientStorm.run_seed(seed))


@pytest.mark.long
def test_a_failed_disk_with_the_only_copy_works_in_another_host() -> None:
    async def main() -> None:
        storm = await prepared(Setup(Layout.LINEAR, 1))
        cluster, (host, media) = storm.cluster, storm.disk_of(storm.extents()[0])
        change = cluster.ask(requests.SetProtected(volume=NAME, protected=True))
        await asyncio.gather(storm.inject(20, Fault(media, "fails_writes")), change)
        assert "disk-failed" in await cluster.events()
        cluster.world.hosts["s1" if host.name == "s0" else "s0"].insert(host.pull(media.serial))
        await storm.verify()

    runs.run(main())
