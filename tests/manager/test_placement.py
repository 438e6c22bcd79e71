"""Tests where extents are placed, for any disks and any request."""

import itertools
from collections import Counter
from collections.abc import Iterable

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from tests.manager.placement_fixtures import (
    ON_HOSTS,
    failure_domains_of,
    grid,
    lies_in,
    ranges,
    sizes,
    spaces,
)
from vastskyd.manager.state.space import placement
from vastskyd.manager.state.space.capacity import explain_volume, place_volume
from vastskyd.manager.state.space.placement import (
    FreeSpace,
    Location,
    PlacedExtent,
    PlacementPolicy,
    find_places,
    place_leg,
)
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.ranges import difference, free_ranges, with_range
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.units import GRAIN_BYTES, MIB, align_up

ON_DISKS = PlacementPolicy(2, 32 * MIB, FailureDomain.DISK, with_array=True)


@given(spaces(), sizes, st.integers(1, 4), failure_domains_of, st.booleans())
def test_a_placed_volume(
    there: list[FreeSpace], size: int, copies: int, domain: FailureDomain, with_array: bool
) -> None:
    before = [space.copy() for space in there]
    try:
        placed = place_volume(size, there, PlacementPolicy(copies, 32 * MIB, domain, with_array))
    except NoSpaceError:
        return
    assert [space.free for space in there] == [space.free for space in before]
    by_disk = {space.disk: space for space in before}
    assert size <= sum(segment.length_bytes for segment in placed) < size + GRAIN_BYTES
    taken: dict[DiskId, list[tuple[int, int]]] = {}
    for segment in placed:
        assert segment.length_bytes <= 32 * MIB
        assert segment.length_bytes % GRAIN_BYTES == 0
        locations = [by_disk[extent.disk].location for extent in segment.extents]
        assert len(locations) == copies
        assert_apart(locations, domain)
        for extent in segment.extents:
            assert extent.offset_bytes % GRAIN_BYTES == 0
            assert extent.length_bytes == extent_length(segment.length_bytes, with_array=with_array)
            space = by_disk[extent.disk]
            assert lies_in(extent, space.free)
            assert extent.wipe_first or lies_in(extent, list(space.clean))
            end = extent.offset_bytes + extent.length_bytes
            taken.setdefault(extent.disk, []).append((extent.offset_bytes, end))
    for spans in taken.values():
        for (_, end), (start, _) in itertools.pairwise(sorted(spans)):
            assert end <= start


def assert_apart(locations: list[Location], domain: FailureDomain) -> None:
    assert len({location.disk for location in locations}) == len(locations)
    if domain is FailureDomain.HOST:
        assert len({location.node for location in locations}) == len(locations)
    whole = [location.hardware for location in locations if not location.is_file]
    assert len(set(whole)) == len(whole)


@given(spaces(), st.integers(1, 60), st.lists(st.integers(0, 6), max_size=3), failure_domains_of)
def test_a_placed_leg(
    there: list[FreeSpace], length: int, taken: list[int], domain: FailureDomain
) -> None:
    before = [space.copy() for space in there]
    others = [space.location for number, space in enumerate(there) if number in taken]
    placed = place_leg(length * MIB, there, others, domain)
    fits = [
        space
        for space in before
        if space.largest_bytes >= length * MIB
        and all(space.location.is_separate_from(other, domain) for other in others)
    ]
    assert (placed is not None) == bool(fits)
    if placed is None:
        return
    space = next(space for space in before if space.disk == placed.disk)
    assert space in fits
    assert lies_in(placed, space.free)
    nodes, racks = {o.node for o in others}, {o.rack for o in others} - {""}
    if any(r.node not in nodes for r in fits):
        assert space.node not in nodes
        if any(r.node not in nodes and r.location.rack not in racks for r in fits):
            assert space.location.rack not in racks
    elif any(r.location.rack not in racks for r in fits):
        assert space.location.rack not in racks
    drives = {other.hardware for other in others}

    def separation_of(location: Location) -> tuple[bool, bool, bool]:
        return (
            location.node not in nodes,
            location.rack not in racks,
            location.hardware not in drives,
        )

    if any(not r.slow for r in fits if separation_of(r.location) == separation_of(space.location)):
        assert not space.slow


