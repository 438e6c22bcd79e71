"""Builds free space for placement, and inspects the result."""

from hypothesis import strategies as st

from vastskyd.manager.state.space.placement import (
    FreeSpace,
    Location,
    PlacedExtent,
    PlacementPolicy,
)
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.ranges import free_ranges
from vastskyd.model.units import GRAIN_BYTES, MIB

grid = st.integers(0, 200).map(lambda n: n * GRAIN_BYTES)
ranges = st.lists(st.tuples(grid, grid).map(lambda p: (min(p), max(p))), max_size=6)
failure_domains_of = st.sampled_from(FailureDomain)
sizes = st.integers(8 * MIB, 120 * MIB)
ON_HOSTS = PlacementPolicy(2, 32 * MIB, FailureDomain.HOST, with_array=False)


@st.composite
def spaces(draw: st.DrawFn) -> list[FreeSpace]:
    made = []
    for number in range(draw(st.integers(1, 7))):
        node = draw(st.sampled_from("abcd"))
        drive, is_file = draw(st.sampled_from([("", False), ("x", False), ("x", True)]))
        used = [r for r in draw(ranges) if r[0] < r[1]]
        end = draw(st.integers(8, 200)) * GRAIN_BYTES
        free = free_ranges((4 * MIB, end), used)
        rack = "" if node == "d" else "r1" if node in "ab" else "r2"
        clean = tuple(free[: draw(st.integers(0, 2))])
        location = Location(DiskId(str(number)), NodeId(node), rack, drive, is_file)
        made.append(FreeSpace(location, free, clean, slow=draw(st.booleans())))
    return made


def lies_in(extent: PlacedExtent, spans: list[tuple[int, int]]) -> bool:
    end = extent.offset_bytes + extent.length_bytes
    return any(a <= extent.offset_bytes and end <= b for a, b in spans)
