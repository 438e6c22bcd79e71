"""Tests the export server's threads with this machine's QEMU, and with Debian 13's."""

import asyncio
import contextlib
import os
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from tests.contract.exports_world import QemuWorld
from tests.transports.authority import Authority
from tests.transports.nbd_client import NbdClient, RefusedError
from tests.transports.qemu_versions import major_version, world
from tests.transports.thread_activity import largest_epoll_set, serving_thread
from tests.waiting import until
from vastskyd.kernel import sysfs
from vastskyd.model.cluster.records import Encryption
from vastskyd.model.errors import UnreachableError
from vastskyd.model.export_names import export_unit
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.ports.transport import Export
from vastskyd.transports.nbd import io_threads, target, warm_up
from vastskyd.transports.nbd.qmp import Qmp
from vastskyd.transports.nbd.target import QemuExports

__all__ = ["world"]

HEAD, OTHER_HEAD = NodeId("head1"), NodeId("head2")
FIRST, SECOND = (Export(HEAD, ExtentId(digit * 16), 3, digit) for digit in "12")
MAIN = 0


async def has_threads() -> bool:
    return await major_version() >= 10


async def add(world: QemuWorld, export: Export, disk: int) -> None:
    await world.exports.ensure_server(world.server(export.head))
    await world.exports.add(export, world.devices()[disk])


def thread_of(world: QemuWorld, export: Export) -> int:
    """Returns the id of the thread that serves the export, or MAIN."""
    pid = world.systemd.processes[export_unit(export.head)].pid
    thread = serving_thread(pid, world.server(export.head).port, export.name)
    return MAIN if thread == pid else thread


def limit_host(world: QemuWorld, threads: int) -> None:
    folder = world.systemd.run_directory
    world.exports = QemuExports(folder / "vastsky", folder / "credentials", world.systemd, threads)


async def test_each_disk_keeps_its_own_thread(world: QemuWorld) -> None:
    """QEMU 7.2 must get none: it would abort when the first connection is closed."""
    await add(world, FIRST, 0)
    await add(world, SECOND, 1)
    threads = [thread_of(world, FIRST), thread_of(world, SECOND)]
    assert len({MAIN, *threads}) == (3 if await has_threads() else 1)
    await world.restarted().end_paths(HEAD, FIRST.extent, FIRST.epoch)
    await world.exports.remove(HEAD, SECOND.extent)
    await add(world, SECOND, 1)
    assert [thread_of(world, FIRST), thread_of(world, SECOND)] == threads


async def test_further_exports_of_a_disk_need_no_queries(world: QemuWorld, monkeypatch) -> None:
    await add(world, FIRST, 0)
    thread = thread_of(world, FIRST)
    await world.exports.remove(HEAD, FIRST.extent)
    await world.exports.add(FIRST, world.devices()[0])
    await world.exports.remove(HEAD, FIRST.extent)
    commands, execute = [], Qmp.execute

    async def recorded(qmp, command, *arguments, **named):
        commands.append(command)
        return await execute(qmp, command, *arguments, **named)

    monkeypatch.setattr(Qmp, "execute", recorded)
    await world.exports.add(FIRST, world.devices()[0])
    assert commands == ["qmp_capabilities", "blockdev-add", "block-export-add"]
    assert thread_of(world, FIRST) == thread


async def test_server_that_replaces_a_crashed_one_gets_its_own_threads(world: QemuWorld) -> None:
    await add(world, FIRST, 0)
    await add(world, SECOND, 1)
    await world.crash(HEAD)
    await add(world, SECOND, 1)
    assert (thread_of(world, SECOND) != MAIN) == await has_threads()


async def test_server_of_an_older_release_gets_threads_without_a_restart(world: QemuWorld) -> None:
    limit_host(world, 0)
    await add(world, FIRST, 0)
    with contextlib.closing(NbdClient(world.server(HEAD).port, FIRST.name)) as old:
        world.restarted()
        await add(world, SECOND, 1)
        assert thread_of(world, FIRST) == MAIN
        assert (thread_of(world, SECOND) != MAIN) == await has_threads()
        old.write(0, b"y" * 512)
        await world.exports.remove(HEAD, FIRST.extent)
        with pytest.raises(RefusedError):
            old.write(0, b"y" * 512)


