"""Tests how iSCSI sessions are watched and closed, with real sockets and a mocked sysfs."""

import asyncio
import shutil
import socket
import struct
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from tests.transports.tcp_fixtures import connected_pairs, fill, ignore_packets
from tests.waiting import block_until
from vastskyd.kernel import queue_settings, sysfs, tcp_connections
from vastskyd.model.device_names import PathName
from vastskyd.model.errors import ConflictError, DeniedError, VastskyError
from vastskyd.model.state.desired_state import Endpoint
from vastskyd.ports.transport import Export
from vastskyd.transports import silence
from vastskyd.transports.iscsi import configfs, initiator, iscsid, names, sessions, sockets
from vastskyd.transports.kernel_target import KernelTarget
from vastskyd.transports.nvme import initiator as nvme

PATH = PathName("a" * 16, 3, 0, 1)


class Threads:
    is_at_work = False

    async def call(self, act, *_, **__):
        return await asyncio.to_thread(act)

    def at_work(self, _):
        return self.is_at_work


def write(directory, **attributes):
    directory.mkdir(parents=True, exist_ok=True)
    for name, value in attributes.items():
        (directory / name).write_text(f"{value}\n")


@pytest.fixture
def connect():
    with connected_pairs() as pair:
        yield pair


@pytest.fixture
def log_in(tmp_path, monkeypatch, connect):
    """Returns a function that adds a session, and returns both ends of its connection."""
    monkeypatch.setattr(sessions, "_CLASSES", tmp_path)
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path / "block")
    monkeypatch.setattr(sockets, "watch", lambda: None)

    def add(number, target=None):
        client, server = connect()
        monkeypatch.setattr(sockets, "ISCSI_PORT", server.getsockname()[1])
        session = tmp_path / f"iscsi_session/session{number}"
        target = target or names.target_name(PATH.extent, PATH.epoch)
        write(session, targetname=target, initiatorname=names.initiator_name(PATH))
        write(session / f"device/target1:0:0/1:0:0:0/block/mock{number}")
        connection = tmp_path / f"iscsi_connection/connection{number}:0"
        write(connection, state="up", address="127.0.0.1", local_port=client.getsockname()[1])
        return client, server

    return add


def test_connections_are_listed_by_port(connect):
    (client, server), _ = connect(), connect()
    assert len(tcp_connections.connections(remote_port=server.getsockname()[1])) == 2
    (found,) = tcp_connections.connections(local_port=client.getsockname()[1])
    assert found.remote == (
        tcp_connections.parse_address("::ffff:127.0.0.1"),
        server.getsockname()[1],
    )


def test_only_own_sessions_of_a_silent_target_are_aborted(log_in, monkeypatch):
    monkeypatch.setattr(silence, "SILENT_S", 2 * silence.POLL_S)
    (client, server), _, _ = log_in(1), log_in(2), log_in(3, "iqn.2020-01.com.example:theirs")
    watcher = sockets.Watcher()
    assert not watcher.poll()
    ignore_packets(server)
    client.send(b"ping")
    block_until(watcher.poll)
    assert {each.number for each in watcher.poll()} == {1, 2}


@pytest.mark.long
def test_target_that_reads_nothing_is_not_silent(log_in):
    (client, _), watcher = log_in(1), sockets.Watcher()
    fill(client)

    def is_long_quiet():
        assert not watcher.poll()
        return any(each.quiet_s > silence.SILENT_S + 1 for each in watcher._watched.values())

    block_until(is_long_quiet)


def test_session_is_reset_if_its_socket_cannot_be_destroyed(log_in, monkeypatch):
    log_in(1)
    reset = []
    monkeypatch.setattr(tcp_connections, "abort", lambda _: None)
    monkeypatch.setattr(sockets, "reset", reset.append)
    sockets.abort(*sessions.Sessions()())
    assert [each.number for each in reset] == [1]


@pytest.mark.parametrize("cause", ["released", "revived", "replaced"])
async def test_failed_session_is_removed_after_its_leg(log_in, tmp_path, monkeypatch, cause):
    log_in(1)
    holder = tmp_path / sessions.Sessions()()[0].disk_directory / "holders/dm-1"
    write(holder)
    write(tmp_path / "iscsi_session/session1", recovery_tmo=0)
    write(connection := tmp_path / "iscsi_connection/connection1:0", state="failed")
    monkeypatch.setattr(iscsid, "log_out", lambda *_: 0)
    iscsi = initiator.OpenIscsi(Threads())
    closing = asyncio.ensure_future(iscsi.disconnect("/dev/mock1"))
    assert not (await asyncio.wait([closing], timeout=0.2))[0]
    if cause == "revived":
        write(connection, state="up")
    elif cause == "replaced":
        closing.cancel()
        closing = iscsi.disconnect("/dev/mock1", at_once=True)
    else:
        holder.rmdir()
    await asyncio.wait_for(closing, initiator._RELEASE_S - 1)


def test_removed_disk_is_forgotten(log_in):
    log_in(1)
    listed = sessions.Sessions()
    shutil.rmtree(listed()[0].disk_directory)
    assert listed()[0].disk == ""


