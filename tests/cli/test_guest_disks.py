"""Tests the options of vastskyctl that hypervisors and their drivers use."""

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.record import Record
from vastskyd.model.units import GIB, KIB

NAME = VOLUMES[0].name


def test_detach_names_its_host(run: Run, cluster: FakeCluster) -> None:
    done = run("volume", "detach", NAME, "--from", "head1")
    assert done.exit_code == 0, done.output
    assert requests.DetachVolume(volume=NAME, head="head1") in cluster.wanted


@pytest.mark.parametrize("words", [(NAME, "--from", ""), (f"{NAME}@monday", "--from", "head1")])
def test_detach_refuses_an_empty_host_and_a_snapshot(
    run: Run, cluster: FakeCluster, words: tuple[str, ...]
) -> None:
    assert run("volume", "detach", *words).exit_code == 2
    assert not cluster.wanted


@pytest.mark.parametrize(
    ("command", "wanted"),
    [
        (
            "create new 528K --for-guest --label a=b --label c",
            requests.CreateVolume(
                name="new", size_bytes=528 * KIB, copies=0, for_guest=True, labels=("a=b", "c")
            ),
        ),
        (
            f"clone {NAME} new --size 40G --for-guest --label a --no-wait",
            requests.CloneVolume(
                volume=NAME, name="new", size_bytes=40 * GIB, for_guest=True, labels=("a",)
            ),
        ),
        (
            f"set {NAME} --label a=b --remove-label c",
            requests.SetLabels(volume=NAME, add=("a=b",), remove=("c",)),
        ),
        (f"set {NAME} --for-guest", requests.SetForGuest(volume=NAME, for_guest=True)),
        (f"set {NAME} --no-for-guest", requests.SetForGuest(volume=NAME, for_guest=False)),
    ],
)
def test_options_become_a_request(
    run: Run, cluster: FakeCluster, command: str, wanted: Record
) -> None:
    done = run("volume", *command.split())
    assert done.exit_code == 0, done.output
    assert cluster.wanted[0] == wanted


def test_volume_shows_its_labels_and_its_exact_size(run: Run, cluster: FakeCluster) -> None:
    assert "Guest disk" not in run("volume", "show", NAME).output
    changes = {"size_bytes": 528 * KIB, "for_guest": True, "labels": ("a=b", "c")}
    cluster.volumes = (msgspec.structs.replace(VOLUMES[0], **changes),)
    shown = run("volume", "show", NAME).output
    assert "yes (540672 bytes)" in shown
    assert "a=b c" in shown
