"""Tests what the port for the files of a pair promises, with real files and with the fake."""

import asyncio
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.store.small import file_system
from vastskyd.model.errors import DeviceError, NoSpaceError
from vastskyd.model.units import KIB
from vastskyd.ports.pair import CopyNote, CopyState, Lead, PairFiles
from vastskyd.simulator.pair import FakePairFiles, PairDisk
from vastskyd.simulator.store import MemoryStore
from vastskyd.simulator.world import World
from vastskyd.store.database_file import SqliteDatabaseFile
from vastskyd.store.pair_files import LocalPairFiles
from vastskyd.store.sqlite import SqliteStore, free_bytes

FIRST = CopyState(history=1, boot_id="boot", requested_s=1.0)
SECOND = CopyState(history=1, boot_id="boot", requested_s=2.0, is_synchronous=True)
ROWS = [("nodes", "n1", b"\0\xff"), ("nodes", "n2", b""), ("volumes", "v", b"old")]
LARGE = [("volumes", f"v{number:03}", bytes([number]) * 3000) for number in range(60)]
PAGE_BYTES = 4 * KIB


class RealHost:
    """`files` are those of the running daemon."""

    def __init__(self, state: Path, runtime: Path) -> None:
        self.state, self._runtime = state, runtime
        self.copy_path = state / "pair/copy.db"
        self.database = SqliteDatabaseFile(state / "manager.db")
        runtime.mkdir()
        self.files = self._open()

    def _open(self) -> LocalPairFiles:
        return LocalPairFiles(self.state, self._runtime, self.database, lambda _: None)

    def close(self) -> None:
        self.files.close()
        self.database.close()

    def restart(self) -> PairFiles:
        self.close()
        self.files = self._open()
        return self.files

    def reboot(self) -> PairFiles:
        shutil.rmtree(self._runtime)
        self._runtime.mkdir()
        return self.restart()

    def lead_with(self, rows: list[tuple[str, str, bytes]]) -> None:
        self.database.replace(tuple(rows), 0.0)

    def has_database(self) -> bool:
        return self.database.exists

    def fill(self) -> None:
        assert self.state.is_mount(), "only the variant with its own file system can be filled"
        with (self.state / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, free_bytes(self.state))

    def free(self) -> None:
        (self.state / "ballast").unlink()


class FakeHost:
    def __init__(self) -> None:
        self._disk, self._database, self._door = PairDisk(), MemoryStore(), World(1).door("n1")
        self._boots, self._is_full = 0, False
        self._database.lose()
        self.restart()

    def close(self) -> None:
        pass

    def restart(self) -> PairFiles:
        self.files = FakePairFiles(
            self._disk, self._database, self._door, str(self._boots), lambda: self._is_full
        )
        return self.files

    def reboot(self) -> PairFiles:
        self._boots += 1
        return self.restart()

    def lead_with(self, rows: list[tuple[str, str, bytes]]) -> None:
        self._database.replace(tuple(rows))

    def has_database(self) -> bool:
        return not self._database.missing

    def fill(self) -> None:
        self._is_full = True

    def free(self) -> None:
        self._is_full = False


Host = RealHost | FakeHost


@pytest.fixture(params=["real", "fake"])
async def host(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Host]:
    """The variant "small" has real files on a file system that a test can fill."""
    with ExitStack() as stack:
        if request.param == "small":
            stack.enter_context(file_system(tmp_path / "state", 1024))
        (tmp_path / "state").mkdir(exist_ok=True)
        is_fake = request.param == "fake"
        made = FakeHost() if is_fake else RealHost(tmp_path / "state", tmp_path / "run")
        yield stack.enter_context(closing(made))


only_real = pytest.mark.parametrize("host", ["real"], indirect=True)
can_be_filled = pytest.mark.parametrize("host", ["small", "fake"], indirect=True)


def copy_of(files: PairFiles) -> tuple[CopyState | None, list[tuple[str, str, bytes]]]:
    return files.copy_state(), list(files.copy_rows())


