"""Tests the format of backups: planning, parsing of untrusted data, and a stored sample.

format-1.json has a target that release 0.4.0 wrote, and restic's output for it. Never change it.
"""

import io
import json
import tarfile
from pathlib import Path

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.backups.volume import VOLUME_ID, Volume, digest
from tools.releases.samples.text import unpack
from vastskyd.backups.archive import read_pieces
from vastskyd.backups.listing import decode_snapshots, list_backups, list_catalog
from vastskyd.backups.pieces import MANIFEST_MAX_BYTES, PIECES_MAX, decode_manifest, plan
from vastskyd.backups.values import SIZE_MAX_BYTES, Backup, Source, VolumeInfo
from vastskyd.model.errors import DamagedError, InvalidError
from vastskyd.model.units import MIB, TIB

SAMPLE = json.loads(Path(__file__).with_name("format-1.json").read_text())
PIECE = 4 * MIB


def source(size_bytes, mapped, changed=()):
    volume = VolumeInfo(id=VOLUME_ID, name="data", size_bytes=size_bytes)
    return Source(
        device="", volume=volume, label="b", content="c", made_s=0, mapped=mapped, changed=changed
    )


def snapshots(name, change=lambda snapshot: None):
    found = json.loads(json.dumps(SAMPLE[name]))
    change(found[-1])
    return decode_snapshots(json.dumps(found).encode())


def set_tag(tag):
    return lambda snapshot: snapshot["tags"].append(tag)


blocks = st.dictionaries(st.integers(0, 23), st.integers(1, 2), max_size=8)


@given(st.integers(1, 24), st.integers(1, 24), blocks, blocks)
def test_piece_keeps_its_version_exactly_if_it_is_unchanged(old_mib, new_mib, old, updates):
    def pieces(size_mib, data):
        cells = [data.get(block) for block in range(size_mib)]
        return [cells[first : first + 4] for first in range(0, size_mib, 4)]

    def ranges(numbers):
        return [(block * MIB, MIB) for block in numbers]

    new = {block: value for block, value in (old | updates).items() if value == 1 or block % 2}
    changed = [block for block in {*old, *new} if old.get(block) != new.get(block)]
    parent = plan(source(old_mib * MIB, ranges(old)), 1, None)
    manifest = plan(source(new_mib * MIB, ranges(new), ranges(changed)), 2, parent)
    before = dict(enumerate(pieces(old_mib, old)))
    after = pieces(new_mib, new)
    expected = [any(each) * (1 if each == before.get(n) else 2) for n, each in enumerate(after)]
    assert manifest.versions() == expected
    assert manifest.data_bytes() == MIB * sum(len(each) for each in after if any(each))
    assert decode_manifest(msgspec.json.encode(manifest)) == manifest


def test_all_pieces_are_new_when_the_piece_size_changes():
    parent = plan(source(TIB, [(0, 16 * MIB)]), 1, None)
    manifest = plan(source(TIB + MIB, [(0, 16 * MIB)]), 2, parent)
    assert (parent.pieces, manifest.pieces) == (((0, 4, 1),), ((0, 2, 2),))


def test_largest_manifest_is_within_the_limit():
    manifest = plan(source(SIZE_MAX_BYTES, [(0, SIZE_MAX_BYTES)]), 2**31 - 1, None)
    assert manifest.pieces == ((0, PIECES_MAX, 2**31 - 1),)
    assert len(manifest.piece_name(PIECES_MAX - 1)) == len(manifest.piece_name(0))
    assert int("7" * 11, 8) >= manifest.piece_bytes  # fits a tar header without an extension
    runs = tuple((index, 1, manifest.number) for index in range(PIECES_MAX))
    assert len(msgspec.json.encode(replace(manifest, pieces=runs))) < MANIFEST_MAX_BYTES - MIB


def test_negative_range_is_refused():
    with pytest.raises(InvalidError):
        plan(source(MIB, [(-1, 2)]), 1, None)


@pytest.mark.parametrize(
    "change",
    [
        {"format": 2},
        {"piece_bytes": 0},
        {"piece_bytes": 2 * PIECE},
        {"pieces": [[-1, 1, 1]]},
        {"pieces": [[0, 0, 1]]},
        {"pieces": [[0, 1, 0]]},
        {"pieces": [[0, 1, 3]]},
        {"pieces": [[0, 2, 1], [1, 1, 1]]},
        {"pieces": [[0, 2**40, 1]]},
        {"pieces": [[5, 1, 1]]},
        {"volume": {"id": VOLUME_ID, "name": "data", "size_bytes": 2**62}},
        {"volume": {"id": "../catalog", "name": "data", "size_bytes": 18 * MIB}},
        {"volume": {"id": VOLUME_ID, "name": "data\n", "size_bytes": 18 * MIB}},
        {"number": None},
    ],
    ids=str,
)
def test_invalid_manifest_is_refused(change):
    with pytest.raises(DamagedError):
        decode_manifest(json.dumps(SAMPLE["manifest"] | change).encode())


@pytest.mark.parametrize("encoded", [b"", b"[]", b"\xff", b'{"a":' + b"[" * 100_000], ids=len)
def test_malformed_manifest_is_refused(encoded):
    with pytest.raises(DamagedError):
        decode_manifest(encoded)


