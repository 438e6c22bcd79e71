"""The space of deleted objects becomes usable again."""

import asyncio
import contextlib
import itertools
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.objects.format_fixtures import unpack
from tests.objects.gateways import (
    SMALL,
    assert_no_leaks,
    data_files,
    get,
    options_for,
    payload,
    sql,
)
from tests.waiting import HANG_LIMIT_S, until
from vastskyd.model.units import MIB
from vastskyd.objects import gateway, maintenance
from vastskyd.objects.errors import NoSpaceError
from vastskyd.objects.gateway import open_store
from vastskyd.objects.index import sqlite_space
from vastskyd.objects.index.database import now_ms
from vastskyd.objects.index.sqlite import FILE_NAME
from vastskyd.objects.program import status

KEYS = [b"%d" % number for number in range(400)]


def index_bytes(directory):
    return sum(path.stat().st_size for path in directory.glob(f"{FILE_NAME}*"))


async def write_and_delete(store):
    await store.create_bucket("small")
    await asyncio.gather(*(store.put("small", key, payload(16_000, key)) for key in KEYS))
    assert index_bytes(store.options.directory) > 6 * MIB
    await asyncio.gather(*(store.delete("small", key) for key in KEYS[:-1]))


@pytest.mark.parametrize("released", [False, True])
async def test_index_shrinks(tmp_path, monkeypatch, released):
    monkeypatch.setattr(gateway, "POLL_S", 0.05)
    if released:
        unpack(tmp_path)
    async with open_store(options_for(tmp_path, maintenance=True)) as store:
        await write_and_delete(store)
        await until(lambda: index_bytes(tmp_path) < MIB)
        assert await get(store, KEYS[-1], bucket="small") == payload(16_000, KEYS[-1])


@pytest.mark.parametrize("released", [False, True])
async def test_large_log_is_truncated_when_idle(tmp_path, monkeypatch, released):
    """The objects are deleted before a checkpoint, so the index file itself never shrinks."""
    if released:
        unpack(tmp_path)
    async with open_store(options_for(tmp_path)) as store:
        await store.create_bucket("small")
        for key in KEYS[:100]:
            await store.put("small", key, payload(16_000, key))
        for key in KEYS[1:100]:
            await store.delete("small", key)
        monkeypatch.setattr(sqlite_space, "IDLE_S", HANG_LIMIT_S)
        await store.index.shrink()
        assert index_bytes(tmp_path) > MIB, "the log of a busy index should be reused"
        monkeypatch.setattr(sqlite_space, "IDLE_S", 0)
        await store.index.shrink()
        assert index_bytes(tmp_path) < MIB
        assert await get(store, KEYS[0], bucket="small") == payload(16_000, KEYS[0])


async def test_large_index_of_the_previous_release_is_rewritten_on_request(tmp_path, monkeypatch):
    monkeypatch.setattr(sqlite_space, "REWRITE_BYTES_MAX", 0)
    monkeypatch.setattr(status, "PROGRESS_S", 0)
    unpack(tmp_path)
    async with open_store(options_for(tmp_path)) as store:
        await write_and_delete(store)
        await store.index.shrink()
        assert index_bytes(tmp_path) > 6 * MIB
        await asyncio.to_thread(status.reclaim, store.options)
        assert index_bytes(tmp_path) < MIB
        assert await get(store, b"mp") == b"onetwo"
        assert await sql(store, "SELECT queued_ms FROM deletions") == [(0,)]


async def test_queued_space_is_reported_and_reclaimed(tmp_path, index_url, monkeypatch, capsys):
    monkeypatch.setattr(gateway, "POLL_S", 0.05)
    monkeypatch.setattr(status, "PROGRESS_S", HANG_LIMIT_S)
    options = options_for(tmp_path, index_url, delete_delay_s=3600, maintenance=True)
    async with open_store(options) as store:
        await store.create_bucket("b")
        for _ in range(3):
            await store.put("b", b"k", bytes(MIB))
        async with open_store(options_for(tmp_path, index_url, reserve_bytes=2**60)) as full:
            with pytest.raises(NoSpaceError, match=r"at least 2\.0 MiB .* --reclaim"):
                await full.put("b", b"k", bytes(MIB))
        await asyncio.to_thread(status.show, options, as_json=True)
        assert json.loads(capsys.readouterr().out)["sets"][0]["deleted_bytes"] == 2 * MIB
        await asyncio.to_thread(status.reclaim, options)
        assert capsys.readouterr().out == "set 1: freed 2.0 MiB\n"
        await assert_no_leaks(store)
        assert not await sql(store, "SELECT * FROM deletion_sizes")


async def test_reclaiming_in_a_cluster_does_not_affect_later_deletions(tmp_path):
    async with open_store(options_for(tmp_path, delete_delay_s=3600)) as store:
        await store.create_bucket("b")
        await store.put("b", b"k", payload(SMALL))
        before_ms = now_ms() - 1
        await store.delete("b", b"k")
        for store.reclaimed_ms, count in ((before_ms, 1), (2 * before_ms, 1), (now_ms(), 0)):
            await maintenance.delete_queued(store, store.sets.own())
            assert len(data_files(tmp_path)) == count


async def fill_and_empty(directory):
    """Runs in a file system of 112 MiB."""
    async with open_store(options_for(directory)) as store:
        await store.create_bucket("b")
        with contextlib.suppress(NoSpaceError):
            for count in itertools.count():
                await store.put("b", b"%d" % count, bytes(16_000))
        await store.index.shrink()
        await store.index.scan(lambda session: session.run("PRAGMA wal_checkpoint(TRUNCATE)"))
        with contextlib.suppress(OSError):
            (directory / "other").write_bytes(bytes(112 * MIB))
        assert not os.statvfs(directory).f_bavail
        for number in range(count):
            await store.delete("b", b"%d" % number)
        await store.index.shrink()
        assert index_bytes(directory) < MIB
        (directory / "other").unlink()
        await store.put("b", b"large", bytes(40 * MIB))


@pytest.mark.long
def test_file_system_without_a_free_block_can_be_emptied(tmp_path):
    unshare = ["unshare", "--map-root-user", "--mount"]
    if subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("needs a mount namespace")
    script = f'mount -t tmpfs -o size=112m tmpfs "$1" && exec "$0" -m {__name__} "$1"'
    command = [*unshare, "sh", "-c", script, sys.executable, tmp_path]
    assert subprocess.run(command, check=False, timeout=HANG_LIMIT_S).returncode == 0


if __name__ == "__main__":
    asyncio.run(fill_and_empty(Path(sys.argv[1])))
