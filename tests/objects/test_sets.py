"""Several gateways with one set each: placement, failures of sets, drain and reload."""

import asyncio
import errno
import gc
import os
import ssl
import threading
from contextlib import AsyncExitStack

import aiohttp
import pytest
from msgspec.structs import replace

from tests.free_port import free_port
from tests.objects.certificates import create_tls
from tests.objects.gateways import (
    SMALL,
    STREAMED,
    assert_no_leaks,
    data_files,
    flip_bit,
    get,
    options_for,
    payload,
    stream,
    write_config,
)
from tests.waiting import HANG_LIMIT_S, until
from vastskyd.objects import errors, gateway, maintenance
from vastskyd.objects.config import read_config
from vastskyd.objects.index import files
from vastskyd.objects.index.sqlite import SqliteDatabase
from vastskyd.objects.sets import table
from vastskyd.objects.sets.base import url_path
from vastskyd.objects.sets.tls import create_context
from vastskyd.objects.values import BucketSettings


class Site:
    """Sets 1 and 2 are in rack r1, and set 3 is in r2."""

    def __init__(self, directory, index_url):
        self.directory = directory
        self.index_url = index_url
        self.tls = create_tls(directory / "tls")
        self.ports = {number: free_port() for number in (1, 2, 3)}
        self.sets = {
            number: {
                "id": number,
                "rack": f"r{number // 3 + 1}",
                "url": f"https://127.0.0.1:{port}",
            }
            for number, port in self.ports.items()
        }
        self.config = directory / "config.toml"
        self.gateways = {}
        self._stacks = {}
        self.change(1)

    def change(self, number, **settings):
        self.sets[number] |= settings
        write_config(self.config, *self.sets.values())
        for store in self.gateways.values():
            store.configure(read_config(self.config))

    async def start(self, number, **changes):
        options = options_for(
            self.directory / str(number),
            self.index_url,
            set_id=number,
            config_file=self.config,
            tls=self.tls,
            set_listen=("127.0.0.1", self.ports[number]),
        )
        stack = self._stacks[number] = AsyncExitStack()
        opened = gateway.open_store(replace(options, **changes))
        self.gateways[number] = await stack.enter_async_context(opened)
        return self.gateways[number]

    async def stop(self, number):
        self.gateways.pop(number, None)
        await self._stacks.pop(number).aclose()

    def files(self, number):
        return data_files(self.directory / str(number))

    def counts(self):
        return [len(self.files(number)) for number in self.ports]

    def do_not_wait(self, number):
        """Makes a gateway try each set once. Its time limits for single calls stay."""
        sets = self.gateways[number].sets
        sets.options = replace(sets.options, wait_s=0)


@pytest.fixture
async def site(tmp_path, index_url, monkeypatch):
    monkeypatch.setattr(gateway, "POLL_S", 0.05)
    monkeypatch.setattr(table, "RETRY_S", 0.01)
    # On a loaded machine, a slow TLS handshake would send a file to another set.
    monkeypatch.setattr("vastskyd.objects.sets.remote._CONNECT_S", HANG_LIMIT_S)
    # All gateways share one SQLite file, so that the default tier covers remote sets.
    init = SqliteDatabase.__init__
    monkeypatch.setattr(SqliteDatabase, "__init__", lambda db, _, wait: init(db, tmp_path, wait))
    site = Site(tmp_path, index_url)
    try:
        for number in site.ports:
            await site.start(number)
        await site.gateways[1].create_bucket("b")
        await site.gateways[1].create_bucket("two", BucketSettings(locations=2))
        yield site
    finally:
        for number in list(site.gateways):
            await site.stop(number)


async def put_many(store, count, bucket="b"):
    await asyncio.gather(*(store.put(bucket, b"%d" % n, payload(SMALL, n)) for n in range(count)))


