"""Tests the options and the output of vastskyctl for cache modes."""

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.records import CacheMode
from vastskyd.model.record import Record
from vastskyd.model.units import GIB

BACK, NAME = CacheMode.WRITE_BACK, VOLUMES[0].name


@pytest.mark.parametrize(
    ("command", "wanted"),
    [
        (
            "volume create new 1G --cache",
            requests.CreateVolume(name="new", size_bytes=GIB, copies=0, cache=BACK),
        ),
        (f"volume set {NAME} --cache", requests.SetVolumeCache(volume=NAME, cache=BACK)),
        ("cluster set --default-cache", requests.SetClusterCache(cache=BACK)),
    ],
)
def test_option_becomes_a_request(
    run: Run, cluster: FakeCluster, command: str, wanted: Record
) -> None:
    done = run(*command.split(), "write-back")
    assert done.exit_code == 0, done.output
    assert wanted in cluster.wanted


def test_volume_shows_why_write_back_is_not_used(run: Run, cluster: FakeCluster) -> None:
    assert "Cache" not in run("volume", "show", NAME).output
    cluster.volumes = (msgspec.structs.replace(VOLUMES[0], cache=BACK, cache_note="not used"),)
    assert "write-back (not used)" in run("volume", "show", NAME).output
