"""Each alert rule fires when its fault is made in the simulated cluster, and is silent without."""

import asyncio
import re
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from tests.metrics.recording import (
    RULES,
    Recording,
    evaluate,
    expectations,
    general_alerts,
    promtool,
)
from tests.metrics.scraping import Scraper
from tests.sim import backups, liveness, served, shapes, shares, stores
from tests.sim.cluster import SimCluster
from tests.sim.fixtures.hosts import skip
from tests.sim.fixtures.legs import flip, scrub
from tests.sim.fixtures.pools import spacious
from tests.sim.fixtures.recovery import lose
from tests.sim.fixtures.volumes import attached, legs_on
from tests.sim.pair.site import PairSite
from tests.sim.shapes import simulate
from vastskyd.model.api import requests
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.certificates import (
    DAY_S,
    NODE_LIFE_S,
    WARNED_S,
    NoteCertificates,
    ShownCertificate,
    Validity,
)
from vastskyd.model.units import GIB, MIB
from vastskyd.simulator import loop
from vastskyd.simulator.kernel.array import FakeArray
from vastskyd.simulator.kernel.disks import FAILING
from vastskyd.simulator.loop import EPOCH_S

Body = Callable[[SimCluster, Recording], Awaitable[None]]


def record(body: Body, cluster: Callable[[], SimCluster] = lambda: SimCluster(61)) -> None:
    async def main(made: SimCluster) -> None:
        scraper = Scraper(made)
        with scraper.endpoint:
            await body(made, Recording(made, scraper))

    simulate(main, cluster)


def test_the_rules_are_valid() -> None:
    promtool("check", "rules", str(RULES))


def test_scrub_mismatch_degraded_volume_and_dead_cluster() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await attached(cluster, copies=3)
        await recording.run(6)
        flip(cluster, 0, 0, 9000)
        flip(cluster, 0, 1, 9001)
        await scrub(cluster)
        await recording.run(6)
        cluster.world.power_cut(await store_of(cluster))
        await recording.run(7)
        for host in tuple(cluster.world.daemons):
            cluster.world.power_cut(host)
        await recording.run(3)
        differ = ("VastskyProblem", "copies-differ", "critical")
        away = [("VastskyProblem", k, "warning") for k in ("volume-degraded", "node-unreachable")]
        silent = ("VastskyHostNotScraped", "", "warning")
        recording.expect(
            [
                general_alerts(5.5),
                general_alerts(11.5, differ),
                general_alerts(18.5, differ, *away, silent),
                general_alerts(21.5, ("VastskyClusterDown", "", "critical"), silent),
            ]
        )

    record(body)


def test_each_kind_of_problem_raises_an_alert() -> None:
    kinds = [(kind.value, kind.row.severity.value) for kind in ProblemKind]
    levels = {"warning": "warning", "error": "critical"}
    series = [f'vastsky_problems{{kind="{kind}", severity="{level}"}}' for kind, level in kinds]
    firing = [("VastskyProblem", kind, levels[level]) for kind, level in kinds if level != "info"]
    evaluate([{"series": each, "values": "1x12"} for each in series], [general_alerts(6, *firing)])


def test_no_problem_bypasses_the_metric() -> None:
    """The metric counts what `find_problems` returns, and the two problems of the database."""
    manager = RULES.parents[3] / "vastskyd/manager"
    sources = {path.relative_to(manager): path.read_text() for path in manager.rglob("*.py")}
    others = {
        str(path): kinds
        for path, text in sources.items()
        if path.parts[0] != "features"
        and path.name not in ("problems.py", "service_problems.py", "stalls.py", "volume_errors.py")
        if (kinds := re.findall(r"\bProblem\.of\(\s*([^,]*)", text))
    }
    assert others == {
        name: ["ProblemKind.DATABASE"] for name in ("record_store.py", "recovery_mode.py")
    }


def test_the_database_cannot_be_written() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        cluster.world.full_stores["h1"] = None
        with pytest.raises(NoSpaceError):
            await cluster.create()
        await recording.run(0.5)
        (labels,) = (dict(each) for name, each in recording.series if name == "vastsky_problems")
        assert (labels["kind"], labels["severity"]) == ("database", "error")

    record(body)


