"""Sessions between two nodes, and between a node and a faulty peer."""

import asyncio
import gc
import resource
import socket
import struct
from typing import Any
from unittest.mock import Mock

import pytest

from tests.peers.lab import BOUND_S, HOST, M1, S1, S2, Lab, Raw, hello, quick, soon, until
from vastskyd.model.api.requests import CreateToken, Done, ListVolumes, Token
from vastskyd.model.api.views import VolumeList
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import (
    BY_CODE,
    DeniedError,
    FailedError,
    InvalidError,
    UnreachableError,
    VastskyError,
    from_code,
)
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import Join, Ping
from vastskyd.model.record import Record
from vastskyd.peers.dialer import is_silent
from vastskyd.peers.session import RunState, Session, SessionContext

# --- calls ---


async def test_each_side_calls_the_other(lab: Lab) -> None:
    manager, storage = await lab.pair()
    assert await manager.hub.call(S1, Ping(), BOUND_S) == Done()
    assert await storage.hub.call(M1, ListVolumes(volume="v"), BOUND_S) == VolumeList(volumes=())
    assert storage.seen == [(M1, Ping())]
    assert manager.seen == [(S1, ListVolumes(volume="v"))]
    peer = manager.hub.peer(S1)
    assert peer is not None
    assert (peer.node, peer.boot_id, peer.version, peer.address) == (S1, "boot-s1", 1, HOST)


async def test_large_messages_pass(lab: Lab) -> None:
    manager, storage = await lab.pair()

    async def echo(request: Record) -> Record:
        assert isinstance(request, ListVolumes)
        return Token(token=request.volume)

    async def long_token(_: Record) -> Record:
        return Token(token="x" * 3_000_000)

    manager.answer = long_token
    answer = await storage.hub.call(M1, CreateToken(roles=(Role.HEAD,)), BOUND_S)
    assert answer == Token(token="x" * 3_000_000)
    with pytest.raises(InvalidError, match="bytes"):
        await storage.hub.call(M1, ListVolumes(volume="x" * 17_000_000), BOUND_S)
    manager.answer = echo  # an answer of the wrong type
    with pytest.raises(FailedError, match="internal error"):
        await storage.hub.call(M1, ListVolumes(volume="v"), BOUND_S)
    assert M1 in storage.hub.connected()


async def test_oversized_answer_becomes_an_error(lab: Lab) -> None:
    manager, storage = await lab.pair()

    async def too_long(_: Record) -> Record:
        return Token(token="x" * 17_000_000)

    manager.answer = too_long
    with pytest.raises(InvalidError, match="bytes"):
        await storage.hub.call(M1, CreateToken(roles=(Role.HEAD,)), BOUND_S)
    assert M1 in storage.hub.connected()


@pytest.mark.parametrize("code", BY_CODE)
async def test_errors_keep_their_class(lab: Lab, code: str) -> None:
    manager, storage = await lab.pair()

    async def refuse(_: Record) -> Record:
        raise from_code(code, "so it is", "do that")

    manager.answer = refuse
    with pytest.raises(BY_CODE[code]) as caught:
        await storage.hub.call(M1, Ping(), BOUND_S)
    assert (caught.value.message, caught.value.hint) == ("so it is", "do that")


async def test_handler_bug_hides_its_details(lab: Lab) -> None:
    manager, storage = await lab.pair()

    async def broken(_: Record) -> Record:
        raise ValueError("secret insides")

    manager.answer = broken
    for _ in range(3):
        with pytest.raises(FailedError) as caught:
            await storage.hub.call(M1, Ping(), BOUND_S)
        assert "secret" not in caught.value.message + caught.value.hint
    (record,) = lab.log.events("handler-bug")
    assert record.exc_info is not None
    assert vars(record)["PEER"] == S1


async def test_a_call_without_session_or_answer_is_unreachable(lab: Lab) -> None:
    manager, storage = await lab.pair()
    with pytest.raises(UnreachableError):
        await storage.hub.call(S2, Ping(), BOUND_S)

    async def never(_: Record) -> Record:
        await asyncio.Event().wait()
        return Done()

    manager.answer = never
    with pytest.raises(UnreachableError, match="did not answer within"):
        await storage.hub.call(M1, Ping(), 0.05)
    manager.answer = None
    assert await storage.hub.call(M1, Ping(), BOUND_S) == Done()


