"""Tests the options and the output of vastskyctl for volumes with parity."""

from typing import Any

import msgspec
import pytest
from click.shell_completion import ShellComplete

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, WITH_PARITY, FakeCluster
from vastskyd.cli.main import main
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Layout
from vastskyd.model.record import Record
from vastskyd.model.units import GIB


@pytest.fixture
def parity(cluster: FakeCluster) -> FakeCluster:
    cluster.volumes = (WITH_PARITY, *VOLUMES)
    return cluster


def created(layout: Layout, **fields: Any) -> Record:
    return requests.CreateVolume(name="new", size_bytes=GIB, copies=0, layout=layout, **fields)


def changed(layout: Layout, **fields: Any) -> Record:
    return requests.SetLayout(volume="archive", layout=layout, **fields)


def test_options_become_requests(run: Run, parity: FakeCluster) -> None:
    explained = requests.ExplainPlacement(size_bytes=GIB, copies=0, layout=Layout.RAID6, legs=6)
    for command, request in {
        "create new 1G --layout raid5": created(Layout.RAID5),
        "create new 1G --layout raid6 --legs 10": created(Layout.RAID6, legs=10),
        "create new 1G --legs auto --layout raid5": created(Layout.RAID5, auto_legs=True),
        "explain 1G --layout raid6 --legs 6": explained,
        "set archive --legs 4": changed(Layout.RAID5, legs=4),
        "set archive --legs auto": changed(Layout.RAID5, auto_legs=True),
        "set archive --layout raid6": changed(Layout.RAID6),
        "set archive --layout raid1 --copies 3": changed(Layout.RAID1, copies=3),
        "scrub archive --rewrite-parity": requests.ScrubVolume(
            volume="archive", rewrite_parity=True
        ),
    }.items():
        done = run("volume", *command.split())
        assert done.exit_code == 0, done.output
        assert request in parity.wanted, command


def test_usage_errors_change_nothing(run: Run, parity: FakeCluster) -> None:
    for command, said in {
        "volume create new 1G --layout raid5 --copies 2": "has legs instead of copies: use --legs",
        "volume create new 1G --legs 4": "--legs with --layout raid5 or raid6",
        "volume create new 1G --layout raid5 --legs 1+1": "3 to 8 for raid5, 5 to 10 for raid6, or",
        "volume create new 1G --layout raid5 --legs 0": "3 to 8 for raid5",
        "volume set data --legs 4 --no-standby": "layout raid1 has no parity",
        "volume set archive --legs 4 --copies 2": "has legs instead of copies",
        "share create new 1G --address 192.0.2.1/24 --smb --legs 3": "layout raid1 has no parity",
    }.items():
        done = run(*command.split())
        assert (done.exit_code, said in " ".join(done.stderr.split())) == (2, True), done.output
    assert not [each for each in parity.asked if isinstance(each, requests.ChangeRequest)]


def test_legs_are_completed_for_the_layout() -> None:
    def offered(words: str) -> str:
        completions = ShellComplete(main, {}, "vastskyctl", "").get_completions(words.split(), "")
        return " ".join(each.value for each in completions)

    assert offered("volume create new 1G --layout raid6 --legs") == "5 6 7 8 9 10 auto"
    assert offered("volume set archive --legs") == "3 4 5 6 7 8 9 10 auto"


def test_output_has_geometry_sizes_and_journals(run: Run, parity: FakeCluster) -> None:
    shown = [" ".join(line.split()) for line in run("volume", "show", "archive").stdout.split("\n")]
    assert shown[1:3] == ["Size 6.0 GiB, 2+1 legs, raid5", "Raw size 9.0 GiB"]
    assert "Tolerance 1 host may fail without data loss" in shown
    at = shown.index("Segment 0 6.0 GiB, 2+1 legs")
    assert shown[at + 4] == "Journal of segment 0 64.0 MiB"
    assert [line.split()[1] for line in shown[at + 5 : at + 7]] == ["m1", "s3"]
    assert "cop" not in "".join(shown)
    row = " ".join(run("volume", "list").stdout.splitlines()[1].split())
    assert row == "archive 6.0 GiB - raid5(2+1) redundant m1 attached 9.0 GiB 1 -"
    as_json = run("volume", "show", "archive", "--json").stdout
    assert msgspec.json.decode(as_json, type=views.VolumeView) == WITH_PARITY
