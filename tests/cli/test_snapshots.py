"""Tests the snapshot commands, and snapshots in the volume commands."""

import json

import msgspec
import pytest

from tests.cli.conftest import CHANGED, Run
from tests.cli.terminal_fixtures import changes, complete
from tests.dbus.fake_cluster import SNAPSHOTS, VOLUMES, WITH_SNAPSHOTS, FakeCluster
from vastskyd.model.api import requests, views
from vastskyd.model.errors import BusyError, NotFoundError
from vastskyd.model.record import Record


@pytest.fixture(autouse=True)
def with_snapshots(cluster: FakeCluster) -> None:
    cluster.volumes = (WITH_SNAPSHOTS, VOLUMES[1])


def test_show_lists_snapshots_and_space_usage(run: Run) -> None:
    output = run("volume", "show", "data").stdout
    assert "\nSnapshots   every 1h, keeping the last 24\n" in output
    assert "\nSpace used  3.0 GiB of 5.0 GiB allocated (data and snapshots)\n" in output
    assert output.splitlines()[-4:] == [
        "",
        "SNAPSHOT              CREATED              SIZE     CREATOR   DEVICE",
        "data@monday           2023-11-14 22:13:20  3.0 GiB  -         /dev/vastsky/data@monday",
        "data@20231115-221320  2023-11-15 22:13:20  4.0 GiB  schedule  -",
    ]
    assert "napshot" not in run("volume", "show", "empty").stdout


def test_show_of_a_snapshot(run: Run) -> None:
    assert run("volume", "show", "data@monday").stdout.splitlines() == [
        "Snapshot  data@monday",
        "Created   2023-11-14 22:13:20",
        "Size      3.0 GiB",
        "Device    /dev/vastsky/data@monday",
    ]
    output = run("volume", "show", "data@monday", "--json").stdout
    assert msgspec.json.decode(output, type=views.SnapshotView) == SNAPSHOTS[0]
    refused = run("volume", "show", "data@sunday")
    assert refused.exit_code == 3
    assert refused.stderr == (
        "vastskyctl: volume data has no snapshot sunday\n"
        "hint: `vastskyctl snapshot list data` lists its snapshots\n"
    )


def test_atomic_snapshots_are_one_request(run: Run, cluster: FakeCluster) -> None:
    assert run("snapshot", "create", "--atomic", "data@a", "empty@b").exit_code == 2
    done = run("snapshot", "create", "--atomic", "data@a", "empty@a")
    assert done.exit_code == 0, done.output
    request = requests.CreateSnapshotGroup(volumes=("data", "empty"), snapshot="a")
    assert changes(cluster) == [request]


def test_snapshots_of_several_volumes(run: Run, cluster: FakeCluster) -> None:
    done = run("volume", "snapshot", "data@monday", "empty@tuesday")
    assert done.exit_code == 0, done.output
    assert requests.CreateSnapshot(volume="data", name="monday") in cluster.wanted
    assert requests.CreateSnapshot(volume="empty", name="tuesday") in cluster.wanted


@pytest.mark.parametrize(
    ("arguments", "output"),
    [
        (["snapshot", "data", "empty", "mail"], "write each as VOLUME@SNAPSHOT"),
        (["snapshot", "data@monday", "empty"], "write each as VOLUME@SNAPSHOT"),
        (["snapshot", "data", ""], "names must not be empty"),
        (["snapshot", "data@"], "names must not be empty"),
        (["attach", "data@monday", "m1"], "on the head of volume data: omit m1"),
        (["attach", "data@monday", "--force"], "volume data: omit --force"),
        (["delete", "data@", "--yes"], "data@ is incomplete"),
        (["detach", "@monday"], "@monday is incomplete"),
        (["rollback", "data", "--yes"], "write VOLUME@SNAPSHOT; see `vastskyctl snapshot list"),
        (["rollback", "data@monday"], "use --yes"),
        (["set", "data", "--keep", "101"], "101 is not in the range"),
    ],
    ids=str,
)
def test_invalid_names_are_usage_errors(
    run: Run, cluster: FakeCluster, arguments: list[str], output: str
) -> None:
    done = run("volume", *arguments)
    assert (done.exit_code, output in " ".join(done.stderr.split())) == (2, True), done.output
    assert not cluster.asked