async def test_hung_handler_times_out(lab: Lab) -> None:
    manager, storage = await lab.pair(limits=quick(handler_s=0.05))

    async def never(_: Record) -> Record:
        await asyncio.Event().wait()
        return Done()

    manager.answer = never
    with pytest.raises(FailedError, match="took over"):
        await storage.hub.call(M1, Ping(), BOUND_S)


async def test_pending_calls_fail_when_the_session_is_lost(lab: Lab) -> None:
    manager, storage = await lab.pair()
    began = asyncio.Event()

    async def never(_: Record) -> Record:
        began.set()
        await asyncio.Event().wait()
        return Done()

    manager.answer = never
    call = asyncio.ensure_future(storage.hub.call(M1, Ping(), 60))
    await soon(began.wait())
    await manager.hub.stop()
    with pytest.raises(UnreachableError, match="lost the session"):
        await soon(call)


async def test_a_handler_may_disconnect_its_own_peer(lab: Lab) -> None:
    manager, storage = await lab.pair()

    async def throw_out(_: Record) -> Record:
        manager.hub.disconnect(S1, "thrown out")
        return Done()

    manager.answer = throw_out
    with pytest.raises(UnreachableError):
        await soon(storage.hub.call(M1, Ping(), BOUND_S))
    await until(lambda: manager.changes[:2] == [(S1, True), (S1, False)])


async def test_exit_during_the_start_of_a_session_causes_no_warning(recwarn) -> None:
    before = asyncio.all_tasks()
    session = Session(Mock(), Mock(), SessionContext(Mock(), quick(), Mock(), Mock()))
    session.start()
    await asyncio.sleep(0)  # the reader and the writer exist, but have not begun
    assert [task.cancel() for task in asyncio.all_tasks() - before] == [True] * 3
    await soon(session.finished())
    assert session.state is RunState.ENDED
    del session
    gc.collect()
    assert [str(each.message) for each in recwarn] == []


# --- bounds ---


async def test_caller_respects_the_in_flight_limit(lab: Lab) -> None:
    manager, storage = await lab.pair(limits=quick(requests_in_flight=4))
    release, serving, most = asyncio.Event(), 0, 0

    async def count(_: Record) -> Record:
        nonlocal serving, most
        serving += 1
        most = max(most, serving)
        await release.wait()
        serving -= 1
        return Done()

    manager.answer = count
    calls = [asyncio.ensure_future(storage.hub.call(M1, Ping(), BOUND_S)) for _ in range(20)]
    await until(lambda: serving == 4)
    release.set()
    assert await soon(asyncio.gather(*calls)) == [Done()] * 20
    assert most == 4


async def test_peer_over_the_in_flight_limit_gets_busy(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(requests_in_flight=4))
    release = asyncio.Event()

    async def wait(_: Record) -> Record:
        await release.wait()
        return Done()

    manager.answer = wait
    raw = await lab.greeted(manager)
    for number in range(1, 6):
        raw.send([0, 100 + number, "ping", [{}]])
    kind, number, error, _ = await raw.receive()
    assert (kind, number, error[0]) == (1, 105, "Busy")
    release.set()
    assert {(await raw.receive())[1] for _ in range(4)} == {101, 102, 103, 104}


async def test_the_bytes_of_requests_in_flight_are_bounded(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(requests_in_flight_bytes=1000))
    raw = await lab.greeted(manager)
    answer = await raw.ask("list_volumes", {"volume": "x" * 2000})
    assert answer[2][0] == "Busy"
    assert (await raw.ask("ping", {}))[2] is None


