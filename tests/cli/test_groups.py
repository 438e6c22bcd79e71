"""The commands that set, show, detach and delete the members of a group."""

import json

import pytest
from msgspec.structs import replace

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import Terminal, changes, complete
from tests.dbus.fake_cluster import FakeCluster
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError

FOLLOWED = "volume db is followed by wal"


def add_group(cluster: FakeCluster, **both: object) -> None:
    model = replace(cluster.volumes[0], **both)
    cluster.volumes += (
        replace(model, id="v8", name="db", followers=("wal",)),
        replace(model, id="v9", name="wal", follows="db"),
    )


def named(cluster: FakeCluster) -> list[str]:
    return [each.volume for each in changes(cluster)]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ("--follow empty", requests.SetFollow(volume="data", main="empty")),
        ("--no-follow", requests.SetFollow(volume="data", main="")),
        ("--no-follow --protect", requests.SetVolume(volume="data", follow="", protected=True)),
    ],
)
def test_set(run: Run, cluster: FakeCluster, options: str, expected: requests.Done) -> None:
    assert run("volume", "set", "data", *options.split()).exit_code == 0
    assert [replace(each, idempotency_key="") for each in changes(cluster)] == [expected]


@pytest.mark.parametrize(
    "line", ["set data --follow=", "set data --follow empty --no-follow", "create a 8M --follow="]
)
def test_an_ambiguous_option_is_refused(run: Run, cluster: FakeCluster, line: str) -> None:
    assert (run("volume", *line.split()).exit_code, changes(cluster)) == (2, [])


def test_a_follower_is_not_created_for_another_head(run: Run, cluster: FakeCluster) -> None:
    add_group(cluster, head="elsewhere")
    done = run("volume", "create", "log", "8M", "--follow", "db", "--attach", "m1")
    assert "hint: omit --attach" in done.stderr
    assert not changes(cluster)
    assert run("volume", "create", "log", "8M", "--follow", "db").exit_code == 0
    assert [each.follow for each in changes(cluster)] == ["db"]


def test_completion_offers_volumes(cluster: FakeCluster) -> None:
    assert complete("volume", "set", "data", "--follow", "e") == ["empty"]
    assert complete("volume", "create", "log", "8M", "--follow", "d") == ["data"]


def test_show_and_list(run: Run, cluster: FakeCluster) -> None:
    header = run("volume", "list").stdout.splitlines()[0].split()
    add_group(cluster)
    for name, line in (("db", ["Followers", "wal"]), ("wal", ["Follows", "db"])):
        lines = run("volume", "show", name).stdout.replace(":", "").splitlines()
        assert line in [each.split() for each in lines]
    assert json.loads(run("volume", "show", "wal", "--json").stdout)["follows"] == "db"
    assert run("volume", "list").stdout.splitlines()[0].split() == header
    with Terminal("volume", "list", more={"NO_COLOR": "1"}) as terminal:
        assert terminal.finish() == 0
    rows = [each.split()[:2] for each in terminal.said.splitlines()]
    assert {("VOLUME", "GROUP"), ("data", "-"), ("db", "db"), ("wal", "db")} <= {*map(tuple, rows)}


@pytest.mark.parametrize(
    ("both", "expected"),
    [({}, ["db"]), ({"shared": True}, ["wal", "db"]), ({"head": ""}, ["wal", "db"])],
)
def test_a_follower_is_detached_with_its_main_volume(
    run: Run, cluster: FakeCluster, both: dict[str, object], expected: list[str]
) -> None:
    add_group(cluster, **both)
    done = run("volume", "detach", "wal", "db", "--json")
    assert len(json.loads(done.stdout)["jobs"]) == len(expected)
    assert named(cluster) == expected


def test_a_whole_group_is_deleted_in_any_order(run: Run, cluster: FakeCluster) -> None:
    def refuse(request: object) -> ConflictError | None:
        is_main = isinstance(request, requests.DeleteVolume) and request.volume == "db"
        return ConflictError(FOLLOWED) if is_main and not named(cluster) else None

    add_group(cluster)
    cluster.refuse = refuse
    assert run("volume", "delete", "db", "wal", "--dry-run").exit_code == 0
    with Terminal("volume", "delete", "db", "wal") as terminal:
        terminal.read_until("Delete volumes wal, db")
        terminal.write("y\n")
        assert terminal.finish() == 0
    assert named(cluster) == ["wal", "db"]
