"""Restarts, and starts and stops that hang, as real systemd reports them."""

import asyncio

import pytest

from tests.sim.fixtures.hosts import still_running
from tests.sim.served import problem_kinds, service
from tests.stories.head_fixtures import gate
from tests.stories.site_fixtures import MOUNT, Site, story
from tests.tiers import long_except
from vastskyd.head.services.failed_starts import STABLE_S
from vastskyd.head.volume_services import POLL_S
from vastskyd.model.api import requests
from vastskyd.model.state.service_report import SLOW_START_S

UNIT = "db.service"


async def serve(site: Site, *settings: str) -> None:
    site.install(UNIT, "\n".join(("[Service]", "ExecStart=sleep infinity", *settings)))
    await site.serve(f"--unit {UNIT}")
    await asyncio.sleep(2 * POLL_S)


def kill(site: Site, then: str) -> None:
    """Returns when the unit has reached the SubState `then` without its process."""
    pid = site.n1.shown(UNIT, "MainPID")
    site.n1.sh(f"kill -KILL {pid}")
    shown = f"systemctl show --value {UNIT} --property"
    site.n1.wait_for(f"[ $({shown} MainPID) != {pid} ] && [ $({shown} SubState) = {then} ]")


@pytest.mark.parametrize("restart", long_except(["always", "no"], "always"))
@story
async def test_unit_that_keeps_dying_is_reported(site: Site, restart: str) -> None:
    await serve(site, f"Restart={restart}", "RestartSec=0")
    for count in (1, 2, 3):
        assert not await problem_kinds(site)
        kill(site, "running" if restart == "always" else "failed")
        await asyncio.sleep(POLL_S + 1)
        assert (await service(site, "db")).restarts == count
        await asyncio.sleep(STABLE_S + 3 * POLL_S if count < 3 else 0)
    cause = "ended, and systemd restarted it" if restart == "always" else "failed (signal)"
    assert f"{UNIT} {cause}" in (await problem_kinds(site))["service-unstable"]
    assert (await site.events()).count("service-restarted") == 1
    await site.reaches("serving", "n1")


@pytest.mark.long
@story
async def test_restart_that_a_poll_interrupts_counts_once(site: Site) -> None:
    await serve(site, "Restart=always", "RestartSec=0", f"ExecStartPre={gate(UNIT)}")
    with site.n1.closed_gate(UNIT):
        kill(site, "start-pre")
        await site.reaches("starting", "n1")
        await asyncio.sleep(2 * POLL_S)
    await site.reaches("serving", "n1")
    await asyncio.sleep(3 * POLL_S)
    assert (await service(site, "db")).restarts == 1


@story
async def test_unit_that_waits_for_its_restart_moves_after_its_third_end(site: Site) -> None:
    """A poll sees each end, and the next one sees systemd's count of restarts rise."""
    await serve(site, "Restart=always", "RestartSec=2")
    for _ in range(3):
        assert (await site.volume("db")).head == "n1"
        pid = site.n1.shown(UNIT, "MainPID")
        site.n1.sh(f"kill -KILL {pid}")
        site.n1.wait_for(f"[ $(systemctl show -P MainPID {UNIT}) != {pid} ]")
        await asyncio.sleep(POLL_S + 1)
        site.n1.wait_for(f"[ $(systemctl show -P SubState {UNIT}) != auto-restart ]")
        await asyncio.sleep(STABLE_S - POLL_S)
    await site.reaches("serving", "n2")
    assert UNIT in (await site.volume("db")).move_cause


@pytest.mark.long
@story
async def test_unit_with_a_long_restart_delay_gets_all_starts_of_its_limit(site: Site) -> None:
    site.install(f"{UNIT}.d/to-limit.conf", "[Unit]\nStartLimitIntervalSec=1h\nStartLimitBurst=3")
    await serve(site, "Restart=always", "RestartSec=1h")
    await asyncio.sleep(STABLE_S)  # systemd 252 forgets the count when the guard reloads it
    site.n1.sh(f"systemctl reset-failed {UNIT}; systemctl restart {UNIT}")
    for head in ("n1", "n1", "n2"):
        assert site.n1.shown(UNIT) == "active"
        kill(site, "auto-restart")
        await asyncio.sleep(STABLE_S + 8 * POLL_S)
        await site.reaches("serving", head)