async def test_peer_that_does_not_read_is_disconnected(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(drain_s=0.2))

    async def long_token(_: Record) -> Record:
        return Token(token="x" * 3_000_000)

    manager.answer = long_token
    raw = await lab.greeted(manager)
    raw.writer.transport.pause_reading()  # type: ignore[attr-defined]
    for number in range(20):
        raw.send([0, 100 + number, "create_token", [{"roles": ["head"]}]])
    await until(lambda: not manager.hub.connected())
    assert "did not accept a frame" in lab.log.events("disconnected")[0].getMessage()


async def test_flooding_peer_is_disconnected(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(send_queue_frames=4))
    raw = await lab.greeted(manager)
    for number in range(1000):
        raw.send([0, number, "no_such_thing", [{}]])
    assert await raw.is_cut()
    await until(lambda: not manager.hub.connected())
    assert len(lab.log.events("bad-request")) == 1


# --- bad peers ---


@pytest.mark.parametrize(
    ("method", "params"),
    [
        ("no_such_thing", [{}]),
        ("join", [{}]),
        ("fetch_ca", [{}]),
        ("hello", [{}]),
        ("ping", {}),
        ("show_status", [{"more": 1}]),
        ("list_volumes", [{"volume": 7}]),
        ("show_job", [{"job": "j", "wait_s": "long"}]),
    ],
)
async def test_invalid_request_does_not_close_the_session(
    lab: Lab, method: str, params: Any
) -> None:
    manager = await lab.node(M1)
    raw = await lab.greeted(manager)
    for number in (101, 102, 103):
        raw.send([0, number, method, params])
        kind, answered, error, result = await raw.receive()
        assert (kind, answered, error[0], result) == (1, number, "Invalid", None)
    assert (await raw.ask("ping", {}))[2] is None
    assert manager.seen == [(S1, Ping())]
    assert len(lab.log.events("bad-request")) == 1


JUNK = [
    b"GET / HTTP/1.1\r\n\r\n",
    b"\0\0\0\0",
    struct.pack(">I", 16 * 2**20 + 1),
    struct.pack(">I", 3) + b"\xc1\xc1\xc1",
    struct.pack(">I", 1) + b"\xc0",
    struct.pack(">I", 5000) + b"\x91" * 5000,
]


@pytest.mark.parametrize("junk", JUNK)
async def test_junk_ends_a_session_and_is_logged_once(lab: Lab, junk: bytes) -> None:
    manager = await lab.node(M1)
    raw = await lab.greeted(manager)
    raw.write(junk)
    assert await raw.is_cut()
    await until(lambda: manager.changes == [(S1, True), (S1, False)])
    (record,) = lab.log.events("junk")
    assert (record.levelname, vars(record)["PEER"], record.exc_info) == ("WARNING", S1, None)


@pytest.mark.parametrize("junk", JUNK)
async def test_junk_instead_of_a_hello_ends_the_connection(lab: Lab, junk: bytes) -> None:
    manager = await lab.node(M1)
    for directory in (lab.enrol(S1), None):
        raw = await lab.raw(manager, directory=directory)
        raw.write(junk)
        assert await raw.is_cut()
    await until(lambda: len(lab.log.events("refused")) == 1)
    assert manager.changes == []


async def test_a_request_sent_twice_ends_the_session(lab: Lab) -> None:
    manager = await lab.node(M1)

    async def wait(_: Record) -> Record:
        await asyncio.Event().wait()
        return Done()

    manager.answer = wait
    raw = await lab.greeted(manager)
    raw.send([0, 7, "ping", [{}]])
    raw.send([0, 7, "ping", [{}]])
    assert await raw.is_cut()


async def test_unsolicited_answers_and_notifications_are_ignored(lab: Lab) -> None:
    manager = await lab.node(M1)
    raw = await lab.greeted(manager)
    raw.send([1, 77, None, {}])
    raw.send([2, "no_such_thing", [{}]])
    assert (await raw.ask("ping", {}))[2] is None


@pytest.mark.parametrize("answer", [[7, None], [None, 7], [["Busy"], None], [None, None]])
async def test_invalid_answer_fails_only_its_call(lab: Lab, answer: list[Any]) -> None:
    manager = await lab.node(M1)
    raw = await lab.greeted(manager)
    call = asyncio.ensure_future(manager.hub.call(S1, Ping(), BOUND_S))
    request = await raw.receive()
    raw.send([1, request[1], *answer])
    with pytest.raises(FailedError):
        await soon(call)
    assert S1 in manager.hub.connected()


