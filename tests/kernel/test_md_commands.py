"""Checks the commands that are sent to mdadm. tests/contract runs them in a guest."""

from collections.abc import Sequence
from pathlib import Path
from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from tests.kernel.calls_here import CallsHere
from vastskyd.kernel import direct_io, subprocesses, sysfs
from vastskyd.kernel.md import mdadm as commands
from vastskyd.kernel.md.arrays import SAFE_MODE_DELAY_S, LinuxMd, add_leg, attributes
from vastskyd.kernel.subprocesses import Outcome
from vastskyd.model.cluster.parity import JOURNAL_INDEXES
from vastskyd.ports.md import MdArray, MemberState

UUID = "0123456789abcdef" * 2
JOURNAL = f"{UUID[:24]}{JOURNAL_INDEXES[0]:08x}"
LEGS = ("/dev/dm-1", "/dev/dm-2")


class Mdadm:
    """Records the commands. Commands that contain `refuses` fail."""

    def __init__(self, config: str) -> None:
        self.config = config
        self.told: list[list[str]] = []
        self.added: list[str] = []
        self.refuses = ""

    async def run(
        self, argv: Sequence[str], timeout_s: float, *, ok: Sequence[int] = (0,)
    ) -> Outcome:
        self.told.append(list(argv))
        refused = bool(self.refuses) and self.refuses in argv
        return Outcome(tuple(argv), 1 if refused else 0, "", "")


