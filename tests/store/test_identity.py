"""Checks how a host's identity file is read and written."""

from pathlib import Path

import msgspec
import pytest

from tests.store.identity_fixtures import IDENTITY
from vastskyd.model.errors import DamagedError, DeviceError
from vastskyd.store.identity_file import load, save


def test_new_host_has_no_identity(tmp_path: Path) -> None:
    assert load(tmp_path) is None
    assert load(tmp_path / "missing") is None


def test_round_trip_and_replacement(tmp_path: Path) -> None:
    state_dir = tmp_path / "state"
    save(state_dir, IDENTITY)
    assert load(state_dir) == IDENTITY
    other = msgspec.structs.replace(IDENTITY, rack="r2")
    save(state_dir, other)
    assert load(state_dir) == other
    assert [path.name for path in state_dir.iterdir()] == ["node.json"]


@pytest.mark.parametrize(
    "content", [b"", b"{", b"{}", b"[]", b'{"cluster": 3}', b"\xff", b'{"\xff": 1}']
)
def test_a_damaged_file_is_not_taken_for_a_new_host(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "node.json").write_bytes(content)
    with pytest.raises(DamagedError) as caught:
        load(tmp_path)
    assert caught.value.hint


def test_failed_save_keeps_the_old_identity(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save(tmp_path, IDENTITY)

    def full(_descriptor: int) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr("os.fsync", full)
    with pytest.raises(DeviceError, match="No space left"):
        save(tmp_path, msgspec.structs.replace(IDENTITY, rack="r2"))
    assert load(tmp_path) == IDENTITY
    assert [path.name for path in tmp_path.iterdir()] == ["node.json"]
