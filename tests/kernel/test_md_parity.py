"""Checks the choice of a parity array's legs, and the size of its sync windows."""

import shutil
from pathlib import Path

import pytest

from vastskyd.kernel import sysfs
from vastskyd.kernel.md import attributes, superblock, windows
from vastskyd.kernel.md.parity_members import choose
from vastskyd.kernel.md.superblock import JOURNAL, ArrayState, ParityMember
from vastskyd.model.errors import ConflictError
from vastskyd.model.units import MIB, SECTOR_BYTES
from vastskyd.ports.md import ParityGeometry

UUID = "0123456789abcdef" * 2
FAULTY = 0xFFFE
CHUNK = superblock.CHUNK_BYTES // SECTOR_BYTES


def roles(working: str) -> tuple[int, ...]:
    """The members are the legs a, b and c, and the journal j."""
    every = zip("abcj", (0, 1, 2, JOURNAL), strict=True)
    return tuple(role if name in working else FAULTY for name, role in every)


def member(text: str) -> ParityMember:
    """Parses "a 7 abj": the member, its events, and the members that it lists as working. A
    capital letter is a leg that is being rebuilt."""
    name, events, working = text.split()
    state = ArrayState(int(events), roles(working), None)
    return ParityMember("abcj".index(name.lower()), name in "abc", 3, 2, state)


def chosen(members: str, *, force: bool) -> str | None:
    found = {text[0].lower(): member(text) for text in members.split(", ")}
    journal = found.pop("j", None)
    try:
        start = choose("v", found, journal, force=force, any_journal=force)
    except ConflictError:
        return None
    assert start.state.journal == start.journal_number == 3
    resync = "" if start.state.resync_from is None else " resync"
    return "".join(start.legs) + resync + ("" if start.replays else " blank")


@pytest.mark.parametrize(
    ("members", "plain", "forced"),
    [
        pytest.param("a 7 abcj, b 7 abcj, j 8 abcj", "ab", "ab", id="journal ahead"),
        pytest.param("a 8 abcj, b 7 abcj, j 7 abcj", "ab", "ab", id="leg ahead"),
        pytest.param("a 7 abcj, b 8 bcj, c 8 bcj, j 8 bcj", "bc", "bc", id="just failed"),
        pytest.param("a 7 abcj, b 7 abcj, j 8 bcj", None, None, id="only the journal knows"),
        pytest.param("a 8 abj, b 8 bcj, c 8 bcj, j 8 bcj", "bc", "bc", id="two histories"),
        pytest.param("a 3 abcj, b 8 abcj, j 8 abcj", None, None, id="number reused"),
        pytest.param("A 8 abcj, b 8 abcj, j 8 abcj", None, None, id="rebuilding"),
        pytest.param("a 8 abcj, b 8 abcj, j 6 abcj", None, "ab blank", id="stale journal"),
        pytest.param("a 3 abcj, b 6 bcj, c 9 c, j 8 cj", None, "bc", id="broken"),
        pytest.param("A 7 acj, b 6 abcj, c 7 acj, j 7 acj", None, "bc", id="broken in a rebuild"),
        pytest.param("A 6 abcj, b 6 abcj, c 7 acj, j 7 acj", None, "bc", id="and its leg held"),
        pytest.param("a 6 abcj, b 6 abcj, c 6 abcj, j 9 j", None, "abc resync", id="all failed"),
        pytest.param(
            "a 9 abc, b 9 abc, c 9 abc, j 6 abcj", "abc resync blank", "abc resync blank", id="log"
        ),
        pytest.param("a 9 abc, b 9 abc, j 6 abcj", None, "ab blank", id="log and leg"),
        pytest.param("a 7 abcj, b 7 abcj", "ab blank", "ab blank", id="blank"),
        pytest.param("a 8 abcj, b 8 abcj, c 8 abcj, j 6 abcj", None, "abc resync blank", id="old"),
        pytest.param("j 7 abcj", None, None, id="no leg"),
    ],
)
def test_choice_of_legs(members: str, plain: str | None, forced: str | None) -> None:
    assert (chosen(members, force=False), chosen(members, force=True)) == (plain, forced)


def test_only_intact_superblocks_of_the_array_count() -> None:
    state = ArrayState(7, roles("abcj"), resync_from=64)
    shared = superblock.of_parity_array(UUID, "v" * 40, ParityGeometry(5, 3, MIB), 0)
    block = superblock.of_parity_member(
        superblock.with_state(shared, state), 1, range(8192, 10240), b"u" * 16
    )
    assert superblock.parity_member(block, UUID) == ParityMember(1, True, 3, 2, state)
    assert superblock.parity_member(block, UUID[::-1]) is None
    assert superblock.parity_member(block[:200] + b"\x09" + block[201:], UUID) is None
    new = superblock.of_new_leg(block, 4, 2048, b"v" * 16)
    assert int.from_bytes(new[8:12], "little") == 512, "the journal, and no bitmap"


def test_an_array_is_identified_by_its_journal_until_it_is_gone(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(sysfs, "BLOCK", tmp_path)
    volume = UUID[:24]
    files = {
        "dm-1/dm/uuid": f"VASTSKY-LEG-{volume}-3-{1:016x}-1",
        "dm-2/dm/uuid": f"VASTSKY-LEG-{volume}-5000-{2:016x}-1",
        "md8/md/dev-dm-2/state": "in_sync",
        "md9/md/array_state": "inactive",
        "md9/md/level": "raid5",
        "md9/md/dev-dm-1/state": "in_sync",
        "md9/md/dev-dm-1/slot": "0",
        "md9/md/dev-md8/state": "journal",
        "md9/md/dev-md8/slot": "journal",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    (array,) = attributes.arrays()
    assert (array.uuid, array.journal, list(array.members)) == (
        f"{volume}13880003",
        "md8",
        ["dm-1"],
    )
    shutil.rmtree(tmp_path / "md9/md/dev-md8")
    assert attributes.arrays() == ()


def sync(speed: int, rate: int, steps: int = 200) -> tuple[int, int]:
    """Returns how far md gets at `speed` MiB/s within the limit `rate`, in MiB/s, and for how many
    steps a row was held at most. It reports its position like md_do_sync."""
    per_step = MIB // SECTOR_BYTES * windows.STEP_S
    pace, limits = windows.Pace(0, CHUNK), [0]
    position = reported = longest = 0
    for _ in range(steps):
        limit = pace.step(reported, limits[-1], int(rate * per_step))
        assert limit >= limits[-1]
        assert limit % CHUNK == 0
        limits.append(limit)
        longest = max(longest, sum(each > reported for each in limits))
        position = min(limit, position + int(speed * per_step))
        while reported < position and 2 * (position - reported) >= limit - reported:
            reported += -(-(limit - reported) // 2)
    return round(position / per_step / steps), longest


@pytest.mark.parametrize("speed", [10, 37, 150, 300])
def test_windows_follow_the_speed_of_the_disks(speed: int) -> None:
    reached, longest = sync(speed, rate=1000)
    assert reached >= 0.9 * speed
    assert longest * windows.STEP_S < 1


@pytest.mark.parametrize("rate", [1, 20])
def test_the_rate_is_applied_between_windows(rate: int) -> None:
    assert sync(speed=100, rate=rate) == (rate, 1)
