"""SpreadOSD's MessagePack-RPC methods, over a socket and on a real store."""

import asyncio
import os
import re
import time
from pathlib import Path

import msgpack
import pytest

from tests.objects.spread.front import BUCKET, RpcError, corrupt, open_front
from tests.waiting import until
from vastskyd import __version__
from vastskyd.objects.config import StoreOptions
from vastskyd.objects.errors import ConfigError
from vastskyd.objects.gateway import open_store
from vastskyd.objects.spread import rpc as rpc_module
from vastskyd.objects.spread.calls import METHODS
from vastskyd.objects.spread.messages import MESSAGE_BYTES_MAX
from vastskyd.objects.values import Selector

MIB = 1024 * 1024
CHANGES = (
    ("add", "k", "x", {}),
    ("add_data", "k", "x"),
    ("addv", "n", "k", "x", {}),
    ("addv_data", "n", "k", "x"),
    ("update_attrs", "k", {}),
    ("remove", "k"),
    ("delete", "k"),
    ("deletet", 2**40, "k"),
    ("deletev", "old", "k"),
)


async def add_two(rpc):
    old = await rpc("addv", "old", "k", "first", {"n": "1"})
    return old, await rpc("add", "k", "second", {"n": "2"})


def test_reference_lists_every_method():
    page = (Path(__file__).parents[3] / "docs/reference/older-interfaces.md").read_text()
    table = page.partition("| Method |")[2].partition("\n\n")[0]
    cells = " ".join(re.findall(r"^\| ([^|]+)", table, re.M))
    assert {name.encode() for name in re.findall(r"`(\w+)`", cells)} == METHODS.keys()


