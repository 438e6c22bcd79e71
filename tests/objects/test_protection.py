"""Object Lock on the paths other than S3, and damage to the rows of the index."""

import pytest
from msgspec.structs import replace

from tests.objects.gateways import (
    SMALL,
    assert_no_leaks,
    data_files,
    get,
    options_for,
    payload,
    sql,
)
from tests.objects.spread.front import BUCKET, RpcError, open_front
from vastskyd.objects import errors, maintenance
from vastskyd.objects.config import Config, SetConfig
from vastskyd.objects.gateway import open_store
from vastskyd.objects.index import records
from vastskyd.objects.index.database import now_ms
from vastskyd.objects.index.sqlite import FILE_NAME
from vastskyd.objects.values import (
    DAY_MS,
    LATEST,
    Attributes,
    BucketSettings,
    DefaultRetention,
    ExpiryRule,
    Retention,
)

LOCKED = BucketSettings("locked", retention=DefaultRetention("GOVERNANCE", days=10))
ATTRIBUTES = Attributes({"a": "b"}, {b"color": b"red"}, {"t": "1"}, "public-read", "bob")


async def test_expiry_waits_for_the_end_of_a_lock(core):
    async def remaining(days):
        for _ in range(3):
            await maintenance.expire(core, now_ms() + days * DAY_MS)
        return [each.key for each in (await core.list_versions("l")).entries if not each.is_marker]

    await core.create_bucket("l", replace(LOCKED, expiry=(ExpiryRule(days=1, noncurrent_days=1),)))
    await core.put("l", b"held", b"x", attributes=Attributes(legal_hold=True))
    await core.put("l", b"retained", b"x")
    assert await remaining(9) == [b"held", b"retained"]
    assert await remaining(11) == [b"held"]


async def test_drain_keeps_a_version_and_its_lock(core, tmp_path):
    await core.create_bucket("l", LOCKED)
    info = await core.put("l", b"k", payload(SMALL))
    (other := tmp_path / "other").mkdir()
    core.configure(Config((SetConfig(1, draining=True), SetConfig(2, path=str(other)))))
    await core.sets.initialize()
    await maintenance.drain(core, core.sets.own())
    await assert_no_leaks(core)
    assert not data_files(tmp_path)
    assert (await core.head("l", b"k"), await get(core, b"k", bucket="l")) == (info, payload(SMALL))


async def test_spread_api_respects_a_lock(tmp_path):
    async with open_store(options_for(tmp_path)) as store:
        await store.create_bucket(BUCKET, LOCKED)
    async with open_front(tmp_path) as front:
        rpc = await front.connect()
        _, vtime, _ = await rpc("add", "k", "data", {"a": "1"})
        for call in (("delete", "k"), ("deletet", vtime, "k"), ("update_attrs", "k", {})):
            with pytest.raises(RpcError, match="locked in governance mode until"):
                await rpc(*call)
        await rpc("remove", "k")
        assert await rpc("gett", vtime, "k") == [b"data", {b"a": b"1"}]


def test_no_flipped_bit_changes_the_attributes():
    original = replace(ATTRIBUTES, retention=Retention("COMPLIANCE", 2**41), legal_hold=True)
    encoded = records.encode(original)
    for bit in range(8 * len(encoded)):
        damaged = (int.from_bytes(encoded) ^ 1 << bit).to_bytes(len(encoded))
        try:
            decoded = records.decode_attributes(damaged)
        except errors.CorruptError:
            continue
        assert decoded == original


@pytest.mark.parametrize("record", [Attributes, BucketSettings])
def test_crc_fits_into_the_short_map_header(record):
    assert len(record.__struct_fields__) < 15


@pytest.mark.parametrize("column", ["attributes", "etag", "modified_ms"])
async def test_damaged_version_fails_but_can_be_deleted_unless_it_may_be_locked(core, column):
    await core.update_bucket("b", lambda old: replace(old, expiry=(ExpiryRule(days=1),)))
    await core.create_bucket("l", LOCKED)
    for bucket in "bl":
        await core.put(bucket, b"k", payload(SMALL), attributes=ATTRIBUTES)
    ((encoded,),) = await sql(core, "SELECT attributes FROM versions WHERE bucket = 'b'")
    damage = {"attributes": encoded.replace(b"red", b"rad"), "etag": "0", "modified_ms": 0}
    await sql(core, f"UPDATE versions SET {column} = $1", damage[column])
    await maintenance.expire(core, now_ms())
    for read in (core.head, core.open):
        with pytest.raises(errors.CorruptError):
            await read("b", b"k")
    assert await core.delete_version("b", b"k", LATEST)
    with pytest.raises(errors.ProtectedError):
        await core.delete_version("l", b"k", LATEST)
    await assert_no_leaks(core)


async def test_damaged_settings_affect_only_their_bucket(core):
    await core.create_bucket("l", LOCKED)
    damaged = records.encode(LOCKED).replace(b"versioning", b"versioninf")
    await sql(core, "UPDATE buckets SET settings = $1 WHERE name = 'l'", damaged)
    with pytest.raises(errors.CorruptError):
        await core.delete("l", b"k")
    assert [each.name for each in await core.list_buckets()] == ["b", "l"]


async def test_empty_index_is_reported_and_left_alone(tmp_path):
    async with open_store(options_for(tmp_path)):
        pass
    (tmp_path / FILE_NAME).write_bytes(b"")
    with pytest.raises(errors.ConfigError, match="index is empty"):
        async with open_store(options_for(tmp_path)):
            pass
    assert not (tmp_path / FILE_NAME).read_bytes()
