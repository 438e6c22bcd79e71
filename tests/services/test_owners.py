"""No change of owners loses information, wherever it is interrupted."""

import errno
import itertools
import os
import stat
import struct
import subprocess
from contextlib import ExitStack, contextmanager, suppress
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tests.requirements import CAP_SYS_ADMIN, require_capability
from vastskyd.services import owners

ACL = "system.posix_acl_access"
NET_RAW = struct.pack("<5I", 0x02000001, 1 << 13, 0, 0, 0)
WRITES = ("chown", "chmod", "setxattr", "removexattr", "symlink", "unlink")


def acl(user, group):
    none = 0xFFFFFFFF
    entries = (
        (1, 6, none),
        (2, 4, user),
        (4, 4, none),
        (8, 6, group),
        (16, 6, none),
        (32, 0, none),
    )
    return struct.pack("<I", 2) + b"".join(struct.pack("<HHI", *each) for each in entries)


@pytest.fixture(autouse=True)
def without_flushes(monkeypatch):
    """They would write all of this machine's /tmp."""
    monkeypatch.setattr(owners._Volume, "flush", lambda _: None)


@pytest.fixture
def base(tmp_path):
    require_capability(CAP_SYS_ADMIN, "set trusted attributes")
    try:
        os.setxattr(tmp_path, ACL, acl(1, 1))
        os.setxattr(tmp_path, "trusted.probe", b"")
    except OSError as error:
        pytest.skip(f"{tmp_path} has no extended attributes: {error}")
    return tmp_path


def populate(top, own, other):
    """Creates the files of the owner, of another account and of root."""
    (top / "directory").mkdir(parents=True)
    files = {"own": (own, own), "other": (other, other), "mixed": (other, own), "root": (0, 0)}
    for name, ids in {**files, "directory/program": (own, other)}.items():
        (top / name).touch()
        os.chown(top / name, *ids)
    (top / "directory/program").chmod(0o6755)
    os.setxattr(top / "directory/program", "security.capability", NET_RAW)
    os.setxattr(top / "root", ACL, acl(own, other))
    os.link(top / "own", top / "directory/same")
    (top / "link").symlink_to("root")
    for name in ("", "directory", "link"):
        os.lchown(top / name, own, own)
    return top


def contents(top):
    def describe(path):
        status, names = path.lstat(), os.listxattr(path, follow_symlinks=False)
        attributes = {
            name: os.getxattr(path, name) for name in names if "vastsky.owner" not in name
        }
        return status.st_uid, status.st_gid, stat.filemode(status.st_mode), attributes

    return {str(path.relative_to(top)): describe(path) for path in (top, *top.rglob("*"))}


def mount(top, number, name="db"):
    owners.set_owner(str(top), name, number, number)


@contextmanager
def failing_at(count, error):
    """Raises the error instead of the write with this number."""
    calls = itertools.count()

    def counted(function):
        def call(*arguments):
            if next(calls) == count:
                raise error
            return function(*arguments)

        return call

    with ExitStack() as stack:
        for name in WRITES:
            stack.enter_context(patch.object(os, name, counted(getattr(os, name))))
        yield


def test_two_accounts_exchange_their_ids(base):
    top = populate(base / "volume", 4001, 4002)
    mount(top, 4002)
    assert contents(top) == contents(populate(base / "expected", 4002, 4001))


def test_an_imported_file_system_gets_this_heads_ids(base):
    top = populate(base / "volume", 27, 33)
    mount(top, 4001)
    assert contents(top) == contents(populate(base / "expected", 4001, 33))


@pytest.mark.parametrize("route", list(itertools.permutations((4002, 4003, 4004))))
def test_any_round_trip_restores_all_ids(base, route):
    top = populate(base / "volume", 4001, 4002)
    before = contents(top)
    for number in (4001, *route, 4001):
        mount(top, number)
    assert contents(top) == before


