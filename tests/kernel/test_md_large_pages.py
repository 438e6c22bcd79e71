"""Tests the bad block logs of legs that move between heads with different page sizes."""

import struct
from unittest.mock import AsyncMock

import pytest

from tests.kernel.calls_here import CallsHere
from tests.kernel.device_fixtures import CAPTURED
from vastskyd.kernel import direct_io
from vastskyd.kernel.md import bad_blocks, stored_log, superblock
from vastskyd.kernel.md.arrays import LinuxMd
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import KIB, MIB

BITMAP_AT, MDADM_LOG_AT = 8 * KIB, 12 * KIB
LOST = [(5 * MIB + 8192 * n, 5 * MIB + 8192 * n + 4096) for n in range(600)]


class Leg(bytearray):
    writes_left = 100

    def write(self, at: int, content: bytes) -> None:
        self.writes_left -= 1
        if self.writes_left < 0:
            raise DeviceError("I/O error")
        self[at : at + len(content)] = content

    def log_bytes(self) -> int:
        return struct.unpack_from("<H", self, 4096 + 186)[0] * 512

    def store(self, count: int) -> None:
        """Stores as many of these entries as the log holds, like md_update_sb."""
        words = b"".join(struct.pack("<Q", start // 512 << 10 | 8) for start, _ in LOST[:count])
        size = self.log_bytes()
        self.write(superblock.log_place(self[4096:8192]), words.ljust(size, b"\xff")[:size])


@pytest.fixture
def legs(monkeypatch: pytest.MonkeyPatch) -> dict[str, Leg]:
    """Two legs from a head with 4 KiB pages, with one entry each."""
    made = {name: Leg(4 * MIB) for name in "ab"}
    for leg in made.values():
        leg.write(4096, superblock.with_log(CAPTURED, MDADM_LOG_AT, has_entries=True))
        leg.store(1)
    monkeypatch.setattr(direct_io, "write", lambda of, at, content: made[of].write(at, content))
    for name in ("read", "try_read"):
        monkeypatch.setattr(direct_io, name, lambda of, at, n, **_: bytes(made[of][at : at + n]))
    return made


async def assemble(page_kib: int) -> list[str]:
    """Returns the legs that mdadm gets."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("mmap.PAGESIZE", page_kib * KIB)
        patch.setattr(LinuxMd, "arrays", AsyncMock(return_value=()))
        patch.setattr(LinuxMd, "_make", make := AsyncMock())
        await LinuxMd(CallsHere()).assemble("0" * 32, "v-0", ("a", "b"))
    assert make.call_args.kwargs == {"with_log": page_kib == 4}
    return make.call_args.args[1]


def logged(leg: str) -> list[tuple[int, int]]:
    return list(stored_log.read(leg, 0).ranges or ())


@pytest.mark.parametrize("page_kib", [4, 16, 64])
async def test_a_bitmap_write_spares_the_log(legs: dict[str, Leg], page_kib: int) -> None:
    assert await assemble(page_kib) == ["a", "b"]
    legs["a"].write(BITMAP_AT, bytes(page_kib * KIB))
    assert logged("a") == LOST[:1]


async def test_an_empty_log_moves_and_none_is_added(legs: dict[str, Leg]) -> None:
    legs["a"].write(4096, superblock.with_log(CAPTURED, MDADM_LOG_AT, has_entries=False))
    legs["b"].write(4096, superblock.of_new_leg(CAPTURED, 1, 2048, bytes(16)))
    legs["b"].writes_left = 0
    assert await assemble(64) == ["a", "b"]
    assert superblock.log_place(legs["a"][4096:8192]) >= BITMAP_AT + 64 * KIB
    assert legs["a"].log_bytes() == 4096


@pytest.mark.parametrize(("count", "final_kib"), [(512, 4), (513, 16)])
async def test_no_entry_is_cut_off(legs: dict[str, Leg], count: int, final_kib: int) -> None:
    """md refuses a leg whose log is larger than a page."""
    await assemble(64)
    legs["a"].store(count)
    for page_kib in (16, 4):
        await assemble(page_kib)
        assert logged("a") == LOST[:count]
    assert legs["a"].log_bytes() == final_kib * KIB


@pytest.mark.parametrize("writes", [0, 1])
async def test_a_leg_whose_log_cannot_move_is_left_out(legs: dict[str, Leg], writes: int) -> None:
    legs["a"].writes_left = writes
    assert await assemble(16) == ["b"]
    assert logged("a") == LOST[:1]


async def test_an_overwritten_log_does_not_count_as_empty(legs: dict[str, Leg]) -> None:
    for leg in legs.values():
        leg.write(BITMAP_AT, bytes(16 * KIB))
    with pytest.raises(DeviceError, match="bad block logs of a, b"):
        await assemble(16)


def test_a_leg_with_an_overwritten_log_needs_a_full_resync(legs: dict[str, Leg]) -> None:
    """Otherwise it would return with an empty log, and without the blocks that it lacked."""
    legs["a"].write(BITMAP_AT, bytes(16 * KIB))
    legs["b"].store(0)
    assert [bad_blocks.lacks_data(leg) for leg in legs] == [True, False]
