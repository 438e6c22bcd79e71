"""Tests that a host tells the cluster when it shuts down, and never waits long for an answer."""

import asyncio

import pytest

from tests.waiting import HANG_LIMIT_S
from vastskyd.model.api.requests import Done, MaintainNode
from vastskyd.model.errors import UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.node.shutdown import departure
from vastskyd.node.shutdown.departure import give_notice, is_shutting_down

HOST = NodeId("s1")


@pytest.mark.parametrize(
    ("command", "is_ending"),
    [
        ("echo stopping; exit 1", True),
        ("echo running", False),
        ("echo degraded; exit 1", False),
        ("exit 4", False),
        ("sleep 60; echo stopping", False),
    ],
)
async def test_daemon_restart_is_not_a_shutdown(
    monkeypatch: pytest.MonkeyPatch, command: str, is_ending: bool
) -> None:
    monkeypatch.setattr(departure, "_STATES", ("sh", "-c", command))
    monkeypatch.setattr(departure, "_ASK_TIMEOUT_S", 0.05 if "sleep" in command else HANG_LIMIT_S)
    assert await is_shutting_down() == is_ending


@pytest.mark.parametrize(("status", "names"), [(0, ["my-data.1"]), (1, [])])
async def test_attach_units_are_listed(
    monkeypatch: pytest.MonkeyPatch, status: int, names: list[str]
) -> None:
    line = "vastsky-attach@my-data.1.service loaded active exited stop Vastsky volume my-data.1"
    monkeypatch.setattr(departure, "_UNITS", ("sh", "-c", f"echo {line}; exit {status}"))
    assert await departure.attached_by_units() == names


async def test_manager_is_notified() -> None:
    asked: list[Record] = []

    async def ask(request: Record) -> Record:
        asked.append(request)
        return Done()

    await give_notice(HOST, ask)
    (request,) = asked
    assert isinstance(request, MaintainNode)
    assert (request.node, request.shutting_down) == (HOST, True)


@pytest.mark.parametrize("hangs", [True, False])
async def test_shutdown_does_not_wait_for_an_unreachable_manager(
    monkeypatch: pytest.MonkeyPatch, hangs: bool
) -> None:
    monkeypatch.setattr(departure, "_ASK_TIMEOUT_S", 0.05)

    async def ask(request: Record) -> Record:
        if hangs:
            await asyncio.Event().wait()
        raise UnreachableError("the manager is away")

    async with asyncio.timeout(HANG_LIMIT_S):
        problem = await give_notice(HOST, ask)
    assert problem == ("it does not answer" if hangs else "the manager is away")
