"""Questions over a connection of their own, beside the session or without one."""

import asyncio
from enum import StrEnum

import msgspec
import pytest

from tests.peers.lab import BOUND_S, HOST, M1, S1, S2, Lab, until
from vastskyd.model.api.requests import Done, ListVolumes
from vastskyd.model.api.views import VolumeList
from vastskyd.model.errors import (
    BusyError,
    InvalidError,
    OlderReleaseError,
    RefusedError,
    UnreachableError,
)
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol.levels import OLDEST
from vastskyd.model.protocol.peer_requests import EndPaths, Ping
from vastskyd.model.record import Record
from vastskyd.peers import hello, messages

ASKED = EndPaths(extent=ExtentId("1" * 16), epoch=3)


async def test_single_call_does_not_affect_the_session(lab: Lab) -> None:
    manager, storage = await lab.pair()
    for asking, asked, node in ((storage, manager, M1), (manager, storage, S1)):
        answer = await asking.hub.reach(node, (HOST,), asked.hub.port, ASKED, BOUND_S)
        assert answer == (Done(), HOST)
    await until(lambda: not manager.hub._calls and not storage.hub._calls)
    assert manager.changes == [(S1, True)]
    assert await storage.hub.call(M1, Ping(), BOUND_S) == Done()


async def test_call_without_a_session_uses_the_responding_address(lab: Lab) -> None:
    head, storage = await lab.node(S2), await lab.node(S1)
    answer = await head.hub.reach(S1, ("127.0.0.9", HOST), storage.hub.port, ASKED, BOUND_S)
    assert answer == (Done(), HOST)
    assert storage.seen == [(S2, ASKED)]
    assert head.changes == storage.changes == []


async def test_only_simultaneous_calls_share_a_connection(lab: Lab) -> None:
    head, storage = await lab.node(S2), await lab.node(S1)
    released = asyncio.Event()

    async def held(_: Record) -> Record:
        await released.wait()
        return Done()

    def call() -> asyncio.Task:
        return asyncio.create_task(head.hub.reach(S1, (HOST,), storage.hub.port, ASKED, BOUND_S))

    storage.answer = held
    calls = [call() for _ in range(4)]
    await until(lambda: len(storage.seen) == 4)
    assert len(storage.hub._calls) == 1
    calls.append(call())
    await until(lambda: len(storage.seen) == 5)
    assert len(storage.hub._calls) == 2
    calls.pop(0).cancel()
    released.set()
    assert await asyncio.gather(*calls) == [(Done(), HOST)] * 4
    await until(lambda: not storage.hub._calls)


async def test_call_outlives_the_one_that_began_to_dial(lab: Lab) -> None:
    head, storage = await lab.node(S2), await lab.node(S1)
    impatient, patient = await asyncio.gather(
        *(head.hub.reach(S1, (HOST,), storage.hub.port, ASKED, each_s) for each_s in (0, BOUND_S)),
        return_exceptions=True,
    )
    assert isinstance(impatient, UnreachableError)
    assert patient == (Done(), HOST)
    await until(lambda: not storage.hub._calls)


async def test_errors_keep_their_meaning(lab: Lab) -> None:
    async def busy(_: Record) -> Record:
        raise BusyError("the disk holds some")

    head, storage = await lab.node(S2), await lab.node(S1)
    storage.answer = busy
    with pytest.raises(BusyError, match="the disk holds some"):
        await head.hub.reach(S1, (HOST,), storage.hub.port, ASKED, BOUND_S)
    port = storage.hub.port
    await storage.hub.stop()
    with pytest.raises(UnreachableError):
        await head.hub.reach(S1, (HOST,), port, ASKED, BOUND_S)


async def test_older_release_is_detected(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    class Why(StrEnum):
        SESSION = "session"
        PROBE = "probe"

    class Hello(messages.Hello, frozen=True, kw_only=True):
        purpose: Why  # type: ignore[assignment]

    head, storage = await lab.node(S2), await lab.node(S1)
    monkeypatch.setattr(messages, "_HELLO", msgspec.msgpack.Decoder(tuple[Hello]))
    monkeypatch.setattr(hello, "LEVEL", OLDEST)
    with pytest.raises(OlderReleaseError, match="older release"):
        await head.hub.reach(S1, (HOST,), storage.hub.port, ASKED, BOUND_S)
    assert storage.seen == []


@pytest.mark.parametrize(("level", "kind"), [(1, UnreachableError), (2, RefusedError)])
async def test_refusals_are_marked_from_level_2(lab: Lab, level: int, kind: type) -> None:
    async def refuse(_: Record) -> Record:
        raise RefusedError("node s2 is unreachable")

    manager, storage = await lab.pair()
    manager.answer = refuse
    session = manager.hub._sessions[S1]
    session.peer = msgspec.structs.replace(session.peer, level=level)
    with pytest.raises(UnreachableError, match="node s2") as caught:
        await storage.hub.call(M1, Ping(), BOUND_S)
    assert (type(caught.value), caught.value.code) == (kind, "Unreachable")


async def test_older_release_gets_no_oversized_frame(lab: Lab) -> None:
    manager, storage = await lab.pair()
    request = ListVolumes(volume="x" * 5_000_000)
    assert await storage.hub.call(M1, request, BOUND_S) == VolumeList(volumes=())
    session = storage.hub._sessions[M1]
    session.peer = msgspec.structs.replace(session.peer, level=OLDEST)
    with pytest.raises(InvalidError, match="bytes"):
        await storage.hub.call(M1, request, BOUND_S)
    assert manager.seen == [(S1, request)]


async def test_level_1_peers_accept_calls_and_large_frames(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(hello, "LEVEL", 1)
    manager, storage = await lab.pair()
    assert storage.hub._sessions[M1].peer.level == 1
    assert await manager.hub.reach(S1, (HOST,), storage.hub.port, ASKED, BOUND_S) == (Done(), HOST)
    request = ListVolumes(volume="x" * 5_000_000, brief=True)
    assert await storage.hub.call(M1, request, BOUND_S) == VolumeList(volumes=())
    assert manager.seen == [(S1, request)]
