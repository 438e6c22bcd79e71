"""Pausing and resuming a service, with real systemd."""

import asyncio

import pytest

from tests.stories.site_fixtures import MOUNT, Site, story
from vastskyd.head.volume_services import POLL_S

DB, WEB = "db.service", "web.service"


async def pause(site: Site) -> dict[str, str]:
    """Returns the units' processes before the pause."""
    for unit in (DB, WEB):
        site.install(unit, "[Service]\nExecStart=sleep infinity")
    await site.serve(f"--unit {DB} --unit {WEB}")
    pids = {unit: site.n1.shown(unit, "MainPID") for unit in (DB, WEB)}
    assert "volume db is paused on n1" in await site.run("volume serve db --pause")
    return pids


@story
async def test_resume_starts_only_what_does_not_run(site: Site) -> None:
    pids = await pause(site)
    assert "cannot be combined" in await site.refused("volume serve db --resume --no-units")
    site.n1.sh(f"systemctl stop {WEB}")
    site.world.kill_daemon("n1")
    await asyncio.sleep(6 * POLL_S)
    assert site.n1.shown(WEB) == "inactive"
    assert "--resume" in await site.refused("volume move db n2")
    assert "volume db is served on n1" in await site.run("volume serve db --resume")
    assert (site.n1.shown(DB, "MainPID"), site.n1.shown(WEB)) == (pids[DB], "active")


@pytest.mark.long
@story
async def test_the_next_head_starts_no_unit_but_binds_those_started_by_hand(site: Site) -> None:
    await pause(site)
    site.power_cut("n1")
    await site.reaches("paused", "n2")
    assert site.n2.succeeds(f"mountpoint {MOUNT}")
    assert site.n2.shown(DB) == "inactive"
    site.n2.sh(f"systemctl start {DB}")
    await site.run("volume detach db")
    assert site.n2.shown(DB) == "inactive"
