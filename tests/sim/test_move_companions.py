"""Tests the moves of volumes that an application needs together, but that form no group."""

import asyncio

import pytest

from tests.sim.cluster import SimCluster
from tests.sim.fixtures.applications import (
    WEB_ADDRESS,
    UnitFaults,
    WebSite,
    add_mount,
    break_member,
    serving_head,
    until_served,
)
from tests.sim.fixtures.groups import array_fault, watched_members  # noqa: F401
from tests.sim.fixtures.hosts import maintain, skip
from tests.sim.fixtures.moves import (
    FIRST,
    HEADS,
    NETWORK,
    SECOND,
    SOURCE,
    STANDBY,
    break_services,
    heads_so_far,
    keep_crashing,
    must,
    start,
    three_hosts,
    volumes,
)
from tests.sim.served import OTHER_UNIT, UNIT, kernel_of, steps_on
from tests.sim.shapes import simulated
from tests.tiers import long_except
from vastskyd.manager.rules.attachment.companions import WARM_UP_S
from vastskyd.manager.rules.attachment.move_state import RETRY_PAUSES_S
from vastskyd.manager.rules.attachment.moves import STABLE_S
from vastskyd.model.api.views import Problem
from vastskyd.simulator.faults import Fault, FaultKind
from vastskyd.simulator.kernel.blocks import ServedSteps

ALL_HEADS = f"--standby {SOURCE} {STANDBY}"


async def service_and_mount(cluster: SimCluster) -> None:
    """The service `v` and the mount `files` have settled on SOURCE."""
    await start(cluster, "service")
    await add_mount(cluster, "files")
    await asyncio.sleep(10)


async def two_services(cluster: SimCluster) -> None:
    """The services `v` and `web` run on SOURCE, and do not need each other."""
    await start(cluster, "service")
    await add_mount(cluster, "web", f"--unit {OTHER_UNIT}")


def break_unit(cluster: SimCluster, *heads: str) -> None:
    for head in heads:
        kernel_of(cluster, head).broken_units.add(UNIT)
        steps_on(cluster, head).running = False


@pytest.mark.default_cases("two-60")
@pytest.mark.parametrize("recovery_s", [60, 120, 240])
@pytest.mark.parametrize("standby", [STANDBY, f"--standby {FIRST}"], ids=["two", "one"])
@simulated(three_hosts)
async def test_maintenance_waits_for_a_service_whose_database_recovers(
    cluster: SimCluster, standby: str, recovery_s: float
) -> None:
    await WebSite(cluster, recovery_s).start(standby)
    await cluster.do(maintain(SOURCE), recovery_s + 70)
    await until_served(cluster, FIRST, "v", "web", within_s=1)


@pytest.mark.long
@simulated(three_hosts)
async def test_maintenance_is_not_undone_for_a_remote_database(cluster: SimCluster) -> None:
    await WebSite(cluster, 90, is_local=False).start()
    await must(cluster, f"node maintain {SOURCE} --require-idle")
    assert serving_head(cluster, "web") == FIRST


@pytest.mark.parametrize("recovery_s", long_except([180, 100_000], 180))
@simulated(three_hosts)
async def test_service_rests_beside_its_database(cluster: SimCluster, recovery_s: float) -> None:
    await (site := WebSite(cluster, recovery_s)).start(ALL_HEADS)
    cluster.world.power_cut(SOURCE)
    await asyncio.sleep(120)
    cluster.power_on(SOURCE)
    kernel_of(cluster, SOURCE).networks = (NETWORK,)
    site.watch(SOURCE)
    if recovery_s == 180:
        await until_served(cluster, FIRST, "v", "web", within_s=150)
        return
    for pause_s in (0, *RETRY_PAUSES_S[:2]):
        await skip(cluster, pause_s)
        await asyncio.sleep(150)
        assert cluster.owner("web") == FIRST


@pytest.mark.long
@simulated(three_hosts)
async def test_unrelated_service_leaves_a_broken_head_without_delay(cluster: SimCluster) -> None:
    await two_services(cluster)
    break_unit(cluster, FIRST)
    cluster.world.power_cut(SOURCE)
    await until_served(cluster, SECOND, "v", within_s=60)
    assert serving_head(cluster, "web") == FIRST


@pytest.mark.long
@simulated(three_hosts)
async def test_unrelated_service_returns_from_a_failed_maintenance(cluster: SimCluster) -> None:
    await two_services(cluster)
    break_unit(cluster, FIRST, SECOND)
    assert "Still attached there: v" in await must(cluster, f"node maintain {SOURCE}")
    assert [serving_head(cluster, name) for name in ("v", "web")] == [SOURCE, FIRST]


@pytest.mark.long
@simulated(three_hosts)
async def test_services_that_crash_everywhere_do_not_chase_each_other(cluster: SimCluster) -> None:
    await two_services(cluster)
    await must(cluster, f"volume move web {FIRST}")
    crashes = [cluster.spawn(keep_crashing(cluster, head, every_s=25)) for head in HEADS]
    await asyncio.sleep(700)
    epochs = [each.epoch for each in volumes(cluster)]
    await asyncio.sleep(400)
    assert [each.epoch for each in volumes(cluster)] == epochs
    for each in crashes:
        each.cancel()


