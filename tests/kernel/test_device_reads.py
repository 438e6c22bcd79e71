"""The real adapters read only the devices that are asked for, among thousands."""

import errno
import os
import select
import struct
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.instructions import Instructions
from tests.waiting import until
from vastskyd.kernel import sysfs
from vastskyd.kernel.devicemapper import device_mapper, ioctl
from vastskyd.kernel.md import attributes
from vastskyd.model.device_names import LegName
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.node import kernel
from vastskyd.node.kernel_events import KernelEvents
from vastskyd.ports.host import ALL_DEVICES
from vastskyd.transports.nbd import qmp_commands

HEADER_BYTES = 312


def leg(number: int, epoch: int = 1) -> LegName:
    return LegName(VolumeId(f"{number:024x}"), 0, ExtentId(f"{number:016x}"), epoch)


def padded(content: bytes) -> bytes:
    return content + bytes(-len(content) % 8)


class Control:
    """Answers like list_devices and dev_status in drivers/md/dm-ioctl.c. A device's minor number
    is its position, and `events` has its event number."""

    def __init__(self) -> None:
        self.devices: list[tuple[str, str]] = []
        self.events: Counter[str] = Counter()
        self.calls = 0

    def add(self, *legs: LegName) -> None:
        self.devices += [(each.dm_name(), each.dm_uuid()) for each in legs]

    def __call__(self, _fd: int, request: int, buffer: bytearray) -> None:
        self.calls += 1
        sent, name = ioctl.decode(bytes(buffer[:512])), buffer[48:176].split(b"\0")[0].decode()
        if request == ioctl.request_number(ioctl.Command.DEV_STATUS):
            found = [(n, *d) for n, d in enumerate(self.devices) if (name or sent.uuid) in d]
            if not found:
                raise OSError(errno.ENXIO, "No such device or address")
            ((minor, name, uuid),) = found
            buffer[:HEADER_BYTES] = ioctl.encode(name, uuid=uuid, buffer_bytes=0)
            struct.pack_into("=Q", buffer, 40, _number(minor))
            return
        found = [(n, *each) for n, each in enumerate(self.devices) if each[1].startswith(sent.uuid)]
        content = bytearray()
        for minor, name, uuid in found:
            start = len(content)
            content += padded(struct.pack("=QI", _number(minor), 0) + name.encode() + b"\0")
            content += struct.pack("=II", self.events[uuid], 1)
            content += padded(uuid.encode() + b"\0") if sent.flags & ioctl.Flag.UUID else b""
            if minor != found[-1][0]:
                struct.pack_into("=I", content, start + 8, len(content) - start)
        if HEADER_BYTES + len(content) > len(buffer):
            struct.pack_into("=I", buffer, 28, ioctl.Flag.BUFFER_FULL)
        else:
            buffer[HEADER_BYTES : HEADER_BYTES + len(content)] = content


def _number(minor: int) -> int:
    return (minor & 0xFF) | (253 << 8) | ((minor & ~0xFF) << 12)