@pytest.mark.long
@story
async def test_restarts_by_hand_and_of_vastskyd_do_not_count(site: Site) -> None:
    await serve(site, "Restart=always", "RestartSec=0")
    site.n1.sh(f"systemctl restart {UNIT}")
    await asyncio.sleep(2 * POLL_S)
    assert (await service(site, "db")).restarts == 0
    for _ in range(3):
        kill(site, "running")
    site.world.kill_daemon("n1")
    await asyncio.sleep(30)
    assert site.n1.shown(UNIT, "NRestarts") == "3"
    assert (await service(site, "db")).restarts == 0
    assert "service-restarted" not in await site.events()


@story
async def test_hung_start_is_reported_and_yields_to_new_settings(site: Site) -> None:
    await serve(site, "TimeoutStartSec=infinity", f"ExecStartPre={gate(UNIT)}")
    with site.n1.closed_gate(UNIT):
        site.n1.sh(f"systemctl restart --no-block {UNIT}")
        site.n1.wait_for(f"[ $(systemctl show --value --property SubState {UNIT}) = start-pre ]")
        hung = site.n1.shown(UNIT, "ControlPID")
        await asyncio.sleep(SLOW_START_S + 4 * POLL_S)
        assert f"waiting for {UNIT}" in (await problem_kinds(site))["service-start-slow"]
        assert site.n1.shown(UNIT, "ControlPID") == hung
        await site.run("volume serve db --mount --no-units --no-wait")
        await asyncio.sleep(3 * POLL_S)
        assert (await service(site, "db")).state == "serving"
        assert site.n1.shown(UNIT) in ("inactive", "failed")
    assert site.n1.succeeds(f"mountpoint {MOUNT}")
    assert not await problem_kinds(site)


@pytest.mark.long
@story
async def test_move_names_the_unit_whose_stop_hangs(site: Site) -> None:
    await serve(site, "TimeoutStopSec=infinity", f"ExecStop={gate(UNIT)}")
    with site.n1.closed_gate(UNIT):
        job = await site.start_job(requests.MoveVolume(volume="db", head="n2"))
        await asyncio.sleep(3 * POLL_S)
        assert f"waiting for {UNIT} to stop on n1" in await still_running(site, job)
    await site.reaches("serving", "n2")


@pytest.mark.long
@story
async def test_change_that_waits_for_a_hung_stop_says_so(site: Site) -> None:
    await serve(site, "TimeoutStopSec=infinity", f"ExecStop={gate(UNIT)}")
    with site.n1.closed_gate(UNIT):
        await site.run("volume serve db --mount --no-units --no-wait")
        await asyncio.sleep(SLOW_START_S + 4 * POLL_S)
        assert f"to stop on n1: {UNIT}" in (await problem_kinds(site))["service-start-slow"]
    await site.reaches("serving", "n1")


@pytest.mark.parametrize("end", long_except(["KILL", "TERM"], "TERM"))
@story
async def test_service_moves_when_its_start_limit_is_reached(site: Site, end: str) -> None:
    """SIGTERM is a clean exit, after which systemd would unload a unit that nothing refers to."""
    site.install(f"{UNIT}.d/to-limit.conf", "[Unit]\nStartLimitIntervalSec=1h\nStartLimitBurst=2")
    await serve(site)
    await asyncio.sleep(STABLE_S)  # systemd 252 forgets the count when the guard reloads it
    site.n1.sh(f"systemctl reset-failed {UNIT}; systemctl restart {UNIT}")
    for head in ("n1", "n2"):
        assert site.n1.shown(UNIT) == "active"
        site.n1.sh(f"systemctl kill --signal={end} {UNIT}")
        site.n1.wait_for(f"! systemctl is-active {UNIT}")
        await asyncio.sleep(STABLE_S + 3 * POLL_S)
        await site.reaches("serving", head)
    await site.run("volume move db n1")
    assert site.n1.shown(UNIT) == "active"
