"""Limits, refusals, streaming and integrity of a single gateway."""

import asyncio
import hashlib
import os
import threading
from contextlib import aclosing

import pytest
from msgspec.structs import replace

from tests.objects.gateways import (
    SMALL,
    STREAMED,
    assert_no_leaks,
    data_files,
    flip_bit,
    get,
    payload,
    sql,
    stream,
)
from tests.waiting import until
from vastskyd.objects import errors
from vastskyd.objects.sets.base import CHUNK_BYTES
from vastskyd.objects.sets.file_format import BLOCK_BYTES
from vastskyd.objects.values import (
    RECORD_BYTES_MAX,
    Attributes,
    BucketSettings,
    Checksum,
    ExpiryRule,
    FileRange,
    Selector,
)


class RefusedError(Exception):
    pass


def refuse(*_):
    raise RefusedError


def if_absent(current):
    if current:
        raise RefusedError


async def test_sizes_and_ranges_around_every_boundary(core):
    for size in (0, SMALL - 1, SMALL, BLOCK_BYTES, BLOCK_BYTES + 1, CHUNK_BYTES, STREAMED):
        data = payload(size)
        for body in (data, stream(data)):
            sha = hashlib.sha256()
            info = await core.put(
                "b",
                b"k",
                body,
                hashers=[sha],
                verify=lambda got, sha=sha: Checksum("SHA256", sha.hexdigest(), str(got.size)),
            )
            reader = await core.open("b", b"k")
            assert reader.info == info
            assert info.etag == hashlib.md5(data).hexdigest()
            assert info.checksum == Checksum("SHA256", hashlib.sha256(data).hexdigest(), str(size))
            assert await core.sets_of(info) == ((1,) if size >= SMALL else ())
            assert await reader.read() == data
        for edge in (1, BLOCK_BYTES, CHUNK_BYTES, max(size, 1)):
            assert await reader.read(edge - 1, edge + 1) == data[edge - 1 : edge + 1]
    await assert_no_leaks(core)


async def read_pieces(reader, start=0, end=None):
    result = []
    async with aclosing(reader.pieces(start, end)) as pieces:
        async for piece in pieces:
            is_file = isinstance(piece, FileRange)
            data = os.pread(piece.file.fileno(), piece.size, piece.offset) if is_file else piece
            result.append((is_file, data))
    return result


async def test_large_local_ranges_are_offered_for_sendfile(core):
    data = payload(4 * CHUNK_BYTES + 10)
    await core.put("b", b"k", data)
    pieces = await read_pieces(await core.open("b", b"k"), 7)
    assert pieces == [(True, data[7:-10]), (False, data[-10:])]


