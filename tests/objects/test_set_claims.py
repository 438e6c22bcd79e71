"""Which directory becomes a set, and when a set is closed."""

import asyncio
from contextlib import closing

import pytest

from tests.objects.gateways import SMALL, get, options_for, payload
from vastskyd.objects import errors
from vastskyd.objects.config import Config, SetConfig
from vastskyd.objects.index import sets
from vastskyd.objects.sets.local import LocalSet, find_roots
from vastskyd.objects.sets.table import SetTable


async def start(store, directory, set_id=2):
    """Initializes a directory as another gateway does."""
    table = SetTable(options_for(directory, set_id=set_id), store.index)
    try:
        await table.initialize()
    finally:
        await table.close()


async def test_only_one_of_two_gateways_with_the_same_set_id_initializes_it(
    core, tmp_path, monkeypatch
):
    directories = [tmp_path / "a", tmp_path / "b"]
    write, both = core.index.write, asyncio.Barrier(2)

    async def write_together(*arguments):
        await both.wait()
        return await write(*arguments)

    monkeypatch.setattr(core.index, "write", write_together)
    await asyncio.gather(*(start(core, each) for each in directories))
    for each in directories:
        await start(core, each)
    assert sorted(len(list(each.iterdir())) for each in directories) == [0, 1]
    assert sum(len(find_roots(each)) for each in directories) == 1


@pytest.mark.parametrize("claimed", [False, True])
async def test_an_interrupted_initialization_is_completed(core, tmp_path, claimed):
    options = options_for(tmp_path / "a")
    local = LocalSet(options.directory, core.index.store_id, 2, options)
    with closing(local._threads):
        token = local.propose()
    if claimed:
        await core.index.write(sets.claim, 2, token)
    await start(core, options.directory)
    assert list(map(str, options.directory.iterdir())) == [local.root]


async def test_a_closed_set_gets_no_files_until_it_is_reopened(core, tmp_path):
    assert await core.index.write(sets.close_if_empty, 1)
    await start(core, tmp_path, set_id=1)
    with pytest.raises(errors.UnavailableError, match="drained"):
        await core.put("b", b"k", payload(SMALL))
    await core.index.write(sets.reopen, 1)
    await core.put("b", b"k", payload(SMALL))
    assert not await core.index.write(sets.close_if_empty, 1)
    await core.put("b", b"other", payload(SMALL))


async def test_only_the_id_of_a_closed_set_can_be_used_again(core, tmp_path):
    await start(core, tmp_path / "old")
    await start(core, tmp_path / "new")
    assert not find_roots(tmp_path / "new")
    await core.index.write(sets.close_if_empty, 2)
    await start(core, tmp_path / "new")
    await core.index.write(sets.reopen, 2)
    core.configure(Config((SetConfig(2, path=str(tmp_path / "new")),)))
    await core.put("b", b"k", payload(SMALL))
    assert await get(core, b"k") == payload(SMALL)