def test_a_standby_manager_without_a_copy() -> None:
    async def main() -> None:
        site, alert = PairSite(), "VastskyStandbyManagerOutdated"
        await site.set_up(volumes=False)
        scraper = Scraper(site)
        with scraper.endpoint:
            recording = Recording(site, scraper)
            await recording.run(3)
            site.world.power_cut("n2")
            await recording.run(4)
            await site.answer("n1", requests.MaintainNode(node=NodeId("n2")))
            await recording.run(2)
        recording.check({3: set(), 6.5: {alert, "VastskyNodeAway"}, 8.5: set()})

    loop.run(main())


def test_a_share_fills_up_and_is_grown() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await cluster.do(shares.new_share(head="n2"))
        for used_bytes in (21 * MIB, 21 * MIB + 4096, 22 * MIB):
            assert not await served.problem_kinds(cluster)
            served.steps_on(cluster, "n2", "docs").used_bytes = used_bytes
            await recording.run(1)
            view = await shares.share_view(cluster)
            assert (view.used_bytes, view.free_bytes) == (used_bytes, 24 * MIB - used_bytes)
        await recording.run(5)
        await cluster.do(requests.GrowVolume(volume="docs", size_bytes=32 * MIB))
        await recording.run(1)
        low = general_alerts(7.5, ("VastskyProblem", "service-lacks-space", "warning"))
        firing = expectations({7: (), 7.5: {"VastskyShareSpaceLow"}, 8.5: ()})
        recording.expect([*firing, low, general_alerts(8.5)])

    record(body, served.hosts)


def test_unreachable_host_without_space_to_rebuild() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await attached(cluster, copies=3)
        await recording.run(2)
        cluster.world.power_cut("s1")
        await recording.run(9)
        away = {"VastskyNodeAway", "VastskyVolumeDegraded", "VastskyNoRoomForRebuild"}
        recording.check({2: set(), 10.5: away})

    record(body)


def test_a_storage_host_is_off_for_maintenance() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await attached(cluster, copies=3)
        await cluster.do(requests.MaintainNode(node=NodeId("s1"), for_s=600.0))
        cluster.world.power_cut("s1")
        await recording.run(9)
        recording.expect([*expectations({8.5: ()}), general_alerts(8.5)])
        await recording.run(11)
        away = {"VastskyNodeAway", "VastskyVolumeDegraded", "VastskyNoRoomForRebuild"}
        recording.check({19.5: away})

    record(body)


def test_writes_stall_while_the_manager_is_unreachable() -> None:
    """Nobody else may decide that they go on without a copy."""

    async def body(cluster: SimCluster, recording: Recording) -> None:
        await attached(cluster, head="h2")
        store = await store_of(cluster)
        await recording.run(1)
        cluster.world.partition("h1")
        cluster.world.power_cut(store)
        await recording.run(4)
        away = {"VastskyNodeAway", "VastskyVolumeUnknown"}  # so it looks to the manager
        stalled = {"VastskyManagerAway", "VastskyWritesWait", *away}
        cluster.world.heal()
        await recording.run(2)
        recording.check({1: set(), 4.5: stalled, 6.5: {"VastskyWritesPaused", "VastskyNodeAway"}})

    record(body)


def test_only_copy_is_unreachable() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await cluster.create(size_bytes=16 * MIB, copies=1)
        await recording.run(1)
        cluster.world.power_cut(await store_of(cluster))
        await recording.run(2)
        recording.check({1: set(), 2.5: {"VastskyVolumeUnavailable"}})

    record(body)


def test_the_database_is_lost() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await recording.run(1)
        await lose(cluster)
        await recording.run(6)
        lost = general_alerts(6.5, ("VastskyProblem", "database", "critical"))
        recording.expect([*expectations({1: (), 2.5: {"VastskyDatabaseLost"}}), lost])

    record(body)