async def test_every_gateway_reads_what_any_has_just_written(site):
    site.change(1, weight=0)
    for number, size in [(1, 10), (2, SMALL), (1, STREAMED), (1, 2 * 2**20), (3, STREAMED)]:
        data = payload(size, number)
        await site.gateways[number].put("b", b"k", stream(data, 2**18))
        for store in site.gateways.values():
            reader = await store.open("b", b"k")
            assert await reader.read() == data
            assert await reader.read(size // 2, size - 1) == data[size // 2 : -1]
            assert [each.size for each in (await store.list_objects("b")).entries] == [size]
    for store in site.gateways.values():
        await assert_no_leaks(store)


async def test_one_of_the_gateways_wins_a_conditional_put(site):
    def if_absent(current):
        if current:
            raise FileExistsError

    for key in (b"1", b"2", b"3"):
        puts = [
            store.put("b", key, payload(SMALL), condition=if_absent)
            for store in [*site.gateways.values()] * 2
        ]
        results = await asyncio.gather(*puts, return_exceptions=True)
        assert sum(isinstance(each, FileExistsError) for each in results) == 5
    await until(lambda: sum(site.counts()) == 3)


async def test_files_follow_the_weights(site):
    site.change(2, weight=30)
    site.change(3, weight=0)
    await put_many(site.gateways[3], 8)
    assert site.counts() == [2, 6, 0]
    usage = await site.gateways[1].index.scan(files.usage)
    assert [(each.files, each.size) for each in usage] == [(2, 2 * SMALL), (6, 6 * SMALL)]


async def test_two_locations_and_reads_from_the_own_rack(site, caplog):
    site.change(1, weight=0)
    data = payload(STREAMED)
    info = await site.gateways[1].put("two", b"k", data)
    assert await site.gateways[1].sets_of(info) == (2, 3)
    # A gateway reveals which copy it tries first by reporting the damage.
    for damaged, nearby, distant in [(2, 1, 3), (3, 3, 1)]:
        flip_bit(site.files(damaged)[0], 2**20)
        caplog.clear()
        assert await get(site.gateways[distant], b"k", bucket="two") == data
        assert "checksum" not in caplog.text
        assert await get(site.gateways[nearby], b"k", bucket="two") == data
        assert "checksum" in caplog.text
        flip_bit(site.files(damaged)[0], 2**20)
    for number in (2, 3):
        flip_bit(site.files(number)[0], 0)
    with pytest.raises(errors.CorruptError):
        await get(site.gateways[1], b"k", bucket="two")


async def test_two_locations_survive_a_rack_but_are_never_reduced_to_one(site):
    await site.gateways[1].put("two", b"k", payload(SMALL))
    await site.stop(3)
    site.do_not_wait(1)
    assert await get(site.gateways[1], b"k", bucket="two") == payload(SMALL)
    with pytest.raises(errors.UnavailableError, match="Set 3"):
        await site.gateways[1].put("two", b"k", payload(SMALL, 1))
    site.change(3, weight=0)
    with pytest.raises(errors.UnavailableError, match="2 racks"):
        await site.gateways[1].put("two", b"k", payload(SMALL, 1))
    await until(lambda: sum(site.counts()) == 2)


async def test_lost_set_stops_only_reads_of_its_own_objects(site, caplog):
    store = site.gateways[1]
    await put_many(store, 3)
    (key,) = [k for k in (b"0", b"1", b"2") if (await store.locate("b", k))[0].sets == (2,)]
    await site.stop(2)
    waiting = asyncio.create_task(get(site.gateways[3], key))
    await until(lambda: "Set 2 is unavailable" in caplog.text)
    site.do_not_wait(1)
    with pytest.raises(errors.UnavailableError):
        await get(store, key)
    for size in (STREAMED, SMALL, SMALL):
        await store.put("b", b"new", payload(size))
        assert await get(store, b"new") == payload(size)
    await site.start(2)
    assert await waiting == payload(SMALL, int(key))
    await until(lambda: not store.sets.read_cost(2)[0], "the probe finds the set")
    await put_many(store, 6)
    assert len(site.files(2)) > 1


async def test_put_waits_for_the_only_set(site, caplog):
    site.change(1, weight=0)
    site.change(3, weight=0)
    await site.stop(2)
    put = asyncio.create_task(site.gateways[1].put("b", b"k", payload(STREAMED)))
    await until(lambda: "Set 2 is unavailable" in caplog.text)
    await site.start(2)
    await put
    assert await get(site.gateways[3], b"k") == payload(STREAMED)


@pytest.mark.parametrize("failure", ["client", "set"])
async def test_interrupted_stream_leaves_no_remote_file(site, failure):
    async def body():
        yield payload(STREAMED)
        await until(lambda: site.files(2))
        if failure == "client":
            raise EOFError
        await site.stop(2)
        await site.start(2)
        yield payload(STREAMED)

    site.change(1, weight=0)
    site.change(3, weight=0)
    with pytest.raises(EOFError if failure == "client" else errors.UnavailableError):
        await site.gateways[1].put("b", b"k", body())
    assert await site.gateways[1].count_objects("b") == 0
    await until(lambda: not site.files(2))


async def test_unmounted_set_is_unavailable_and_its_mount_point_stays_empty(site, tmp_path):
    await put_many(site.gateways[1], 3)
    (tmp_path / "2").rename(tmp_path / "volume")
    (tmp_path / "2").mkdir()
    for restart in (False, True):
        if restart:
            await site.stop(2)
            await site.start(2)
        for number in (1, 2):
            site.do_not_wait(number)
            reads = [get(site.gateways[number], b"%d" % n) for n in range(3)]
            kinds = {type(each) for each in await asyncio.gather(*reads, return_exceptions=True)}
            assert kinds == {bytes, errors.UnavailableError}
            for _ in range(3):
                await site.gateways[number].put("b", b"new", payload(SMALL))
        assert not list((tmp_path / "2").iterdir())
    (tmp_path / "volume").replace(tmp_path / "2")
    for n in range(3):
        assert await get(site.gateways[1], b"%d" % n) == payload(SMALL, n)


async def test_new_store_requires_its_mount_point(tmp_path, index_url):
    with pytest.raises(errors.ConfigError, match="not a mount point"):
        async with gateway.open_store(options_for(tmp_path, index_url, require_mount=True)):
            pass
    assert not list(tmp_path.iterdir())


async def test_full_sets_take_no_files_but_serve_reads_and_deletions(site):
    await put_many(site.gateways[1], 3)
    for number in (2, 3):
        await site.stop(number)
        await site.start(number, reserve_bytes=2**62)
    for size in (SMALL, STREAMED, SMALL):
        await site.gateways[2].put("b", b"new", payload(size))
    assert site.counts() == [4, 1, 1]
    site.change(1, weight=0)
    for size in (SMALL, STREAMED):
        with pytest.raises(errors.NoSpaceError):
            await site.gateways[2].put("b", b"new", payload(size))
    for n in range(3):
        assert await get(site.gateways[1], b"%d" % n) == payload(SMALL, n)
        await site.gateways[1].delete("b", b"%d" % n)
    await assert_no_leaks(site.gateways[2])


@pytest.mark.parametrize(
    ("call", "code", "error"),
    [("write", errno.ENOSPC, errors.NoSpaceError), ("fsync", errno.EIO, errors.UnavailableError)],
)
async def test_disk_error_fails_the_put(core, tmp_path, monkeypatch, call, code, error):
    def fail(*_):
        raise OSError(code, os.strerror(code))

    async def body():
        yield payload(STREAMED)
        patch.setattr(os, call, fail)
        yield b"more"

    with monkeypatch.context() as patch, pytest.raises(error):
        await core.put("b", b"k", body())
    assert await core.count_objects("b") == 0
    await until(lambda: not data_files(tmp_path))


async def test_drain_moves_everything_and_keeps_the_racks_apart(site):
    store = site.gateways[3]
    site.change(2, weight=0)
    await put_many(store, 4, "two")
    flip_bit(site.files(1)[0], 0)  # The other rack's copy replaces it.
    site.change(3, weight=0)
    upload = await store.create_upload("b", b"parts")
    part = await store.put_part("b", b"parts", upload.id, 1, payload(STREAMED))
    opened_before = await store.open("two", b"0")
    site.change(2, weight=1)
    site.change(3, weight=100)
    site.change(1, draining=True)
    await maintenance.drain(site.gateways[1], site.gateways[1].sets.own())
    await assert_no_leaks(site.gateways[1])
    assert not site.files(1)
    await site.stop(1)
    await store.complete_upload("b", b"parts", upload.id, [(1, part.etag)])
    assert await get(store, b"parts") == payload(STREAMED)
    assert [(await store.locate("two", b"%d" % n))[0].sets for n in range(4)] == [(2, 3)] * 4
    for path in site.files(3):
        path.unlink()
    assert await opened_before.read() == payload(SMALL, 0)


async def test_drain_skips_corrupt_files_and_discards_copies_of_deleted_ones(site, monkeypatch):
    store = site.gateways[1]
    site.change(2, weight=0)
    site.change(3, weight=0)
    await store.put("b", b"corrupt", payload(SMALL))
    flip_bit(site.files(1)[0], 0)
    await store.put("b", b"deleted", payload(SMALL))
    site.change(2, weight=1)
    site.change(1, draining=True)
    write = store.index.write

    async def delete_first(operation, *args):
        if operation is files.move:
            await site.gateways[3].delete("b", b"deleted")
        return await write(operation, *args)

    monkeypatch.setattr(store.index, "write", delete_first)
    with pytest.raises(errors.UnavailableError, match="1 files"):
        await maintenance.drain(store, store.sets.own())
    await assert_no_leaks(store)
    await until(lambda: site.counts() == [1, 0, 0])


async def test_set_is_added_and_drained_by_editing_the_file_under_load(site, tmp_path, caplog):
    await site.stop(1)
    store = await site.start(1, maintenance=True, delete_delay_s=0.5)
    await put_many(store, 9)

    async def load():
        while True:
            for n in range(9):
                assert await get(site.gateways[2], b"%d" % n) == payload(SMALL, n)
            await site.gateways[3].put("b", b"0", payload(SMALL, 0))

    client = asyncio.create_task(load())
    site.config.write_text("[[set]]\nid = 'broken'")
    await until(lambda: "Keeping the previous configuration" in caplog.text)
    (tmp_path / "4").mkdir()
    site.sets[1]["draining"] = True
    write_config(site.config, *site.sets.values(), {"id": 4, "path": tmp_path / "4", "weight": 50})
    await until(lambda: client.done() or (site.files(4) and not site.files(1)))
    assert client.cancel(), client.exception()
    await asyncio.wait([client])


async def test_set_server_refuses_strangers_and_bad_requests(site, tmp_path):
    await site.gateways[1].put("b", b"k", payload(SMALL))
    name = site.files(1)[0].name
    store_id = site.gateways[1].index.store_id
    base = site.sets[1]["url"] + url_path(store_id, 1)
    anonymous = ssl.create_default_context(cafile=site.tls.ca)
    anonymous.check_hostname, anonymous.verify_mode = False, ssl.CERT_NONE
    foreign = create_tls(tmp_path / "foreign")
    async with aiohttp.ClientSession() as client:
        for tls in (replace(foreign, ca=site.tls.ca), replace(site.tls, ca=foreign.ca), None):
            context = create_context(tls, server=False) if tls else anonymous
            with pytest.raises(aiohttp.ClientError):
                await client.delete(base + name, ssl=context)
        context = create_context(site.tls, server=False)
        for method, url, status in [
            ("GET", f"{base}{name}?size={SMALL}&start=0&end=1", 200),
            ("GET", f"{base}{name}?size={2**40}&start=0&end={2**40}", 400),
            ("GET", f"{base}{name}?size=-1", 400),
            ("POST", f"{base}{name}", 503),
            ("POST", f"{base}..%2F{name}", 400),
            ("PATCH", f"{base}{name}", 405),
            ("DELETE", site.sets[1]["url"] + url_path(store_id, 2) + name, 421),
            ("DELETE", site.sets[1]["url"] + url_path("0" * 32, 1) + name, 421),
        ]:
            async with client.request(method, url, ssl=context) as response:
                assert response.status == status, (method, url)
    assert await get(site.gateways[2], b"k") == payload(SMALL)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("[[set]]\nid = 1\n[[set]]\nid = 1", "more than once"),
        ("[[set]]\nid = 1\nweight = -1", "weight"),
        ("[[set]]\nid = 1\nwieght = 1", "unknown field"),
        ("[[set]]\nid = 2", "needs a url or a path"),
        ("[[set]]\nid = 2\nurl = 'http://127.0.0.1:1'", "url"),
        ("[[set]]\nid = 2\nurl = 'https://127.0.0.1:1'", "requires a CA"),
        ("[[key]]\nid = 'a'\nsecret = 'short'", "secret"),
        ("[[set", "config.toml"),
    ],
)
async def test_bad_configuration_is_refused(tmp_path, text, message):
    (tmp_path / "config.toml").write_text(text)
    with pytest.raises(errors.ConfigError, match=message):
        async with gateway.open_store(options_for(tmp_path, config_file=tmp_path / "config.toml")):
            pass


