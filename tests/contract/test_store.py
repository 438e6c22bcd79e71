"""Tests what the port for the store promises, with the real store and with the fake."""

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.fakes.etcd import one_member
from vastskyd.model.ids import NodeId
from vastskyd.ports.store import Store
from vastskyd.simulator.store import MemoryStore
from vastskyd.store.etcd.gateway import Gateway
from vastskyd.store.etcd.records import EtcdRecords
from vastskyd.store.sqlite import SqliteStore

Reopen = Callable[[], Store]


@pytest.fixture
def etcd(tmp_path: Path) -> Iterator[Gateway]:
    with one_member(tmp_path / "etcd") as gateway:
        yield gateway


@pytest.fixture(params=["sqlite", "memory", "etcd"])
def reopen(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Reopen]:
    """Returns the store as a newly started manager finds it."""
    opened: list[SqliteStore] = []
    records: dict[str, dict[str, bytes]] = {}
    shared = None
    if request.param == "etcd":
        gateway = request.getfixturevalue("etcd")
        shared = EtcdRecords(NodeId("m"), gateway, tmp_path / "cluster.db")
        asyncio.run(shared.fill(()))

    def again() -> Store:
        if shared is not None:
            return asyncio.run(shared.open())
        if request.param == "memory":
            return MemoryStore(records)
        while opened:
            opened.pop().close()
        opened.append(SqliteStore(tmp_path / "cluster.db"))
        return opened[0]

    yield again
    for store in opened:
        store.close()


def contents(store: Store) -> dict[str, dict[str, bytes]]:
    found: dict[str, dict[str, bytes]] = {}
    for kind, key, content in store.rows():
        found.setdefault(kind, {})[key] = content
    return found


def test_a_new_store_is_empty(reopen: Reopen) -> None:
    assert contents(reopen()) == {}


def test_commits_survive_reopening(reopen: Reopen) -> None:
    store = reopen()
    store.commit((("volume", "v1", b"one"), ("disk", "v1", b"\0\xff")), ())
    assert (
        contents(store)
        == contents(reopen())
        == {"volume": {"v1": b"one"}, "disk": {"v1": b"\0\xff"}}
    )


def test_a_put_replaces(reopen: Reopen) -> None:
    store = reopen()
    store.commit((("k", "a", b"1"),), ())
    store.commit((("k", "a", b"2"),), ())
    assert contents(reopen()) == {"k": {"a": b"2"}}


def test_the_last_put_of_one_commit_wins(reopen: Reopen) -> None:
    reopen().commit((("k", "a", b"1"), ("k", "a", b"2")), ())
    assert contents(reopen()) == {"k": {"a": b"2"}}


def test_deleting_the_last_record_removes_its_kind(reopen: Reopen) -> None:
    store = reopen()
    store.commit((("k", "a", b"1"), ("l", "a", b"2")), ())
    store.commit((), (("k", "a"),))
    assert contents(store) == contents(reopen()) == {"l": {"a": b"2"}}


def test_deleting_a_missing_record_succeeds(reopen: Reopen) -> None:
    store = reopen()
    store.commit((), (("k", "a"),))
    assert contents(store) == {}


def test_deletes_come_before_puts(reopen: Reopen) -> None:
    store = reopen()
    store.commit((("k", "a", b"1"),), ())
    store.commit((("k", "a", b"2"),), (("k", "a"),))
    assert contents(reopen()) == {"k": {"a": b"2"}}


def test_an_empty_commit_and_an_empty_value(reopen: Reopen) -> None:
    store = reopen()
    store.commit((), ())
    store.commit((("k", "", b""),), ())
    assert contents(reopen()) == {"k": {"": b""}}
