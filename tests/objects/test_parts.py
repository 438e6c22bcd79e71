"""Reads and metadata changes of objects with many parts."""

import asyncio
import itertools

import pytest

from tests.objects.gateways import assert_no_leaks, data_files, get, payload, sql
from vastskyd.objects import errors
from vastskyd.objects.index import files
from vastskyd.objects.index.part_map import STEP
from vastskyd.objects.values import Attributes

# With gaps in the numbers, unequal sizes, and an empty last part that starts a group.
PARTS = {3 * n + 2: payload(1 + n % 3, n) for n in range(4 * STEP)} | {10_000: b""}
DATA = b"".join(PARTS.values())


@pytest.fixture
async def info(core):
    upload = (await core.create_upload("b", b"k")).id
    parts = await asyncio.gather(*(core.put_part("b", b"k", upload, *p) for p in PARTS.items()))
    return await core.complete_upload("b", b"k", upload, [(p.number, p.etag) for p in parts])


async def test_range_loads_only_nearby_rows(core, info, monkeypatch):
    async def bounded(*args):
        rows = await of_content(*args)
        assert len(rows) <= 2 * STEP
        return rows

    assert await get(core, b"k") == DATA
    of_content = files.of_content
    monkeypatch.setattr(files, "of_content", bounded)
    reader = await core.open("b", b"k")
    for start, length in itertools.product(range(len(DATA) + 1), (1, 5)):
        assert await reader.read(start, start + length) == DATA[start : start + length]
    for position, (number, content) in enumerate(PARTS.items()):
        offset, part = await reader.part(position)
        assert (part.number, DATA[offset : offset + part.size]) == (number, content)


async def test_deletion_does_not_interrupt_a_read(core, info):
    reader = await core.open("b", b"k")
    first = await anext(chunks := reader.chunks())
    await core.delete("b", b"k")
    assert b"".join([first] + [chunk async for chunk in chunks]) == DATA
    with pytest.raises(errors.VanishedError):
        await reader.read()


async def test_damaged_map_is_rebuilt_and_a_missing_row_is_detected(core, info):
    await sql(core, "UPDATE versions SET data = $1", bytes(20))
    assert await get(core, b"k") == DATA
    await sql(core, "DELETE FROM files WHERE number = 2")
    with pytest.raises(errors.CorruptError):
        await (await core.open("b", b"k")).read(0, 1)


async def test_metadata_change_reuses_the_files_of_the_current_version(core, info, tmp_path):
    before, attributes = data_files(tmp_path), Attributes(metadata={b"a": b"b"})
    renewed = await core.renew("b", info, attributes, None)
    assert (renewed.etag, renewed.attributes) == (info.etag, attributes)
    assert await core.renew("b", info, Attributes(), None) is None
    await assert_no_leaks(core)
    assert (await core.head("b", b"k"), await get(core, b"k")) == (renewed, DATA)
    assert data_files(tmp_path) == before
