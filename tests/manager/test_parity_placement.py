"""Tests where legs with parity and their journals are placed, and when a segment takes them."""

import itertools
from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.manager.placement_fixtures import failure_domains_of, lies_in, spaces
from tests.manager.reconcile_fixtures import (
    ACTIVE,
    HEAD,
    IN,
    JOIN,
    OUT,
    VOLUME,
    cluster,
    extent_id,
    head_statuses,
    new_context,
    report,
)
from vastskyd.manager.rules.legs.layout_changes import follow_layout_changes
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.space import placement
from vastskyd.manager.state.space.placement import FreeSpace, Location, PlacementPolicy, find_places
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.parity import Parity
from vastskyd.model.cluster.records import Layout, LayoutChange, LegState
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.state.reported_state import (
    HeadReportedState,
    LegCondition,
    SegmentStatus,
    StorageReportedState,
)
from vastskyd.model.units import GIB, MIB, TIB


def raid5(
    legs: int, segment_bytes: int, domain: FailureDomain = FailureDomain.HOST
) -> PlacementPolicy:
    return PlacementPolicy(legs, segment_bytes, domain, with_array=True, parity_legs=1)


@given(spaces(), st.integers(8, 60), st.integers(1, 3), failure_domains_of)
def test_legs_and_journals_are_separate_and_do_not_overlap(
    there: list[FreeSpace], size_mib: int, count: int, domain: FailureDomain
) -> None:
    policy, lengths = raid5(3, 64 * MIB, domain), placement._cut(size_mib * MIB, count)
    placed = placement._place_segments(lengths, there, policy)
    assert placement.DiskGroup(512, there, policy).may_hold(lengths) or placed is None
    by_disk = {space.disk: space for space in there}
    for segment in placed or ():
        assert (len(segment.extents), len(segment.journal.extents)) == (3, 2)
        for part in (segment, segment.journal):
            locations = [by_disk[extent.disk].location for extent in part.extents]
            assert all(
                a.is_separate_from(b, domain) for a, b in itertools.combinations(locations, 2)
            )
    extents = [extent for segment in placed or () for extent in segment.all_extents()]
    assert all(lies_in(extent, by_disk[extent.disk].free) for extent in extents)
    for a, b in itertools.pairwise(sorted(extents, key=lambda e: (e.disk, e.offset_bytes))):
        assert a.disk != b.disk or a.offset_bytes + a.length_bytes <= b.offset_bytes


def disk(name: str, size_bytes: int, *, is_ssd: bool = False) -> FreeSpace:
    return FreeSpace(Location(DiskId(name), NodeId(name[0])), [(0, size_bytes)], is_ssd=is_ssd)


def journals_on(there: list[FreeSpace]) -> Counter[str]:
    placed = find_places(6 * 64 * GIB, there, raid5(3, 64 * GIB))
    return Counter(extent.disk for segment in placed for extent in segment.journal.extents)


def test_journals_are_spread_and_prefer_ssds() -> None:
    slow = [disk("a", 4 * TIB), disk("b", 2 * TIB), disk("c", TIB)]
    assert journals_on(slow) == {"a": 4, "b": 4, "c": 4}
    ssds = [disk(name, 2 * GIB, is_ssd=True) for name in ("a1", "a2", "d1")]
    assert journals_on(slow + ssds) == {"a1": 3, "a2": 3, "d1": 6}


@pytest.mark.parametrize(
    ("initialised", "state", "condition", "revision", "switches"),
    [
        (True, IN, ACTIVE, 5, True),
        (False, IN, ACTIVE, 5, False),
        (True, JOIN, ACTIVE, 5, False),
        (True, IN, OUT, 5, False),
        (True, IN, ACTIVE, 6, False),
    ],
    ids=["sound", "not-created", "not-in-sync", "dropped", "not-recorded"],
)
def test_switch_waits_for_the_new_journal(
    initialised: bool, state: LegState, condition: LegCondition, revision: int, switches: bool
) -> None:
    """Legs 0 and 1 are mirrored, 2 to 4 are new, and 5 and 6 hold their journal."""
    records = Transaction(cluster((IN, IN, JOIN, JOIN, JOIN, IN, state)))
    volume = records.volumes[VOLUME]
    (whole,), parity = volume.segments, Parity(data_legs=2, parity_legs=1, journal=5000)
    change = LayoutChange(layout=Layout.RAID5, legs=whole.legs[2:5], parity=parity)
    segment = replace(whole, legs=whole.legs[:2], layout=Layout.RAID1, copies=2, revision=5)
    journal = replace(
        segment, index=5000, legs=whole.legs[5:], initialised=initialised, revision=revision
    )
    segments = (replace(segment, change=change),)
    records.put(
        replace(volume, copies=3, layout=Layout.RAID5, segments=segments, journals=(journal,))
    )
    statuses = head_statuses((*[ACTIVE] * 6, condition), recorded=5)
    (seen,) = statuses[HEAD].volumes.values()
    legs = seen.segments[0].legs
    reported = (
        SegmentStatus(index=0, created=True, legs=legs[:2], change=legs[2:5]),
        SegmentStatus(index=5000, created=True, legs=legs[5:]),
    )
    head = HeadReportedState(volumes=(replace(seen, segments=reported),))
    statuses[HEAD] = statuses[HEAD].with_report(report(StorageReportedState(), head, 7))
    context = new_context(records, statuses)
    follow_layout_changes(context)
    (after,) = context.records.volumes[VOLUME].segments
    assert (after.in_sync() == tuple(map(extent_id, (2, 3, 4)))) is switches
    assert (after.parity, after.copies) == ((parity, 0) if switches else (None, 2))