async def test_a_session_that_asks_to_join_is_refused(lab: Lab) -> None:
    manager, storage = await lab.pair()
    request = Join(
        secret="",
        node=S2,
        roles=(),
        addresses=(),
        port=1,
        rack="",
        csr_pem="",
    )
    with pytest.raises(InvalidError):
        await storage.hub.call(M1, request, BOUND_S)
    assert manager.seen == []


# --- the hello ---


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"node": "s2"}, "Denied"),
        ({"cluster": "another"}, "Conflict"),
        ({"versions": [2, 3]}, "Conflict"),
        ({"versions": []}, "Conflict"),
        ({"versions": "1"}, "Invalid"),
        ({"purpose": "fun"}, "Invalid"),
    ],
)
async def test_a_wrong_hello_is_refused(lab: Lab, changes: dict[str, Any], code: str) -> None:
    manager = await lab.node(M1)
    raw = await lab.raw(manager, directory=lab.enrol(S1))
    answer = await raw.ask("hello", hello(S1, **changes))
    assert answer[2][0] == code
    assert await raw.is_cut()
    assert manager.changes == []


async def test_a_later_hello_with_more_members_is_understood(lab: Lab) -> None:
    manager = await lab.node(M1)
    raw = await lab.raw(manager, directory=lab.enrol(S1))
    answer = await raw.ask("hello", hello(S1, versions=[1, 2], compression="zstd"))
    assert answer[3]["version"] == 1


async def test_first_request_must_be_the_hello(lab: Lab) -> None:
    manager = await lab.node(M1)
    raw = await lab.raw(manager, directory=lab.enrol(S1))
    assert (await raw.ask("ping", {}))[2][0] == "Denied"
    assert await raw.is_cut()
    assert manager.seen == []


async def test_frames_before_the_hello_are_small(lab: Lab) -> None:
    manager = await lab.node(M1)
    raw = await lab.raw(manager, directory=lab.enrol(S1))
    raw.send([0, 1, "hello", [hello(S1, boot_id="x" * 20_000)]])
    assert await raw.is_cut()


async def test_removed_node_is_rejected(lab: Lab) -> None:
    members: set[NodeId] = {S1}
    manager = await lab.node(M1, admit=members.__contains__)
    raw = await lab.greeted(manager)
    members.clear()
    manager.hub.disconnect(S1, "removed")
    assert await raw.is_cut()
    again = await lab.raw(manager, directory=lab.enrol(S1))
    assert (await again.ask("hello", hello(S1)))[2][0] == "Denied"


@pytest.mark.parametrize("history", [0, 1, 2])
async def test_both_ends_notice_the_refusal_of_a_later_history(lab: Lab, history: int) -> None:
    old = (await lab.node(M1, admit=lambda _: False, history=1)).hub
    removed = (await lab.node(S1, history=history)).hub
    with pytest.raises(DeniedError):
        await removed.reach(M1, (HOST,), old.port, Ping(), 30)
    assert (old.rivals(), removed.rivals()) == (([S1], [M1]) if history == 2 else ([], []))


# --- silence ---


async def test_heartbeats_keep_an_idle_session(lab: Lab) -> None:
    manager, storage = await lab.pair(limits=quick(heartbeat_s=0.02, dead_after_s=0.3))
    loop = asyncio.get_running_loop()
    end_s = loop.time() + 0.7
    await until(lambda: loop.time() > end_s)
    assert manager.changes == [(S1, True)]
    assert storage.changes == [(M1, True)]


async def test_silent_peer_is_disconnected(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(dead_after_s=0.2))
    raw = await lab.greeted(manager)
    assert await raw.is_cut()
    await until(lambda: manager.changes == [(S1, True), (S1, False)])
    assert "was silent" in lab.log.events("disconnected")[0].getMessage()
    assert manager.hub.fell_silent(S1)


