"""The code of release 0.4.0 shares an index with this release."""

import asyncio
import textwrap

import pytest

from tests.objects.gateways import SMALL, assert_no_leaks, get, options_for, payload, sql
from tests.samples import require_history
from tools.releases.history import run_python
from vastskyd.objects.gateway import open_store
from vastskyd.objects.values import Attributes, BucketSettings

pytestmark = pytest.mark.long
PROGRAM = """
import asyncio, pathlib, sys, msgspec
from vastskyd.objects import config, gateway, maintenance, values
async def main():
    options = config.StoreOptions(
        directory=pathlib.Path(sys.argv[1]), index_url=sys.argv[2] or None, part_bytes_min=1,
        delete_delay_s=0, maintenance=False)
    async with gateway.open_store(options) as store:
{}
asyncio.run(main())
"""


@pytest.fixture
def old(tmp_path, index_url):
    def run(body):
        program = PROGRAM.format(textwrap.indent(textwrap.dedent(body), " " * 8))
        return asyncio.to_thread(run_python, "0.4.0", "-c", program, str(tmp_path), index_url or "")

    require_history("0.4.0")
    return run


async def test_both_releases_use_a_migrated_index(old, tmp_path, index_url):
    await old("""
        await store.create_bucket("b")
        upload = (await store.create_upload("b", b"parts")).id
        parts = [await store.put_part("b", b"parts", upload, n + 1, bytes([n])) for n in range(20)]
        await store.complete_upload("b", b"parts", upload, [(p.number, p.etag) for p in parts])
        await store.put("b", b"k", bytes(20_000))
        """)
    async with open_store(options_for(tmp_path, index_url)) as store:
        assert await (await store.open("b", b"parts")).read(7, 18) == bytes(range(7, 18))
        assert await sql(store, "SELECT key FROM versions WHERE length(data) > 0") == [(b"parts",)]
        await store.put("b", b"k", payload(SMALL), attributes=Attributes(tags={"by": "new"}))
        await old("""
            assert await (await store.open("b", b"parts")).read() == bytes(range(20))
            assert (await store.head("b", b"k")).attributes.tags == {"by": "new"}
            await store.update_attributes("b", b"k", lambda _: values.Attributes(owner="old"))
            await store.delete("b", b"parts")
            await maintenance.delete_queued(store, store.sets.own())
            """)
        assert (await store.head("b", b"k")).attributes == Attributes(owner="old")
        assert await get(store, b"k") == payload(SMALL)
        await assert_no_leaks(store)


async def test_older_gateway_reads_but_cannot_change_a_bucket_with_object_lock(old, core):
    await core.create_bucket("l", BucketSettings("locked"))
    info = await core.put("l", b"k", b"data", attributes=Attributes(legal_hold=True))
    await old("""
        from vastskyd.objects.index import expiry
        reader = await store.open("l", b"k")
        assert await reader.read() == b"data"
        results = await asyncio.gather(
            store.put("l", b"k", b""),
            store.create_upload("l", b"k"),
            store.delete("l", b"k"),
            store.delete_version("l", b"k", values.LATEST),
            store.update_attributes("l", b"k", lambda old: old),
            store.update_bucket("l", lambda old: old),
            store.index.write(expiry.expire, "l", reader.info, 2**60),
            return_exceptions=True)
        assert all(isinstance(each, msgspec.ValidationError) for each in results), results
        """)
    assert await core.head("l", b"k") == info