async def test_disks_beyond_a_servers_limit_share_threads(
    world: QemuWorld, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(io_threads, "SERVER_MAX", 1)
    await add(world, FIRST, 0)
    await add(world, SECOND, 1)
    assert thread_of(world, FIRST) == thread_of(world, SECOND)


async def test_server_beyond_the_hosts_limit_gets_one_thread(world: QemuWorld) -> None:
    limit_host(world, 1)
    other = msgspec.structs.replace(SECOND, head=OTHER_HEAD)
    await add(world, FIRST, 0)
    await add(world, other, 1)
    assert (thread_of(world, FIRST) != MAIN) == await has_threads()
    assert (thread_of(world, other) != MAIN) == await has_threads()


@pytest.mark.parametrize("rotates", [False, True])
async def test_only_an_ssd_has_several_threads(world, monkeypatch, rotates) -> None:
    monkeypatch.setattr(sysfs, "is_rotational", lambda _: rotates)
    exports = [Export(HEAD, ExtentId(f"{n:016x}"), 3, f"export{n}") for n in range(8)]
    for export in exports:
        await add(world, export, 0)
    expected = 4 if await has_threads() and not rotates else 1
    assert len({thread_of(world, export) for export in exports}) == expected


@pytest.mark.lab
@pytest.mark.parametrize("world", ["debian-13"], indirect=True)
@pytest.mark.parametrize("error", [PermissionError, asyncio.CancelledError])
async def test_failed_warm_up_leaves_a_usable_server(world, monkeypatch, error) -> None:
    monkeypatch.setattr(warm_up, "run", AsyncMock(side_effect=error))
    if error is asyncio.CancelledError:
        with pytest.raises(error):
            await add(world, FIRST, 0)
        monkeypatch.undo()
        (left,) = await world.restarted().exports()
        await world.exports.remove(HEAD, left.extent)
    await add(world, FIRST, 0)
    assert await world.exports.exports() == (FIRST,)
    assert await uses_thread_pool(world) == (error is PermissionError)
    with contextlib.closing(NbdClient(world.server(HEAD).port, FIRST.name)) as client:
        client.write(0, b"y" * 512)


async def uses_thread_pool(world: QemuWorld) -> bool:
    async with world.exports._server(HEAD) as qmp:
        nodes = await qmp.execute("query-named-block-nodes", 5, flat=True)
    return "blklogwrites" in {node["drv"] for node in nodes}


@pytest.mark.lab
@pytest.mark.parametrize("world", ["debian-13"], indirect=True)
@pytest.mark.parametrize("threads", [0, 8])
async def test_aio_requests_are_reserved_before_the_first_request(world, threads: int) -> None:
    def reservations() -> int:
        pid = world.systemd.processes[export_unit(HEAD)].pid
        return Path(f"/proc/{pid}/maps").read_text().count("[aio]")

    limit_host(world, threads)
    for _ in range(2):  # the next process of the server has none
        await add(world, FIRST, 0)
        assert reservations() == 1
        with contextlib.closing(NbdClient(world.server(HEAD).port, FIRST.name)) as client:
            client.write(0, b"x" * 512)
            limit_host(world, threads)  # a new vastskyd warms up a thread that is in use
            await add(world, SECOND, 0)
            client.write(0, b"y" * 512)
        before = reservations()
        assert thread_of(world, SECOND) == MAIN or threads
        assert reservations() == before
        assert not await uses_thread_pool(world)
        await world.exports.stop_server(HEAD)


@pytest.mark.lab
@pytest.mark.parametrize("world", ["debian-13"], indirect=True)
async def test_aio_requests_that_run_out_during_the_warm_up(world, monkeypatch) -> None:
    monkeypatch.setattr(io_threads, "has_aio_requests", Mock(side_effect=[True, False]))
    await add(world, FIRST, 0)
    assert await uses_thread_pool(world)


@pytest.mark.lab
@pytest.mark.parametrize("world", ["debian-13"], indirect=True)
async def test_idle_connections_are_left_to_epoll(world: QemuWorld) -> None:
    await add(world, FIRST, 0)
    pid = world.systemd.processes[export_unit(HEAD)].pid
    with contextlib.ExitStack() as stack:
        for _ in range(10):
            client = NbdClient(world.server(HEAD).port, FIRST.name)
            stack.enter_context(contextlib.closing(client)).read(0, 4096)
        assert largest_epoll_set(pid) >= 10
        await world.exports.remove(HEAD, FIRST.extent)
        with pytest.raises(RefusedError):
            client.write(0, b"y" * 512)


async def test_slow_server_is_not_stopped_for_the_temporary_export(world, monkeypatch) -> None:
    await add(world, FIRST, 0)
    monkeypatch.setattr(target, "_cut", AsyncMock(side_effect=UnreachableError("no answer")))
    await world.exports.remove(HEAD, warm_up.EXTENT)
    assert await world.exports.exports() == (FIRST,)


def threads_of_servers(heads: int, disks: int) -> list[list[str]]:
    """Each head in turn asks for all threads of each SSD, which is the worst order for the last."""
    servers = [[] for _ in range(heads)]
    for own, disk, number in product(servers, range(disks), ("", 1, 2, 3)):
        wanted = f"io{number}-nvme{disk}"
        if io_threads.may_create(wanted, own, sum(map(len, servers)), io_threads.HOST_MAX):
            own.append(wanted)
    return servers


def test_further_threads_leave_one_for_each_of_eight_disks_of_twelve_heads() -> None:
    for own in threads_of_servers(12, 8):
        for disk, number in product(range(8), ("", 1, 2, 3)):
            _, chosen = io_threads.in_thread(("", {}), f"io{number}-nvme{disk}", own)
            assert chosen["iothread"].endswith(f"-nvme{disk}")


def test_aio_requests_must_cover_every_thread_of_a_crowded_host(monkeypatch, tmp_path) -> None:
    servers = threads_of_servers(40, 24)
    assert all(1 <= len(own) <= io_threads.SERVER_MAX for own in servers)
    monkeypatch.setattr(io_threads, "_AIO_COUNTERS", tmp_path)
    needed = sum(len(own) + 1 for own in servers) * 1024
    for free, suffices in ((needed - 1, False), (524288 - needed, True)):
        (tmp_path / "aio-max-nr").write_text(str(free))
        assert io_threads.has_aio_requests(io_threads.HOST_MAX, len(servers)) is suffices


class Writer:
    """Writes increasing numbers to one block until it is cut off."""

    def __init__(self, client: NbdClient, block: int) -> None:
        self.block, self.acknowledged = block, 0
        # A failed TLS write can leave an error in its thread, so no thread is used twice.
        thread = ThreadPoolExecutor(1)
        self.task = asyncio.wrap_future(thread.submit(self._write, client))
        thread.shutdown(wait=False)

    def _write(self, client: NbdClient) -> None:
        with contextlib.closing(client), contextlib.suppress(RefusedError):
            while True:
                client.write(self.block * 4096, (self.acknowledged + 1).to_bytes(4096, "big"))
                self.acknowledged += 1

    def stored(self, device: str) -> int:
        with open(device, "rb") as disk:
            os.posix_fadvise(disk.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            return int.from_bytes(os.pread(disk.fileno(), 4096, self.block * 4096), "big")


@pytest.mark.parametrize("encryption", Encryption)
async def test_draining_and_fencing_under_load(world: QemuWorld, encryption: Encryption) -> None:
    authority = Authority(world.systemd.run_directory / "vastsky" / "tls")
    authority.issue("store1", "server")
    context = authority.context(HEAD) if encryption is Encryption.TLS else None
    server = msgspec.structs.replace(world.server(HEAD), encryption=encryption)
    device, other_device = world.devices()
    await world.exports.ensure_server(server)
    await world.exports.add(SECOND, other_device)
    bystander = Writer(NbdClient(server.port, SECOND.name, context), 0)
    for number in range(10):
        await world.exports.add(FIRST, device)
        writers = [Writer(NbdClient(server.port, FIRST.name, context), n) for n in range(3)]
        for writer in writers:
            await until(lambda writer=writer: writer.acknowledged)
        if number % 2:
            await world.exports.remove(HEAD, FIRST.extent)
        else:
            await world.exports.end_paths(HEAD, FIRST.extent, FIRST.epoch)
        stored = [writer.stored(device) for writer in writers]
        for writer, at_the_cut in zip(writers, stored, strict=True):
            await writer.task
            assert writer.acknowledged <= at_the_cut == writer.stored(device)
    assert not bystander.task.done()
    await world.exports.stop_server(HEAD)
    await bystander.task


@pytest.mark.parametrize(("major", "is_safe"), [(7, False), (9, False), (10, True), ("x", False)])
def test_only_known_good_versions_get_threads(major: object, is_safe: bool) -> None:
    assert io_threads.are_safe({"qemu": {"major": major, "minor": 2}}) is is_safe


def test_extents_on_partitions_of_one_disk_share_its_thread(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    for extent, below in enumerate(("cciss!c0d0/p1", "cciss!c0d0/p2", "sdb")):
        (tmp_path / below).mkdir(parents=True)
        if "/" in below:
            (tmp_path / below / "partition").touch()
        slaves = tmp_path / f"dm-{extent}" / "slaves"
        slaves.mkdir(parents=True)
        (slaves / Path(below).name).symlink_to(tmp_path / below)
    for disk in ("cciss!c0d0", "sdb"):
        (tmp_path / disk / "queue").mkdir()
        (tmp_path / disk / "queue" / "rotational").write_text("1\n")
    found = [io_threads.thread_id(f"/dev/dm-{extent}", str(extent)) for extent in range(3)]
    assert found == ["io-cciss_c0d0", "io-cciss_c0d0", "io-sdb"]