def test_rollback_names_the_saved_snapshot(run: Run, cluster: FakeCluster) -> None:
    before = msgspec.structs.replace(SNAPSHOTS[0], name="before-monday")
    with_it = msgspec.structs.replace(WITH_SNAPSHOTS, snapshots=(*SNAPSHOTS, before))
    cluster.volumes = (with_it,)
    assert run("volume", "rollback", "data@monday", "--yes").stdout == (
        "rolled volume data back to snapshot monday; its previous contents are in"
        " data@before-monday\n"
        "to use it, attach it again: `vastskyctl volume attach data`\n"
    )
    output = run("volume", "rollback", "data@monday", "--yes", "--json").stdout
    assert msgspec.json.decode(output, type=views.VolumeView) == with_it


def test_volumes_and_snapshots_are_deleted_together(run: Run, cluster: FakeCluster) -> None:
    done = run("volume", "delete", "empty", "data@monday", "--yes")
    assert done.stdout.startswith("deleted snapshot data@monday\n")
    assert [each for each in cluster.wanted if not getattr(each, "dry_run", True)] == [
        requests.DeleteSnapshot(volume="data", snapshot="monday"),
        requests.DeleteVolume(volume="empty"),
    ]
    done = run("volume", "delete", "empty", "data@monday", "--yes", "--json")
    assert len(msgspec.json.decode(done.stdout, type=views.JobList).jobs) == 1
    assert run("volume", "delete", "data@monday", "--yes", "--json").stdout == CHANGED


def test_failed_snapshot_deletion_does_not_stop_the_others(run: Run, cluster: FakeCluster) -> None:
    attached = requests.DeleteSnapshot(volume="data", snapshot="monday")
    cluster.refuse = lambda request: (
        BusyError("snapshot data@monday is attached")
        if getattr(request, "snapshot", "") == attached.snapshot
        else None
    )
    done = run("volume", "delete", "data@monday", "data@20231115-221320", "--yes")
    assert done.exit_code == 4
    assert done.stdout == "deleted snapshot data@20231115-221320\n"
    assert "1 of 2 failed: data@monday" in done.stderr
    done = run("volume", "delete", "data@monday", "empty", "--yes")
    assert done.exit_code == 4
    assert isinstance(cluster.wanted[-2], requests.DeleteVolume)


def test_list_shows_the_snapshots_of_all_volumes(run: Run, cluster: FakeCluster) -> None:
    other = msgspec.structs.replace(VOLUMES[1], snapshots=SNAPSHOTS[1:])
    cluster.volumes = (WITH_SNAPSHOTS, other)

    def names(*volumes: str) -> list[str]:
        lines = run("snapshot", "list", *volumes).stdout.splitlines()
        return [line.split()[0] for line in lines[1:]]

    assert names() == ["data@monday", "data@20231115-221320", "empty@20231115-221320"]
    assert names("empty", "empty") == ["empty@20231115-221320"]
    assert run("snapshot", "list", "nosuch").exit_code == 3
    assert run("snapshot", "list", "").exit_code == 2


def test_a_pending_snapshot_has_no_creation_time(run: Run, cluster: FakeCluster) -> None:
    pending = (msgspec.structs.replace(SNAPSHOTS[0], pending=True),)
    cluster.volumes = (msgspec.structs.replace(WITH_SNAPSHOTS, snapshots=pending),)
    assert "\ndata@monday  pending  " in run("snapshot", "list").stdout
    assert "\nCreated   pending\n" in run("volume", "show", "data@monday").stdout


