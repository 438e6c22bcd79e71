"""The polls of a running service start few processes, and still notice its end at once."""

import asyncio

import pytest

from tests.sim.served import service
from tests.stories.head_fixtures import Head, gate
from tests.stories.site_fixtures import Site, story
from tests.tiers import long_except
from tests.waiting import HANG_LIMIT_S
from vastskyd.head.volume_services import POLL_S
from vastskyd.services.units import unit_properties
from vastskyd.services.units.polled_units import REFRESH_S

UNIT = "db.service"


async def serve(site: Site, *settings: str) -> None:
    site.install(UNIT, "\n".join(("[Service]", *settings)))
    await site.serve(f"--unit {UNIT}")
    await asyncio.sleep(2 * POLL_S)


async def processes_of_a_minute(monkeypatch: pytest.MonkeyPatch) -> list[tuple[str, ...]]:
    commands, start = [], Head.start

    def counting(head: Head, *words: str):
        commands.append(words[:2])
        return start(head, *words)

    with monkeypatch.context() as patch:
        patch.setattr(Head, "start", counting)
        patch.setattr(unit_properties, "_TIMEOUT_S", HANG_LIMIT_S)
        await asyncio.sleep(REFRESH_S)
    return commands


@story
async def test_idle_mount_starts_no_process(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await site.serve("")
    await asyncio.sleep(2 * POLL_S)
    assert await processes_of_a_minute(monkeypatch) == []


@story
async def test_idle_service_starts_no_process(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    await serve(site, "ExecStart=sleep infinity")
    assert await processes_of_a_minute(monkeypatch) == []
    site.n1.sh("systemctl daemon-reexec")
    site.n1.wait_for(f"systemctl is-active {UNIT}")
    assert await processes_of_a_minute(monkeypatch) == []


@story
async def test_unit_without_a_process_costs_no_process(
    site: Site, monkeypatch: pytest.MonkeyPatch
) -> None:
    await serve(site, "Type=oneshot", "ExecStart=echo")
    assert await processes_of_a_minute(monkeypatch) == []


@pytest.mark.parametrize("kind", long_except(["simple", "oneshot"], "oneshot"))
@story
async def test_next_poll_notices_a_stopped_unit(site: Site, kind: str) -> None:
    program = "sleep infinity" if kind == "simple" else "echo"
    await serve(site, f"Type={kind}", f"ExecStart={program}")
    site.n1.sh(f"systemctl stop {UNIT}")
    await asyncio.sleep(POLL_S + 1)
    assert site.n1.shown(UNIT) == "active"


@story
async def test_next_poll_notices_a_crash_before_the_unit_has_ended(site: Site) -> None:
    await serve(site, "ExecStart=sleep infinity", f"ExecStopPost={gate(UNIT)}")
    with site.n1.closed_gate(UNIT):
        site.n1.sh(f"kill -KILL {site.n1.shown(UNIT, 'MainPID')}")
        site.n1.wait_for(f"[ $(systemctl show --value --property SubState {UNIT}) = stop-post ]")
        await asyncio.sleep(POLL_S + 1)
        assert (await service(site, "db")).restart_cause == f"{UNIT} failed (signal)"
    await site.reaches("serving", "n1")
