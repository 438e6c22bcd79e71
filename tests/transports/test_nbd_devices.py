"""Tests which connections count as dead."""

import asyncio
import errno
import sys
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from tests.kernel.calls_here import CallsHere
from tests.waiting import HANG_LIMIT_S
from vastskyd.kernel import call_worker, direct_io, sysfs
from vastskyd.kernel.call_client import CallClient
from vastskyd.model.device_names import PathName, UseName
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.ports.host import ALL_DEVICES
from vastskyd.transports.nbd import initiator, netlink
from vastskyd.transports.nbd.backend_identifier import format_path, parse_path
from vastskyd.transports.nbd.initiator import LinuxNbd

FIRST = PathName(ExtentId("00000000000000e1"), 1, 0)
NEXT = PathName(ExtentId("00000000000000e1"), 2, 0)


@pytest.mark.parametrize("cache", ["", "0", "0123456789abcdef"])
def test_backend_identifier_keeps_the_cache_id(cache: str) -> None:
    name = PathName(FIRST.extent, 1, 0, 2, cache)
    assert parse_path(format_path(name)) == name


def test_backend_identifier_keeps_the_use_of_a_shared_volume() -> None:
    use = UseName(VolumeId("0123456789abcdef01234567"), 1007)
    name = PathName(use.as_extent(), 3, 1, 2)
    assert parse_path(format_path(name)) == name
    assert (UseName.of_path(name), UseName.of_path(FIRST)) == (use, None)


async def test_new_connection_does_not_inherit_the_dead_state_of_its_index(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    there: list[tuple[int, str]] = [(2, format_path(FIRST))]
    monkeypatch.setattr(sysfs, "names", lambda _: [f"nbd{index}" for index, _ in there])
    monkeypatch.setattr(initiator, "_backend", lambda index: dict(there).get(index))
    monkeypatch.setattr(direct_io, "read", lambda *_: b"")
    monkeypatch.setattr(LinuxNbd, "take_events", lambda self: None)
    monkeypatch.setattr(LinuxNbd, "_ready", lambda self: None)

    def lets_go(family: object, index: int) -> None:
        there.clear()

    monkeypatch.setattr(initiator, "_disconnect", lets_go)
    door = LinuxNbd(CallsHere(), tmp_path, Mock())
    await door.disconnect("/dev/nbd2")
    assert await door.paths() == ()
    there.append((2, format_path(NEXT)))  # by a call that has not returned yet
    (shown,) = await door.paths()
    assert (shown.name, shown.alive) == (NEXT, True)


async def test_disconnected_device_that_is_still_open_is_dead(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    there = ((2, format_path(FIRST)),)
    monkeypatch.setattr(sysfs, "names", lambda _: ["nbd2"])
    monkeypatch.setattr(initiator, "_backend", lambda index: dict(there).get(index))
    monkeypatch.setattr(initiator, "_held", lambda index: True)
    monkeypatch.setattr(LinuxNbd, "take_events", lambda self: None)
    monkeypatch.setattr(LinuxNbd, "_ready", lambda self: None)
    monkeypatch.setattr(initiator, "_disconnect", lambda family, index: None)
    door = LinuxNbd(CallsHere(), tmp_path, Mock())
    await door.disconnect("/dev/nbd2")
    for _ in range(2):
        (shown,) = await door.paths()
        assert not shown.alive


def left_by_earlier_daemon(monkeypatch: pytest.MonkeyPatch, connections: int) -> None:
    names = {n: format_path(PathName(ExtentId(f"{n:016x}"), 1, 0)) for n in range(connections)}
    monkeypatch.setattr(sysfs, "names", lambda _: [f"nbd{index}" for index in names])
    monkeypatch.setattr(initiator, "_backend", names.get)
    monkeypatch.setattr(LinuxNbd, "take_events", lambda self: None)


async def test_restart_finds_the_one_dead_connection_among_hundreds(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def read(device: str, *_: int) -> None:
        if device == "/dev/nbd300":
            raise DeviceError("I/O failed")

    left_by_earlier_daemon(monkeypatch, 512)
    monkeypatch.setattr(direct_io, "read", read)
    monkeypatch.setattr(initiator, "PROBE_WAIT_S", HANG_LIMIT_S)
    async with CallClient(call_worker.start()) as calls:
        paths = await LinuxNbd(calls, tmp_path, Mock()).paths()
    assert [path.device for path in paths if not path.alive] == ["/dev/nbd300"]


async def test_refused_probe_is_repeated(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    left_by_earlier_daemon(monkeypatch, 1)
    calls = Mock(call=AsyncMock(side_effect=[DeviceError("no thread can be started"), False]))
    nbd = LinuxNbd(calls, tmp_path, Mock())
    assert [(await nbd.paths())[0].alive for _ in range(2)] == [True, False]


@pytest.mark.parametrize("works", [True, False])
async def test_slow_probe_decides_when_it_returns(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, works: bool
) -> None:
    left_by_earlier_daemon(monkeypatch, 1)
    monkeypatch.setattr(initiator, "PROBE_WAIT_S", 0.01)
    result: asyncio.Future[bool] = asyncio.Future()
    calls = Mock(call=Mock(return_value=result))
    nbd = LinuxNbd(calls, tmp_path, Mock())
    assert [(await nbd.paths())[0].alive for _ in range(2)] == [True, True]
    result.set_result(works)
    assert (await nbd.paths())[0].alive is works
    assert calls.call.call_count == 1


@pytest.mark.parametrize("connections", [5, 2000])
async def test_only_the_requested_and_new_connections_are_read(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, connections: int
) -> None:
    left_by_earlier_daemon(monkeypatch, connections)
    nbd = LinuxNbd(Mock(call=AsyncMock(return_value=True)), tmp_path, Mock())
    assert len(await nbd.paths()) == connections
    left_by_earlier_daemon(monkeypatch, connections + 1)
    monkeypatch.setattr(initiator, "_backend", backend := Mock(wraps=initiator._backend))
    with monkeypatch.context() as soon:
        soon.setattr(initiator, "_LIST_AGAIN_S", HANG_LIMIT_S)
        soon.setattr(sysfs, "names", Mock(side_effect=AssertionError("all devices are listed")))
        assert [path.device for path in await nbd.paths({f"{3:016x}"})] == ["/dev/nbd3"]
    monkeypatch.setattr(initiator, "_LIST_AGAIN_S", 0)
    found = await nbd.paths({f"{3:016x}"})
    assert [path.device for path in found] == ["/dev/nbd3", f"/dev/nbd{connections}"]
    assert {call.args[0] for call in backend.call_args_list} == {3, connections}


async def test_a_dead_connection_is_reported_while_others_are_read(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    """`paths` takes the event from the socket, so nothing else would see it."""
    monkeypatch.setattr(sysfs, "names", lambda _: [])
    index = netlink.attribute(netlink.Attribute.INDEX, (7).to_bytes(4, sys.byteorder))
    event = netlink.encode_request(1, netlink.Command.LINK_DEAD, 0, index)
    nbd = LinuxNbd(Mock(), tmp_path, died := Mock())
    lost = OSError(errno.ENOBUFS, "No buffer space available")
    nbd._multicast = Mock(recv=Mock(side_effect=[event, lost, BlockingIOError, BlockingIOError]))
    await nbd.paths(set())
    assert [call.args[0] for call in died.call_args_list] == ["/dev/nbd7", ALL_DEVICES]
