"""Tests the options and the output of vastskyctl for classes, local copies and rebalancing."""

import json

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.record import Record
from vastskyd.model.units import GIB

NAME = VOLUMES[0].name
NEW = requests.CreateVolume(
    name="n", size_bytes=GIB, copies=0, disk_class="ssd", local_copy=True, near="m1"
)


@pytest.mark.parametrize(
    ("command", "wanted"),
    [
        ("volume create n 1G --class ssd --local-copy --near m1", NEW),
        (
            "volume explain 1G --class a",
            requests.ExplainPlacement(size_bytes=GIB, copies=0, disk_class="a"),
        ),
        (f"volume set {NAME} --class hdd", requests.SetVolumeClass(volume=NAME, disk_class="hdd")),
        (f"volume set {NAME} --no-class", requests.SetVolumeClass(volume=NAME, disk_class="")),
        (f"volume set {NAME} --local-copy", requests.SetLocalCopy(volume=NAME, local_copy=True)),
        (
            f"volume set {NAME} --no-local-copy",
            requests.SetLocalCopy(volume=NAME, local_copy=False),
        ),
        ("disk set d1 --class hdd", requests.SetDiskClass(disk="d1", disk_class="hdd")),
        ("cluster rebalance", requests.Rebalance()),
    ],
)
def test_command_becomes_a_request(
    run: Run, cluster: FakeCluster, command: str, wanted: Record
) -> None:
    done = run(*command.split())
    assert done.exit_code == 0, done.output
    assert wanted in cluster.wanted


@pytest.mark.parametrize("more", ["--no-class", "--copies=3"])
def test_class_excludes_other_changes_of_the_legs(run: Run, more: str) -> None:
    done = run("volume", "set", NAME, "--class", "hdd", more)
    assert done.exit_code == 2
    assert "only one of --class" in done.stderr


def test_dry_run_shows_the_plan(run: Run, cluster: FakeCluster) -> None:
    shown = run("cluster", "rebalance", "--dry-run").output
    assert shown == "dry run: 2 legs would move\nalone was left out\n"
    assert json.loads(run("cluster", "rebalance", "--dry-run", "--json").output)["legs"] == 2
    assert not any(isinstance(each, requests.Rebalance) for each in cluster.wanted)


def test_volume_shows_its_placement(run: Run, cluster: FakeCluster) -> None:
    assert "Local copy" not in run("volume", "show", NAME).output
    cluster.volumes = (
        msgspec.structs.replace(
            VOLUMES[0], disk_class="ssd", outside_class=True, local_copy=True, local_copy_note="why"
        ),
    )
    shown = run("volume", "show", NAME).output
    assert "ssd (some legs are in another class)" in shown
    assert "wanted; why" in shown