@pytest.fixture
def config(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    monkeypatch.setattr(commands, "CONFIG", tmp_path / "run" / "mdadm.conf")
    monkeypatch.setattr(commands, "NAMES", tmp_path / "md")
    return f"--config={tmp_path}/run/mdadm-bbl.conf"


@pytest.fixture
def mdadm(monkeypatch: pytest.MonkeyPatch, config: str) -> Mdadm:
    made = Mdadm(config)

    async def no_arrays(_: LinuxMd, _volumes: object) -> tuple[MdArray, ...]:
        return ()

    async def no_member(_self: LinuxMd, _array: str, _member: str) -> None:
        return None

    monkeypatch.setattr(subprocesses, "run", made.run)
    monkeypatch.setattr(direct_io, "read", lambda *_, **__: bytes(4096))
    monkeypatch.setattr(sysfs, "kernel_name", lambda device: Path(device).name)
    monkeypatch.setattr(LinuxMd, "arrays", no_arrays)
    monkeypatch.setattr(LinuxMd, "_member", no_member)
    monkeypatch.setattr(add_leg, "add_new", lambda _, leg, **__: made.added.append(leg))
    return made


async def test_a_new_array_has_a_bitmap_and_nobody_writes_to_it_yet(mdadm: Mdadm) -> None:
    await LinuxMd(CallsHere()).create(UUID, "v-0", LEGS, 3, 16 << 20)
    (command,) = mdadm.told
    assert "--bitmap=internal" in command, "without it a leg's return is a full copy"
    assert "--readonly" in command
    assert mdadm.config in command, "no line of the host's own configuration has a say"
    assert commands.CONFIG.with_stem("mdadm-bbl").read_text() == "CREATE bbl=yes\n"
    assert command[-3:] == [*LEGS, "missing"]


async def test_an_array_is_assembled_from_vetted_legs_and_never_by_force(mdadm: Mdadm) -> None:
    """With --force, mdadm would use an outdated leg."""
    await LinuxMd(CallsHere()).assemble(UUID, "v-0", LEGS)
    (command,) = mdadm.told
    assert not {"--force", "-f", "--scan", "--update=resync"} & set(command)
    assert "--readonly" in command
    assert mdadm.config in command
    assert command[-2:] == list(LEGS)


async def test_a_returning_leg_is_added_by_its_bitmap(mdadm: Mdadm) -> None:
    await LinuxMd(CallsHere()).add("/dev/md9", LEGS[1], fresh=False)
    assert len(mdadm.told) == 1
    _, _, name, *how = mdadm.told[0]
    assert how == ["--re-add", LEGS[1]]
    assert name.startswith(f"{commands.NAMES}/md9-"), "mdadm refuses high numbers in /dev"
    assert not list(commands.NAMES.iterdir())
    assert mdadm.added == []


async def test_a_leg_that_md_no_longer_knows_is_filled_whole(mdadm: Mdadm) -> None:
    mdadm.refuses = "--re-add"
    await LinuxMd(CallsHere()).add("/dev/md9", LEGS[1], fresh=False)
    assert mdadm.added == [LEGS[1]]


@pytest.mark.parametrize(
    ("release", "differences", "expected"),
    [
        ("6.12.0", {}, []),
        ("6.12.0", {"bad_blocks": {"a": ((0, 1),), "b": ((0, 1),)}}, []),
        ("6.12.0", {"bad_blocks": {"a": ((0, 1),)}}, ["-writemostly", "write_error"]),
        ("6.12.0", {"logs_bad_blocks": False}, ["-writemostly", "write_error"]),
        ("6.10.0", {"logs_bad_blocks": False}, ["write_error"]),
        ("6.12.0", {"logs_bad_blocks": False, "uuid": JOURNAL}, ["write_error"]),
    ],
)
async def test_a_target_is_protected_if_md_may_skip_an_area(
    mdadm: Mdadm,
    monkeypatch: pytest.MonkeyPatch,
    release: str,
    differences: dict,
    expected: list[str],
) -> None:
    written: list[str] = []
    members = dict.fromkeys("ab", MemberState.IN_SYNC)
    array = MdArray("/dev/md9", UUID, members, True, 3, False, "idle", 0, 0, logs_bad_blocks=True)
    array = replace(array, write_mostly=frozenset("b"), **differences)
    monkeypatch.setattr(attributes, "array", lambda _: array)
    monkeypatch.setattr("os.uname", lambda: Mock(release=release))
    monkeypatch.setattr(sysfs, "write_attribute", lambda _, word: written.append(word))
    await LinuxMd(CallsHere()).add("/dev/md9", LEGS[1], fresh=False)
    assert written == expected
    assert ("--write-mostly" in mdadm.told[0]) == ("-writemostly" in expected)


async def test_a_new_leg_is_never_added_by_a_bitmap(mdadm: Mdadm) -> None:
    await LinuxMd(CallsHere()).add("/dev/md9", LEGS[1], fresh=True)
    assert mdadm.added == [LEGS[1]]
    assert mdadm.told == []


async def test_an_array_is_writable_once_its_pending_resync_has_begun(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Before the resync, reads could alternate between legs with different content."""
    pending = [True, True, False]
    (tmp_path / "array_state").write_text("readonly\n")
    (tmp_path / "safe_mode_delay").write_text("0\n")
    monkeypatch.setattr(sysfs, "kernel_name", lambda device: Path(device).name)
    monkeypatch.setattr(attributes, "directory", lambda _: tmp_path)
    monkeypatch.setattr(attributes, "resync_pending", lambda _: pending.pop(0))
    await LinuxMd(CallsHere()).make_writable("/dev/md9")
    assert (tmp_path / "array_state").read_text().startswith("active")
    assert float((tmp_path / "safe_mode_delay").read_text()) == SAFE_MODE_DELAY_S
    assert pending == []


@pytest.mark.parametrize(("page_bytes", "supported"), [(4096, True), (16384, False)])
def test_parity_needs_pages_of_4_kib(
    monkeypatch: pytest.MonkeyPatch, page_bytes: int, supported: bool
) -> None:
    monkeypatch.setattr("vastskyd.kernel.modules.missing", lambda _: [])
    monkeypatch.setattr("mmap.PAGESIZE", page_bytes)
    assert LinuxMd(CallsHere()).supports_parity() is supported