@pytest.fixture
def control(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Control:
    monkeypatch.setattr(ioctl, "ioctl", made := Control())
    monkeypatch.setattr(ioctl, "_control", lambda: -1)
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    return made


def test_one_list_shows_which_of_thousands_of_devices_had_events(control: Control) -> None:
    control.add(*map(leg, range(2000)))
    control.devices.append(("vg-root", "LVM-abc"))
    before = ioctl.event_numbers()
    assert list(before) == [leg(number).dm_uuid() for number in range(2000)]
    for number, events in {0: 1, 700: ord("\n"), 1999: 1 << 24}.items():
        control.events[leg(number).dm_uuid()] = events
    assert {uuid for uuid, _ in ioctl.event_numbers().items() - before.items()} == {
        *+control.events
    }


def test_a_kernel_without_device_mapper_has_no_devices(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ioctl, "_control", Mock(side_effect=FileNotFoundError(2, "no node")))
    assert (ioctl.event_numbers(), device_mapper._devices(None)) == ({}, ())


def test_a_device_is_read_by_its_exact_uuid(control: Control) -> None:
    control.add(*map(leg, range(1000)))
    control.devices.append(("later", leg(300, epoch=10).dm_uuid()))
    (found,) = device_mapper._devices({leg(300).dm_uuid(), leg(5000).dm_uuid()})
    assert (found.name, found.device) == (leg(300).dm_name(), "/dev/dm-300")
    assert control.calls == 2


def test_arrays_are_found_by_their_legs(control: Control, tmp_path: Path) -> None:
    control.add(*map(leg, range(1000)))
    for number in (3, 300):
        (tmp_path / f"dm-{number}/holders/md{number}").mkdir(parents=True)
        add_array(tmp_path, f"md{number}", f"dm-{number}")
        (tmp_path / f"dm-{number}/dm").mkdir()
        (tmp_path / f"dm-{number}/dm/uuid").write_text(leg(number).dm_uuid())
    assert [each.device for each in attributes.arrays()] == ["/dev/md3", "/dev/md300"]
    (found,) = attributes.arrays([leg(300).volume, leg(301).volume])
    assert (found.device, control.calls) == ("/dev/md300", 2)


def add_array(block: Path, name: str, member: str) -> None:
    (block / name / f"md/dev-{member}").mkdir(parents=True, exist_ok=True)
    texts = {"array_state": "clean", "degraded": "0", "sync_action": "idle"}
    for attribute, text in {
        **texts,
        f"dev-{member}/state": "in_sync",
        f"dev-{member}/slot": "0",
    }.items():
        (block / name / "md" / attribute).write_text(text)


@pytest.fixture
def events(control: Control) -> Iterator[KernelEvents]:
    """epoll refuses regular files."""
    made = KernelEvents(Mock())
    made._epoll = Mock(poll=Mock(return_value=[]))
    yield made
    for array in list(made._md):
        made._unwatch_md(array)


def test_an_event_of_a_new_member_is_counted_for_its_array(
    events: KernelEvents, tmp_path: Path
) -> None:
    for name in ("md1", "md2"):
        add_array(tmp_path, name, "dm-1")
    events._watch_md(ALL_DEVICES)
    add_array(tmp_path, "md2", "dm-7")
    events._handle_uevents(Mock(devices={"/dev/md2", "/dev/nbd4"}))
    assert [len(events._md[name]) for name in ("md1", "md2")] == [4, 5]
    (fd,) = (fd for fd in events._md["md2"] if "dm-7" in os.readlink(f"/proc/self/fd/{fd}"))
    events._epoll.poll.return_value = [(fd, select.EPOLLPRI)]  # type: ignore[union-attr]
    assert events.counts() == {ALL_DEVICES: 1, "/dev/md2": 2, "/dev/nbd4": 1}
    assert len(events._handlers) == 9


@pytest.mark.parametrize("last", ["broken", "write-pending"])
async def test_only_a_broken_array_state_is_an_event(events, tmp_path, last) -> None:
    """md does not signal the end of "write-pending"."""
    add_array(tmp_path, "md1", "dm-1")
    events._watch_md(ALL_DEVICES)
    state = tmp_path / "md1/md/array_state"
    (fd,) = (fd for fd in events._md["md1"] if os.readlink(f"/proc/self/fd/{fd}") == str(state))
    events._epoll.poll.return_value = [(fd, select.EPOLLPRI)]
    for value in ("write-pending", "active", "clean", last):
        assert not events._changed.is_set()
        state.write_text(f"{value}\n")
        events._handle_events()
    events._epoll.poll.return_value = []
    state.write_text("broken\n")
    await until(events._changed.is_set)
    assert events.counts()["/dev/md1"] == 1


def test_without_an_event_source_all_devices_count_as_changed() -> None:
    events = KernelEvents(Mock())
    assert events.counts()[ALL_DEVICES] != events.counts()[ALL_DEVICES]


async def test_only_devices_with_new_activity_are_returned(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    def write(**changed: str) -> None:
        lines = {f"dm{n}": "9 0 72 4 5 0 40 3 0" for n in range(2000)} | changed
        text = "".join(f" 253 {n[2:]:>7} dm-{n[2:]} {lines[n]} 8 7 0 0 0 0 0 0\n" for n in lines)
        stats.write_text(text)

    async def here(act: Mock, *_: object) -> object:
        return act()

    monkeypatch.setattr(kernel, "_DISKSTATS", stats := tmp_path / "diskstats")
    host = kernel.HostKernel(Mock(call=here), tmp_path)
    write()
    await host.device_activity()
    write(dm1="10 0 80 5 5 0 40 3 0", dm2="9 0 72 4 6 0 48 4 0", dm1999="9 0 72 4 5 0 40 3 2")
    with Instructions() as work:
        found = await host.device_activity()
    assert found == {"/dev/dm-1": (10, 5, 0), "/dev/dm-2": (9, 6, 0), "/dev/dm-1999": (9, 5, 2)}
    assert work.count < 2000


def test_draining_exports_are_found_in_one_reading() -> None:
    answer = [
        {"id": f"e-1-{n:016x}-key", "node-name": f"x-{n:016x}", "shutting-down": n == 5}
        for n in range(1000)
    ]
    with Instructions() as work:
        (found,) = qmp_commands.draining_exports(NodeId("h1"), answer)
    assert found.extent == f"{5:016x}"
    assert work.count < 20 * len(answer)