async def separations(cluster: SimCluster) -> list[Problem]:
    problems = (await cluster.status()).worst_problems
    return [each for each in problems if each.kind == "service-separated"]


def break_head(cluster: SimCluster, fault: str) -> None:
    if fault == "unit":
        break_unit(cluster, SOURCE)
    else:
        kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)


@pytest.mark.parametrize("fault", long_except(["unit", "link"], "link"))
@simulated(three_hosts)
async def test_service_starts_after_the_mount_that_it_takes_along(
    cluster: SimCluster, fault: str
) -> None:
    await service_and_mount(cluster)
    kernel_of(cluster, FIRST).service_start_s = 3
    break_head(cluster, fault)
    await cluster.until("it leaves", 100, lambda: cluster.owner("v") == FIRST)
    assert serving_head(cluster, "files") == FIRST
    await until_served(cluster, FIRST, "v", within_s=10)
    await asyncio.sleep(10)
    assert not await separations(cluster)
    assert not cluster.state_of("v").attachment.history.companions


@pytest.mark.long
@simulated(three_hosts)
async def test_mount_leaves_with_the_last_of_its_services(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await add_mount(cluster, "web", f"--unit {OTHER_UNIT} --address {WEB_ADDRESS}")
    await add_mount(cluster, "files")
    await asyncio.sleep(10)
    break_head(cluster, "link")
    await cluster.until("one leaves", 60, lambda: FIRST in map(cluster.owner, ("v", "web")))
    assert serving_head(cluster, "files") == FIRST
    await until_served(cluster, FIRST, "v", "web", within_s=10)


@pytest.mark.long
@simulated(three_hosts)
async def test_mount_with_a_passing_error_is_taken_along(cluster: SimCluster) -> None:
    await service_and_mount(cluster)
    break_unit(cluster, SOURCE)
    await asyncio.sleep(45)
    break_member(cluster, SOURCE, "files")
    await until_served(cluster, FIRST, "v", within_s=50)
    assert serving_head(cluster, "files") == FIRST


@pytest.mark.long
@simulated(three_hosts)
async def test_service_that_fails_everywhere_returns_with_its_mount(cluster: SimCluster) -> None:
    await service_and_mount(cluster)
    break_unit(cluster, *HEADS)
    await asyncio.sleep(250)
    kernel_of(cluster, SOURCE).broken_units.clear()
    await until_served(cluster, SOURCE, "v", "files", within_s=70)


@pytest.mark.long
@simulated(three_hosts)
async def test_later_rounds_leave_the_mount_in_place(cluster: SimCluster) -> None:
    await service_and_mount(cluster)
    break_unit(cluster, *HEADS)
    await asyncio.sleep(200)
    epoch = cluster.state_of("files").epoch
    await skip(cluster, RETRY_PAUSES_S[0])
    assert cluster.owner("v") != SOURCE
    kernel_of(cluster, SOURCE).broken_units.clear()
    await until_served(cluster, SOURCE, "v", "files", within_s=90)
    assert cluster.state_of("files").epoch == epoch


async def start_with_slow_mount(cluster: SimCluster, check_s: float) -> None:
    await service_and_mount(cluster)
    kernel, until_s = kernel_of(cluster, FIRST), asyncio.get_running_loop().time() + check_s
    kernel.service_start_s = 0.1
    kernel.steps[cluster.state_of("files").id] = ServedSteps(starting_until_s=until_s)


@pytest.mark.long
@simulated(three_hosts)
async def test_slow_mount_holds_no_service_on_a_broken_head(cluster: SimCluster) -> None:
    await start_with_slow_mount(cluster, 600)
    break_unit(cluster, FIRST)
    cluster.world.power_cut(SOURCE)
    await until_served(cluster, SECOND, "v", within_s=45)
    assert (cluster.owner("files"), serving_head(cluster, "files")) == (FIRST, "")


@pytest.mark.long
@simulated(three_hosts)
async def test_failed_maintenance_interrupts_no_file_system_check(
    cluster: SimCluster,
) -> None:
    await start_with_slow_mount(cluster, 600)
    break_unit(cluster, FIRST, SECOND)
    await cluster.start_job(maintain(SOURCE))
    await cluster.until("it leaves", 10, lambda: cluster.owner("v") == FIRST)
    await until_served(cluster, SOURCE, "v", within_s=WARM_UP_S + 10)
    assert (cluster.owner("files"), serving_head(cluster, "files")) == (FIRST, "")


@pytest.mark.long
@simulated(three_hosts)
async def test_wait_for_a_journal_replay_is_bounded(cluster: SimCluster) -> None:
    await add_mount(cluster, "v", f"--unit {UNIT}", f"--standby {FIRST}")
    await add_mount(cluster, "files", standby=f"--standby {FIRST}")
    await asyncio.sleep(10)
    array_fault(cluster, FIRST, "files", Fault(FaultKind.DELAY, 600))
    break_unit(cluster, FIRST)
    await cluster.start_job(maintain(SOURCE))
    await cluster.until(
        "it returns", WARM_UP_S + 20, lambda: cluster.state_of("v").attachment.then == SOURCE
    )


@pytest.mark.long
@pytest.mark.parametrize(("cause", "check_s"), [("crash", 55), ("maintenance", 200)])
@simulated(three_hosts)
async def test_service_ends_beside_a_slow_mount_that_it_needs(
    cluster: SimCluster, cause: str, check_s: float
) -> None:
    def lacks_mount(head: str) -> UnitFaults:
        return UnitFaults(lambda unit: unit == UNIT and serving_head(cluster, "files") != head)

    await start_with_slow_mount(cluster, check_s)
    for head in HEADS:
        kernel_of(cluster, head).broken_units = lacks_mount(head)
    if cause == "crash":
        cluster.world.power_cut(SOURCE)
    else:
        await cluster.start_job(maintain(SOURCE))
    await until_served(cluster, FIRST, "v", "files", within_s=check_s + 70)


@pytest.mark.parametrize(
    ("obstacle", "remedy"),
    long_except(
        [("shell", "move"), ("service", "standby"), ("failure", "detach")], ("shell", "move")
    ),
)
@simulated(three_hosts)
async def test_mount_that_cannot_come_along_is_reported(
    cluster: SimCluster, obstacle: str, remedy: str
) -> None:
    await service_and_mount(cluster)
    if obstacle == "shell":
        steps_on(cluster, SOURCE, "files").programs.append("bash")
    elif obstacle == "service":
        await add_mount(cluster, "web", f"--unit {OTHER_UNIT}")
    else:
        break_member(cluster, FIRST, "files")
    await asyncio.sleep(10)
    break_head(cluster, "link")
    await until_served(cluster, FIRST, "v", within_s=45)
    await asyncio.sleep(STABLE_S + 60)  # until both would be at rest
    head = SECOND if obstacle == "failure" else SOURCE
    problems = await separations(cluster)
    assert len(problems) == 1
    assert f"{FIRST}, but files, which it may need, is mounted on {head}" in problems[0].message
    assert "otherwise only move it" in problems[0].hint
    assert (f"web may need it on {SOURCE}" in problems[0].hint) == (obstacle == "service")
    steps_on(cluster, SOURCE, "files").programs.clear()
    commands = {
        "move": f"volume move files {FIRST}",
        "standby": f"volume set files --standby {SECOND}",
        "detach": "volume detach files",
    }
    await must(cluster, commands[remedy])
    assert not await separations(cluster)


@pytest.mark.long
@simulated(three_hosts)
async def test_failover_that_separates_a_mount_is_reported(cluster: SimCluster) -> None:
    await service_and_mount(cluster)
    break_member(cluster, FIRST, "files")
    cluster.world.power_cut(SOURCE)
    await until_served(cluster, SECOND, "files", within_s=50)
    await asyncio.sleep(5)
    assert (serving_head(cluster, "v"), len(await separations(cluster))) == (FIRST, 1)


@pytest.mark.long
@simulated(three_hosts)
async def test_mount_with_other_standby_heads_holds_no_service(cluster: SimCluster) -> None:
    await start(cluster, "service")
    await add_mount(cluster, "files", standby=f"--standby {SECOND}")
    break_unit(cluster, SOURCE)
    await until_served(cluster, FIRST, "v", within_s=100)


@pytest.mark.long
@pytest.mark.parametrize("fault", ["services", "array"])
@simulated(three_hosts)
async def test_service_and_mount_both_leave_a_broken_head(cluster: SimCluster, fault: str) -> None:
    await service_and_mount(cluster)
    if fault == "services":
        break_services(cluster, FIRST)
    else:
        cluster.world.plan[FIRST, "md.assemble"] = Fault(FaultKind.FAIL)
    await must(cluster, f"node maintain {SOURCE} --require-idle")
    await until_served(cluster, SECOND, "v", "files", within_s=1)


@pytest.mark.parametrize("lost", long_except(["first", "while-resting"], "first"))
@simulated(three_hosts)
async def test_service_rests_on_a_head_with_a_link(cluster: SimCluster, lost: str) -> None:
    await start(cluster, "service")
    break_unit(cluster, FIRST, SECOND)
    if lost == "while-resting":
        break_unit(cluster, SOURCE)
        await asyncio.sleep(200)
    kernel_of(cluster, SOURCE).without_carrier.add(NETWORK)
    await asyncio.sleep(150)
    kernel_of(cluster, FIRST).broken_units.clear()
    await until_served(cluster, FIRST, "v", within_s=70)
    assert (await heads_so_far(cluster)).count(SOURCE) == (1 if lost == "first" else 2)