async def test_large_bodies_are_hashed_off_the_event_loop(core):
    class Hasher:
        on_loop = 0

        def update(self, data):
            self.on_loop += len(data) * (threading.current_thread() is threading.main_thread())

    hasher = Hasher()
    await core.put("b", b"k", payload(CHUNK_BYTES * 5 // 4), hashers=[hasher])
    assert hasher.on_loop == 0


@pytest.mark.parametrize("size", [10, SMALL, STREAMED])
async def test_aborted_put_changes_nothing_and_leaves_no_file(core, tmp_path, size):
    async def truncated():
        yield payload(size)
        raise RefusedError

    await core.put("b", b"k", b"old")
    for body, hooks in [
        (truncated(), {}),
        (payload(size), {"verify": refuse}),
        (payload(size), {"condition": refuse}),
    ]:
        with pytest.raises(RefusedError):
            await core.put("b", b"k", body, **hooks)
    await core.sets.own().close()
    assert not data_files(tmp_path)
    assert await get(core, b"k") == b"old"


async def test_cancelled_put_leaves_no_file(core, tmp_path):
    async def stalled():
        yield payload(STREAMED)
        await asyncio.Event().wait()

    put = asyncio.create_task(core.put("b", b"k", stalled()))
    await until(lambda: data_files(tmp_path))
    put.cancel()
    await until(lambda: not data_files(tmp_path))


async def test_one_of_many_conditional_puts_wins(core):
    await asyncio.gather(*(core.get_bucket("b") for _ in range(20)))  # Opens all connections.
    puts = [core.put("b", b"k", b"%d" % n, condition=if_absent) for n in range(20)]
    results = await asyncio.gather(*puts, return_exceptions=True)
    winners = [b"%d" % n for n, each in enumerate(results) if not isinstance(each, RefusedError)]
    assert winners == [await get(core, b"k")]


async def test_operation_that_fails_halfway_is_undone_alone(core):
    async def halfway(session):
        await session.run("DELETE FROM objects")
        raise RefusedError

    calls = core.put("b", b"1", b""), core.index.write(halfway), core.put("b", b"2", b"")
    assert isinstance((await asyncio.gather(*calls, return_exceptions=True))[1], RefusedError)
    assert [entry.key for entry in (await core.list_objects("b")).entries] == [b"1", b"2"]
    assert await core.count_objects("b") == 2


async def test_damaged_block_fails_only_the_reads_that_touch_it(core, tmp_path):
    data = payload(STREAMED)
    await core.put("b", b"k", data)
    bad = CHUNK_BYTES + BLOCK_BYTES
    flip_bit(data_files(tmp_path)[0], bad + 5)
    reader = await core.open("b", b"k")
    for read in (reader.read(), reader.read(bad + 9, bad + 10), read_pieces(reader)):
        with pytest.raises(errors.CorruptError):
            await read
    assert await reader.read(0, bad) == data[:bad]
    assert await reader.read(bad + BLOCK_BYTES) == data[bad + BLOCK_BYTES :]


DAMAGE = {
    "checksum": lambda path, other: flip_bit(path, SMALL),
    "truncated": lambda path, other: os.truncate(path, SMALL),
    "zeroed": lambda path, other: path.write_bytes(bytes(path.stat().st_size)),
    "missing": lambda path, other: path.unlink(),
    "misplaced": lambda path, other: other.replace(path),
}


@pytest.mark.parametrize("damage", DAMAGE)
async def test_damaged_file_fails_the_read(core, tmp_path, damage):
    await core.put("b", b"k", payload(SMALL))
    (path,) = data_files(tmp_path)
    await core.put("b", b"other", payload(SMALL, 1))
    DAMAGE[damage](path, *set(data_files(tmp_path)) - {path})
    with pytest.raises(errors.CorruptError):
        await get(core, b"k")


async def test_damaged_rows_fail_the_read(core):
    await core.put("b", b"inline", b"data")
    await core.put("b", b"file", payload(SMALL))
    await sql(core, "UPDATE versions SET data = $1 WHERE key = $2", b"dada", b"inline")
    await sql(core, "DELETE FROM files")
    for key in (b"inline", b"file"):
        with pytest.raises(errors.CorruptError):
            await get(core, key)


async def test_bucket_without_inline_data_stores_even_empty_objects_in_files(core):
    await core.create_bucket("files", BucketSettings(inline=False))
    await core.put("files", b"k", b"")
    assert [each.sets for each in await core.locate("files", b"k")] == [(1,)]
    assert await get(core, b"k", bucket="files") == b""


async def test_bad_arguments_are_refused(core):
    await core.put("b", b"k", b"")
    await core.update_bucket("b", lambda old: replace(old, versioning="enabled"))
    huge = Attributes(metadata={b"a": bytes(RECORD_BYTES_MAX)})
    cases = {
        errors.KeyTooLongError: [core.put("b", bytes(1025), b""), core.delete("b", bytes(1025))],
        errors.InvalidArgumentError: [
            core.put("b", b"", b""),
            core.put("b", b"k", b"", vname=bytes(1025)),
            core.put("b", b"k", b"", attributes=huge),
            core.put("b", b"k", b"", attributes=Attributes(headers={"a": "\udcff"})),
            core.head("b", b"k", Selector("f" * 16)),
            core.head("b", b"k", Selector("\0")),
            core.list_versions("b", after=b"k", after_id="x"),
            core.list_uploads("b", after=b"k", after_id="\0"),
            core.put_part("b", b"k", "id", 10_001, b""),
            core.create_bucket("a/b"),
            core.create_bucket("c", BucketSettings(locations=0)),
            core.create_bucket("c", BucketSettings(expiry=(ExpiryRule(days=0),))),
            core.update_bucket("b", lambda old: replace(old, versioning="off")),
            (await core.open("b", b"k")).read(-1),
        ],
        errors.NoSuchBucketError: [
            call
            for name in ("absent", "\0", "\udcff")
            for call in (
                core.put(name, b"k", b""),
                core.head(name, b"k"),
                core.delete(name, b"k"),
                core.list_objects(name),
                core.get_upload(name, b"k", "0" * 40),
                core.delete_bucket(name),
            )
        ],
        errors.NoSuchKeyError: [core.head("b", b"k", Selector(vtime=10**30))],
        errors.NoSuchVersionError: [core.head("b", b"k", Selector("0" * 16))],
        errors.NoSuchUploadError: [core.abort_upload("b", b"k", "\0")],
        errors.BucketExistsError: [core.create_bucket("b")],
        errors.BucketNotEmptyError: [core.delete_bucket("b")],
    }
    for error, calls in cases.items():
        results = await asyncio.gather(*calls, return_exceptions=True)
        assert [type(result) for result in results] == [error] * len(calls)
    assert await core.count_objects("b") == 1


async def test_completion_is_checked_and_can_be_repeated(core):
    core.options = replace(core.options, part_bytes_min=3)
    attributes = Attributes(tags={"a": "b"})
    upload = await core.create_upload("b", b"k", attributes=attributes, checksum=Checksum("CRC32"))
    name = "b", b"k", upload.id
    assert await core.get_upload(*name) == upload
    one, two, three = [
        (number, (await core.put_part(*name, number, data)).etag)
        for number, data in enumerate([b"abc", b"de", b"f"], 1)
    ]
    for error, parts, hooks in [
        (errors.InvalidPartError, [], {}),
        (errors.InvalidPartError, [(1, two[1])], {}),
        (errors.InvalidPartOrderError, [one, one], {}),
        (errors.PartTooSmallError, [one, two, three], {}),
        (RefusedError, [one], {"verify": refuse}),
        (RefusedError, [one], {"condition": refuse}),
    ]:
        with pytest.raises(error):
            await core.complete_upload(*name, parts, **hooks)
    assert [part.number for part in await core.list_parts(*name, after=1, limit=1)] == [2]
    info = await core.complete_upload(*name, [one, three], verify=lambda up, _: up.checksum)
    assert (info.attributes, info.checksum) == (attributes, Checksum("CRC32"))
    assert await core.complete_upload(*name, [one, three], condition=if_absent) == info
    for late in (core.complete_upload(*name, [one]), core.put_part(*name, 1, b"x")):
        with pytest.raises(errors.NoSuchUploadError):
            await late
    assert await get(core, b"k") == b"abcf"


async def test_part_that_outlives_its_upload_is_discarded(core, tmp_path):
    upload = await core.create_upload("b", b"k")

    async def body():
        yield payload(STREAMED)
        await core.abort_upload("b", b"k", upload.id)

    with pytest.raises(errors.NoSuchUploadError):
        await core.put_part("b", b"k", upload.id, 1, body())
    await until(lambda: not data_files(tmp_path))


async def test_listing_resumes_after_a_version_that_was_deleted(core):
    await core.update_bucket("b", lambda old: replace(old, versioning="enabled"))
    written = [await core.put("b", b"k", b"") for _ in range(3)]
    page = await core.list_versions("b", limit=1)
    await core.delete_version("b", b"k", Selector(page.next_id))
    rest = await core.list_versions("b", after=page.next_key, after_id=page.next_id)
    assert [(each.version_id, each.is_latest) for each in rest.entries] == [
        (written[1].version_id, True),
        (written[0].version_id, False),
    ]


async def test_versions_keep_their_order_when_the_clock_steps_back(core, monkeypatch):
    await core.update_bucket("b", lambda old: replace(old, versioning="enabled"))
    await core.put("b", b"k", b"first")
    monkeypatch.setattr("time.time_ns", lambda: 10**18)
    await core.put("b", b"k", b"second")
    assert await get(core, b"k") == b"second"


async def test_small_file_is_verified_whether_or_not_it_is_cached(core, tmp_path):
    await core.put("b", b"k", payload(SMALL))
    (path,) = data_files(tmp_path)
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    for _ in range(2):
        assert await (await core.open("b", b"k")).read(5) == payload(SMALL)[5:]
    flip_bit(path, 0)
    with pytest.raises(errors.CorruptError):
        await get(core, b"k")