async def test_a_new_host_has_nothing(host: Host) -> None:
    files = host.files
    assert (files.lead(), files.copy_state(), files.note()) == (None, None, CopyNote())
    assert not list(files.former_rows())
    await files.discard_copy()
    files.retire_database()
    files.discard_former()
    files.discard()


async def test_the_lead_and_the_copy_survive_a_reboot(host: Host) -> None:
    host.files.save_lead(lead := Lead(boot_id="boot", may_fence=True))
    await host.files.save_copy(FIRST, ROWS, replace=True)
    assert copy_of(host.files) == copy_of(host.reboot()) == (FIRST, ROWS)
    assert list(host.files.copy_rows("nodes")) == ROWS[:2]
    assert host.files.lead() == lead


async def test_changes_keep_the_other_records(host: Host) -> None:
    await host.files.save_copy(FIRST, ROWS, replace=True)
    await host.files.save_copy(FIRST, [("nodes", "n1", None), ("volumes", "v", b"new")])
    await host.files.save_copy(SECOND)
    assert copy_of(host.restart()) == (SECOND, [ROWS[1], ("volumes", "v", b"new")])


async def test_a_replacement_keeps_no_other_record(host: Host) -> None:
    await host.files.save_copy(FIRST, ROWS, replace=True)
    await host.files.save_copy(SECOND, [ROWS[0], ("pair", "pair", b"")], replace=True)
    assert copy_of(host.restart()) == (SECOND, [ROWS[0], ("pair", "pair", b"")])


async def test_a_cancelled_change_does_not_overtake_the_next_one(host: Host) -> None:
    cancelled = asyncio.create_task(host.files.save_copy(FIRST, LARGE, replace=True))
    await asyncio.sleep(0)
    cancelled.cancel()
    await host.files.save_copy(SECOND, ROWS, replace=True)
    assert copy_of(host.restart()) == (SECOND, ROWS)


async def test_the_note_survives_a_restart_but_no_reboot(host: Host) -> None:
    host.files.save_note(note := CopyNote(polled_s=5.0, is_outdated=True))
    assert host.files.note() == host.restart().note() == note
    assert host.reboot().note() == CopyNote()


async def test_discarding_the_copy_keeps_the_lead(host: Host) -> None:
    host.files.save_lead(Lead(alone=True))
    await host.files.save_copy(FIRST, ROWS, replace=True)
    await host.files.discard_copy()
    assert (host.files.copy_state(), host.restart().copy_state()) == (None, None)
    assert host.files.lead() == Lead(alone=True)
    await host.files.save_copy(SECOND)
    assert copy_of(host.files) == (SECOND, [])


async def test_discarding_everything_keeps_the_former_database(host: Host) -> None:
    host.lead_with(ROWS)
    host.files.retire_database()
    host.files.save_lead(Lead(alone=True))
    host.files.save_note(CopyNote(polled_s=5.0))
    await host.files.save_copy(FIRST, ROWS, replace=True)
    host.files.discard()
    for files in (host.files, host.restart()):
        assert (files.lead(), files.copy_state(), files.note()) == (None, None, CopyNote())
    assert list(host.files.former_rows()) == ROWS


async def test_only_the_last_retired_database_is_kept(host: Host) -> None:
    for rows in (LARGE, ROWS):
        host.lead_with(rows)
        host.files.retire_database()
        host.files.retire_database()
        assert not host.has_database()
        assert list(host.reboot().former_rows()) == rows
    host.files.discard_former()
    assert not list(host.files.former_rows())


@can_be_filled
@pytest.mark.parametrize("replace", [False, True])
async def test_a_full_disk_changes_neither_the_state_nor_a_record(
    host: Host, replace: bool
) -> None:
    await host.files.save_copy(FIRST, ROWS, replace=True)
    host.fill()
    with pytest.raises((NoSpaceError, DeviceError)):
        await host.files.save_copy(SECOND, LARGE, replace=replace)
    assert host.files.copy_state() == FIRST
    host.free()
    assert copy_of(host.files) == copy_of(host.restart()) == (FIRST, ROWS)
    await host.files.save_copy(SECOND, LARGE, replace=True)
    assert copy_of(host.files) == (SECOND, LARGE)


