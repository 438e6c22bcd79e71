"""Tests the tables and status lines of thin pools, as drivers/md/dm-thin.c writes them."""

import pytest

from vastskyd.kernel.devicemapper import pool_tables
from vastskyd.kernel.devicemapper.ioctl import Target
from vastskyd.kernel.devicemapper.pool_tables import PoolState
from vastskyd.model.cluster.pools import PoolCondition, is_out_of_metadata
from vastskyd.model.errors import DeviceError
from vastskyd.model.units import KIB, MIB

LINE = "7 18/1024 33/40 - {mode} no_discard_passdown queue_if_no_space {check} 1024 "


def status(text: str) -> PoolState:
    return pool_tables.read_pool_status((Target(0, 20480, "thin-pool", text),), 256 * KIB)


def test_the_status_of_a_pool() -> None:
    assert status(LINE.format(mode="rw", check="-")) == PoolState(
        PoolCondition.WRITABLE, 7, 39 * 256 * KIB, 32 * 256 * KIB, 4 * MIB, 72 * KIB
    )


@pytest.mark.parametrize(
    ("mode", "check", "condition"),
    [
        ("out_of_data_space", "-", PoolCondition.FULL),
        ("ro", "-", PoolCondition.FULL),
        ("ro", "needs_check", PoolCondition.DAMAGED),
        ("rw", "needs_check", PoolCondition.DAMAGED),
    ],
)
def test_the_condition_of_a_pool(mode: str, check: str, condition: PoolCondition) -> None:
    found = status(LINE.format(mode=mode, check=check))
    assert (found.condition, found.step) == (condition, 7)


@pytest.mark.parametrize("text", ["Fail", "Error"])
def test_a_pool_that_has_failed(text: str) -> None:
    assert status(text) == PoolState(PoolCondition.DAMAGED)


def test_read_only_without_needs_check_means_full_metadata() -> None:
    assert is_out_of_metadata(status(LINE.format(mode="ro", check="-")))
    assert not is_out_of_metadata(status(LINE.format(mode="out_of_data_space", check="-")))


def test_packed_metadata_maps_ranges_consecutively() -> None:
    text = pool_tables.packed_metadata([(2 * MIB, MIB), (5 * MIB, 2 * MIB)], 4 * MIB, 256 * KIB)
    assert 'dev_id="0" mapped_blocks="12"' in text
    assert 'origin_begin="8" data_begin="1" length="4"' in text
    assert 'origin_begin="20" data_begin="5" length="8"' in text
    assert 'dev_id="0" mapped_blocks="0"' in pool_tables.packed_metadata([], MIB, 256 * KIB)


def test_tables() -> None:
    (pool,) = pool_tables.pool("252:1", "252:2", 400 * MIB)
    assert pool == Target(0, 819200 + 512, "thin-pool", "252:1 252:2 512 160 1 no_discard_passdown")
    thin = pool_tables.thin("252:3", 5, MIB)
    assert thin == (Target(0, 2048, "thin", "252:3 5"),)
    assert pool_tables.thin_device(thin) == ("252:3", 5)
    assert pool_tables.thin_device((Target(0, 2048, "thin", "Fail"),)) is None


def test_data_area_begins_after_a_guard() -> None:
    assert pool_tables.space((("252:1", MIB, 2 * MIB), ("252:2", 0, MIB))) == (
        Target(0, 512, "zero", ""),
        Target(512, 4096, "linear", "252:1 2048"),
        Target(4608, 2048, "linear", "252:2 0"),
    )
    text = pool_tables.initial_metadata(8 * MIB, 10 * MIB)
    assert 'nr_data_blocks="41"' in text
    assert 'data_begin="1" length="32"' in text
    assert 'data_begin="0" length="1"' in text
    assert 'dev_id="0"' not in pool_tables.initial_metadata(0, 10 * MIB)
    with pytest.raises(DeviceError):
        pool_tables.initial_metadata(MIB + 512, 10 * MIB)


def test_small_blocks_keep_the_guard() -> None:
    table = pool_tables.pool("252:1", "252:2", 400 * MIB, 64 * KIB)
    assert table == (Target(0, 819712, "thin-pool", "252:1 252:2 128 640 1 no_discard_passdown"),)
    assert pool_tables.read_block_bytes(table) == 64 * KIB
    line = Target(0, 5120, "thin-pool", LINE.format(mode="rw", check="-"))
    found = pool_tables.read_pool_status((line,), 64 * KIB)
    assert (found.size_bytes, found.used_bytes) == (36 * 64 * KIB, 29 * 64 * KIB)
    text = pool_tables.initial_metadata(8 * MIB, 10 * MIB, 64 * KIB)
    assert 'data_block_size="128" nr_data_blocks="164"' in text
    assert 'data_begin="4" length="128"' in text
    assert 'data_begin="0" length="4"' in text


def test_metadata_uses_its_whole_device_up_to_the_kernel_limit() -> None:
    known = status(LINE.format(mode="rw", check="-"))
    assert pool_tables.uses_all_metadata(known, 4 * MIB)
    assert not pool_tables.uses_all_metadata(known, 5 * MIB)
    largest = PoolState(PoolCondition.WRITABLE, map_size_bytes=255 * 16320 * 4096)
    assert pool_tables.uses_all_metadata(largest, 1 << 40)


def test_needs_check_flag_is_read() -> None:
    assert not pool_tables.needs_check(bytes(4096))
    assert pool_tables.needs_check(bytes(4) + b"\1" + bytes(4091))
