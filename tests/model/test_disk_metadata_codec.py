"""Tests that metadata is read as it was written, and that anything else is refused."""

import struct

import msgspec
import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from tests.model.metadata_fixtures import LEG, SMALL, largest, parity_slot, sealed
from tests.model.strategies import descriptions
from vastskyd.model.ages import signed
from vastskyd.model.cluster.backups import Origin
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.parity import JOURNAL_INDEXES, Parity
from vastskyd.model.cluster.pools import SNAPSHOTS_MAX, Pool, PoolStep, Snapshot, StepKind
from vastskyd.model.cluster.records import Layout
from vastskyd.model.cluster.serving import NfsNetwork, Serving, Share, ShareUser
from vastskyd.model.cluster.shares import NETWORKS_MAX, USERS_MAX
from vastskyd.model.cluster.volume_settings import VolumeSettings
from vastskyd.model.errors import DamagedError, InvalidError
from vastskyd.model.ids import ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk import disk_metadata_codec
from vastskyd.model.ondisk.disk_metadata import (
    AREA_START_BYTES,
    EXTENTS_MAX,
    PARITY_LEGS_MAX,
    SLOT_BYTES,
    SLOT_OFFSETS_BYTES,
    DiskDescription,
    ExtentRecord,
    ExtentRecordState,
)
from vastskyd.model.ondisk.disk_metadata_codec import (
    BLOCK_BYTES,
    MAGIC,
    NewerVersionError,
    decode,
    encode,
    unstored_settings,
)
from vastskyd.model.state.desired_state import LegLocation

GENERATIONS = st.integers(0, 2**64 - 1)


def extent(number: int, offset: int, length: int = 1 << 20) -> ExtentRecord:
    return ExtentRecord(
        id=ExtentId(f"{number:016x}"),
        offset_bytes=offset,
        length_bytes=length,
        volume=VolumeId("a" * 24),
        segment=0,
        state=ExtentRecordState.READY,
    )


@given(descriptions(), GENERATIONS)
def test_round_trip(description: DiskDescription, generation: int) -> None:
    content = encode(description, generation)
    assert len(content) % BLOCK_BYTES == 0
    assert decode(content) == (description, generation)


@given(descriptions(), st.binary(max_size=3 * BLOCK_BYTES))
def test_trailing_bytes_of_longer_metadata_are_ignored(
    description: DiskDescription, remains: bytes
) -> None:
    assert decode(encode(description, 3) + remains) == (description, 3)


def test_format_matches_its_documentation() -> None:
    body = msgspec.msgpack.encode(SMALL)
    assert encode(SMALL, 7) == sealed(body)


