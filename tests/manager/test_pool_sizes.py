"""Plays the life of a thin pool against the rules for its size, without a cluster."""

import msgspec
import pytest

from vastskyd.head.observer import _rounded_up
from vastskyd.manager.state import pools
from vastskyd.manager.state.policy import Policy
from vastskyd.manager.state.pools import PoolSpace
from vastskyd.manager.state.space import pool_growth
from vastskyd.manager.state.space.placement import POOL_SEGMENTS_MAX
from vastskyd.model.cluster.pools import (
    METADATA_MAX_BYTES,
    POOL_BLOCK_BYTES,
    RECENT_S,
    SMALL_BLOCK_BYTES,
    Pool,
    PoolCondition,
    Snapshot,
    snapshot_obstacle,
)
from vastskyd.model.cluster.records import Layout, Segment, Volume, VolumeState
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.reported_state import PoolReport
from vastskyd.model.units import GIB, MIB, TIB

RATE_BYTES_S = 150_000_000
"""Of zeroing."""
REACTION_S = 10
# Measured on Linux 6.12: the mappings of 1 TiB take 66.5 MiB.
TREE_SHARE = TIB // (67 * MIB)


class PlayedPool:
    def __init__(
        self,
        size_bytes: int,
        *,
        thin: bool,
        unzeroed: bool = False,
        block_bytes: int = POOL_BLOCK_BYTES,
    ) -> None:
        snapshots = () if thin else (Snapshot(1, "s", size_bytes, 0),)
        pool = Pool(
            device=0, last=1, snapshots=snapshots, unzeroed=unzeroed, block_bytes=block_bytes
        )
        self.block_bytes, self.tree_share = (
            block_bytes,
            TREE_SHARE * block_bytes // POOL_BLOCK_BYTES,
        )
        self.volume = Volume(
            id=VolumeId("a" * 24),
            name="v",
            size_bytes=size_bytes,
            copies=2,
            layout=Layout.RAID1,
            state=VolumeState.AVAILABLE,
            segments=(),
            pool=pool,
        )
        self.recent_bytes = 0
        self.used_bytes = 0 if thin else size_bytes
        self.metadata_used_bytes = 2 * MIB + self.used_bytes // self.tree_share
        if thin:
            self.extend(
                pools.thin_space(pools.thin_data_bytes(size_bytes, zeroed=not unzeroed), pool)
            )
        else:
            self.extend(PoolSpace(0, size_bytes))
            self.extend(pools.first_snapshot_spaces(self.volume, pool)[0])

    def extend(self, space: PoolSpace) -> None:
        most_bytes = Policy().segment_max_bytes
        new = tuple(
            Segment(index=0, length_bytes=min(most_bytes, space.total_bytes - start), legs=())
            for start in range(0, space.total_bytes, most_bytes)
        )
        segments = self.volume.segments + pools.with_metadata(new, space.metadata_bytes)
        self.volume = msgspec.structs.replace(self.volume, segments=segments)
        self.space = pools.allocated(segments)

    def report(self) -> PoolReport:
        return PoolReport(
            step=1,
            condition=PoolCondition.WRITABLE,
            size_bytes=self.space.data_bytes,
            used_bytes=_rounded_up(self.used_bytes, self.space.data_bytes),
            map_size_bytes=self.space.metadata_bytes,
            map_used_bytes=_rounded_up(self.metadata_used_bytes, self.space.metadata_bytes),
            recent_bytes=self.recent_bytes,
            block_bytes=self.block_bytes,
        )

    def extension(self) -> PoolSpace | None:
        missing = pools.missing_space(self.volume, self.report())
        sizes = () if missing is None else pool_growth._sizes(self.volume, self.report(), missing)
        return next(iter(sizes), None)

    def settle(self) -> None:
        while (extension := self.extension()) is not None:
            self.extend(extension)

    def fill(self, rate_bytes_s: float) -> list[float]:
        """Writes all of the volume at this rate. Returns how long the writer had to wait."""
        first_bytes, waits_s = self.used_bytes, []
        while self.used_bytes < first_bytes + self.volume.size_bytes:
            self.recent_bytes = min(self.used_bytes - first_bytes, int(rate_bytes_s * RECENT_S))
            free_bytes = self.space.data_bytes - self.used_bytes
            extension = self.extension()
            if extension is None:
                self.used_bytes += min(max(MIB, free_bytes // 32), free_bytes)
                continue
            zeroed_bytes = (
                extension.total_bytes if pools.is_zeroed(self.volume) else extension.metadata_bytes
            )
            ready_s = REACTION_S + zeroed_bytes / RATE_BYTES_S
            if ready_s > free_bytes / rate_bytes_s:
                waits_s.append(ready_s - free_bytes / rate_bytes_s)
            self.used_bytes += min(int(ready_s * rate_bytes_s), free_bytes)
            self.extend(extension)
        return waits_s


@pytest.mark.parametrize("thin", [True, False], ids=["thin", "snapshot"])
@pytest.mark.parametrize("size_bytes", [200 * GIB, TIB, 16 * TIB], ids=["200G", "1T", "16T"])
def test_growth_keeps_up_with_a_writer_that_fills_the_volume(size_bytes: int, thin: bool) -> None:
    """It writes half as fast as the disks zero, and waits only while the pool is small."""
    pool = PlayedPool(size_bytes, thin=thin)
    end_bytes = pool.used_bytes + size_bytes
    waits_s = pool.fill(RATE_BYTES_S / 2)
    assert len(waits_s) <= 7
    assert max(waits_s) < REACTION_S + 15
    assert len(pool.volume.segments) <= POOL_SEGMENTS_MAX * 2 // 3
    assert pool.space.data_bytes < 1.25 * end_bytes


@pytest.mark.parametrize("thin", [True, False], ids=["thin", "snapshot"])
def test_writer_as_fast_as_the_zeroing_waits_for_part_of_a_step(thin: bool) -> None:
    assert max(PlayedPool(TIB, thin=thin).fill(RATE_BYTES_S)) < 140


@pytest.mark.parametrize("size_bytes", [GIB, TIB, 16 * TIB], ids=["1G", "1T", "16T"])
def test_idle_pool_grows_only_until_it_has_space_for_a_snapshot(size_bytes: int) -> None:
    thin, thick = PlayedPool(size_bytes, thin=True), PlayedPool(size_bytes, thin=False)
    for pool in (thin, thick):
        pool.settle()
        assert not snapshot_obstacle(pool.report(), size_bytes)
    assert len(thin.volume.segments) == 1
    assert thick.space.data_bytes - size_bytes <= min(size_bytes // 5, 32 * GIB)


@pytest.mark.parametrize("thin", [True, False], ids=["thin", "snapshot"])
@pytest.mark.parametrize("size_bytes", [200 * GIB, 16 * TIB], ids=["200G", "16T"])
def test_fast_writer_waits_only_for_the_first_steps_of_an_unzeroed_pool(
    size_bytes: int, thin: bool
) -> None:
    pool = PlayedPool(size_bytes, thin=thin, unzeroed=True)
    waits_s = pool.fill(GIB)
    assert len(waits_s) <= 5
    assert max(waits_s, default=0) <= REACTION_S
    assert len(pool.volume.segments) <= POOL_SEGMENTS_MAX * 2 // 3


def test_burst_allocates_no_more_than_the_volume_can_use() -> None:
    pool = PlayedPool(4 * GIB, thin=True)
    pool.fill(100 * RATE_BYTES_S)
    pool.settle()
    assert pool.space.data_bytes < 1.5 * 4 * GIB


def test_only_the_first_snapshot_of_a_mapped_volume_needs_no_free_space() -> None:
    later = PlayedPool(TIB, thin=False).report()
    first = msgspec.structs.replace(later, step=0)
    assert not snapshot_obstacle(first, TIB)
    assert snapshot_obstacle(first, 2 * TIB) == "its pool is nearly full"
    assert snapshot_obstacle(later, TIB) == "its pool is nearly full"


def test_pool_with_small_blocks_can_grow_to_its_limit_and_get_a_snapshot() -> None:
    pool = PlayedPool(TIB, thin=True, unzeroed=True, block_bytes=SMALL_BLOCK_BYTES)
    pool.volume = msgspec.structs.replace(pool.volume, size_bytes=pools.SMALL_BLOCKS_MAX_BYTES)
    pool.fill(GIB)
    pool.metadata_used_bytes += pool.used_bytes // pool.tree_share
    pool.settle()
    assert not snapshot_obstacle(pool.report(), pool.volume.size_bytes)


@pytest.mark.parametrize(
    ("size_tib", "block_bytes"),
    [*((each, POOL_BLOCK_BYTES) for each in (1, 4, 16, 29)), (1, SMALL_BLOCK_BYTES)],
)
def test_metadata_never_fills_when_each_snapshot_copies_all_mappings(
    size_tib: int, block_bytes: int
) -> None:
    """One write to each leaf does that, and takes hardly any data space."""
    pool = PlayedPool(size_tib * TIB, thin=False, block_bytes=block_bytes)
    pool.settle()
    snapshots = 0
    while snapshots < 200 and not snapshot_obstacle(pool.report(), pool.volume.size_bytes):
        snapshots += 1
        pool.metadata_used_bytes += pool.volume.size_bytes // pool.tree_share
        assert pool.metadata_used_bytes < pool.space.metadata_bytes <= METADATA_MAX_BYTES
        pool.settle()
    assert snapshots == 200 or pool.space.metadata_bytes > METADATA_MAX_BYTES - 4 * MIB
    assert snapshots >= min(200, 190 * block_bytes // POOL_BLOCK_BYTES // size_tib)