@pytest.mark.parametrize("size", [0, 5, 3 * MIB + 1])
async def test_binary_data_keys_and_attributes_are_preserved(rpc, size):
    key, data, attributes = b"../\xff\0 %", os.urandom(size), {b"\xfe": b"\r\n" * 40}
    okey = await rpc("add", key, data, attributes)
    assert okey[0] == key
    assert await rpc("get", key) == [data, attributes]
    assert await rpc("getd_data", okey) == data
    assert await rpc("read", key, size // 2, 2**64 - 1) == data[size // 2 :]
    assert await rpc("read", key, size + 1, 1) == b""


async def test_versions_are_selected_by_time_and_name(rpc):
    before = int(time.time())
    old, new = await add_two(rpc)
    assert before <= old[1] < new[1]
    for letter, version in (("t", old[1]), ("t", new[1] - 1), ("v", "old")):
        assert await rpc(f"get{letter}", version, "k") == [b"first", {b"n": b"1"}]
        assert await rpc(f"get{letter}_data", version, "k") == b"first"
        assert await rpc(f"get{letter}_attrs", version, "k") == {b"n": b"1"}
        assert await rpc(f"read{letter}", version, "k", 1, 3) == b"irs"
        assert (await rpc(f"url{letter}", version, "k")).endswith(b"/direct/1/%d/k" % old[1])
    assert await rpc("get_data", "k") == await rpc("gett_data", 2**64 - 1, "k") == b"second"
    assert await rpc("gett_data", old[1] - 1, "k") is None
    assert await rpc("readd", ["k", old[1], 99], 3, 9) == b"st"
    assert await rpc("getd_data", ["k", new[1] + 1, 1]) is None
    newest = await rpc("addv_data", "old", "k", "third")
    assert await rpc("getv", "old", "k") == [b"third", {}]
    assert await rpc("util_locate", "k") == [[newest, b"old"], [new, None], [old, b"old"]]


async def test_results_for_a_missing_key(rpc):
    for letter, version in (("", ()), ("t", (2**40,)), ("v", ("name",))):
        assert await rpc(f"get{letter}", *version, "k") == [None, None]
        for method in (f"get{letter}_data", f"get{letter}_attrs", f"url{letter}"):
            assert await rpc(method, *version, "k") is None
        assert await rpc(f"read{letter}", *version, "k", 0, 1) is None
        assert await rpc(f"delete{letter}", *version, "k") is False
    assert await rpc("update_attrs", "k", {}) is None
    assert await rpc("remove", "k") is False
    assert await rpc("util_locate", "k") == []


async def test_update_replaces_the_attributes_without_a_new_version(rpc):
    _, new = await add_two(rpc)
    assert await rpc("update_attrs", "k", {"count": 3, "ok": True}) == new
    assert await rpc("get", "k") == [b"second", {b"count": b"3", b"ok": b"true"}]
    assert await rpc("getv_attrs", "old", "k") == {b"n": b"1"}


async def test_remove_keeps_the_versions(rpc):
    old, new = await add_two(rpc)
    assert await rpc("remove", "k") is True
    assert await rpc("remove", "k") is await rpc("delete", "k") is False
    assert await rpc("update_attrs", "k", {}) is await rpc("get_data", "k") is None
    assert await rpc("gett_data", new[1], "k") == b"second"
    assert [okey for okey, _ in await rpc("util_locate", "k")] == [new, old]


async def test_delete_uncovers_the_previous_version(rpc):
    _, new = await add_two(rpc)
    await rpc("add_data", "k", "third")
    assert await rpc("deletet", new[1], "k") is True
    assert await rpc("get_data", "k") == b"third"
    assert await rpc("delete", "k") is True
    assert await rpc("get_data", "k") == b"first"
    assert await rpc("deletev", "old", "k") is True
    assert await rpc("util_locate", "k") == []


async def test_statistics(rpc):
    await add_two(rpc)
    await rpc("delete", "k")
    for _ in range(3):
        await rpc("get", "k")
    names = ("db_items", "cmd_write", "cmd_read", "cmd_delete", "pid", "version")
    values = [await rpc("stat", name) for name in names]
    assert values == [1, 2, 3, 1, os.getpid(), __version__.encode()]
    assert 0 <= await rpc("stat", "uptime") < await rpc("stat", "time") <= time.time()


async def test_url_names_the_gateway_of_the_set(tmp_path):
    config = tmp_path / "config.toml"
    config.write_text('[[set]]\nid = 1\ndirect_url = "http://127.0.0.2:1/"\n')
    async with open_front(tmp_path, config_file=config) as front:
        rpc = await front.connect()
        _, vtime, _ = await rpc("add_data", "a/b c", "x")
        assert await rpc("url", "a/b c") == b"http://127.0.0.2:1/direct/1/%d/a%%2Fb%%20c" % vtime


@pytest.mark.parametrize("mode", ["latest", "time", "name"])
async def test_read_only_modes(tmp_path, mode):
    async with open_front(tmp_path) as front:
        old, new = await add_two(await front.connect())
    version, expected = {
        "latest": (Selector(), b"second"),
        "time": (Selector(at_time=old[1]), b"first"),
        "name": (Selector(vname=b"old"), b"first"),
    }[mode]
    async with open_front(tmp_path, read_only=True, default_version=version) as front:
        rpc = await front.connect()
        for change in CHANGES:
            with pytest.raises(RpcError, match="read-only mode"):
                await rpc(*change)
        assert (await front.http("PUT", "/data/k", data=b"x"))[0] == 403
        assert await rpc("get_data", "k") == expected
        assert await front.http("GET", "/data/k") == (200, expected)
        assert await rpc("gett_data", new[1], "k") == b"second"


async def test_bucket_without_versions_is_refused(tmp_path):
    async with open_store(StoreOptions(directory=tmp_path)) as store:
        await store.create_bucket(BUCKET)
    with pytest.raises(ConfigError, match="needs versioning"):
        await open_front(tmp_path).__aenter__()


async def test_other_networks_have_no_access(tmp_path):
    async with open_front(tmp_path, network="192.0.2.0/24") as front:
        with pytest.raises(ConnectionError):
            await (await front.connect())("add_data", "k", "x")
        assert (await front.http("PUT", "/data/k", data=b"x"))[0] == 403
        assert await front.store.count_objects(BUCKET) == 0


async def test_invalid_calls_get_an_error_and_keep_the_connection(rpc):
    for message, *call in (
        ("no method", "send"),
        (r"Usage: readt\(vtime, key, offset, size\)", "readt", "k"),
        ("key must be a string", "get", 7),
        ("vtime must be an integer", "gett", "1", "k"),
        ("offset must be an integer", "read", "k", -1, 1),
        ("okey must be", "getd_data", ["k"]),
        ("must be a map", "add", "k", "x", "attrs"),
        ("must be a string, a number", "add", "k", "x", {"a": []}),
        ("exceed 65536", "add", "k", "x", {"a": "x" * 65536}),
        ("1024", "add_data", "k" * 1025, "x"),
        ("no such status", "stat", "nodes"),
    ):
        with pytest.raises(RpcError, match=message):
            await rpc(*call)
    assert await rpc("stat", "db_items") == 0


async def test_pipelined_requests_and_notifications_run_in_order(rpc):
    rpc.send([2, "add_data", ["k", "notified"]])
    rpc.send([0, 7, "get_data", ["k"]])
    rpc.send([0, 8, "delete", ["k"]])
    assert [await rpc.receive(), await rpc.receive()] == [
        [1, 7, None, b"notified"],
        [1, 8, None, True],
    ]


async def test_endless_message_closes_the_connection(front, rpc):
    async def send_endlessly():
        rpc.writer.write(b"\x94\x00\x01\xa3add\x93\xa1k\xdb\xff\xff\xff\xff")
        for _ in range(2 * MESSAGE_BYTES_MAX // MIB):
            rpc.writer.write(bytes(MIB))
            await rpc.writer.drain()

    with pytest.raises(ConnectionError):
        await send_endlessly()
    assert await (await front.connect())("get_data", "k") is None


async def test_incomplete_message_times_out(tmp_path):
    async with open_front(tmp_path, wait_s=0.01) as front:
        rpc = await front.connect()
        rpc.writer.write(b"\x94\x00")
        with pytest.raises(ConnectionError):
            await rpc.receive()


async def test_connections_are_bounded(front, rpc, monkeypatch):
    monkeypatch.setattr(rpc_module, "CONNECTIONS_MAX", 1)
    await rpc("stat", "pid")
    with pytest.raises(ConnectionError):
        await (await front.connect())("stat", "pid")


async def test_large_messages_take_turns(front, monkeypatch):
    put, release, active = front.store.put, asyncio.Event(), []

    async def held(*arguments, **options):
        active.append(1)
        await release.wait()
        return await put(*arguments, **options)

    monkeypatch.setattr(front.store, "put", held)
    clients = [await front.connect() for _ in range(rpc_module.LARGE_MESSAGES_MAX + 2)]
    adds = asyncio.gather(*(rpc("add_data", "k", bytes(MIB // 2)) for rpc in clients))
    await until(lambda: len(active) >= rpc_module.LARGE_MESSAGES_MAX)
    small = await front.connect()
    for _ in range(50):
        await small("stat", "pid")
    held_at_once = len(active)
    release.set()
    await adds
    assert held_at_once == rpc_module.LARGE_MESSAGES_MAX


async def test_shutdown_finishes_a_request_that_has_begun(front, rpc):
    idle = await front.connect()
    await idle("stat", "pid")
    first, second = (msgpack.packb([0, n, "add_data", ["k", "x"]]) for n in (1, 2))
    rpc.writer.write(first + second[:5])
    await rpc.receive()
    stopping = asyncio.create_task(front.rpc_server.aclose())
    with pytest.raises(ConnectionError):
        await idle.receive()
    rpc.writer.write(second[5:])
    assert (await rpc.receive())[:3] == [1, 2, None]
    await stopping


@pytest.mark.parametrize(("offset", "error"), [(100, RpcError), (9 * MIB - 1, ConnectionError)])
async def test_corrupt_data_is_never_returned(tmp_path, front, rpc, offset, error):
    await front.store.put(BUCKET, b"k", bytes(9 * MIB))
    corrupt(tmp_path, offset)
    with pytest.raises(error):
        await rpc("get_data", "k")
