"""Timers and path units follow a volume, and their jobs run only on its head."""

import asyncio

import pytest

from tests.stories.head_fixtures import Head, gate
from tests.stories.site_fixtures import MOUNT, Site, story
from tests.stories.target_fixtures import HeadSystemd
from vastskyd.head.volume_services import POLL_S

DB, JOB, TIMER, PATH = "db.service", "dump.service", "dump.timer", "dump.path"
RUNS = "/var/log/runs"
scheduled = story(allowed_units=(DB, JOB, TIMER, PATH))


def install(site: Site) -> None:
    site.install(DB, "[Service]\nExecStart=sleep infinity")
    record = f"ExecStart=sh -c 'rm -f {MOUNT}/order; echo $VASTSKY_MOUNT >>{RUNS}'"
    site.install(JOB, f"[Service]\nType=oneshot\nExecStart={gate(JOB)}\n{record}")
    site.install(TIMER, "[Timer]\nOnCalendar=*:*:*\nAccuracySec=10ms")
    site.install(PATH, f"[Path]\nPathExists={MOUNT}/order")


def runs_again(head: Head) -> None:
    count = f"$(grep -sc {MOUNT} {RUNS} || [ -e {RUNS} ] || echo 0)"
    head.wait_for(f"[ {count} -ge {int(head.sh(f'echo {count}')) + 2} ]")


@scheduled
async def test_a_timer_fires_only_on_the_head(site: Site) -> None:
    install(site)
    site.n2.sh(f"systemctl start {TIMER}")
    await site.serve(f"--unit {DB} --unit {TIMER}")
    runs_again(site.n1)
    await asyncio.sleep(30)  # until the heads have their checklists
    site.n2.sh(f"systemctl start {TIMER}")
    assert site.n2.shown(TIMER) == "inactive"
    assert (await HeadSystemd(site.n1).peek([TIMER]))[TIMER].running
    with site.n1.closed_gate(JOB):
        site.n1.wait_for(f"[ $(systemctl show --value --property SubState {JOB}) = start ]")
        await site.run("volume move db n2")
        assert (site.n1.shown(TIMER), site.n1.shown(JOB, "MainPID")) == ("inactive", "0")
    runs_again(site.n2)
    await site.run(f"volume serve db --mount --unit {DB}")
    assert (site.n2.shown(TIMER), site.n2.shown(JOB, "BindsTo")) == ("inactive", "")


@pytest.mark.long
@scheduled
async def test_a_path_unit_watches_the_volume(site: Site) -> None:
    install(site)
    await site.serve(f"--unit {PATH}")
    for _ in range(2):
        site.n1.sh(f"touch {MOUNT}/order")
        site.n1.wait_for(f"[ ! -e {MOUNT}/order ]")
    await asyncio.sleep(2 * POLL_S)
    await site.reaches("serving", "n1")


@pytest.mark.long
@scheduled
async def test_a_listed_job_whose_timer_cannot_fire_is_reported(site: Site) -> None:
    install(site)
    site.n1.sh(f"systemctl start {TIMER}")
    await site.serve()
    refusal = await site.refused(f"volume serve db --mount --unit {DB} --unit {JOB}")
    assert f"use --unit with {TIMER} instead of {JOB}" in refusal
    await asyncio.sleep(2 * POLL_S)
    await site.reaches("failed", "n1")


@pytest.mark.long
@scheduled
async def test_a_timer_that_is_listed_after_its_service_causes_no_cycle(site: Site) -> None:
    install(site)
    site.install(JOB, "[Service]\nExecStart=sleep infinity")
    await site.serve(f"--unit {JOB} --unit {DB} --unit {TIMER}")
    assert not {JOB, DB} & set(site.n1.shown(TIMER, "After").split())
    assert [site.n1.shown(each) for each in (JOB, DB, TIMER)] == ["active"] * 3
