"""A store in format version 1 stays readable. Its sample is never regenerated."""

import contextlib
import sqlite3
import struct

import pytest
from awscrt.checksums import crc32c

from tests.objects.format_fixtures import unpack
from tests.objects.gateways import data_files, get, options_for, sql
from vastskyd.objects import errors
from vastskyd.objects.gateway import open_store
from vastskyd.objects.index.sqlite import FILE_NAME
from vastskyd.objects.values import (
    Attributes,
    BucketSettings,
    Checksum,
    CorsRule,
    ExpiryRule,
    Selector,
)

SETTINGS = BucketSettings(
    versioning="enabled",
    acl="public-read",
    cors=(CorsRule(("*",), ("GET",), ("a",), ("b",), 60, "cors"),),
    expiry=(ExpiryRule("rule", b"tmp/", False, 1, 2, 3, True),),
    tags={"t": "1"},
    owner="alice",
    locations=1,
    extra={"e": "2"},
)
ATTRIBUTES = Attributes({"content-type": "a/b"}, {b"\xff": b"\0"}, {"t": "1"}, "public-read", "bob")
CHECKSUM = Checksum("CRC32", "AAAAAA==", "FULL_OBJECT")
TWO_BLOCKS = b"0123456789" * 30_000


async def test_sample_opens_with_all_its_contents(tmp_path):
    unpack(tmp_path)
    async with open_store(options_for(tmp_path)) as store:
        assert (await store.get_bucket("b")).settings == SETTINGS
        info = await store.head("b", b"inline")
        assert (info.attributes, info.checksum, info.vname) == (ATTRIBUTES, CHECKSUM, b"v1")
        assert await get(store, b"inline") == b"small"
        assert [each.key for each in (await store.list_objects("b")).entries] == [b"inline", b"mp"]
        marker, hidden = (await store.list_versions("b", prefix=b"deleted")).entries
        assert marker.is_marker
        assert await get(store, b"deleted", Selector(hidden.version_id)) == TWO_BLOCKS
        assert await get(store, b"mp") == b"onetwo"
        (upload,) = (await store.list_uploads("b")).entries
        (part,) = await store.list_parts("b", b"open", upload.id)
        await store.complete_upload("b", b"open", upload.id, [(part.number, part.etag)])
        assert await get(store, b"open") == b"part"
        assert len(await sql(store, "SELECT name FROM deletions")) == 1


async def test_new_index_has_the_schema_of_the_sample(tmp_path):
    def schema(directory):
        with contextlib.closing(sqlite3.connect(directory / FILE_NAME)) as index:
            return index.execute("SELECT sql FROM sqlite_master ORDER BY name").fetchall()

    unpack(tmp_path / "old")
    for name in ("old", "new"):
        async with open_store(options_for(tmp_path / name)):
            pass
    assert schema(tmp_path / "old") == schema(tmp_path / "new")


async def test_new_file_has_the_documented_format(core, tmp_path):
    await core.put("b", b"k", TWO_BLOCKS)
    (path,) = data_files(tmp_path)
    blocks = TWO_BLOCKS[:262144], TWO_BLOCKS[262144:]
    crcs = [crc32c(f"{path.name}/{n}".encode() + block) for n, block in enumerate(blocks)]
    assert path.read_bytes() == TWO_BLOCKS + struct.pack("<2I", *crcs) + b"VSKYOBJ1"
    root = f"set-1-{core.index.store_id}"
    assert path.relative_to(tmp_path).parts[:3] == (root, path.name[-3], path.name[-2:])


async def test_newer_schema_is_refused(core):
    await sql(core, "UPDATE store SET schema_version = 2")
    with pytest.raises(errors.ConfigError, match="schema version 2"):
        async with open_store(core.options):
            pass


async def test_file_that_is_not_an_index_is_refused_and_left_alone(tmp_path):
    (tmp_path / FILE_NAME).write_bytes(b"something else" * 100)
    with pytest.raises(errors.ConfigError, match="not a database"):
        async with open_store(options_for(tmp_path)):
            pass
    assert (tmp_path / FILE_NAME).read_bytes() == b"something else" * 100
