"""The sink completes a device only with exactly the pieces of the manifest."""

import tracemalloc
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from tests.backups.volume import VOLUME_ID
from vastskyd.backups.pieces import MANIFEST_MAX_BYTES, plan
from vastskyd.backups.sink import FOLDER, ROOT, Sink
from vastskyd.backups.values import Source, VolumeInfo
from vastskyd.model.errors import DamagedError
from vastskyd.model.units import MIB, TIB

FIRST, ABSENT, LAST = (f"pieces/0000/{at * MIB:016}" for at in (0, 4, 8))
WRITES = [(FIRST, 2 * MIB, 2 * MIB), (LAST, 0, MIB), (FIRST, 0, 2 * MIB)]


def restore(writer, writes, size_bytes=9 * MIB, *, has_manifest=True):
    source = Source(
        device="", volume=VolumeInfo(id=VOLUME_ID, name="data", size_bytes=size_bytes), label="a",
        content="c", made_s=0, mapped=[(0, 1), (size_bytes - 1, 1)],
    )  # fmt: skip
    manifest = plan(source, 1, None)
    backup = SimpleNamespace(
        volume_id=VOLUME_ID, size_bytes=size_bytes, data_bytes=manifest.data_bytes(), content="c",
        number=1,
    )  # fmt: skip
    sink = Sink(backup, writer)

    def create(path):
        parent, (*folders, name) = ROOT, path.split("/")
        for each in (FOLDER, *folders):
            parent = sink.create(parent, each, directory=True)
        return sink.create(parent, name, directory=False)

    if has_manifest:
        sink.write(create("volume.json"), 0, msgspec.json.encode(manifest))
    for path, offset, length in writes:
        sink.write(create(path), offset, bytes(length))
    sink.finish()


def test_parts_arrive_in_any_order():
    restore(writer := Mock(), WRITES)
    assert [call.args[0] // MIB for call in writer.put.mock_calls] == [2, 8, 0]
    writer.end.assert_called_once()


@pytest.mark.parametrize(
    "writes",
    [
        WRITES[:2],
        WRITES[::2],
        [*WRITES[1:], WRITES[2]],
        [*WRITES, (ABSENT, 0, 4 * MIB)],
        [*WRITES, (LAST, MIB, 1)],
        [*WRITES, ("volume.json", MANIFEST_MAX_BYTES, 1)],
        *(
            [*WRITES, (name, 0, 0)]
            for name in ("other", "pieces", "pieces/1024/x", f"pieces/0001/{0:016}")
        ),
        *([*WRITES, (f"pieces/0000/{at:016}", 0, 0)] for at in (1, 12 * MIB)),
    ],
)
def test_other_contents_are_damage(writes):
    with pytest.raises(DamagedError):
        restore(writer := Mock(), writes)
    writer.end.assert_not_called()
    assert all(call.args[0] < 9 * MIB for call in writer.put.mock_calls)


def test_missing_manifest_is_damage():
    with pytest.raises(DamagedError, match="is missing"):
        restore(Mock(), WRITES, has_manifest=False)


def test_memory_is_bounded_at_16_tib():
    paths = (FIRST, f"pieces/1023/{16 * TIB - 64 * MIB:016}")
    writes = [(path, at * MIB, MIB) for path in paths for at in range(64)]
    tracemalloc.start()
    try:
        restore(Mock(put=lambda *_: None), writes, 16 * TIB)
        assert tracemalloc.get_traced_memory()[1] < 10 * MIB
    finally:
        tracemalloc.stop()