@pytest.mark.parametrize(("last", "other"), [(4001, 4002), (4002, 4001), (4003, 4002)])
def test_any_head_recovers_from_a_crash_at_any_point(base, last, other):
    expected = contents(populate(base / "expected", last, other))
    for count in itertools.count():
        top = populate(base / str(count), 4001, 4002)
        is_complete = False
        with suppress(KeyboardInterrupt), failing_at(count, KeyboardInterrupt):
            mount(top, 4002)
            is_complete = True
        with suppress(KeyboardInterrupt), failing_at(count // 2, KeyboardInterrupt):
            mount(top, last)
        mount(top, last)
        assert contents(top) == expected, count
        if is_complete:
            break
    assert count > 20


def test_a_file_that_cannot_be_changed_leaves_all_as_they_were(base):
    top = populate(base / "volume", 4001, 4002)
    before, chown = contents(top), os.chown

    def refuse_one(path, *ids):
        if os.readlink(path).endswith("/link"):
            raise OSError(errno.EPERM, "it is immutable")
        chown(path, *ids)

    with patch.object(os, "chown", refuse_one), pytest.raises(OSError, match=r"immutable.*/link"):
        mount(top, 4002)
    assert contents(top) == before


def test_without_space_for_the_record_only_an_exchange_is_refused(base):
    top, setxattr = populate(base / "volume", 4001, 4002), os.setxattr
    before = contents(top)

    def full(path, name, value):
        if name.startswith("trusted."):
            raise OSError(errno.ENOSPC, "it is full")
        setxattr(path, name, value)

    with patch.object(os, "setxattr", full):
        with pytest.raises(OSError, match="No space"):
            mount(top, 4002)
        assert contents(top) == before
        mount(top, 4003)
    assert contents(top) == contents(populate(base / "expected", 4003, 4002))


@pytest.mark.parametrize(("name", "number"), [("root", 0), ("web", 4002)])
def test_another_owner_with_files_of_its_own_gets_only_the_top_directory(base, name, number):
    top = populate(base / "volume", 4001, 4002)
    mount(top, 4001)
    before = contents(top)
    mount(top, number, name)
    assert contents(top) == before | {".": (number, number, *before["."][2:])}


def test_a_group_that_was_given_to_the_top_directory_stays(base):
    top = populate(base / "volume", 4001, 33)
    mount(top, 4001)
    expected = populate(base / "expected", 4002, 33)
    for each in (top, expected):
        os.chown(each, -1, 33)
    mount(top, 4002)
    assert contents(top) == contents(expected)


def test_a_change_by_an_older_release_is_followed(base):
    top = populate(base / "volume", 4001, 33)
    mount(top, 4001)
    subprocess.run(["chown", "-hR", "--from=4001", "4002", top], check=True)
    mount(top, 4003)
    assert {each[0] for each in contents(top).values()} == {0, 33, 4003}


@pytest.mark.parametrize("last", [4001, 4002, 4003])
def test_an_interrupted_change_of_an_older_release_is_completed(base, last):
    top = populate(base / "volume", 4001, 7)
    os.chown(top / "own", 4002, 4002)
    (top / ".vastsky-owner-4002:4002").symlink_to("4002:4002")
    (forged := top / ".vastsky-owner-7:7").symlink_to("7:7")
    os.lchown(forged, 4001, 4001)
    mount(top, last)
    forged.unlink()
    assert contents(top) == contents(populate(base / "expected", last, 7))


@pytest.mark.parametrize("target", ["data", "0:7", "7"])
def test_a_link_that_no_release_has_written_is_ignored(base, target):
    top = populate(base / "volume", 4001, 7)
    (top / ".vastsky-owner-x").symlink_to(target)
    before = contents(top)
    mount(top, 4001)
    assert contents(top) == before


def test_a_change_is_not_undone_after_an_older_release_has_used_the_volume(base, capsys):
    top = populate(base / "volume", 4001, 4002)
    mount(top, 4001)
    apply = owners._Volume.apply

    def crash_before_the_move(volume, step):
        if "u4001" in step:
            raise KeyboardInterrupt
        apply(volume, step)

    with patch.object(owners._Volume, "apply", crash_before_the_move), suppress(KeyboardInterrupt):
        mount(top, 4002)
    for link in top.glob(".vastsky-owner-*"):  # as release 0.9.0 does
        link.unlink()
    os.chown(top / "other", 4002, 4002)  # its administrator's repair
    before = contents(top)
    mount(top, 4001)
    assert contents(top) == before
    assert "is not undone" in capsys.readouterr().out


def test_a_change_is_undone_although_there_was_no_inode_for_its_marker(base):
    top = populate(base / "volume", 4001, 4002)
    before, full = contents(top), OSError(errno.ENOSPC, "it is full")
    with (
        patch.object(os, "symlink", side_effect=full),
        suppress(KeyboardInterrupt),
        failing_at(8, KeyboardInterrupt),
    ):
        mount(top, 4002)
    assert contents(top) != before
    mount(top, 4001)
    assert contents(top) == before


def test_the_top_directorys_group_is_not_exchanged_with_the_owners(base):
    top = populate(base / "volume", 4001, 4002)
    before = contents(top)
    os.chown(top, -1, 4002)
    mount(top, 4001)
    assert contents(top) == before


@pytest.mark.parametrize(("is_new", "gid"), [(False, 4005), (True, 4001)])
def test_only_a_group_from_another_head_follows_an_unchanged_uid(base, is_new, gid):
    top = populate(base / "volume", 4001, 4002)
    owners.set_owner(str(top), "db", 4001, 4005, is_new=is_new)
    assert contents(top)["own"][:2] == (4001, gid)


@pytest.mark.parametrize("others", [[], [(4005, 4005)], [(4002, 4007), (4001, 4002)]])
def test_a_group_of_a_volume_without_a_record_survives_moves_and_the_return(base, others):
    top = populate(base / "volume", 4001, 4002)
    before = contents(top)
    for ids in [(4001, 4002), *others]:
        owners.set_owner(str(top), "db", *ids)
    mount(top, 4001)
    assert contents(top) == before


def test_the_first_mount_gives_no_file_to_a_chosen_group_of_the_top_directory(base):
    top = base / "volume"
    top.mkdir()
    (top / "key").touch()
    os.chown(top, 4001, 33)
    os.chown(top / "key", 0, 4001)
    mount(top, 4001)
    assert contents(top)["key"][:2] == (0, 4001)
    mount(top, 4005)
    assert contents(top)["key"][:2] == (0, 4005)


def test_a_new_owners_group_is_not_exchanged(base):
    top = populate(base / "volume", 4001, 4002)
    mount(top, 4001)
    owners.set_owner(str(top), "web", 4003, 4002)
    assert [contents(top)[each][:2] for each in ("own", "other")] == [(4003, 4001), (4002, 4002)]


IDS = st.sampled_from([f"u{number}" for number in range(1, 7)])


@given(st.sets(IDS, min_size=1), st.lists(IDS, max_size=8))
def test_each_step_moves_files_only_to_unused_ids(used, route):
    owner, displaced = min(used), {}
    for new in route:
        if new != owner:
            steps, displaced = owners.plan({owner: new}, used, displaced)
            for step in steps:
                assert used.isdisjoint(step.values())
                assert len(set(step.values())) == len(step)
                used = {step.get(each, each) for each in used}
            owner = new