def test_a_certificate_was_not_renewed() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        async def note(left_s: float) -> None:
            now_s = EPOCH_S + cluster.world.now_s()
            shown = ShownCertificate(node=NodeId("s1"), life=Validity(now_s, now_s + left_s))
            manager = cluster.members["h1"].manager
            assert manager is not None
            await manager.execute(NoteCertificates(shown=(shown,)))

        await note(NODE_LIFE_S)
        await recording.run(12)
        await note(WARNED_S - DAY_S)
        await recording.run(12)
        recording.check({11.5: set(), 23.5: {"VastskyCertificateEnds"}})

    record(body)


def test_most_of_the_capacity_is_used() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await cluster.create("a", 64 * MIB, copies=3)
        await recording.run(16)
        await cluster.create("b", 24 * MIB, copies=3)
        await recording.run(16)
        recording.check({15.5: set(), 31.5: {"VastskySpaceLow"}})

    record(body, lambda: SimCluster(61, disk_bytes=132 * MIB))


def test_stalled_rebuild() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        liveness.waive("the rebuild is made to stall")
        await cluster.create("v", 8 << 20)  # a second segment could wait, which is degraded
        await cluster.attach("v", "h1")
        await recording.run(1)
        with pytest.MonkeyPatch.context() as kernel:
            kernel.setattr(FakeArray, "_pace", lambda _: asyncio.sleep(DAY_S))
            cluster.world.hosts["s1"].pull("s1-0")
            await recording.run(18)
        recording.check({1: set(), 18.5: {"VastskyRebuildStuck", "VastskyDiskFailed"}})

    record(body)


def test_full_pool() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await attached(cluster, head="h2")
        await recording.run(6)
        while not any(grain.busy for grain in cluster.checker.grains["v"].values()):
            await cluster.do(requests.CreateSnapshot(volume="v", name=f"s{cluster.world.now_s()}"))
            for grain in range(40):  # each snapshot keeps what is written over
                cluster.spawn(cluster.checker.write("h2", "v", grain))
            await asyncio.sleep(60)
        await recording.run(6)
        recording.check({5.5: set(), 11.5: {"VastskyPoolFull", "VastskyWritesWait"}})

    record(body)


@pytest.mark.parametrize(
    ("fault", "alert"),
    [({"failed": True}, "VastskyDiskFailed"), ({"smart": FAILING}, "VastskyDiskFailing"),
     ({"slow_s": 1.5}, "VastskyDiskSlow")],
    ids=["failed", "failing", "slow"],
)  # fmt: skip
def test_unhealthy_disk(fault: dict[str, object], alert: str) -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await attached(cluster)
        await recording.run(1)
        (media,) = cluster.world.hosts["s1"].media
        for name, value in fault.items():
            setattr(media, name, value)
        await recording.run(5)
        recording.check({1: set(), 5.5: {alert}})

    record(body)


@pytest.mark.long
def test_failing_service() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await served.mounted(cluster)
        await recording.run(4)
        served.kernel_of(cluster, "n2").broken_units.add(served.OTHER_UNIT)
        await served.serve(cluster, units=(served.OTHER_UNIT,))
        await recording.run(4)
        await cluster.detach()
        await recording.run(4)
        recording.check({3.5: set(), 7.5: {"VastskyServiceDown"}, 11.5: set()})

    record(body, served.hosts)


@pytest.mark.long
def test_failed_and_damaged_backups() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        target = await backups.prepare(cluster, "h2")
        await cluster.do(backups.BACK_UP)
        await recording.run(2)
        target.error = NoSpaceError("the target is full")
        await backups.fails(cluster, backups.BACK_UP, "NoSpace")
        await recording.run(16)
        target.error = None
        await cluster.do(backups.BACK_UP)
        target.damaged.add(cluster.state_of("v").id)
        await backups.fails(cluster, requests.VerifyBackups(volume="v"), "Damaged")
        await recording.run(2)
        recording.check({1.5: set(), 17.5: {"VastskyBackupFailed"}, 19.5: {"VastskyBackupDamaged"}})

    record(body)


