"""Tests how thin metadata is searched for mapped blocks. The contract suite uses real pools."""

import struct
import threading
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import pytest

from tests.waiting import HANG_LIMIT_S
from vastskyd.kernel.devicemapper import pool_changes, pool_mappings
from vastskyd.model.device_names import PoolName
from vastskyd.model.errors import BusyError, DeviceError
from vastskyd.model.ids import VolumeId
from vastskyd.model.units import KIB, MIB
from vastskyd.ports.thin_pools import MAPPED_WINDOW_BYTES

NAME = PoolName(VolumeId("a" * 24), 1)
BLOCK = 64 * KIB
GUARD = 4
FAR = MAPPED_WINDOW_BYTES // BLOCK + 16


class Metadata:
    """Two devices that share a leaf. The live superblock's own root, 99, is not a node."""

    def __init__(self) -> None:
        self.content = bytearray(MIB)
        self.reads = 0
        self.superblock(0, held=70, root=99)
        self.superblock(70, held=0, root=40)
        self.node(40, [100, 101, 3], leaf=True)
        self.node(100, [2, 200], leaf=False)
        self.node(101, [2, 201], leaf=False)
        for number, blocks in {2: [0, 1], 200: [9], 201: [30, FAR], 3: range(-GUARD, 0)}.items():
            self.node(number, [(GUARD + block) << 24 | 7 for block in blocks], leaf=True)

    def superblock(self, number: int, held: int, root: int) -> None:
        struct.pack_into("<Q", self.content, number * 4096 + 56, held)
        struct.pack_into("<QQI", self.content, number * 4096 + 320, root, 0, BLOCK // 512)

    def node(self, number: int, values: Sequence[int], *, leaf: bool) -> None:
        at = number * 4096
        struct.pack_into("<IIQIII", self.content, at, 0, 1 + leaf, number, len(values), 252, 8)
        struct.pack_into(f"<{len(values)}Q", self.content, at + 32 + 252 * 8, *values)

    def read(self, offset: int, length: int) -> bytes:
        self.reads += 1
        return bytes(self.content[offset : offset + length])

    def mapped(self, offset: int = 0) -> list[int]:
        found, blocks = pool_mappings.mapped_blocks(self.read, offset), []
        while found.covers(offset := found.first(offset)):
            blocks.append(offset // BLOCK)
            offset += BLOCK
        return blocks


def test_blocks_of_all_devices_are_found_within_the_window() -> None:
    assert Metadata().mapped() == [0, 1, 9, 30]
    assert Metadata().mapped(MIB) == [30]
    assert Metadata().mapped(2 * MIB) == [FAR]


def test_shared_nodes_are_read_once() -> None:
    metadata = Metadata()
    metadata.node(200, [100, 2], leaf=False)  # even a cycle ends
    assert metadata.mapped() == [0, 1, 30]
    assert metadata.reads <= 8


@pytest.mark.parametrize(
    "child", [77, 300, 1 << 40], ids=["no node", "beyond the end", "too large"]
)
def test_damaged_metadata_is_reported(child: int) -> None:
    metadata = Metadata()
    metadata.node(100, [child], leaf=False)
    with pytest.raises(DeviceError, match=f"block {child} of the thin metadata is damaged"):
        metadata.mapped()


def test_search_gives_way_to_a_comparison(monkeypatch: pytest.MonkeyPatch) -> None:
    metadata, began = Metadata(), threading.Event()

    def read(_device: str, offset: int, length: int) -> bytes:
        began.set()
        pool_changes._scans[NAME].wait(HANG_LIMIT_S)
        return metadata.read(offset, length)

    monkeypatch.setattr(pool_changes, "_metadata_device", lambda _: "")
    monkeypatch.setattr(pool_changes, "_metadata_snapshot", nullcontext)
    monkeypatch.setattr(pool_changes.direct_io, "read", read)
    with ThreadPoolExecutor() as threads:
        search = threads.submit(pool_changes.mapped_blocks, NAME, 0)
        assert began.wait(60)
        with pool_changes._exclusive(NAME):
            assert isinstance(search.exception(), BusyError)
            with pytest.raises(BusyError):
                pool_changes.mapped_blocks(NAME, 0)
