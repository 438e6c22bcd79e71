"""Administrators' requests to the manager leave room for the host's reports."""

import asyncio

import pytest

from tests.node.cluster_managers import known_managers
from tests.peers.lab import BOUND_S, M1, Lab, quick, soon, until
from vastskyd.dbus.job_objects import WAITS_MAX
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.api.requests import Done, ListVolumes
from vastskyd.model.errors import UnreachableError
from vastskyd.model.protocol.peer_requests import Ping
from vastskyd.model.record import Record
from vastskyd.node import manager_client
from vastskyd.node.manager_client import REQUESTS_MAX, ManagerClient
from vastskyd.node.peers_with_self import PeersWithSelf
from vastskyd.peers.limits import WireLimits


async def test_reports_are_not_blocked_by_admin_requests(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Requests beyond the limit wait, or are refused after a while."""
    manager, storage = await lab.pair(limits=quick(requests_in_flight=8))
    release = asyncio.Event()
    asked = 0

    async def answer(request: Record) -> Record:
        nonlocal asked
        if isinstance(request, ListVolumes):
            asked += 1
            await release.wait()
            return volumes
        return Done()

    manager.answer = None
    volumes = await storage.hub.call(M1, ListVolumes(), BOUND_S)
    manager.answer = answer
    people = ManagerClient(storage.hub, known_managers(), SystemClock(), most=6)
    waiting = [asyncio.ensure_future(people.forward(ListVolumes())) for _ in range(20)]
    await until(lambda: asked == 6)
    for _ in range(3):
        assert await soon(storage.hub.call(M1, Ping(), BOUND_S)) == Done()
    monkeypatch.setattr(manager_client, "_SLOT_TIMEOUT_S", 0.05)
    with pytest.raises(UnreachableError, match="too many requests"):
        await people.forward(ListVolumes())
    assert asked == 6
    release.set()
    assert await soon(asyncio.gather(*waiting)) == [volumes] * 20


async def test_a_call_to_the_node_itself_reaches_its_handler(lab: Lab) -> None:
    manager = await lab.node(M1)
    peers = PeersWithSelf(manager.hub, M1, manager.handle)
    assert await peers.call(M1, Ping(), BOUND_S) == Done()
    assert manager.seen == [(M1, Ping())]
    assert peers.connected() == {M1}

    async def never(_: Record) -> Record:
        await asyncio.Event().wait()
        return Done()

    manager.answer = never
    with pytest.raises(UnreachableError):
        await peers.call(M1, Ping(), 0.02)


def test_request_limit_reserves_slots_for_reports() -> None:
    assert WireLimits().requests_in_flight > REQUESTS_MAX > 2 * WAITS_MAX
