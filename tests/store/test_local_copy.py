"""A manager's local copy of the shared records."""

from contextlib import closing
from pathlib import Path

import msgspec
import pytest

from vastskyd.model.errors import NoSpaceError
from vastskyd.store.etcd.local_copy import LocalCopy
from vastskyd.store.sqlite import SqliteStore

OLD, NEW = (msgspec.msgpack.encode({"size": size}) for size in (1, 2))
ROWS = [("cluster", "c", OLD), ("volumes", "a", OLD), ("volumes", "b", OLD)]


@pytest.fixture
def copy(tmp_path):
    with closing(LocalCopy(tmp_path / "copy")) as made:
        made.replace(ROWS)
        assert made.rows() == ROWS
        yield made


def test_changes_apply_in_order(copy):
    copy.change({("volumes", "c"): OLD})
    copy.replace(ROWS[:2])
    copy.change({("volumes", "a"): None, ("cluster", "c"): NEW})
    assert copy.rows() == [("cluster", "c", NEW)]


def test_damaged_or_empty_store_does_not_replace_good_records(copy):
    copy.replace([(kind, key, content[:3]) for kind, key, content in ROWS])
    assert copy.rows() == ROWS
    copy.replace([])
    assert copy.rows() == ROWS


def test_changes_survive_a_full_file_system(copy, monkeypatch):
    def refuse(*_):
        raise NoSpaceError("full")

    with monkeypatch.context() as full:
        full.setattr(SqliteStore, "commit", refuse)
        copy.change({("volumes", "b"): None})
        with pytest.raises(NoSpaceError):
            copy.rows()
        assert copy.problem == "full"
    assert copy.rows() == ROWS[:2]
    assert not copy.problem


def test_damaged_file_is_written_again(tmp_path):
    (tmp_path / "copy").write_bytes(b"not a database" * 1000)
    with closing(LocalCopy(tmp_path / "copy")) as copy:
        copy.replace(ROWS)
        assert copy.rows() == ROWS


def test_archive_keeps_the_records_private(copy, tmp_path):
    copy.change({("volumes", "b"): None})
    kept = Path(copy.archive(0.0))
    copy.change({("volumes", "a"): None})
    assert copy.rows() == []
    assert kept.stat().st_mode & 0o077 == 0
    with closing(SqliteStore(kept)) as store:
        assert list(store.rows()) == ROWS[:2]


@pytest.mark.parametrize("pattern", ["copy", "copy*"])
def test_deleted_file_is_written_again(copy, tmp_path, pattern):
    for path in tmp_path.glob(pattern):
        path.unlink()
    copy.change({("volumes", "b"): None})
    copy.close()
    with closing(LocalCopy(tmp_path / "copy")) as again:
        assert again.rows() == ROWS[:2]
