"""Tests the options of vastskyctl that hypervisors and their drivers use."""

import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.model.api import requests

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
