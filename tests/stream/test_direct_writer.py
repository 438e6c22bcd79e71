"""Direct writes to files and loop devices."""

import errno
import os
import random
import subprocess
import threading
from itertools import pairwise
from pathlib import Path

import pytest

from tests.kernel.loops import attached, flushes
from tests.requirements import require_program
from vastskyd.io_priority import IDLE, io_priority
from vastskyd.model.cluster.pools import POOL_BLOCK_BYTES
from vastskyd.model.units import KIB, MIB
from vastskyd.stream import direct_writer, images
from vastskyd.stream.device_writer import open_exclusive
from vastskyd.stream.direct_writer import DirectWriter

SIZE = 4 * MIB


@pytest.fixture
def image(tmp_path):
    (path := tmp_path / "image").touch()
    os.truncate(path, SIZE)
    return path


def write(path, parts, **options):
    with open_exclusive(str(path), "image") as fd, DirectWriter(fd, **options) as writer:
        for offset, content in parts:
            writer.write(offset, content)
        writer.sync()


def shuffled(content, count=40):
    chance = random.Random(count)
    cuts = sorted({0, len(content), *chance.sample(range(len(content)), count)})
    parts = [(begin, content[begin:end]) for begin, end in pairwise(cuts)]
    return chance.sample(parts, len(parts))


def allocated(path) -> list[int]:
    """Returns the pool blocks in which a file has data. The last one must have some."""
    with path.open("rb") as file:
        starts = range(0, SIZE, POOL_BLOCK_BYTES)
        return sorted({os.lseek(file.fileno(), at, os.SEEK_DATA) // starts.step for at in starts})


def bios(device) -> int:
    return sum(map(int, Path("/sys/block", Path(device).name, "stat").read_text().split()[4:6]))


def sparse_content() -> bytes:
    content = bytearray(SIZE)
    for block in (4, 6, 7, 15):
        content[block * POOL_BLOCK_BYTES + 5000] = content[(block + 1) * POOL_BLOCK_BYTES - 1] = 1
    return bytes(content)


@pytest.mark.parametrize("windows", [1, 64])
@pytest.mark.parametrize(("sector_bytes", "tail"), [(0, 100), (512, 512), (4096, 0)])
def test_any_order_and_alignment_keeps_the_gaps(image, monkeypatch, windows, sector_bytes, tail):
    monkeypatch.setattr(direct_writer, "INCOMPLETE_MAX", windows)
    image.write_bytes(expected := bytearray(os.urandom(SIZE + tail)))
    parts = [*shuffled(os.urandom(SIZE))[8:], (SIZE + tail - 1, b"x")]
    for offset, content in parts:
        expected[offset : offset + len(content)] = content
    if sector_bytes:
        with attached(image, sector_bytes) as device:
            write(device, parts)
    else:
        write(image, parts)
    assert hash(image.read_bytes()) == hash(bytes(expected))


def test_small_parts_become_few_requests_and_are_flushed(image):
    with attached(image) as device:
        before = bios(device), flushes(device)
        write(device, [(at, b"x" * 4 * KIB) for at in range(0, SIZE, 8 * KIB)])
        assert bios(device) - before[0] < 64
        assert flushes(device) > before[1]


@pytest.mark.parametrize("windows", [1, 64])
def test_zeros_allocate_nothing_on_a_blank_device(image, monkeypatch, windows):
    monkeypatch.setattr(direct_writer, "INCOMPLETE_MAX", windows)
    write(image, shuffled(sparse_content()), blank=True)
    assert allocated(image) == [4, 6, 7, 15]
    assert hash(image.read_bytes()) == hash(sparse_content())


def test_buffers_are_bounded(image, monkeypatch):
    os.truncate(image, 200 * MIB)
    buffers, new = [], direct_writer._aligned_buffer
    monkeypatch.setattr(direct_writer, "_aligned_buffer", lambda: buffers.append(1) or new())
    write(image, [(at * MIB, bytes(4 * KIB)) for at in range(200)], blank=True)
    assert len(buffers) <= direct_writer.INCOMPLETE_MAX + direct_writer.QUEUED_MAX


def fail(*_):
    raise OSError(errno.EIO, "bad sector")


def test_failed_write_fails_every_sync(image, monkeypatch):
    monkeypatch.setattr(os, "pwritev", fail)
    with image.open("r+b") as file, DirectWriter(file.fileno()) as writer:
        writer.write(0, bytes(MIB))
        for _ in range(2):
            with pytest.raises(OSError, match="bad sector"):
                writer.sync()


def test_bad_sectors_can_be_overwritten(image, monkeypatch):
    monkeypatch.setattr(os, "preadv", fail)
    write(image, [(0, b"x" * 4 * KIB), (8 * KIB, b"x" * 4 * KIB)])
    assert image.read_bytes().count(b"x") == 8 * KIB


@pytest.mark.parametrize("blank", [True, False])
@pytest.mark.parametrize("format_", ["raw", "qcow2"])
def test_image_is_imported_directly_and_stays_thin(image, monkeypatch, format_, blank):
    """The image ends within one of the device's sectors, and discards have no effect."""
    monkeypatch.setattr("vastskyd.stream.device_writer.try_discard", lambda *_: False)
    (raw := image.with_name("raw")).write_bytes(content := sparse_content()[:-512])
    qemu_img, source = require_program("qemu-img", "qemu-utils"), image.with_name("source")
    subprocess.run([qemu_img, "convert", "-O", format_, raw, source], check=True)
    if not blank:
        image.write_bytes(b"x" * (SIZE + 4 * KIB))
    with attached(image, 4096) as device, open_exclusive(device, "d") as fd, source.open() as file:
        before = bios(device)
        images.write_device(images.Image(file.fileno(), format_), len(content), fd, id, blank)
        assert bios(device) - before < 64
    assert not blank or allocated(image) == [0, 1, 2, 3, 4, 6, 7, 15]
    assert hash(image.read_bytes().rstrip(b"\0")) == hash(content.rstrip(b"\0"))


def test_writes_do_not_inherit_the_idle_class(image, monkeypatch):
    def pwritev(*arguments, real=os.pwritev):
        thread = str(threading.get_native_id())
        priorities.append(subprocess.check_output(["ionice", "-p", thread], text=True))
        return real(*arguments)

    require_program("ionice", "util-linux")
    priorities = []
    monkeypatch.setattr(os, "pwritev", pwritev)
    with io_priority(IDLE):
        write(image, [(0, b"x" * MIB)])
    assert priorities == ["best-effort: prio 7\n"]