@pytest.mark.parametrize("resets", [False, True])
@pytest.mark.parametrize("is_late", [False, True])
async def test_only_a_late_reset_counts_as_silence(lab: Lab, resets: bool, is_late: bool) -> None:
    limits = quick(heartbeat_s=0.05 if is_late else 60, dead_after_s=120)
    manager = await lab.node(M1, limits=limits)
    raw = await lab.greeted(manager)
    for _ in range(3 * is_late):
        assert await soon(raw.reader.read(65536))  # the manager's heartbeats
    connection = raw.writer.get_extra_info("socket")
    if resets:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        raw.writer.transport.abort()
    else:
        connection.shutdown(socket.SHUT_WR)
    await until(lambda: manager.changes == [(S1, True), (S1, False)])
    assert manager.hub.fell_silent(S1) == (resets and is_late)


async def test_peer_that_never_completes_a_frame_is_disconnected(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(frame_s=0.2))
    raw = await lab.greeted(manager)
    raw.write(struct.pack(">I", 10_000))
    cut = asyncio.ensure_future(raw.is_cut())
    for _ in range(1000):
        raw.write(b"x")
        done, _ = await asyncio.wait({cut}, timeout=0.02)
        if done:
            break
    assert cut.result()


async def test_half_open_connections_time_out(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(connect_s=0.2, hello_s=0.2, anonymous_s=0.2))
    silent = await Raw.connect(manager.hub.port, None, None)
    assert await silent.is_cut()
    await silent.close()
    for directory in (lab.enrol(S1), None):
        assert await (await lab.raw(manager, directory=directory)).is_cut()
    again = await lab.greeted(manager)
    assert (await again.ask("ping", {}))[2] is None


async def test_half_open_connections_are_limited(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(unauthenticated_per_address=3))
    silent = [await Raw.connect(manager.hub.port, None, None) for _ in range(3)]
    refused = await Raw.connect(manager.hub.port, None, None)
    assert await refused.is_cut()
    for raw in silent:
        await raw.close()
    raw = await until_greeted(lab, manager)
    assert (await raw.ask("ping", {}))[2] is None
    await refused.close()


async def until_greeted(lab: Lab, node: Any) -> Raw:
    """Opens a session as soon as the node has noticed that its other connections are closed."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + BOUND_S
    while True:
        try:
            return await lab.greeted(node)
        except (OSError, VastskyError):
            assert loop.time() < deadline_s


async def test_sessions_are_limited(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(sessions=1))
    first = await lab.greeted(manager)
    second = await lab.raw(manager, directory=lab.enrol(S2))
    await second.ask("hello", hello(S2))
    assert await second.is_cut()
    assert manager.hub.connected() == {S1}
    newer = await lab.greeted(manager)  # in place of the first
    assert await first.is_cut()
    assert (await newer.ask("ping", {}))[2] is None


async def test_accept_resumes_after_running_out_of_descriptors(lab: Lab) -> None:
    manager = await lab.node(M1, limits=quick(accept_pause_s=0.05))
    loop = asyncio.get_running_loop()
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    with socket.socket() as client:
        client.setblocking(False)
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (client.fileno() + 1, hard))
            await loop.sock_connect(client, (HOST, manager.hub.port))
            await until(lambda: bool(lab.log.events("accept")))
        finally:
            resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    raw = await until_greeted(lab, manager)
    assert (await raw.ask("ping", {}))[2] is None


async def test_probe_of_a_head_is_no_warning(lab: Lab) -> None:
    manager = await lab.node(M1)
    assert not await is_silent(("127.0.0.1",), manager.hub.port, 5)
    await until(lambda: bool(lab.log.events("refused")))
    assert [each.levelname for each in lab.log.events("refused")] == ["DEBUG"]


async def test_route_check_is_no_warning(lab: Lab) -> None:
    manager = await lab.node(M1)
    assert await manager.hub.check_route("", "127.0.0.1", manager.hub.port, large=True) is None
    await until(lambda: bool(lab.log.events("refused")))
    assert [each.levelname for each in lab.log.events("refused")] == ["DEBUG"]