def single(*disks: Location) -> list[FreeSpace]:
    return [FreeSpace(location, [(4 * MIB, 100 * MIB)]) for location in disks]


def on_n(disk: str, drive: str = "", *, is_file: bool = False) -> Location:
    return Location(DiskId(disk), NodeId("n"), "", drive, is_file)


def test_two_partitions_of_one_drive_do_not_hold_two_copies() -> None:
    drives = single(on_n("a1", "a"), on_n("a2", "a"))
    with pytest.raises(NoSpaceError, match="2 copies need 2 drives; 1 is available"):
        place_volume(8 * MIB, drives, ON_DISKS)
    drives = single(on_n("a1", "a"), on_n("a2", "a"), on_n("b"))
    (placed,) = place_volume(8 * MIB, drives, ON_DISKS)
    assert "b" in {extent.disk for extent in placed.extents}
    there = [on_n("a1", "a")]
    assert place_leg(8 * MIB, single(on_n("a2", "a")), there, FailureDomain.DISK) is None
    assert place_leg(8 * MIB, single(on_n("b")), there, FailureDomain.DISK) is not None


def test_two_files_on_one_drive_are_a_last_resort() -> None:
    files = [on_n("f1", "a", is_file=True), on_n("f2", "a", is_file=True)]
    (placed,) = place_volume(8 * MIB, single(*files), ON_DISKS)
    assert {extent.disk for extent in placed.extents} == {"f1", "f2"}
    spaces = single(*files, on_n("b"))
    (placed,) = place_volume(8 * MIB, spaces, ON_DISKS)
    assert "b" in {extent.disk for extent in placed.extents}


def test_refusal_suggests_the_disk_failure_domain() -> None:
    with pytest.raises(NoSpaceError, match="2 storage hosts; 1 is available") as refused:
        place_volume(8 * MIB, single(on_n("a"), on_n("b")), ON_HOSTS)
    assert "--failure-domain disk" in refused.value.hint
    with pytest.raises(NoSpaceError) as refused:
        place_volume(8 * MIB, single(on_n("a")), ON_HOSTS)
    assert "--failure-domain" not in refused.value.hint
    assert place_leg(8 * MIB, single(on_n("b")), [on_n("a")], FailureDomain.HOST) is None


def test_slow_disks_are_a_last_resort() -> None:
    """There are three nodes, and the disk of one is slow."""
    there = [
        FreeSpace(Location(DiskId(name), NodeId(name)), [(4 * MIB, 100 * MIB)], slow=name == "c")
        for name in "abc"
    ]
    for size, disks in ((90 * MIB, {"a", "b"}), (120 * MIB, {"a", "b", "c"})):
        said = explain_volume(size, there, ON_HOSTS)
        assert said.error is None
        assert {answer.disk for answer in said.disks if answer.takes_bytes} == disks
        reasons = [answer.reason for answer in said.disks if not answer.takes_bytes]
        assert reasons == ["not needed: it is slow, and others have enough space"] * (
            3 - len(disks)
        )