def test_sample_is_listed():
    first, second = list_backups(snapshots("snapshots"), VOLUME_ID).complete
    assert (first.name, first.scheduled, first.made_s) == ("data@b1", False, 1_800_003_600)
    assert (second.name, second.scheduled, second.number) == ("renamed@b2", True, 2)
    assert (second.size_bytes, second.data_bytes) == (18 * MIB, 10 * MIB)
    assert [each.name for each in list_catalog(snapshots("catalog"))] == ["data", "renamed"]
    assert decode_manifest(json.dumps(SAMPLE["manifest"]).encode()).versions() == [1, 0, 2, 0, 1]


@pytest.mark.long
def test_sample_is_restored_and_continued(programs, tmp_path):
    volume = Volume(tmp_path)
    for name, content in SAMPLE["files"].items():
        (volume.folder / name).parent.mkdir(parents=True, exist_ok=True)
        (volume.folder / name).write_bytes(unpack(content))
    for name, expected in SAMPLE["sha256"].items():
        assert digest(volume.restored(volume.target.find(name))) == expected
    volume.target.verify(volume.id)
    unreadable = volume.snapshot(  # its device has only zeros
        base_content=f"{VOLUME_ID}.2", content=f"{VOLUME_ID}.3", mapped=[(0, 18 * MIB)]
    )
    assert digest(volume.restored(volume.target.back_up(unreadable))) == expected


@pytest.mark.parametrize(
    "change",
    [
        lambda each: each["summary"].update(total_bytes_processed=1),
        lambda each: each.pop("summary"),
    ],
)
def test_snapshot_without_all_bytes_is_incomplete(change):
    listing = list_backups(snapshots("snapshots", change), VOLUME_ID)
    assert (len(listing.complete), len(listing.incomplete), listing.next_number()) == (1, 1, 3)


@pytest.mark.parametrize(
    "change",
    [
        *map(set_tag, ["volume=\x1b[2J", "label=", "size_bytes=-1", "made_s=nan", "made_s=1e99"]),
        lambda each: each.pop("tags"),
        lambda each: each.update(hostname="f" * 24),
        lambda each: each.update(id="--help"),
    ],
)
def test_foreign_snapshot_is_ignored(change):
    listing = list_backups(snapshots("snapshots", change), VOLUME_ID)
    assert (len(listing.complete), listing.incomplete) == (1, [])


@pytest.mark.parametrize("text", ["", "%1B[2J", "%ff", "a=1%20a=2", "a=" + 600 * "b"], ids=len)
def test_backup_with_invalid_labels_is_listed_without_them(text):
    found = snapshots("snapshots", lambda each: each["tags"].append(f"labels={text}"))
    assert [each.labels for each in list_backups(found, VOLUME_ID).complete] == [(), ()]


def test_later_format_is_refused():
    with pytest.raises(DamagedError, match="format '2'"):
        list_backups(snapshots("snapshots", set_tag("vastsky=2")), VOLUME_ID)


SMALL = plan(source(PIECE + 1000, [(PIECE, 1)]), 1, None)
PATH = "pieces/0000/0000000004194304"
BACKUP = Backup(
    id=64 * "0", volume_id=VOLUME_ID, volume="data", label="b", number=1, size_bytes=PIECE + 1000,
    data_bytes=1000, added_bytes=0, made_s=0, content="c",
)  # fmt: skip


def archive(*members, manifest=SMALL, after=()):
    encoded = msgspec.json.encode(manifest)
    listed = [("volume.json", len(encoded), {})] if manifest else []
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as tar:
        for name, size, attributes in (*members, *listed, *after):
            member = tarfile.TarInfo(name)
            member.size = size
            for key, value in attributes.items():
                setattr(member, key, value)
            tar.addfile(member, io.BytesIO(encoded if name == "volume.json" else b"x" * size))
    return output.getvalue()


def test_directories_and_extended_attributes_are_skipped():
    label = {"pax_headers": {"SCHILY.xattr.security.selinux": "fusefs_t"}}
    content = archive(("pieces/0000", 0, {"type": tarfile.DIRTYPE}), (PATH, 1000, label))
    assert list(read_pieces(io.BytesIO(content).read, BACKUP)) == [(PIECE, b"x" * 1000)]


@pytest.mark.parametrize(
    "content",
    [
        archive(),
        archive((PATH, 999, {})),
        archive((PATH, 1001, {})),
        archive((PATH.replace("4194304", "4194305"), 1000, {})),
        archive((PATH, 0, {"type": tarfile.SYMTYPE})),
        archive((PATH, 1000, {}), (PATH, 1000, {})),
        archive((PATH, 1000, {"pax_headers": {"comment": "x" * 70_000}})),
        archive((PATH, 1000, {}))[:1024],
        archive(("pieces", 0, {"type": tarfile.DIRTYPE}))[:512] * 3000 + archive((PATH, 1000, {})),
        b"x" * 512,
        archive((PATH, 1000, {}), manifest=None),
        archive((PATH, 1000, {}), manifest=replace(SMALL, number=2)),
        archive((PATH, 1000, {}), after=[(PATH, 1000, {})]),
        archive(("pieces/0000/0000000000000000", PIECE, {})),
        archive((PATH, 1000, {}), ("pieces/0000/0000000008388608", 1000, {})),
    ],
    ids=range(15),
)
def test_archive_that_differs_from_the_manifest_is_refused(content):
    with pytest.raises(DamagedError):  # noqa: PT012
        for offset, data in read_pieces(io.BytesIO(content).read, BACKUP):
            assert offset + len(data) <= BACKUP.size_bytes
