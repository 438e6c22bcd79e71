"""Generates disk metadata of every kind for hypothesis."""

from hypothesis import strategies as st

from vastskyd.model.cluster.pools import Pool, PoolStep, Snapshot, StepKind
from vastskyd.model.cluster.records import Layout, LegState
from vastskyd.model.ids import ClusterId, DiskId, ExtentId, NodeId, VolumeId
from vastskyd.model.ondisk.disk_metadata import DiskDescription, ExtentRecord, ExtentRecordState
from vastskyd.model.state.desired_state import LegLocation

_AREA_START_BYTES = 4 << 20


def hexes(digits: int) -> st.SearchStrategy[str]:
    return st.text("0123456789abcdef", min_size=digits, max_size=digits)


_LEGS = st.builds(
    LegLocation,
    extent=hexes(16).map(ExtentId),
    disk=hexes(16).map(DiskId),
    node=st.text("abc-", max_size=63).map(NodeId),
    offset_bytes=st.integers(0, 1 << 60),
    state=st.sampled_from(LegState),
)


_NUMBERS = st.integers(0, (1 << 24) - 1)
_STEPS = st.builds(PoolStep, number=_NUMBERS, kind=st.sampled_from(StepKind), device=_NUMBERS)
_SNAPSHOTS = st.builds(
    Snapshot,
    device=_NUMBERS,
    name=st.text("abc.-_", min_size=1, max_size=40),
    size_bytes=st.integers(0, 1 << 60),
    made_s=st.floats(0, 1e10),
    automatic=st.booleans(),
    attached=st.booleans(),
)
_POOLS = st.builds(
    Pool,
    device=_NUMBERS,
    last=_NUMBERS,
    mapped=st.booleans(),
    steps=st.lists(_STEPS, max_size=3).map(tuple),
    snapshots=st.lists(_SNAPSHOTS, max_size=3).map(tuple),
)
_EXTENT_MEMBERS = st.builds(
    dict,
    volume=hexes(24).map(VolumeId),
    segment=st.integers(0, 9999),
    state=st.sampled_from(ExtentRecordState),
    epoch=st.integers(0, 1 << 40),
    segment_length_bytes=st.integers(0, 1 << 50),
    initialised=st.booleans(),
    leg_state=st.none() | st.sampled_from(LegState),
    volume_name=st.text("abc.-_", max_size=64),
    volume_size_bytes=st.integers(0, 1 << 60),
    copies=st.integers(0, 3),
    layout=st.sampled_from(Layout),
    set_revision=st.integers(0, 1 << 60),
    legs=st.lists(_LEGS, max_size=5).map(tuple),
    deleted=st.booleans(),
    map_bytes=st.integers(0, 1 << 40),
    pool=st.none() | _POOLS,
)


@st.composite
def descriptions(draw: st.DrawFn) -> DiskDescription:
    """Divides the area into ranges, each of which is an extent, clean, or neither."""
    position = _AREA_START_BYTES
    extents: list[ExtentRecord] = []
    clean: list[tuple[int, int]] = []
    for number, (gap, length, kind) in enumerate(
        draw(
            st.lists(
                st.tuples(st.integers(0, 1 << 40), st.integers(1, 1 << 45), st.sampled_from("xxc")),
                max_size=12,
            )
        )
    ):
        start = position + gap
        position = start + length
        if kind == "c":
            clean.append((start, position))
        else:
            identity, rest = ExtentId(f"{number:016x}"), draw(_EXTENT_MEMBERS)
            extents.append(
                ExtentRecord(id=identity, offset_bytes=start, length_bytes=length, **rest)
            )
    return DiskDescription(
        cluster=ClusterId(draw(hexes(16))),
        cluster_name=draw(st.text(max_size=20)),
        disk=DiskId(draw(hexes(16))),
        area_start_bytes=_AREA_START_BYTES,
        area_end_bytes=position + draw(st.integers(0, 1 << 30)),
        extents=tuple(extents),
        clean=tuple(clean),
    )
