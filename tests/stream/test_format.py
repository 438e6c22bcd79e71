"""Tests that export streams round-trip exactly, and that corrupt streams are rejected."""

import io
import random
from collections.abc import Iterator, Sequence

import pytest

from vastskyd.model.api.views import VolumeCopy
from vastskyd.model.errors import DamagedError
from vastskyd.stream.format import (
    BLOCK_BYTES,
    CHECKSUM_BYTES,
    DATA_MAX_BYTES,
    HEAD_MAX_BYTES,
    MAGIC,
    StreamReader,
    StreamWriter,
)

BLOCKS = 24


def described(size_bytes: int = BLOCKS * BLOCK_BYTES, since: str = "") -> VolumeCopy:
    return VolumeCopy(
        volume="data", snapshot="tuesday", size_bytes=size_bytes, made_s=1.7e9,
        content=f"{24 * '1'}.2", since=since, since_content=f"{24 * '1'}.1" if since else "",
    )  # fmt: skip


def some_blocks(chance: random.Random, count: int) -> bytes:
    kinds = (bytes(BLOCK_BYTES), b"\0" * (BLOCK_BYTES - 1) + b"\1", chance.randbytes(BLOCK_BYTES))
    return b"".join(chance.choice(kinds) for _ in range(count))


def stream(copy: VolumeCopy, *pieces: tuple[int, bytes]) -> bytes:
    written = io.BytesIO()
    writer = StreamWriter(written.write, copy)
    for block, content in pieces:
        writer.add(block * BLOCK_BYTES, content)
    writer.end()
    return written.getvalue()


def applied(content: bytes, before: bytes) -> bytes:
    """Returns the volume's contents after applying the stream to `before`."""
    reader = StreamReader(io.BytesIO(content))
    volume = bytearray(before if reader.copy.since else bytes(len(before)))
    for part in reader.parts():
        volume[part.offset_bytes : part.end_bytes] = part.content or bytes(part.length_bytes)
    return bytes(volume)


def pieces_of(chance: random.Random, volume: bytes) -> Iterator[tuple[int, bytes]]:
    """Cuts the volume into pieces, and leaves out some that are zeros."""
    block = 0
    while block < BLOCKS:
        count = chance.randint(1, 8)
        piece = volume[block * BLOCK_BYTES : (block + count) * BLOCK_BYTES]
        if any(piece) or chance.random() < 0.5:
            yield block, piece
        block += count


@pytest.mark.parametrize("seed", range(30))
def test_incremental_chain_round_trips(seed: int) -> None:
    chance = random.Random(seed)
    volume = some_blocks(chance, BLOCKS)
    restored = applied(stream(described(), *pieces_of(chance, volume)), bytes(len(volume)))
    assert restored == volume
    for _ in range(5):
        changed = sorted(chance.sample(range(BLOCKS), chance.randint(0, BLOCKS)))
        increment = [(block, some_blocks(chance, 1)) for block in changed]
        for block, content in increment:
            volume = volume[: block * BLOCK_BYTES] + content + volume[(block + 1) * BLOCK_BYTES :]
        restored = applied(stream(described(since="monday"), *increment), restored)
        assert restored == volume


def test_zero_blocks_are_not_stored() -> None:
    size_bytes = 1 << 40
    nothing = bytes(DATA_MAX_BYTES)
    whole = stream(described(size_bytes), *((at * 256, nothing) for at in range(64)))
    assert len(whole) < 1000
    increment = stream(described(size_bytes, "monday"), *((at * 256, nothing) for at in range(64)))
    assert len(increment) < 1000
    (part,) = StreamReader(io.BytesIO(increment)).parts()
    assert part == (0, 64 * DATA_MAX_BYTES, b"")


SMALL = stream(
    described(since="monday"), (0, bytes(BLOCK_BYTES)), (2, b"ab" * 2048), (3, b"c" * 4096)
)


def refused(content: bytes) -> bool:
    with pytest.raises(DamagedError) as error:
        applied(content, bytes(BLOCKS * BLOCK_BYTES))
    assert error.value.hint
    return True


