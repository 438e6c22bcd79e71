"""Tests the messages for volumes that do not fit, and the largest size that does."""

import cProfile
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.manager.placement_fixtures import ON_HOSTS, failure_domains_of, sizes, spaces
from vastskyd.manager.state.space.capacity import (
    VOLUME_MIN_BYTES,
    explain_volume,
    largest_size,
    place_volume,
)
from vastskyd.manager.state.space.placement import (
    SEGMENTS_MAX,
    FreeSpace,
    Location,
    PlacementPolicy,
)
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.errors import NoSpaceError
from vastskyd.model.ids import DiskId, NodeId
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.units import GIB, MIB, TIB, align_up, parse_size

_LARGEST = re.compile(r"the largest that fits now is (\d+\.\d+ [KMGTPE]iB)")


def space(node: str, free_mib: int, *, sector_bytes: int = 512, disk: str = "") -> FreeSpace:
    span = [(4 * MIB, (4 + free_mib) * MIB)] if free_mib else []
    return FreeSpace(Location(DiskId(disk or node), NodeId(node), sector_bytes=sector_bytes), span)


def refused(
    size_bytes: int, copies: int, there: list[FreeSpace], domain: FailureDomain = FailureDomain.HOST
) -> str:
    policy = PlacementPolicy(copies, 64 * GIB, domain, with_array=copies > 1)
    with pytest.raises(NoSpaceError) as said:
        place_volume(size_bytes, there, policy)
    assert "`vastskyctl volume explain " in said.value.hint
    assert f"--copies {copies}`" in said.value.hint
    return f"{said.value.message} | {said.value.hint}"


@given(spaces(), sizes, st.integers(1, 4), failure_domains_of, st.booleans())
def test_suggested_size_fits_as_shown_and_as_typed(
    there: list[FreeSpace], size: int, copies: int, domain: FailureDomain, with_array: bool
) -> None:
    policy = PlacementPolicy(copies, 32 * MIB, domain, with_array)
    try:
        place_volume(size, there, policy)
    except NoSpaceError as error:
        largest = largest_size(there, policy, size)
        named = _LARGEST.search(error.message)
        assert bool(named) == bool(largest)
        if named:
            assert parse_size(named[1]) == largest < size
            assert place_volume(largest, there, policy)
        elif size > VOLUME_MIN_BYTES:
            with pytest.raises(NoSpaceError):
                place_volume(VOLUME_MIN_BYTES, there, policy)


@given(st.lists(st.integers(0, 90), min_size=1, max_size=5), st.integers(1, 3), st.booleans())
def test_suggested_size_is_the_maximum_with_one_disk_per_host(
    free_mib: list[int], copies: int, with_array: bool
) -> None:
    there = [space(str(number), free) for number, free in enumerate(free_mib)]
    policy = PlacementPolicy(copies, 4 * GIB, FailureDomain.HOST, with_array)
    largest = largest_size(there, policy)
    with pytest.raises(NoSpaceError):
        place_volume(max(align_up(largest) + MIB, VOLUME_MIN_BYTES), there, policy)


def test_host_that_lacks_space_is_named() -> None:
    said = refused(30 * MIB, 2, [space("host1", 300), space("host3", 19)])
    assert (
        "not enough space for 30.0 MiB in 2 copies: the largest that fits now is 13.0 MiB" in said
    )
    assert "there are only 19.0 MiB on host3" in said
    said = refused(30 * MIB, 2, [space("host1", 300), space("host3", 0)])
    assert (
        "2 copies need disks with free space on 2 storage nodes; 1 has any: host3 is full" in said
    )
    there = [space("host1", 300), space("host2", 20), space("host3", 0)]
    said = refused(30 * MIB, 2, there)
    assert "host3 is full and there are only 20.0 MiB on host2" in said
    many = [space(f"host{number}", 10 + number) for number in range(9)]
    assert "12.0 MiB on host2 and too little on 6 more" in refused(80 * MIB, 2, many)


def test_sizes_that_are_compared_are_never_shown_alike() -> None:
    said = refused(10 * GIB, 2, [space("a", 10 * 1024), space("b", 10 * 1024)])
    assert "the largest that fits now is 9.98 GiB" in said
    assert "each copy needs 10246.0 MiB" in said
    said = refused(10 * GIB + 20 * MIB, 1, [space("a", 10 * 1024 + 10)])
    assert (
        "not enough space for 10260.0 MiB in 1 copy: the largest that fits now is 10.0 GiB" in said
    )


def test_single_copy_refusal_gives_the_real_reason() -> None:
    said = refused(8 * MIB, 1, [space("host1", 9), space("host2", 2)])
    assert (
        "not enough space for 8.0 MiB in 1 copy, nor for less: 11.0 MiB are free in 2 pieces"
        in said
    )
    assert "copies of" not in said
    assert "fewer copies" not in said
    said = refused(30 * MIB, 1, [space("host1", 20)])
    assert "it needs 32.0 MiB, and only 20.0 MiB are free" in said
    assert "1 copy needs a disk; none is available" in refused(8 * MIB, 1, [])


