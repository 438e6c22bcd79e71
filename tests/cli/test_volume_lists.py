"""Tests that commands fetch only the details that they show, also from older releases."""

import pytest

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import complete
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.dbus.errors import ProtocolError
from vastskyd.model.api import requests
from vastskyd.model.errors import InvalidError
from vastskyd.model.protocol.levels import adapt_request
from vastskyd.model.record import Record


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


@pytest.mark.parametrize("level", [3, 4])
@pytest.mark.parametrize(
    "refusal",
    [InvalidError("unknown request"), ProtocolError("UnknownMethod", "no such method")],
    ids=["manager", "local daemon"],
)
def test_lists_work_with_an_older_release(
    run: Run, cluster: FakeCluster, level: int, refusal: Exception
) -> None:
    def refuse(request: Record) -> Exception | None:
        adapt_request(request, level)
        return refusal if isinstance(request, requests.ListVolumeNames) else None

    cluster.refuse = refuse
    assert complete("volume", "grow", "d") == ["data"]
    assert "data" in run("volume", "list").stdout