@given(descriptions(), st.data())
def test_any_bit_flip_is_detected(description: DiskDescription, data: st.DataObject) -> None:
    content = bytearray(encode(description, 5))
    bit = data.draw(st.integers(0, len(content) * 8 - 1))
    content[bit // 8] ^= 1 << bit % 8
    with pytest.raises(DamagedError):
        decode(bytes(content))


def test_every_bit_of_the_header_counts() -> None:
    content = encode(SMALL, 5)
    for bit in range(disk_metadata_codec.HEADER_BYTES * 8):
        flipped = bytearray(content)
        flipped[bit // 8] ^= 1 << bit % 8
        with pytest.raises(DamagedError) as caught:
            decode(bytes(flipped))
        assert not isinstance(caught.value, NewerVersionError)


@given(descriptions(), st.data())
def test_any_truncation_is_detected(description: DiskDescription, data: st.DataObject) -> None:
    content = encode(description, 5)
    with pytest.raises(DamagedError):
        decode(content[: data.draw(st.integers(0, len(content) - 1))])


@given(st.binary(max_size=2 * BLOCK_BYTES) | st.binary(max_size=300).map(sealed))
@example(b"")
@example(sealed(b""))
@example(sealed(b"\xc0"))
@example(sealed(b"\x91" * 5000))
@example(sealed(b"\x81\xa2\x00\x80"))  # a key that is not UTF-8
@example(sealed(b"\x81\xa7cluster" * 900))
@example(MAGIC + struct.pack("<IIQ", 1, 2**32 - 1, 2**64 - 1) + bytes(BLOCK_BYTES))
def test_arbitrary_bytes_raise_damaged_error(content: bytes) -> None:
    with pytest.raises(DamagedError):
        decode(content)


def test_newer_format_is_distinguished_from_damage() -> None:
    for version, body, why in (
        (3, b"who knows", "its metadata has format 3"),
        (2, b"who knows", "its metadata cannot be read"),
        (2, msgspec.msgpack.encode({"required_features": ["thin"]}), "it uses thin"),
    ):
        with pytest.raises(NewerVersionError, match=f"needs a newer vastskyd: {why}") as caught:
            decode(sealed(body, version=version))
        assert caught.value.generation == 7
        assert "upgrade" in caught.value.hint


def test_required_features_make_older_releases_leave_the_disk_alone(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    thin = msgspec.structs.replace(SMALL, required_features=("thin",))
    content = encode(thin, 7)
    assert struct.unpack_from("<I", content, len(MAGIC)) == (2,)
    assert struct.unpack_from("<I", encode(SMALL, 7), len(MAGIC)) == (1,)
    with pytest.raises(NewerVersionError, match="it uses thin"):
        decode(content)
    monkeypatch.setattr(disk_metadata_codec, "KNOWN_FEATURES", frozenset({"thin"}))
    assert decode(content) == (thin, 7)


def test_sample_with_parity_is_read_without_loss() -> None:
    description, generation = decode(parity_slot())
    leg, journal = sorted(description.extents, key=lambda each: each.segment)
    assert description.required_features == ("parity",)
    assert leg.parity == Parity(data_legs=2, parity_legs=1, journal=journal.segment)
    assert (leg.layout, leg.copies, len(leg.legs)) == (Layout.RAID5, 3, 3)
    assert (journal.layout, journal.segment_copies, len(journal.legs)) == (Layout.RAID1, 2, 2)
    assert leg.volume_layout is journal.volume_layout is Layout.RAID5
    assert leg.settings == VolumeSettings(auto_legs=True)

    def members(slot: bytes) -> object:
        """The bytes differ, because a record that can have 16 members gets a longer map header."""
        (length,) = struct.unpack_from("<I", slot, 12)
        return slot[:12], msgspec.msgpack.decode(slot[56 : 56 + length])

    assert members(encode(description, generation)) == members(parity_slot())


def test_unknown_members_that_no_feature_protects_are_ignored() -> None:
    later = msgspec.msgpack.decode(msgspec.msgpack.encode(SMALL)) | {"colour": "red"}
    assert decode(sealed(msgspec.msgpack.encode(later)))[0] == SMALL


@pytest.mark.parametrize(
    ("changes", "words"),
    [
        ({"extents": (extent(1, 8 << 20), extent(1, 16 << 20))}, "the same id"),
        ({"extents": (extent(1, 8 << 20), extent(2, (9 << 20) - 512))}, "overlaps"),
        ({"extents": (extent(1, 0),)}, "overlaps the start"),
        ({"extents": (extent(1, 1 << 40),)}, "beyond the area"),
        ({"extents": (extent(1, 8 << 20, 0),)}, "is empty"),
        ({"extents": (extent(1, 8 << 20),), "clean": ((4 << 20, 9 << 20),)}, "overlaps"),
        ({"clean": ((9 << 20, 8 << 20),)}, "is empty"),
        ({"area_end_bytes": 0}, "ends before"),
    ],
)
def test_inconsistent_metadata_is_neither_written_nor_read(
    changes: dict[str, object], words: str
) -> None:
    wrong = msgspec.structs.replace(SMALL, **changes)
    with pytest.raises(InvalidError, match=words):
        encode(wrong, 1)
    with pytest.raises(DamagedError, match=words):
        decode(sealed(msgspec.msgpack.encode(wrong)))


def test_maximum_number_of_extents_always_fits() -> None:
    written = msgspec.to_builtins(largest(1).extents[0])
    every = {field.encode_name for field in msgspec.structs.fields(ExtentRecord)}
    assert written.keys() == every - {"settings", "sealed", "parity"}, (
        "members with their defaults take no room"
    )
    content = encode(largest(EXTENTS_MAX), 2**64 - 1)
    assert len(content) <= SLOT_BYTES
    assert decode(content)[0] == largest(EXTENTS_MAX)


def test_full_disk_has_space_for_its_stamp_and_marks() -> None:
    bare = largest(EXTENTS_MAX)
    marks = tuple(ExtentId(f"{number:016x}") for number in range(2 * EXTENTS_MAX))
    full = msgspec.structs.replace(bare, stamp=signed(2**63, ""), outdated=marks)
    assert decode(encode(full, 1))[0] == full


def test_sealed_settings_are_left_out_where_they_do_not_fit() -> None:
    bare = largest(EXTENTS_MAX)
    extents = tuple(msgspec.structs.replace(each, sealed=bytes(4000)) for each in bare.extents)
    full = msgspec.structs.replace(bare, extents=extents)
    assert len(decode(encode(full, 1))[0].extents) == EXTENTS_MAX
    assert unstored_settings(full)


def _disk_with(settings: list[VolumeSettings], sealed_bytes: int = 0) -> DiskDescription:
    bare = largest(len(settings))
    extents = (
        msgspec.structs.replace(extent, settings=each, sealed=bytes(sealed_bytes))
        for extent, each in zip(bare.extents, settings, strict=True)
    )
    return msgspec.structs.replace(bare, extents=tuple(extents))


@pytest.mark.parametrize("sealed_bytes", [0, 4000])
@pytest.mark.parametrize(
    "marked",
    [
        VolumeSettings(labels=(INCOMPLETE_IMPORT, "a" * 5000)),
        VolumeSettings(labels=("a" * 5000,), origin=Origin(target="nas", volume_id="1" * 24)),
    ],
    ids=["import", "restore"],
)
def test_full_disk_keeps_the_settings_of_an_incomplete_volume(
    marked: VolumeSettings, sealed_bytes: int
) -> None:
    others = [VolumeSettings(labels=("a" * 4000,))] * (EXTENTS_MAX - 1)
    full = _disk_with([marked, *others], sealed_bytes)
    first, second, *_ = decode(encode(full, 1))[0].extents
    assert (first, second.settings) == (full.extents[0], None)


def test_disk_that_is_full_of_incomplete_volumes_can_still_be_updated() -> None:
    full = _disk_with([VolumeSettings(labels=(INCOMPLETE_IMPORT, "a" * 4000))] * EXTENTS_MAX)
    assert len(decode(encode(full, 1))[0].extents) == EXTENTS_MAX
    assert unstored_settings(full)


def test_zeroed_ranges_are_left_out_where_they_do_not_fit() -> None:
    bare = msgspec.structs.replace(largest(EXTENTS_MAX), area_start_bytes=0)
    many = tuple((start, start + 1) for start in range(2**40, 2**40 + 2**16, 2))
    assert decode(encode(msgspec.structs.replace(bare, zeroed=many), 1))[0] == bare


def test_zeroed_range_must_not_overlap_data() -> None:
    bare = largest(1)
    used = msgspec.structs.replace(bare.extents[0], state=ExtentRecordState.READY)
    with pytest.raises(InvalidError, match="zeroed ranges"):
        encode(msgspec.structs.replace(bare, extents=(used,), zeroed=(used.span,)), 1)


def test_widest_parity_fits_without_some_host_names() -> None:
    parity = Parity(data_legs=8, parity_legs=2, journal=JOURNAL_INDEXES[-1])
    nameless = msgspec.structs.replace(LEG, node=NodeId(""))

    def with_parity(count: int, leg: LegLocation) -> DiskDescription:
        bare, legs = largest(count), (leg,) * PARITY_LEGS_MAX
        changed = (msgspec.structs.replace(e, parity=parity, legs=legs) for e in bare.extents)
        return msgspec.structs.replace(bare, extents=tuple(changed))

    assert max(legs for each in LAYOUTS.values() for legs in each.legs) == PARITY_LEGS_MAX
    assert decode(encode(with_parity(500, LEG), 1))[0] == with_parity(500, LEG)
    stored = decode(encode(with_parity(EXTENTS_MAX, LEG), 2**64 - 1))[0].extents
    named = sum(each.legs[0] == LEG for each in stored)
    assert named > 0
    assert stored[:-named] == with_parity(EXTENTS_MAX, nameless).extents[:-named]
    assert stored[-named:] == with_parity(EXTENTS_MAX, LEG).extents[-named:]


def test_names_of_snapshots_are_left_out_where_they_do_not_fit() -> None:
    """Only a rebuild of the manager's database needs them."""
    named = Snapshot(device=2**24 - 1, name="s" * 40, size_bytes=2**63, made_s=1.5, attached=True)
    step = PoolStep(number=2**24 - 1, kind=StepKind.DELETE, device=2**24 - 1)
    bare = largest(EXTENTS_MAX)

    def with_names(count: int) -> DiskDescription:
        pool = Pool(
            device=2**24 - 1,
            last=2**24 - 1,
            mapped=True,
            steps=(step,) * SNAPSHOTS_MAX,
            snapshots=(named,) * SNAPSHOTS_MAX,
        )
        changed = (msgspec.structs.replace(each, pool=pool) for each in bare.extents[:count])
        return msgspec.structs.replace(bare, extents=(*changed, *bare.extents[count:]))

    assert decode(encode(with_names(1), 1))[0] == with_names(1)
    assert decode(encode(with_names(EXTENTS_MAX), 1))[0] == bare


def test_settings_are_left_out_where_they_do_not_fit() -> None:
    users = tuple(ShareUser(name="u" * 32, uid=2**30, nt_hash="0" * 32) for _ in range(USERS_MAX))
    networks = (NfsNetwork(network="f" * 43, read_only=True, root_squash=False),) * NETWORKS_MAX
    serving = Serving(initiators=(), user="", secret="", share=Share(nfs=networks, users=users))
    settings = VolumeSettings(serving=serving)

    def with_settings(count: int) -> DiskDescription:
        bare = largest(count)
        changed = (msgspec.structs.replace(each, settings=settings) for each in bare.extents)
        return msgspec.structs.replace(bare, extents=tuple(changed))

    assert decode(encode(with_settings(75), 1))[0] == with_settings(75)
    full = with_settings(EXTENTS_MAX)
    small = msgspec.structs.replace(full.extents[0], settings=VolumeSettings(standby=("h1",)))
    full = msgspec.structs.replace(full, extents=(small, *full.extents[1:]))
    stored = decode(encode(full, 1))[0].extents
    assert stored[0] == small, "the largest are omitted first"
    assert [each.settings for each in stored].count(None) > EXTENTS_MAX / 2
    bare = tuple(msgspec.structs.replace(each, settings=None) for each in stored)
    assert bare == largest(EXTENTS_MAX).extents


def test_too_many_extents_are_refused() -> None:
    with pytest.raises(InvalidError, match="the maximum is"):
        encode(largest(EXTENTS_MAX + 1), 1)


def test_slots_and_area_do_not_overlap() -> None:
    first, second = SLOT_OFFSETS_BYTES
    assert first + SLOT_BYTES <= second
    assert second + SLOT_BYTES <= AREA_START_BYTES
    assert first % BLOCK_BYTES == second % BLOCK_BYTES == AREA_START_BYTES % BLOCK_BYTES == 0