@given(ranges, st.tuples(grid, grid).map(lambda p: (min(p), max(p))))
def test_ranges_are_sets_of_bytes(spans: list[tuple[int, int]], one: tuple[int, int]) -> None:
    def grains(some: Iterable[tuple[int, int]]) -> set[int]:
        return {g for a, b in some for g in range(a // GRAIN_BYTES, b // GRAIN_BYTES)}

    joined: tuple[tuple[int, int], ...] = ()
    for span in spans:
        joined = with_range(joined, span)
    assert grains(joined) == grains(spans)
    assert grains(difference((0, 200 * GRAIN_BYTES), joined, [one])) == grains(spans) - grains(
        [one]
    )
    assert grains(with_range(joined, one)) == grains(spans) | grains([one])
    assert grains(free_ranges((0, 200 * GRAIN_BYTES), spans)) == set(range(200)) - grains(spans)


def test_disk_with_full_metadata_takes_no_more_extents() -> None:
    span = [(4 * MIB, 200 * MIB)]
    full = FreeSpace(on_n("0"), list(span), extents_left=0)
    one_more = FreeSpace(on_n("1"), [(4 * MIB, 100 * MIB)], extents_left=1)
    placed = place_leg(8 * MIB, [full, one_more], [], FailureDomain.HOST)
    assert placed is not None
    assert placed.disk == "1"
    one_more.take(8 * MIB)
    assert place_leg(8 * MIB, [full, one_more], [], FailureDomain.HOST) is None


@given(spaces(), sizes, st.integers(1, 4), st.integers(1, 8), failure_domains_of, st.booleans())
def test_skipped_candidates_do_not_fit(
    there: list[FreeSpace],
    size: int,
    copies: int,
    count: int,
    domain: FailureDomain,
    with_array: bool,
) -> None:
    policy = PlacementPolicy(copies, 32 * MIB, domain, with_array)
    lengths = placement._cut(size, count)
    placed = placement._place_segments(lengths, there, policy)
    assert placement.DiskGroup(512, there, policy).may_hold(lengths) or placed is None


@given(spaces(), sizes, st.integers(1, 4), st.integers(1, 8), failure_domains_of, st.booleans())
def test_volume_placement_equals_placing_legs_one_by_one(
    there: list[FreeSpace],
    size: int,
    copies: int,
    count: int,
    domain: FailureDomain,
    with_array: bool,
) -> None:
    """Remembering the best disk of each node must not change the result."""
    lengths = placement._cut(size, count)
    policy = PlacementPolicy(copies, 32 * MIB, domain, with_array)
    placed = placement._place_segments(lengths, there, policy)
    by_disk = {space.disk: space.location for space in there}
    rest, one_by_one = [space.copy() for space in there], []
    for length in lengths:
        extents: list[PlacedExtent] = []
        for _ in range(copies):
            others = [by_disk[extent.disk] for extent in extents]
            need = extent_length(length, with_array=with_array)
            extent = place_leg(need, rest, others, domain)
            if extent is None:
                assert placed is None
                return
            (on,) = [space for space in rest if space.disk == extent.disk]
            assert on.take(need) == extent
            extents.append(extent)
        one_by_one.append(tuple(extents))
    assert placed is not None
    assert [segment.extents for segment in placed] == one_by_one


@pytest.mark.parametrize("disks_of", ["aabbc", "aabb", "aabbcc", "aaabbbccc", "abcde", "aaaabbcc"])
def test_each_disk_has_copies_in_common_with_all_others(disks_of: str) -> None:
    """So that all can be read from when one is lost. Hosts have as many disks as letters."""
    end = 4000 * MIB
    there = {
        DiskId(f"{node}{number}"): FreeSpace(
            Location(DiskId(f"{node}{number}"), NodeId(node)), [(4 * MIB, end)]
        )
        for number, node in enumerate(disks_of)
    }
    common: dict[DiskId, Counter[DiskId]] = {disk: Counter() for disk in there}
    policy = PlacementPolicy(2, 1024 * MIB, FailureDomain.HOST, True, common.__getitem__)
    for _ in range(12 * len(disks_of)):
        placed = find_places(32 * MIB, there.values(), policy)
        assert placed is not None
        one, other = [extent.disk for extent in placed[0].extents]
        common[one][other] += 1
        common[other][one] += 1
        for extent in placed[0].extents:
            assert there[extent.disk].take(extent.length_bytes) == extent
    for disk, partners in common.items():
        others = [other for other in there if other[0] != disk[0]]
        used = [other for other in others if common[other].total() > 0]
        fair = partners.total() / len(used)
        assert max(partners.values(), default=0) <= 1.5 * fair + 1, common


@given(spaces(), sizes, st.integers(1, 3), failure_domains_of, st.booleans())
def test_volume_uses_disks_of_one_sector_size(
    there: list[FreeSpace], size: int, copies: int, domain: FailureDomain, with_array: bool
) -> None:
    policy = PlacementPolicy(copies, 32 * MIB, domain, with_array)
    for number, space in enumerate(there):
        space.location = replace(space.location, sector_bytes=4096 if number % 2 else 512)
    alike = {each: [r for r in there if r.location.sector_bytes == each] for each in (512, 4096)}
    fits = {each: bool(find_places(align_up(size), some, policy)) for each, some in alike.items()}
    placed = find_places(align_up(size), there, policy)
    assert (placed is not None) == any(fits.values())
    if placed is not None:
        sectors = {space.disk: space.location.sector_bytes for space in there}
        taken = {sectors[extent.disk] for segment in placed for extent in segment.extents}
        assert taken == {512 if fits[512] else 4096}
