"""Replaces the database on a nearly full file system, and kills the process at every step."""

import os
import sys
from collections.abc import Callable
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import pytest

from tests.store.identity_fixtures import IDENTITY
from tests.store.small import file_system
from vastskyd.model.errors import NoSpaceError, NotFoundError
from vastskyd.model.units import KIB
from vastskyd.store import identity_file
from vastskyd.store.database_file import SqliteDatabaseFile
from vastskyd.store.new_database import Records
from vastskyd.store.sqlite import SqliteStore, free_bytes

NOW_S = 1_763_700_000.0
OLD: Records = (("k", "a", b"old"), ("k", "late", b"in the log alone"))
# 1 MB, like the records of 250 volumes.
NEW: Records = tuple(("volume", f"v{n}", n.to_bytes(2, "big") * 2000) for n in range(250))

FEW = NEW[:3]

# File system calls, as Python's audit hooks name them.
STEPS = frozenset({"open", "os.link", "os.remove", "os.rename", "os.truncate", "sqlite3.connect"})
STEPS_MAX = 200


def content(path: Path) -> dict[str, dict[str, bytes]]:
    with closing(SqliteStore(path)) as store:
        assert store.integrity() == "ok"
        return store.load()


def by_kind(records: Records) -> dict[str, dict[str, bytes]]:
    return {records[0][0]: {key: value for _, key, value in records}}


def killed(path: Path) -> None:
    """A database whose manager was killed: the last commit is only in the log."""
    child = os.fork()
    if child == 0:
        store = SqliteStore(path)
        store.commit(OLD, ())
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    assert path.with_name(path.name + "-wal").stat().st_size


def files(directory: Path) -> dict[str, bytes]:
    return {
        each.name: each.read_bytes() for each in directory.iterdir() if each.name[-4:] != "lock"
    }


@pytest.mark.parametrize("size_kib", range(100, 1600, 100))
def test_full_disk_leaves_the_old_records_intact(tmp_path: Path, size_kib: int) -> None:
    with file_system(tmp_path / "state", size_kib) as place:
        path = place / "manager.db"
        killed(path)
        before = files(place)
        with pytest.raises(NoSpaceError, match=r"they need 2 MiB, and [01] MiB are free") as caught:
            SqliteDatabaseFile(path).replace(NEW, NOW_S)
        assert "free some space" in caught.value.hint
        assert files(place) == before
        assert content(path) == by_kind(OLD)


@pytest.mark.parametrize("size_kib", range(1800, 3000, 100))
def test_new_records_are_complete_and_writable(tmp_path: Path, size_kib: int) -> None:
    with file_system(tmp_path / "state", size_kib) as place:
        path = place / "manager.db"
        killed(path)
        database = SqliteDatabaseFile(path)
        kept = database.replace(NEW, NOW_S)
        assert database.open().load() == by_kind(NEW)
        database.open().commit((("volume", "one more", b"x"),), ())
        database.close()
        assert content(Path(kept)) == by_kind(OLD)


def survives(act: Callable[[], object], kill_at: int) -> bool:
    """Runs `act` in a process that is killed before step `kill_at`. Returns whether `act` ended
    first."""
    child = os.fork()
    if child == 0:
        passed = 0

        def step(event: str, _: tuple[Any, ...]) -> None:
            nonlocal passed
            passed += event in STEPS
            if passed >= kill_at:
                os._exit(9)

        sys.addaudithook(step)
        act()
        os._exit(0)
    return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0


def test_kill_at_any_step_leaves_no_partial_database(tmp_path: Path) -> None:
    for kill_at in range(1, STEPS_MAX):
        place = tmp_path / str(kill_at)
        place.mkdir()
        path = place / "manager.db"
        killed(path)
        done = survives(partial(SqliteDatabaseFile(path).replace, FEW, NOW_S), kill_at)
        kept = [each for each in place.glob("manager.db.2*") if each.name.endswith("Z")]
        found = None
        database = SqliteDatabaseFile(path)
        try:
            found = database.open().load()
        except NotFoundError:
            assert kept, kill_at
        database.close()
        assert found in (None, by_kind(OLD), by_kind(FEW)), kill_at
        if found != by_kind(OLD):
            assert [content(each) for each in kept] == [by_kind(OLD)], kill_at
        database.replace(FEW, NOW_S)
        assert database.open().load() == by_kind(FEW), kill_at
        database.close()
        if done:
            return
    pytest.fail(f"it is not done after {STEPS_MAX} steps")


def test_a_kill_at_any_step_leaves_the_old_identity_or_the_new_one(tmp_path: Path) -> None:
    other = msgspec.structs.replace(IDENTITY, rack="elsewhere")
    for kill_at in range(1, STEPS_MAX):
        identity_file.save(tmp_path, IDENTITY)
        if survives(partial(identity_file.save, tmp_path, other), kill_at):
            assert kill_at > 2
            assert identity_file.load(tmp_path) == other
            return
        assert identity_file.load(tmp_path) in (IDENTITY, other)
    pytest.fail(f"it is not done after {STEPS_MAX} steps")


@pytest.mark.parametrize("left_kib", [0, 16, 64, 256])
def test_opening_on_a_full_disk_succeeds_or_reports_no_space(tmp_path: Path, left_kib: int) -> None:
    with file_system(tmp_path / "state", 1024) as place:
        path = place / "manager.db"
        killed(path)
        path.with_name("manager.db-shm").unlink()
        with (place / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, free_bytes(place) - left_kib * KIB)
        database = SqliteDatabaseFile(path)
        if left_kib < 64:
            with pytest.raises(NoSpaceError, match="not enough space to open it") as caught:
                database.open()
            assert "df " in caught.value.hint
            (place / "ballast").unlink()
        assert database.open().load() == by_kind(OLD)
        database.close()
