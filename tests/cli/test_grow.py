"""Tests `vastskyctl volume grow`, without a mounted file system."""

import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.units import GIB


@pytest.mark.parametrize("words", [["+2G"], ["+", "2", "G"]])
def test_size_with_plus_is_relative(run: Run, cluster: FakeCluster, words: list[str]) -> None:
    done = run("volume", "grow", "data", *words)
    assert done.exit_code == 0, done.output
    wanted = requests.GrowVolume(volume="data", size_bytes=VOLUMES[0].size_bytes + 2 * GIB)
    assert wanted in cluster.wanted


def test_fs_option_checks_the_mount_before_growing(run: Run, cluster: FakeCluster) -> None:
    done = run("volume", "grow", "data", "900G", "--fs")
    assert "volume data is not mounted on this host" in done.stderr
    assert done.exit_code == 4
    assert cluster.wanted == []


@pytest.mark.parametrize("arguments", [[], ["--fs", "--json"], ["--fs", "--no-wait", "9G"], ["x"]])
def test_usage_errors(run: Run, cluster: FakeCluster, arguments: list[str]) -> None:
    assert run("volume", "grow", "data", *arguments).exit_code == 2
    assert cluster.wanted == []
