"""Tests where a salvage may write to the disk of an in-sync leg, and which sectors it spares."""

import pytest

from vastskyd.head.planning.salvage import unreplicated, with_overwrites
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ondisk.sector_digests import digests_of
from vastskyd.model.protocol.peer_requests import ExtentData
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus, SegmentStatus
from vastskyd.model.units import MIB
from vastskyd.ports.md import LOST_MARKER


@pytest.mark.parametrize(
    ("state", "condition", "start_mib"),
    [
        (LegState.REBUILDING, LegCondition.OUT, 4),
        (LegState.REBUILDING, LegCondition.RECOVERING, 7),
        (LegState.REBUILDING, LegCondition.ACTIVE, 14),
        (LegState.IN_SYNC, LegCondition.OUT, 14),
    ],
)
def test_another_legs_blocks_are_spared(
    state: LegState, condition: LegCondition, start_mib: int
) -> None:
    states = {"a": LegState.IN_SYNC, "b": state}
    legs = tuple(LegSpec(name, "n", each, True, (), "", 14 * MIB) for name, each in states.items())
    status = SegmentStatus(0, True, (LegStatus("b", condition, done_bytes=3 * MIB),))
    assert unreplicated(SegmentSpec(0, 8 * MIB, True, legs), status, "a") == (
        start_mib * MIB,
        14 * MIB,
    )


def sectors(letters: str) -> bytes:
    return b"".join((LOST_MARKER if each == "!" else each.encode()).ljust(512) for each in letters)


@pytest.mark.parametrize(
    ("listed", "legs", "expected"),
    [
        ("!!!!!!!!!", ["!!!!!!!!!"], {0: "sssssssss"}),
        ("!!!!!!!!!", ["!n!!!!!!!"], {0: "snsssssss"}),
        ("ooooooooo", ["ooooooooo", "nnnnnnnno"], {0: "nnnnnnnns"}),
        ("ooooooooo", ["nnnnnnnno", "mnnnnnnno"], {512: "nnnnnnns"}),
        ("ooooooszo", ["nnnnnnszo"], {0: "nnnnnns", 4096: "s"}),
    ],
    ids=["unchanged", "a sector", "on one leg", "legs differ", "partly the same as before"],
)
def test_an_overwritten_sector_is_never_taken_from_the_source(
    listed: str, legs: list[str], expected: dict[int, str]
) -> None:
    source = ExtentData(parts=((0, sectors("s" * 9)),), end=9 * 512)
    shown = [(((0, digests_of(sectors(listed))),), [(0, sectors(each))]) for each in legs]
    assert dict(with_overwrites(source, shown).parts) == {
        n: sectors(s) for n, s in expected.items()
    }
