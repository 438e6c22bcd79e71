"""An index that the code of release 0.4.0 has written is migrated."""

import asyncio
import textwrap

import pytest

from tests.objects.gateways import SMALL, assert_no_leaks, get, options_for, payload, sql
from tests.samples import require_history
from tools.releases.history import run_python
from vastskyd.objects.gateway import open_store
from vastskyd.objects.values import Attributes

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


async def test_parts_and_deletions_of_a_migrated_index(old, tmp_path, index_url):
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
        assert await get(store, b"k") == payload(SMALL)
        await assert_no_leaks(store)
