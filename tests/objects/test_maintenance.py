"""The deletion queue, the sweep and expiry by age."""

import asyncio

import pytest
from msgspec.structs import replace

from tests.objects.gateways import (
    SMALL,
    STREAMED,
    assert_no_leaks,
    data_files,
    get,
    options_for,
    payload,
    sql,
)
from tests.waiting import until
from vastskyd.objects import errors, gateway, maintenance
from vastskyd.objects.index import expiry, files
from vastskyd.objects.index.database import now_ms
from vastskyd.objects.index.sqlite import FILE_NAME
from vastskyd.objects.sets.file_format import new_name
from vastskyd.objects.values import DAY_MS, BucketSettings, ExpiryRule, expiry_time_ms


async def test_overwritten_object_stays_readable_until_the_delay_has_passed(core, tmp_path):
    core.options = replace(core.options, delete_delay_s=3600, sweep_age_s=-1)
    await core.put("b", b"k", payload(SMALL))
    reader = await core.open("b", b"k")
    await core.put("b", b"k", b"new")
    await maintenance.delete_queued(core, core.sets.own())
    await maintenance.sweep(core, core.sets.own())
    assert await reader.read() == payload(SMALL)

    core.options = replace(core.options, delete_delay_s=0)
    await maintenance.delete_queued(core, core.sets.own())
    assert not data_files(tmp_path)
    with pytest.raises(errors.UnavailableError, match="deleted while"):
        await reader.read()


async def test_deletions_stay_queued_while_the_set_is_not_mounted(core, tmp_path):
    await core.put("b", b"k", payload(SMALL))
    await core.delete("b", b"k")
    (root,) = tmp_path.glob("set-*")
    root.rename(tmp_path / "elsewhere")
    with pytest.raises(errors.UnavailableError):
        await maintenance.delete_queued(core, core.sets.own())
    (tmp_path / "elsewhere").rename(root)
    await assert_no_leaks(core)


async def test_file_that_cannot_be_unlinked_does_not_block_the_queue(core, tmp_path, caplog):
    await core.put("b", b"stuck", payload(SMALL))
    (path,) = data_files(tmp_path)
    path.unlink()
    path.mkdir()
    await core.put("b", b"k", payload(SMALL))
    for key in (b"stuck", b"k"):
        await core.delete("b", key)
    await maintenance.delete_queued(core, core.sets.own())
    assert path.name in caplog.text
    path.rmdir()
    await assert_no_leaks(core)


async def test_sweep_deletes_only_old_files_without_a_row(core, tmp_path, monkeypatch):
    local = core.sets.own()
    with monkeypatch.context() as patch:
        patch.setattr(core.sets, "new_name", lambda: new_name(now_ms() - 2 * DAY_MS))
        await core.put("b", b"k", payload(SMALL))
        upload = await core.create_upload("b", b"k")
        await core.put_part("b", b"k", upload.id, 1, b"part")
    await local.create(new_name(now_ms())).finish(b"in progress")
    (data_files(tmp_path)[0].parent / "notes.txt").touch()
    kept = data_files(tmp_path)
    await local.create(new_name(now_ms() - 2 * DAY_MS)).finish(b"orphan")
    assert await maintenance.sweep(core, local) == 1
    assert data_files(tmp_path) == kept


async def test_files_are_kept_during_a_split_brain(core, tmp_path):
    local = core.sets.own()
    await core.put("b", b"k", payload(SMALL))
    await core.delete("b", b"k")
    await local.create(new_name(now_ms() - 2 * DAY_MS)).finish(b"of the other index")
    for core.keeps_files, count in ((True, 2), (False, 0)):
        await maintenance.delete_queued(core, local)
        await maintenance.sweep(core, local)
        assert len(data_files(tmp_path)) == count


async def test_put_that_pauses_across_a_sweep_is_refused(core):
    async def body():
        yield payload(STREAMED)
        # A clock that is ahead must not block later writes either.
        core.options = replace(core.options, sweep_age_s=-3600)
        assert await maintenance.sweep(core, core.sets.own()) == 1

    with pytest.raises(errors.UnavailableError, match="too long"):
        await core.put("b", b"k", body())
    assert await core.count_objects("b") == 0
    await core.put("b", b"k", payload(SMALL))
    assert await get(core, b"k") == payload(SMALL)


