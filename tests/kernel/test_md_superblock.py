"""Parses a superblock that mdadm 4.4 and Linux 6.12 wrote on the second of three legs."""

import struct

from hypothesis import given
from hypothesis import strategies as st

from tests.kernel.device_fixtures import CAPTURED, UUID
from vastskyd.kernel.md import superblock
from vastskyd.ports.md import Superblock

ROLES_AT = 256


def with_role(role: int) -> bytes:
    at = ROLES_AT + 2
    return CAPTURED[:at] + role.to_bytes(2, "little") + CAPTURED[at + 2 :]


def test_a_member() -> None:
    assert superblock.parse(CAPTURED) == Superblock(UUID, events=2, in_array=True)


def test_spare_faulty_and_journal_are_not_in_the_array() -> None:
    for role in (0xFFFF, 0xFFFE, 0xFFFD):
        assert superblock.parse(with_role(role)) == Superblock(UUID, 2, in_array=False)


def test_no_superblock() -> None:
    assert superblock.parse(bytes(4096)) is None
    assert superblock.parse(b"") is None
    assert superblock.parse(CAPTURED[:200]) is None


@given(st.binary(max_size=600))
def test_arbitrary_bytes_are_handled(content: bytes) -> None:
    superblock.parse(content)
    superblock.parse(CAPTURED[:8] + content)


def test_checksum_matches_md() -> None:
    (stored,) = struct.unpack_from("<I", CAPTURED, 216)
    assert superblock.checksum(CAPTURED) == stored


def test_new_leg_has_no_slot_and_no_bad_block_log() -> None:
    block = superblock.of_new_leg(CAPTURED, 3, 40960, b"u" * 16)
    assert superblock.parse(block) == Superblock(UUID, events=0, in_array=False)
    found = superblock.details(block)
    assert found is not None
    assert (found.number, found.log) == (3, None)
    assert block[184:192] == bytes(8)
    assert struct.unpack_from("<I", block, 216) == (superblock.checksum(block),)


def test_non_empty_bad_block_log() -> None:
    listing = CAPTURED[:8] + struct.pack("<I", 1 | 8) + CAPTURED[12:]
    found = superblock.details(listing)
    assert found is not None
    assert found.log == superblock.BadBlockLog(16 * 512, 8 * 512, 0)
    assert found.data == range(8192, 8192 + 32768)
    without = superblock.details(CAPTURED)
    assert without is not None
    assert without.log is None
