"""Tests the exit status of `vastskyctl node maintain`, on which rolling reboots depend."""

import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import VOLUMES, FakeCluster
from vastskyd.model.api import requests, views


@pytest.mark.parametrize(
    ("words", "remaining", "status"),
    [
        ("", 1, 0),
        ("--require-idle", 1, 4),
        ("--require-idle --json-errors", 1, 4),
        ("--require-idle", 0, 0),
        ("--require-idle --dry-run", 1, 0),
        ("--require-idle --no-wait", 0, 2),
    ],
)
def test_remaining_volumes_are_an_error_only_on_request(
    run: Run, cluster: FakeCluster, words: str, remaining: int, status: int
) -> None:
    def answer(request: object) -> None:
        if isinstance(request, requests.ListVolumes):
            assert request.head == "m1"
            cluster.wrong_answer = views.VolumeList(volumes=VOLUMES[:remaining])

    cluster.refuse = answer
    done = run("node", "maintain", "m1", *words.split())
    assert done.exit_code == status, done.output
    assert ("still attached to m1: data" in done.stderr) == (status == 4)
    if status == 4:
        assert '"code": "Busy"' in done.stdout if "json" in words else not done.stdout