async def test_new_index_refuses_the_files_of_another(tmp_path):
    async with gateway.open_store(options_for(tmp_path)) as store:
        await store.create_bucket("b")
        await store.put("b", b"k", payload(SMALL))
    (tmp_path / FILE_NAME).unlink()
    with pytest.raises(errors.ConfigError, match="another index"):
        async with gateway.open_store(options_for(tmp_path)):
            pass
    assert len(data_files(tmp_path)) == 1


async def test_timer_is_claimed_once_per_interval(core):
    claims = [core.index.write(files.claim_timer, "job", DAY_MS) for _ in range(4)]
    assert sorted(await asyncio.gather(*claims)) == [False, False, False, True]
    await sql(core, "UPDATE timers SET time_ms = 0")
    assert await core.index.write(files.claim_timer, "job", DAY_MS)


def set_day(monkeypatch, day):
    monkeypatch.setattr("time.time_ns", lambda: (30_000 + day) * DAY_MS * 10**6 + 5 * 10**9)
    return now_ms()


async def history(store, bucket):
    return [(each.key, each.is_marker) for each in (await store.list_versions(bucket)).entries]


async def test_objects_and_uploads_expire_at_midnight_after_their_age(core):
    rules = (
        ExpiryRule(prefix=b"logs/", days=2, upload_days=2),
        ExpiryRule(prefix=b"logs/a", days=9),
        ExpiryRule(days=1, upload_days=1, enabled=False),
    )
    await core.update_bucket("b", lambda old: replace(old, expiry=rules))
    first_ms = now_ms()
    for key in (b"keep", b"logs/a"):
        await core.put("b", key, payload(SMALL))
        await core.create_upload("b", key)
    for time_ms, left in ((expiry_time_ms(first_ms, 2) - 1, 2), (expiry_time_ms(now_ms(), 2), 1)):
        await maintenance.expire(core, time_ms)
        for page in (await core.list_objects("b"), await core.list_uploads("b")):
            assert [each.key for each in page.entries] == [b"keep", b"logs/a"][:left]
    await assert_no_leaks(core)


async def test_versions_expire_in_stages(core, monkeypatch):
    monkeypatch.setattr(maintenance, "_BATCH", 1)
    rule = ExpiryRule(days=10, noncurrent_days=3, expired_markers=True)
    await core.create_bucket("v", BucketSettings(versioning="enabled", expiry=(rule,)))
    for day in (0, 5):
        set_day(monkeypatch, day)
        await core.put("v", b"k", b"")
    data, marker = (b"k", False), (b"k", True)
    stages = {8: [data] * 2, 9: [data], 15: [data], 16: [marker, data], 19: [marker, data]}
    for day, expected in (stages | {20: [marker], 21: []}).items():
        await maintenance.expire(core, set_day(monkeypatch, day))
        assert await history(core, "v") == expected, day


async def test_expiry_spares_an_object_that_was_just_replaced(core, monkeypatch):
    await core.update_bucket("b", lambda old: replace(old, expiry=(ExpiryRule(days=1),)))
    old = await core.put("b", b"k", b"old")
    time_ms = set_day(monkeypatch, 0)
    await core.put("b", b"k", b"new")
    await core.index.write(expiry.expire, "b", old, time_ms)
    assert await get(core, b"k") == b"new"


async def test_expiry_follows_a_forward_step_of_the_clock_only_after_a_day(core, monkeypatch):
    await core.create_bucket("brief", BucketSettings(expiry=(ExpiryRule(days=30),)))
    await core.put("brief", b"k", payload(SMALL))
    monkeypatch.setattr(gateway, "_TIMER_POLL_S", 8 * 3600.0)
    core.options = replace(core.options, maintenance=True)
    (expire,) = (work for name, work, _ in gateway._jobs(core) if name == "Expiry")
    for day, objects in enumerate((1, 1, 0)):
        set_day(monkeypatch, day)
        await expire()
        assert await core.count_objects("brief") == objects


async def test_gateway_expires_deletes_and_sweeps_in_the_background(tmp_path, monkeypatch):
    monkeypatch.setattr(gateway, "POLL_S", 0.01)
    monkeypatch.setattr(gateway, "_TIMER_POLL_S", 0.01)
    async with gateway.open_store(options_for(tmp_path)) as store:
        await store.create_bucket("b", BucketSettings(expiry=(ExpiryRule(days=1),)))
        await store.put("b", b"k", payload(SMALL))
        await store.sets.own().create(store.sets.new_name()).finish(b"orphan")
    set_day(monkeypatch, 0)
    async with gateway.open_store(options_for(tmp_path, maintenance=True)):
        await until(lambda: not data_files(tmp_path))
