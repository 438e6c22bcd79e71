"""Tests that only unreadable sectors are overwritten, and only while nothing else can write."""

import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from vastskyd.kernel import direct_io
from vastskyd.kernel.devicemapper import ioctl, rewrites
from vastskyd.model.errors import DeviceError
from vastskyd.model.ondisk.disk_metadata import SLOT_OFFSETS_BYTES

BASE = 8192


def test_newer_sectors_stay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    bad, suspended = {BASE + 512, SLOT_OFFSETS_BYTES[0]}, [False]

    def try_read(_: str, at: int, length: int) -> bytes | None:
        assert suspended[-1]
        return None if at in bad else bytes(length)

    monkeypatch.setattr(direct_io, "try_read", try_read)
    monkeypatch.setattr(ioctl, "call", lambda *_, flags=0, **__: suspended.append(bool(flags)))
    monkeypatch.setattr(rewrites, "_sector_bytes", lambda _: 512)
    monkeypatch.setattr(rewrites, "_HOLD_S", 60)
    with (tmp_path / "disk").open("w+b", buffering=0) as disk:
        disk.write(b"n" * 2 * BASE)
        monkeypatch.setattr(rewrites, "_locked", lambda *_: nullcontext((disk.fileno(), BASE)))
        with pytest.raises(DeviceError, match="at all"):
            rewrites.rewrite("disk", "e", 0, b"o" * 4096)
        assert b"o" not in os.pread(disk.fileno(), 4096, BASE)
        bad.remove(SLOT_OFFSETS_BYTES[0])
        assert rewrites.rewrite("disk", "e", 0, b"o" * 4096).ranges == ((512, 1024),)
        assert os.pread(disk.fileno(), 4096, BASE) == b"n" * 512 + b"o" * 512 + b"n" * 3072
    assert suspended == [False, True, False, True, False]