def test_list_as_json_adds_the_volume_name(run: Run) -> None:
    assert json.loads(run("snapshot", "list", "--json").stdout) == {
        "snapshots": [{"volume": "data", **msgspec.structs.asdict(each)} for each in SNAPSHOTS]
    }
    assert json.loads(run("snapshot", "list", "empty", "--json").stdout) == {"snapshots": []}


def test_create_treats_every_word_as_a_volume(run: Run, cluster: FakeCluster) -> None:
    assert run("snapshot", "create", "data", "empty").exit_code == 0
    assert run("snapshot", "create", "data@tuesday", "empty").exit_code == 0
    assert [(each.volume, each.name) for each in cluster.changes() if not each.dry_run] == [
        ("data", ""), ("empty", ""), ("data", "tuesday"), ("empty", ""),
    ]  # fmt: skip


def test_create_explains_how_to_name_a_snapshot(run: Run, cluster: FakeCluster) -> None:
    done = run("snapshot", "create", "data", "tuesday")
    assert done.exit_code == 3
    assert "`vastskyctl snapshot create data@tuesday`" in done.stderr
    assert not cluster.changes()


@pytest.mark.parametrize("name", ["data", "data@", "@monday", ""])
def test_snapshot_delete_never_deletes_a_volume(run: Run, cluster: FakeCluster, name: str) -> None:
    assert run("snapshot", "delete", "data@monday", name, "--yes").exit_code == 2
    assert not cluster.asked


def test_snapshot_delete_and_rollback_need_confirmation(run: Run, cluster: FakeCluster) -> None:
    for command in ("delete", "rollback"):
        assert run("snapshot", command, "data@monday").exit_code == 2
        assert run("snapshot", command, "data@monday", "--yes").exit_code == 0
    assert changes(cluster) == [
        requests.DeleteSnapshot(volume="data", snapshot="monday"),
        requests.RollBackVolume(volume="data", snapshot="monday"),
    ]


@pytest.mark.parametrize(
    ("words", "command", "status"),
    [("list", "list", 3), ("ls data", "list", 3), ("delete data@monday", "delete", 2)],
)
def test_volume_snapshot_points_to_the_snapshot_commands(
    run: Run, cluster: FakeCluster, words: str, command: str, status: int
) -> None:
    cluster.refuse = lambda request: NotFoundError("there is no such volume")
    done = run("volume", "snapshot", *words.split())
    assert done.exit_code == status
    assert f"did you mean `vastskyctl snapshot {command}`?" in done.stderr


def test_volume_snapshot_accepts_a_volume_named_list(run: Run, cluster: FakeCluster) -> None:
    assert run("volume", "snapshot", "list").exit_code == 0
    assert changes(cluster) == [requests.CreateSnapshot(volume="list")]


def test_completion_of_snapshot_commands() -> None:
    assert complete("snapshot", "") == ["create", "delete", "list", "rollback"]
    assert complete("snapshot", "list", "d") == ["data"]
    assert complete("snapshot", "delete", "data@monday", "") == ["data@20231115-221320"]


SCHEDULES = [
    (["--snapshot-every", "30m"], (1800.0, 24)),
    (["--keep", "7"], (3600.0, 7)),
    (["--snapshot-every", "0"], (0.0, 24)),
]


@pytest.mark.parametrize(("options", "wanted"), SCHEDULES, ids=str)
def test_omitted_schedule_options_keep_their_values(
    run: Run, cluster: FakeCluster, options: list[str], wanted: tuple[float, int]
) -> None:
    assert run("volume", "set", "data", *options).stdout == "set data: done\n"
    asked: list[Record] = [
        each for each in cluster.wanted if isinstance(each, requests.ChangeRequest)
    ]
    every_s, keep = wanted
    assert asked == [requests.SetSnapshotSchedule(volume="data", every_s=every_s, keep=keep)]


def test_keep_without_a_schedule(run: Run, cluster: FakeCluster) -> None:
    refused = run("volume", "set", "empty", "--keep", "7")
    assert refused.exit_code == 2
    assert "--keep needs --snapshot-every" in refused.stderr
    assert not cluster.changes()
