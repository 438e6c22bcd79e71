"""Changes to the sets of one gateway while it is in use."""

import asyncio
import errno

import pytest
from msgspec.structs import replace

from tests.objects.gateways import SMALL, STREAMED, assert_no_leaks, data_files, get, payload
from tests.waiting import until
from vastskyd.objects import errors, maintenance
from vastskyd.objects.config import Config, SetConfig
from vastskyd.objects.index import files
from vastskyd.objects.sets import file_format
from vastskyd.objects.values import BucketSettings


async def configure(store, active=(), draining=()):
    """Sets 1 and 2 have a rack each, and the others share one."""
    sets = []
    for number in (*active, *draining):
        path = store.options.directory / str(number)
        path.mkdir(exist_ok=True)
        rack = f"r{min(number, 3)}"
        sets.append(SetConfig(number, rack=rack, path=str(path), draining=number in draining))
    store.configure(Config(tuple(sets)))
    await store.sets.initialize()


async def sets_of(store, key, bucket="b"):
    return (await store.locate(bucket, key))[0].sets


async def test_upload_in_flight_does_not_end_on_a_drained_set(core, tmp_path):
    async def body():
        yield payload(STREAMED)
        await configure(core, [2, 3, 4], draining=[1])
        yield b"end"

    await core.create_bucket("two", BucketSettings(locations=2))
    await configure(core, [1, 2])
    await core.put("two", b"k", body())
    assert await sets_of(core, b"k", "two") == (2, 3)
    await until(lambda: not data_files(tmp_path))
    data_files(tmp_path / "2")[0].unlink()
    assert await get(core, b"k", bucket="two") == payload(STREAMED) + b"end"


async def test_upload_in_flight_to_a_removed_set_is_refused(core, tmp_path):
    async def body():
        yield payload(STREAMED)
        await configure(core, [1])

    await configure(core, [2])
    with pytest.raises(errors.UnavailableError, match="Set 2"):
        await core.put("b", b"k", body())
    assert await core.count_objects("b") == 0
    await until(lambda: not data_files(tmp_path / "2"))


async def test_unreadable_files_do_not_hold_up_a_drain(core, monkeypatch):
    def read_or_fail(path, *args):
        if path.rpartition("/")[2] in bad:
            raise OSError(errno.EIO, "Input/output error")
        return read(path, *args)

    for number in range(6):
        await core.put("b", b"%d" % number, payload(SMALL))
    bad = [file.name for file in await core.index.read(files.in_set, 1, "", 4)]
    read = file_format.read
    monkeypatch.setattr(file_format, "read", read_or_fail)
    monkeypatch.setattr(file_format, "read_cached", lambda *_: None)
    await configure(core, [2], draining=[1])
    core.sets.options = replace(core.options, wait_s=0)
    with pytest.raises(errors.UnavailableError, match="Input/output error"):
        await maintenance.drain(core, core.sets.own())
    assert [each.files for each in await core.index.scan(files.usage)] == [4, 2]


async def test_simultaneous_drains_keep_the_racks_apart(core, monkeypatch):
    async def move_together(operation, *args):
        if operation is files.move:
            await both_copied.wait()
        return await write(operation, *args)

    await core.create_bucket("two", BucketSettings(locations=2))
    await configure(core, [1, 2])
    await core.put("two", b"k", payload(SMALL))
    await configure(core, [3, 4], draining=[1, 2])
    write, both_copied = core.index.write, asyncio.Barrier(2)
    monkeypatch.setattr(core.index, "write", move_together)
    await asyncio.gather(*(maintenance.drain(core, core.sets.get(n)) for n in (1, 2)))
    assert len(core.sets.racks(await sets_of(core, b"k", "two"))) == 2


async def test_own_set_stays_readable_if_only_further_sets_are_listed(core):
    await core.put("b", b"old", payload(SMALL))
    await configure(core, [2])
    core.sets.options = replace(core.options, wait_s=0)
    assert await get(core, b"old") == payload(SMALL)
    await core.delete("b", b"old")
    await assert_no_leaks(core)


async def test_the_second_rack_can_be_drained_once_one_location_is_enough(core):
    core.options = replace(core.options, locations=2)
    await configure(core, [1, 2])
    await core.put("b", b"k", payload(SMALL))
    await configure(core, [1], draining=[2])
    with pytest.raises(errors.UnavailableError, match="No set in another rack"):
        await maintenance.drain(core, core.sets.get(2))
    core.options = replace(core.options, locations=1)
    await maintenance.drain(core, core.sets.get(2))
    assert await sets_of(core, b"k") == (1,)
    assert await get(core, b"k") == payload(SMALL)