@can_be_filled
async def test_a_full_disk_keeps_the_lead_and_allows_discarding_the_copy(host: Host) -> None:
    host.files.save_lead(Lead(alone=True))
    await host.files.save_copy(FIRST, ROWS, replace=True)
    host.fill()
    with pytest.raises((NoSpaceError, DeviceError)):
        host.files.save_lead(Lead(may_fence=True))
    await host.files.discard_copy()
    assert (host.restart().lead(), host.files.copy_state()) == (Lead(alone=True), None)


@can_be_filled
async def test_a_full_disk_allows_spoiling_the_lead(host: Host) -> None:
    host.files.save_lead(Lead(alone=True, is_replicated=True))
    host.fill()
    host.files.spoil_lead()
    assert host.restart().lead() == Lead(may_fence=True)


@can_be_filled
async def test_a_daemon_that_starts_on_a_full_disk_finds_its_copy_later(host: Host) -> None:
    await host.files.save_copy(FIRST, ROWS, replace=True)
    host.close()
    host.fill()
    assert host.restart().copy_state() in (None, FIRST)
    host.free()
    assert copy_of(host.files) == (FIRST, ROWS)


@only_real
async def test_a_killed_daemon_leaves_the_state_with_its_records(host: RealHost) -> None:
    """Cuts the log at each page, as a crash during the commit would."""
    await host.files.save_copy(FIRST, ROWS, replace=True)
    await host.restart().save_copy(SECOND, LARGE, replace=True)
    log_path = host.copy_path.with_name("copy.db-wal")
    database, log, found = host.copy_path.read_bytes(), log_path.read_bytes(), []
    for size_bytes in (*range(0, len(log), PAGE_BYTES), len(log)):
        host.close()
        host.copy_path.write_bytes(database)
        log_path.write_bytes(log[:size_bytes])
        found.append(copy_of(host.restart()))
    assert found == [(FIRST, ROWS)] * (len(found) - 1) + [(SECOND, LARGE)]


@only_real
@pytest.mark.parametrize("is_open", [False, True], ids=["at the start", "while open"])
@pytest.mark.parametrize("page", [0, 3, 20])
async def test_a_damaged_copy_is_replaced(host: RealHost, page: int, is_open: bool) -> None:
    await host.files.save_copy(FIRST, LARGE, replace=True)
    host.restart()
    if is_open:
        assert host.files.copy_state() == FIRST
    with host.copy_path.open("r+b") as file:
        file.seek(page * PAGE_BYTES)
        file.write(b"\xa5" * PAGE_BYTES)
    if not is_open:
        assert host.files.copy_state() is None
    await host.files.save_copy(SECOND, ROWS, replace=True)
    assert copy_of(host.files) == copy_of(host.restart()) == (SECOND, ROWS)


@only_real
async def test_a_copy_with_an_unreadable_state_counts_as_none(host: RealHost) -> None:
    with closing(SqliteStore(host.copy_path)) as store:
        store.commit((("copy", "state", b"\xc1"),), ())
    assert host.files.copy_state() is None
    await host.files.save_copy(FIRST, ROWS, replace=True)
    assert copy_of(host.restart()) == (FIRST, ROWS)


@only_real
async def test_an_unreadable_lead_is_the_most_cautious_one(host: RealHost) -> None:
    host.files.save_lead(Lead(boot_id="boot", alone=True))
    (host.state / "pair/lead.json").write_text("{")
    assert host.restart().lead() == Lead(may_fence=True)


@only_real
async def test_only_the_owner_reads_the_files(host: RealHost) -> None:
    host.lead_with(ROWS)
    host.files.retire_database()
    host.files.save_lead(Lead())
    await host.files.save_copy(FIRST, ROWS, replace=True)
    assert not [each for each in host.state.rglob("*") if each.stat().st_mode & 0o077]


@only_real
async def test_closed_files_accept_no_change(host: RealHost) -> None:
    closed = host.files
    host.restart()
    with pytest.raises(DeviceError):
        closed.save_lead(Lead(alone=True))
    with pytest.raises(DeviceError):
        await closed.save_copy(FIRST)
    assert (host.files.lead(), host.files.copy_state()) == (None, None)