async def test_keys_are_reloaded(tmp_path, monkeypatch):
    monkeypatch.setattr(gateway, "POLL_S", 0.01)
    path = tmp_path / "config.toml"
    path.write_text("[[key]]\nid = 'alice'\nsecret = 'a long secret'")
    async with gateway.open_store(options_for(tmp_path, config_file=path)) as store:
        assert store.access_key("alice").secret == "a long secret"
        assert "secret" not in repr(store.config)
        path.write_text("[[key]]\nid = 'bob'\nsecret = 'another secret'\nread_only = true")
        await until(lambda: store.access_key("bob"))
        assert store.access_key("alice") is None


async def test_put_is_repeated_when_the_response_of_the_only_set_is_lost(site, monkeypatch):
    async def lose_first_response(*args):
        await request(*args)
        monkeypatch.setattr(remote, "request", request)
        raise remote.unavailable("connection lost")

    site.change(1, weight=0)
    site.change(3, weight=0)
    remote = site.gateways[1].sets.get(2)
    request = remote.request
    monkeypatch.setattr(remote, "request", lose_first_response)
    await site.gateways[1].put("b", b"k", payload(SMALL))
    assert await get(site.gateways[3], b"k") == payload(SMALL)


async def test_inline_objects_leave_the_reserve_for_deletions(tmp_path):
    async with gateway.open_store(options_for(tmp_path)) as store:
        await store.create_bucket("b")
        await store.put("b", b"k", b"data")
    async with gateway.open_store(options_for(tmp_path, reserve_bytes=2**62)) as store:
        with pytest.raises(errors.NoSpaceError):
            await store.put("b", b"more", b"data")
        await store.delete("b", b"k")


async def test_requests_that_give_up_on_a_hung_volume_leave_nothing_queued(tmp_path, monkeypatch):
    class Buffer(bytes):
        def __del__(self):
            freed.append(self[0])

    freed, volume, statvfs = [], threading.Event(), os.statvfs
    async with gateway.open_store(options_for(tmp_path)) as store:
        await store.create_bucket("b", BucketSettings(inline=False))
        local = store.sets.own()
        local._options = store.sets.options = replace(store.options, wait_s=0.01)
        monkeypatch.setattr(os, "statvfs", lambda path: volume.wait() and statvfs(path))
        try:
            for number in range(40):
                with pytest.raises(errors.UnavailableError, match="timed out"):
                    await store.put("b", b"k", Buffer([number]))
            gc.collect()
            assert len(freed) >= 20  # All but those of the blocked threads.
        finally:
            volume.set()
    assert not data_files(tmp_path)


async def test_large_upload_stops_at_the_reserve(core):
    async def body():
        yield payload(STREAMED)
        core.sets.own()._options = replace(core.options, reserve_bytes=2**62)
        yield payload(STREAMED)

    with pytest.raises(errors.NoSpaceError):
        await core.put("b", b"k", body())