def test_every_bit_flip_is_detected() -> None:
    chance = random.Random(1)
    headers = [*range(600), *range(len(SMALL) - 100, len(SMALL))]
    for place in (*headers, *chance.sample(range(len(SMALL)), 300)):
        damaged = bytearray(SMALL)
        damaged[place] ^= 1 << chance.randrange(8)
        assert refused(bytes(damaged))


def test_every_truncation_is_detected() -> None:
    for end in (*range(700), *range(700, len(SMALL), 97), len(SMALL) - 1):
        assert refused(SMALL[:end])
    assert refused(SMALL + b"\0")
    assert refused(SMALL + SMALL)


def test_reordered_or_missing_parts_are_detected() -> None:
    step = 17 + BLOCK_BYTES + CHECKSUM_BYTES
    end = len(SMALL) - 17 - CHECKSUM_BYTES
    first, second = SMALL[end - 2 * step : end - step], SMALL[end - step : end]
    before, after = SMALL[: end - 2 * step], SMALL[end:]
    assert before + first + second + after == SMALL
    for parts in ((second, first), (first,), (second,), (first, first, second), ()):
        assert refused(before + b"".join(parts) + after)


def forged(copy: VolumeCopy, parts: Sequence[tuple[bytes, int, int, bytes]]) -> bytes:
    """Returns a stream with valid checksums and arbitrary parts."""
    written = io.BytesIO()
    writer = StreamWriter(written.write, copy)
    for part in parts:
        writer._part(*part)
    return written.getvalue()


@pytest.mark.parametrize(
    "part",
    [
        (b"d", 0, 2 * DATA_MAX_BYTES, bytes(2 * DATA_MAX_BYTES)),
        (b"d", 0, 2**63, b""),
        (b"d", 0, 100, bytes(100)),
        (b"d", 100, BLOCK_BYTES, bytes(BLOCK_BYTES)),
        (b"d", BLOCKS * BLOCK_BYTES, BLOCK_BYTES, bytes(BLOCK_BYTES)),
        (b"z", 0, 2**64 - BLOCK_BYTES, b""),
        (b"z", 0, 0, b""),
        (b"h", 0, 2, b"{}"),
        (b"x", 0, 0, b""),
    ],
    ids=lambda part: f"{part[0].decode()}-{part[1]}-{part[2]}",
)
def test_malformed_parts_are_rejected(part: tuple[bytes, int, int, bytes]) -> None:
    assert refused(forged(described(), [part, (b"e", 0, 0, b"")]))


def test_parts_must_be_in_order() -> None:
    parts = [(b"z", at * BLOCK_BYTES, BLOCK_BYTES, b"") for at in (3, 2)]
    assert refused(forged(described(), [*parts, (b"e", 0, 0, b"")]))


@pytest.mark.parametrize(
    "description",
    [
        described(0),
        described(-BLOCK_BYTES),
        described(BLOCK_BYTES + 1),
        VolumeCopy(volume="", snapshot="../x", size_bytes=4096, made_s=0, content=f"{24 * '1'}.2"),
        VolumeCopy(volume="", snapshot="x", size_bytes=4096, made_s=0, content="x"),
        VolumeCopy(
            volume="", snapshot="x", size_bytes=4096, made_s=0, content=f"{24 * '1'}.2", since="y"
        ),
        VolumeCopy(
            volume="x" * HEAD_MAX_BYTES, snapshot="x", size_bytes=4096, made_s=0, content=""
        ),
    ],
    ids=range(7),
)
def test_header_is_validated(description: VolumeCopy) -> None:
    assert refused(stream(description))


def test_other_file_formats_are_rejected() -> None:
    for content in (b"", MAGIC[:-1], MAGIC, b"\x28\xb5\x2f\xfd" + bytes(100)):
        assert refused(content)


@pytest.mark.parametrize("since", ["", "monday"])
@pytest.mark.parametrize("tail", [bytes(512), b"x" * 1024])
def test_volume_may_end_within_a_block(since: str, tail: bytes) -> None:
    volume = b"a" * BLOCK_BYTES + tail
    content = stream(described(len(volume), since), (0, volume))
    assert applied(content, b"?" * len(volume)) == volume
