"""Tests that commands fetch only the details that they show."""

import pytest

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import complete
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.model.api import requests


@pytest.mark.parametrize("options", [(), ("--json",)])
@pytest.mark.parametrize("command", ["volume list", "backup status"])
def test_only_json_needs_details(
    run: Run, cluster: FakeCluster, command: str, options: tuple[str, ...]
) -> None:
    assert run(*command.split(), *options).exit_code == 0
    lists = [each for each in cluster.asked if isinstance(each, requests.ListVolumes)]
    assert {each.brief for each in lists} == {not options}


@pytest.mark.parametrize("command", ["volume show", "volume grow", "snapshot delete"])
def test_completion_fetches_only_names(cluster: FakeCluster, command: str) -> None:
    complete(*command.split(), "d")
    assert {type(each) for each in cluster.asked} == {requests.ListVolumeNames}
