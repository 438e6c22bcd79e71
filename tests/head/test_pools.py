"""Tests where a pool has its metadata and data, and that a volume finds its data there."""

from hypothesis import given
from hypothesis import strategies as st

from vastskyd.head.planning.pool_fill import FillMeter
from vastskyd.head.planning.pools import first_bytes, pool_table
from vastskyd.model.cluster.pools import RECENT_S, PoolCondition
from vastskyd.model.cluster.records import Encryption, Layout
from vastskyd.model.device_names import PoolName
from vastskyd.model.ids import VolumeId
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.model.units import MIB
from vastskyd.ports.thin_pools import PoolStatus

# The MiB of each segment, and how many of them hold thin metadata.
SEGMENTS = st.tuples(st.integers(1, 50), st.integers(0, 50)).map(
    lambda pair: (pair[0], min(pair[1], pair[0]))
)


def volume(plain: list[int], more: list[tuple[int, int]]) -> VolumeSpec:
    segments = [(length, 0) for length in plain] + more
    return VolumeSpec(
        id=VolumeId("a" * 24),
        name="v",
        size_bytes=sum(plain) * MIB,
        copies=2,
        layout=Layout.RAID1,
        epoch=1,
        attached=True,
        encryption=Encryption.TLS,
        segments=tuple(
            SegmentSpec(
                index=index,
                length_bytes=length * MIB,
                initialised=True,
                legs=(),
                map_bytes=map_mib * MIB,
            )
            for index, (length, map_mib) in enumerate(segments)
        ),
    )


@given(st.lists(st.integers(1, 50), min_size=1, max_size=5), st.lists(SEGMENTS, max_size=5))
def test_metadata_and_data_share_the_segments(
    plain: list[int], more: list[tuple[int, int]]
) -> None:
    spec = volume(plain, more)
    devices = tuple(f"/dev/md{segment.index}" for segment in spec.segments)
    table = pool_table(spec, devices)
    used = sorted(
        (part.device, part.offset_bytes, part.offset_bytes + part.length_bytes)
        for part in (*table.metadata, *table.space)
    )
    for segment, device in zip(spec.segments, devices, strict=True):
        position = GUARD_BYTES
        for _, start, end in (each for each in used if each[0] == device):
            assert start == position < end
            position = end
        assert position == GUARD_BYTES + segment.length_bytes


@given(st.lists(st.integers(1, 50), min_size=1, max_size=5), st.lists(SEGMENTS, max_size=5))
def test_volume_finds_its_data_in_the_data_area(
    plain: list[int], more: list[tuple[int, int]]
) -> None:
    """So nothing is copied when it gets its pool."""
    devices = tuple(f"/dev/md{index}" for index in range(len(plain) + len(more)))
    before = pool_table(volume(plain, []), devices[: len(plain)])
    after = pool_table(volume(plain, more), devices)
    assert not before.metadata
    assert first_bytes(after.space, sum(plain) * MIB) == before.space


def test_fill_meter_reports_the_growth_of_the_last_period() -> None:
    meter, name = FillMeter(), PoolName(VolumeId("a" * 24), 1)

    def recent(now_s: float, used_bytes: int, size_bytes: int = MIB) -> int:
        status = PoolStatus("", frozenset(), PoolCondition.WRITABLE, 0, size_bytes, used_bytes)
        return meter.look({name: status}, now_s)[name].recent_bytes

    assert recent(0, 0, size_bytes=0) == 0  # it is not active yet
    assert [recent(1, 500), recent(100, 600), recent(105, 900)] == [0, 100, 400]
    assert [recent(100 + RECENT_S, 900), recent(105 + RECENT_S, 900)] == [300, 0]
    assert [recent(200, 100), recent(201, 150)] == [0, 50]