@pytest.mark.long
def test_backups_that_cannot_be_pruned() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        target = await backups.prepare(cluster, "h2")
        await cluster.do(backups.BACK_UP)
        target.prune_error = "the target is append-only"
        await cluster.do(requests.DeleteBackup(backup=target.backups[0].found.name))
        await recording.run(17)
        target.prune_error = ""
        await cluster.do(backups.BACK_UP)
        await recording.run(2)
        recording.check({16.5: {"VastskyBackupPruneFailed"}, 18.5: set()})

    record(body)


@pytest.mark.long
def test_outdated_standby() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await backups.prepare(cluster, "h2")
        await cluster.do(backups.BACK_UP)
        await cluster.do(requests.RestoreBackup(backup="v", name="s", every_s=300.0))
        await recording.run(2)
        await skip(cluster, 4200.0)
        await recording.run(3)
        assert [each.kind for each in (await cluster.status()).worst_problems] == ["standby-late"]
        recording.check({1.5: set(), 4.5: {"VastskyStandbyLate"}})

    record(body, spacious)


@pytest.mark.long
def test_late_backup() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        target = await backups.prepare(cluster, "h2")
        liveness.waive("the backup is made to stall")
        target.grain_s = 600.0
        await cluster.ask(requests.SetBackupSchedule(volume="v", every_s=3600.0))
        await recording.run(6)
        await skip(cluster, 3600.0)
        await recording.run(6)
        recording.check({5.5: set(), 11.5: {"VastskyBackupLate"}})

    record(body)


@pytest.mark.long
def test_full_degraded_and_failed_object_store() -> None:
    async def body(cluster: SimCluster, recording: Recording) -> None:
        await cluster.do(stores.new_store(head="n2", standby=()))
        for number in range(120):
            stores.put(cluster, str(number))
        await recording.run(7)
        await cluster.do(stores.new_set())
        await recording.run(1)
        await cluster.do(requests.DetachVolume(volume="media-set-1"))
        await recording.run(4)
        cluster.world.power_cut("n2")
        await recording.run(4.5)
        down = {"VastskyStoreDown", "VastskyNodeAway", "VastskyVolumeUnknown"}
        recording.check(
            {4: set(), 6.5: {"VastskyStoreSpaceLow"}, 7.5: set(), 11.5: {"VastskyStoreDegraded"},
             16: down}
        )  # fmt: skip

    record(body, lambda: shapes.converged(1, 3, disks=1, disk_bytes=GIB, hardware=shapes.INSTANT))


def test_store_alerts_from_the_counters_of_gateways() -> None:
    """The simulated gateways have no errors, and their index takes no space."""
    index, closed, open_ = (f'volume_id="{name}"' for name in "ico")
    values = {
        f'vastsky_store_size_bytes{{{index}, part="index"}}': "100x30",
        f'vastsky_store_free_bytes{{{index}, part="index"}}': "21x9 19x9 50x10",
        f"vastsky_store_request_errors_total{{{index}}}": "0+1x30",
        # Free space in a set with weight 0 does not help.
        f'vastsky_store_set_weight{{{closed}, store="s"}}': "0x30",
        f'vastsky_store_size_bytes{{{closed}, part="set"}}': "100x30",
        f'vastsky_store_free_bytes{{{closed}, part="set"}}': "100x30",
        f'vastsky_store_set_weight{{{open_}, store="s"}}': "10x30",
        f'vastsky_store_size_bytes{{{open_}, part="set"}}': "100x30",
        f'vastsky_store_free_bytes{{{open_}, part="set"}}': "11x14 9x15",
    }
    firing = {
        4: (),
        9: ("VastskyStoreIndexFull",),
        14: ("VastskyStoreErrors", "VastskyStoreSpaceLow"),
    }
    evaluate(
        [{"series": series, "values": each} for series, each in values.items()],
        expectations(firing),
    )


async def store_of(cluster: SimCluster) -> str:
    """A storage host with a copy of the volume."""
    names = [name for name in ("s1", "s2", "s3") if await legs_on(cluster, name)]
    return names[0]


def test_each_rule_is_tested() -> None:
    alerts = re.findall(r"alert: (\w+)", RULES.read_text())
    assert len(alerts) > 12
    assert [each for each in alerts if f'"{each}"' not in Path(__file__).read_text()] == []