def test_other_sector_sizes_are_excluded_and_mentioned() -> None:
    there = [space("a", 300), space("b", 300, sector_bytes=4096)]
    said = refused(30 * MIB, 2, there)
    assert "all disks of a volume have the same sector size" in said
    assert "300.0 MiB with sectors of 4096 bytes" in said
    there += [space("c", 300, sector_bytes=4096)]
    found = explain_volume(
        30 * MIB, there, PlacementPolicy(2, GIB, FailureDomain.HOST, with_array=True)
    )
    assert found.error is None
    assert "its sectors have 512 bytes" in found.disks[0].reason


@given(spaces(), sizes, st.integers(1, 4), failure_domains_of, st.booleans())
def test_explanation_matches_the_placement(
    there: list[FreeSpace], size: int, copies: int, domain: FailureDomain, with_array: bool
) -> None:
    policy = PlacementPolicy(copies, 32 * MIB, domain, with_array)
    said = explain_volume(size, there, policy)
    assert [answer.disk for answer in said.disks] == [space.disk for space in there]
    assert all(answer.reason for answer in said.disks)
    taken = dict.fromkeys((space.disk for space in there), 0)
    if said.error is not None:
        assert said.largest_bytes < size
        with pytest.raises(NoSpaceError, match=re.escape(said.error.message)):
            place_volume(size, there, policy)
    else:
        assert said.largest_bytes >= size
        for extent in (e for s in place_volume(size, there, policy) for e in s.extents):
            taken[extent.disk] += extent.length_bytes
    assert {answer.disk: answer.takes_bytes for answer in said.disks} == taken


def test_explanation_names_the_obstacle() -> None:
    there = [space("n1", 60), space("n2", 5, disk="b"), space("n2", 0, disk="c")]
    there.append(
        FreeSpace(Location(DiskId("d"), NodeId("n2")), [(4 * MIB, 64 * MIB)], extents_left=0)
    )
    said = explain_volume(32 * MIB, there, ON_HOSTS)
    assert said.error is not None
    assert [answer.reason for answer in said.disks] == [
        "has space for a whole copy; other disks lack it",
        "has 5.0 MiB free, and a copy needs 34.0 MiB",
        "it is full",
        "its metadata has no space for more extents",
    ]
    said = explain_volume(
        32 * MIB, there, PlacementPolicy(1, 32 * MIB, FailureDomain.HOST, with_array=False)
    )
    assert said.error is None
    whole = extent_length(32 * MIB, with_array=False)
    assert [answer.takes_bytes for answer in said.disks] == [whole, 0, 0, 0]
    assert said.disks[0].reason == "takes 1 of 1 extents"
    assert "smaller than an extent of 34.0 MiB" in said.disks[1].reason


def test_oversized_volume_is_not_reported_as_lack_of_space() -> None:
    there = [FreeSpace(Location(DiskId(name), NodeId(name)), [(0, 2**60)]) for name in "abc"]
    policy = ON_HOSTS
    size = SEGMENTS_MAX * 32 * MIB
    assert explain_volume(size, there, policy).error is None
    said = explain_volume(size + 1, there, policy)
    assert said.error is not None
    assert said.error.message == (
        "8589934593 B is too large for a volume: it has at most 256 segments of 32.0 MiB;"
        " the largest that fits now is 8.0 GiB"
    )
    assert "segment_max" in said.error.hint
    assert {answer.reason for answer in said.disks} == {
        "not considered: the volume exceeds the maximum size"
    }
    assert "16.0 EiB is too large for a volume" in refused(2**64, 2, there)  # D-Bus can ask so
    small = explain_volume(size + 1, [space("a", 90), space("b", 90)], policy)
    assert small.error is not None
    assert "the largest that fits now is 84.0 MiB" in small.error.message
    assert "segment_max" not in small.error.hint


@pytest.mark.parametrize(("nodes", "pieces"), [(50, 1), (50, 20), (1000, 1)])
def test_refusal_is_fast_with_a_thousand_disks(nodes: int, pieces: int) -> None:
    """Any user may ask, and the manager does nothing else meanwhile."""
    there = []
    for number in range(1000):
        length = (20 * GIB // pieces - number * MIB // pieces) // MIB * MIB
        free = [(start * 30 * GIB, start * 30 * GIB + length) for start in range(pieces)]
        there.append(FreeSpace(Location(DiskId(str(number)), NodeId(str(number % nodes))), free))
    with cProfile.Profile() as profile:
        said = refused(12 * TIB, 3, there)
    assert "the largest that fits now is" in said
    assert sum(entry.callcount for entry in profile.getstats()) < 5000 * len(there)
