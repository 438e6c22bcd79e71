"""Checks the manager's database file when it is missing, damaged or replaced."""

import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from itertools import groupby
from pathlib import Path

import pytest

from vastskyd.model.cluster.manager_records import Access
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import DamagedError, NotFoundError
from vastskyd.store.database_file import SqliteDatabaseFile
from vastskyd.store.sqlite import SqliteStore

NOW_S = 1_763_700_000.0
STAMP = "20251121T044000Z"
OLD = (("k", "a", b"old"),)
NEW = (("k", "a", b"new"), ("k", "b", b"too"))


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "manager.db"


def make(path: Path) -> None:
    store = SqliteStore(path)
    store.commit(OLD, ())
    store.close()


def content(path: Path) -> dict[str, dict[str, bytes]]:
    store = SqliteStore(path)
    try:
        return store.load()
    finally:
        store.close()


def test_missing_database_is_not_created(path: Path) -> None:
    with pytest.raises(NotFoundError, match="is missing"):
        SqliteDatabaseFile(path).open()
    assert not path.exists()


@pytest.mark.parametrize("damage", [b"garbage" * 999, b"SQLite format 3\0" + b"\xa5" * 8000])
def test_damaged_database_is_reported_and_unchanged(path: Path, damage: bytes) -> None:
    path.write_bytes(damage)
    with pytest.raises(DamagedError):
        SqliteDatabaseFile(path).open()
    assert path.read_bytes() == damage


def test_empty_file_opens_without_records(path: Path) -> None:
    """SQLite treats an empty file as a new database, which has no cluster."""
    make(path)
    path.write_bytes(b"")
    database = SqliteDatabaseFile(path)
    assert database.open().load() == {}
    database.close()


@pytest.mark.parametrize("is_open", [False, True])
def test_replace_archives_the_old_database(path: Path, is_open: bool) -> None:
    make(path)
    database = SqliteDatabaseFile(path)
    if is_open:
        database.open()
    kept = database.replace(NEW, NOW_S)
    assert kept == str(path.with_name(f"manager.db.{STAMP}"))
    assert content(Path(kept)) == {"k": {"a": b"old"}}
    assert database.open().load() == {"k": {"a": b"new", "b": b"too"}}
    database.close()
    assert path.stat().st_mode & 0o077 == 0


def test_damaged_database_is_archived_unchanged(path: Path) -> None:
    path.write_bytes(b"garbage" * 999)
    database = SqliteDatabaseFile(path)
    with pytest.raises(DamagedError):
        database.open()
    kept = database.replace(NEW, NOW_S)
    assert Path(kept).read_bytes() == b"garbage" * 999
    assert database.open().load()["k"]["b"] == b"too"
    database.close()


def test_wal_is_archived_too(path: Path) -> None:
    """After a manager was killed, its last commits are only in the log."""
    make(path)
    reader = sqlite3.connect(path)
    reader.execute("SELECT * FROM record").fetchall()
    store = SqliteStore(path)
    store.commit((("k", "late", b"1"),), ())
    assert path.with_name("manager.db-wal").stat().st_size > 0
    store._connection.close()
    database = SqliteDatabaseFile(path)
    kept = Path(database.archive(NOW_S))
    reader.close()
    store.close()
    assert content(kept)["k"] == {"a": b"old", "late": b"1"}


def test_archive_handles_a_missing_file_and_equal_timestamps(path: Path) -> None:
    database = SqliteDatabaseFile(path)
    assert database.archive(NOW_S) == ""
    assert database.replace(OLD, NOW_S) == ""
    first, second = database.replace(NEW, NOW_S), database.replace(OLD, NOW_S)
    assert (Path(first).name, Path(second).name) == (
        f"manager.db.{STAMP}",
        f"manager.db.{STAMP}.2",
    )
    assert content(Path(first)) == {"k": {"a": b"old"}}
    assert content(path) == {"k": {"a": b"old"}}


def test_leftover_of_an_interrupted_replace_is_ignored(path: Path) -> None:
    make(path.with_name("manager.db.new"))
    database = SqliteDatabaseFile(path)
    with pytest.raises(NotFoundError):
        database.open()
    database.replace(NEW, NOW_S)
    assert database.open().load() == {"k": {"a": b"new", "b": b"too"}}
    database.close()
    assert sorted(p.name for p in path.parent.iterdir()) == ["manager.db", "manager.db.lock"]


@pytest.mark.parametrize("is_closed", [False, True])
def test_crash_during_a_replacement_leaves_the_old_or_the_new_records(
    path: Path, is_closed: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A copy of the directory before each of its changes stands for a crash at that point."""
    (state := path.parent / "state").mkdir()
    database, images = SqliteDatabaseFile(state / path.name), list[Path]()
    make(state / path.name)
    reader = sqlite3.connect(state / path.name)
    if not is_closed:  # the last commit stays in the log
        reader.execute("SELECT * FROM record").fetchall()
    database.open().commit((("k", "a", b"late"),), ())

    def after_a_copy(change: Callable[..., object]) -> Callable[..., object]:
        def copy_and_change(*arguments: object) -> object:
            images.append(shutil.copytree(state, path.parent / str(len(images))))
            return change(*arguments)

        return copy_and_change

    with monkeypatch.context() as patch:
        for name in ("rename", "link", "unlink"):
            patch.setattr(os, name, after_a_copy(getattr(os, name)))
        database.replace(NEW, NOW_S)
    reader.close()
    found = []
    for image in images:
        with closing(SqliteDatabaseFile(image / path.name)) as restarted:
            found.append(restarted.open().load()["k"]["a"])
        assert not list(image.glob("*.ready"))
    assert [value for value, _ in groupby(found)] == [b"late", b"new"]


def test_access_file_is_private_and_outlives_the_database(path: Path) -> None:
    database, file = SqliteDatabaseFile(path), path.with_name("access.json")
    assert database.access() is None
    access = Access(cluster="c", roles={"s1": (Role.STORAGE,)}, sealing_key="1" * 64)
    database.save_access(access)
    database.replace(NEW, NOW_S)
    assert (database.access(), file.stat().st_mode & 0o777) == (access, 0o600)
    file.write_text("{")
    assert database.access() is None