@pytest.mark.parametrize(("in_flight", "grace_s"), [("0 1", 60), ("0 0", 0)])
async def test_logout_does_not_wait_for_a_hung_disk(log_in, monkeypatch, in_flight, grace_s):
    log_in(1)
    write(sysfs.BLOCK / "mock1", inflight=in_flight)
    aborted, logouts, iscsi = threading.Event(), [], initiator.OpenIscsi(Threads())
    monkeypatch.setattr(initiator, "_LOGOUT_S", grace_s)
    monkeypatch.setattr(sockets, "abort", lambda _: aborted.set())
    monkeypatch.setattr(iscsid, "log_out", lambda *_: logouts.append(aborted.wait(5)) or 0)
    assert (await iscsi.paths())[0].alive
    await asyncio.gather(iscsi.disconnect("/dev/mock1"), iscsi.disconnect("/dev/mock1"))
    assert logouts == [True]
    assert not (await iscsi.paths())[0].alive


NEXT = (PathName(PATH.extent, PATH.epoch, 0, 2), Endpoint(network=0, address="127.0.0.1", port=1))


@pytest.mark.parametrize(
    ("state", "in_flight", "logs_in"),
    [("up", "0 1", False), ("up", "0 0", True), ("failed", "0 1", True)],
)
async def test_no_login_follows_writes_that_were_not_drained(
    log_in, tmp_path, monkeypatch, state, in_flight, logs_in
):
    log_in(1)
    write(tmp_path / "iscsi_connection/connection1:0", state=state)
    write(sysfs.BLOCK / "mock1", inflight=in_flight)
    iscsi, log_out = initiator.OpenIscsi(Threads()), Mock(return_value=0)
    monkeypatch.setattr(sockets, "abort", lambda _: None)
    monkeypatch.setattr(iscsid, "log_out", log_out)
    monkeypatch.setattr(iscsi, "_log_in", AsyncMock(side_effect=DeniedError("refused")))
    with pytest.raises(VastskyError) as raised:
        await iscsi.connect(*NEXT, "x", None, "s1", "")
    assert raised.type is (DeniedError if logs_in else ConflictError)
    assert log_out.called


@pytest.mark.parametrize("is_live", [True, False])
async def test_no_nvme_login_follows_writes_that_were_not_drained(log_in, monkeypatch, is_live):
    write(sysfs.BLOCK / "mock1", inflight="0 1")
    controller = nvme._Controller("mock", PATH, "mock1", is_live)
    monkeypatch.setattr(nvme, "_controllers", lambda: (controller,))
    monkeypatch.setattr(nvme, "_delete", lambda _: None)
    monkeypatch.setattr(nvme, "_connect", Mock(side_effect=DeniedError("refused")))
    with pytest.raises(VastskyError) as raised:
        await nvme.NvmeOverTcp(Threads(), "h1").connect(*NEXT, "x", None, "s1", "")
    assert raised.type is (ConflictError if is_live else DeniedError)


async def test_session_with_the_timeouts_of_a_restarted_iscsid_is_dead(log_in, tmp_path):
    log_in(1)
    iscsi = initiator.OpenIscsi(Threads())
    for timeout_s, is_alive in ((0, True), (30, False)):
        write(tmp_path / "iscsi_session/session1", lu_reset_tmo=timeout_s)
        assert (await iscsi.paths())[0].alive is is_alive


@pytest.mark.parametrize(("in_flight", "limits"), [("0 0", [64]), ("0 1", [])])
async def test_session_of_an_interrupted_login_gets_its_limits(
    log_in, tmp_path, monkeypatch, in_flight, limits
):
    log_in(1)
    write(tmp_path / "iscsi_session/session1", first_burst_len=65536, recovery_tmo=9)
    (session,), written = sessions.Sessions()(), []
    write(Path(session.disk_directory, "queue"), max_hw_sectors_kb=32767, max_sectors_kb=1280)
    write(sysfs.BLOCK / "mock1", inflight=in_flight)
    monkeypatch.setattr(queue_settings, "write", lambda *setting: written.append(setting[2]))
    await initiator.OpenIscsi(Threads()).paths()
    assert written == limits
    assert session.attribute("recovery_tmo") == "0"


@pytest.mark.parametrize(
    ("answer", "status"),
    [(struct.pack("=ii", 2, 0), 0), (struct.pack("=ii", 0, 0), None), (b"", None)],
)
def test_logout_request(monkeypatch, answer, status):
    monkeypatch.setattr(iscsid, "_ADDRESS", f"\0{uuid.uuid4()}")
    assert iscsid.log_out(7, 10) is None
    with socket.socket(socket.AF_UNIX) as listener, ThreadPoolExecutor() as threads:
        listener.bind(iscsid._ADDRESS)
        listener.listen()
        result = threads.submit(iscsid.log_out, 7, 10)
        with listener.accept()[0] as server:
            assert struct.unpack_from("=iIi", server.recv(16000, socket.MSG_WAITALL)) == (2, 0, 7)
            server.send(answer)
        assert result.result() == status


@pytest.mark.parametrize(
    ("count", "name", "is_at_work", "is_replaced"),
    [(0, "x", False, False), (1, "x", False, True), (0, "", False, True), (0, "x", True, True)],
)
async def test_only_an_unused_target_is_not_replaced(
    monkeypatch, count, name, is_at_work, is_replaced
):
    removed, calls = [], Threads()
    calls.is_at_work = is_at_work
    monkeypatch.setattr(sysfs, "attribute", lambda _: str(count))
    setup = SimpleNamespace(
        MODULES=SimpleNamespace(are_loaded=lambda: True, what="targets"),
        exports=lambda extent: (Export("h1", extent, 3, name),),
        is_unused=configfs.is_unused,
        served_device=lambda *_: "disk",
        serve=lambda *_: None,
        remove=lambda *target: removed.append(target),
    )
    await KernelTarget(setup, calls, None).end_paths("h1", PATH.extent, 3)
    assert bool(removed) is is_replaced
