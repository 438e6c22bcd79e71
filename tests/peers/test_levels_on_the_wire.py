"""Questions over a connection of their own, beside the session or without one."""

import asyncio

import msgspec
import pytest

from tests.peers.lab import BOUND_S, CLUSTER, HOST, M1, S1, S2, Lab, until
from tests.samples import require_history, since
from tools.releases.history import RELEASES, run_python
from vastskyd import __version__
from vastskyd.model.api.requests import Done, ListVolumes
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    DeniedError,
    RefusedError,
    UnreachableError,
)
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol import previous_release
from vastskyd.model.protocol.levels import OLDEST
from vastskyd.model.protocol.peer_requests import Drained, EndPaths, Ping
from vastskyd.model.record import Record
from vastskyd.peers import hello
from vastskyd.peers.limits import WireLimits

ASKED = EndPaths(extent=ExtentId("1" * 16), epoch=3)


async def test_single_call_does_not_affect_the_session(lab: Lab) -> None:
    manager, storage = await lab.pair()
    for asking, asked, node in ((storage, manager, M1), (manager, storage, S1)):
        answer = await asking.hub.reach(node, (HOST,), asked.hub.port, ASKED, BOUND_S)
        assert answer == (Drained(), HOST)
    await until(lambda: not manager.hub._calls and not storage.hub._calls)
    assert manager.changes == [(S1, True)]
    assert await storage.hub.call(M1, Ping(), BOUND_S) == Done()


async def test_call_without_a_session_uses_the_responding_address(lab: Lab) -> None:
    head, storage = await lab.node(S2), await lab.node(S1)
    answer = await head.hub.reach(S1, ("127.0.0.9", HOST), storage.hub.port, ASKED, BOUND_S)
    assert answer == (Drained(), HOST)
    assert storage.seen == [(S2, ASKED)]
    assert head.changes == storage.changes == []


async def test_only_simultaneous_calls_share_a_connection(lab: Lab) -> None:
    head, storage = await lab.node(S2), await lab.node(S1)
    released = asyncio.Event()

    async def held(_: Record) -> Record:
        await released.wait()
        return Drained()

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
    assert await asyncio.gather(*calls) == [(Drained(), HOST)] * 4
    await until(lambda: not storage.hub._calls)


async def test_call_outlives_the_one_that_began_to_dial(lab: Lab) -> None:
    head, storage = await lab.node(S2), await lab.node(S1)
    impatient, patient = await asyncio.gather(
        *(head.hub.reach(S1, (HOST,), storage.hub.port, ASKED, each_s) for each_s in (0, BOUND_S)),
        return_exceptions=True,
    )
    assert isinstance(impatient, UnreachableError)
    assert patient == (Drained(), HOST)
    await until(lambda: not storage.hub._calls)


def test_answer_to_a_drain_is_compatible_with_a_plain_one() -> None:
    encode, decode = msgspec.msgpack.encode, msgspec.msgpack.decode
    assert decode(encode(Done()), type=Drained) == Drained()
    assert decode(encode(Drained(start_id="a" * 16)), type=Done) == Done()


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


@pytest.mark.parametrize("level", range(OLDEST))
@pytest.mark.parametrize(("message", "older"), [("Hello", S1), ("Welcome", M1)])
async def test_an_older_release_is_refused_but_not_taken_for_dead(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, message: str, older: str, level: int
) -> None:
    kind = getattr(hello, message)
    monkeypatch.setattr(hello, message, lambda **members: kind(**members | {"level": level}))
    manager, storage = await lab.node(M1), await lab.node(S1)
    address = M1, (HOST,), manager.hub.port
    both = f"{older} runs vastskyd {[*RELEASES][level]}, which cannot work beside {__version__}"
    with pytest.raises(DeniedError, match=both):
        await storage.hub.reach(*address, ASKED, BOUND_S)
    storage.hub.keep(*address)
    await until(lambda: storage.hub.refusal(M1))
    assert f"upgrade {older} offline" in storage.hub.refusal(M1).hint
    assert (manager.hub.older() | storage.hub.older()) == {older: level}
    assert manager.seen == storage.changes == []
    assert await storage.hub.probe(*address)
    monkeypatch.undo()
    await until(storage.hub.connected)
    assert manager.hub.older() == storage.hub.older() == {}


async def test_the_oldest_level_gets_sessions_and_marked_refusals(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def refuse(_: Record) -> Record:
        raise RefusedError("node s2 is unreachable")

    monkeypatch.setattr(hello, "LEVEL", OLDEST)
    manager, storage = await lab.pair()
    manager.answer = refuse
    with pytest.raises(RefusedError, match="node s2") as caught:
        await storage.hub.call(M1, Ping(), BOUND_S)
    assert caught.value.code == "Unreachable"


async def test_a_new_option_is_not_sent_to_the_previous_release(
    lab: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(previous_release, "NEW", {"ListVolumes.brief"})
    monkeypatch.setattr(hello, "LEVEL", OLDEST)
    manager, storage = await lab.pair()
    with pytest.raises(ConflictError, match=r"the option 'brief' is new .* on m1"):
        await storage.hub.call(M1, ListVolumes(brief=True), BOUND_S)
    await storage.hub.call(M1, ListVolumes(), BOUND_S)
    assert manager.seen == [(S1, ListVolumes())]


@pytest.mark.long
@since(1)
async def test_the_code_of_a_release_is_served_or_told_to_upgrade(lab: Lab, version: str) -> None:
    require_history(version)
    manager = await lab.node(M1, limits=WireLimits())
    program = f"""if True:
        import asyncio, pathlib
        from vastskyd.peers.hub import DeniedError, HubOptions, Identity, PeerHub
        from vastskyd.peers.messages import BY_METHOD
        async def main():
            me, directory = Identity("{CLUSTER}", "s1", "b"), pathlib.Path("{lab.enrol(S1)}")
            hub = PeerHub(HubOptions(identity=me, tls_directory=directory, port=0))
            address = "m1", ("{HOST}",), {manager.hub.port}
            assert await hub.probe(*address)
            try:
                print(await hub.reach(*address, BY_METHOD["ping"](), {BOUND_S}))
            except DeniedError as error:
                print(error.hint)
        asyncio.run(main())"""
    printed = await asyncio.to_thread(run_python, version, "-c", program)
    assert (b"Done" if RELEASES[version].level >= OLDEST else b"upgrade s1 offline") in printed
