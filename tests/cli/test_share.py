"""Tests the requests that `vastskyctl share` sends, and what it prints."""

from pathlib import Path

import click
import msgspec
import pytest

from tests.cli.conftest import Run
from tests.cli.serving_fixtures import changes
from tests.dbus.fake_cluster import SHARE, FakeCluster, job
from tests.model.join_fixtures import FILE, TEXT
from vastskyd.cli.completion import share_names, share_user_names
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.errors import ExistsError
from vastskyd.model.units import GIB

ADDRESS = "192.0.2.10/24"
CREATE = f"create data 4G --address {ADDRESS}"
LAN = "192.0.2.0/24"


@pytest.mark.parametrize(
    ("line", "request_"),
    [
        (f"{CREATE} --nfs {LAN},ro,no_root_squash --smb --thin --copies 3 --head m1 --standby s",
         requests.CreateShare(
             name="data", size_bytes=4 * GIB, address=ADDRESS, smb=True, thin=True, copies=3,
             nfs=(views.NfsAccess(network=LAN, read_only=True, root_squash=False),), head="m1",
             standby=("s",))),
        (f"adopt data --address {ADDRESS} --smb --no-standby",
         requests.ShareVolume(volume="data", address=ADDRESS, smb=True, standby=())),
        (f"set data --add-nfs {LAN} --remove-nfs 10.0.0.1",
         requests.SetShare(
             volume="data", add_nfs=(views.NfsAccess(network=LAN),), remove_nfs=("10.0.0.1",))),
        ("set data --no-nfs --smb", requests.SetShare(volume="data", nfs=(), smb=True)),
        ("set data --no-smb --gateway=", requests.SetShare(volume="data", smb=False, gateway="")),
        (f"adopt data --address {ADDRESS} --time-machine",
         requests.ShareVolume(volume="data", address=ADDRESS, smb=True, time_machine=True)),
        (f"set data --no-time-machine --nfs {LAN},insecure,all_squash",
         requests.SetShare(volume="data", time_machine=False,
                           nfs=(views.NfsAccess(network=LAN, all_squash=True, insecure=True),))),
        ("delete data --yes", requests.DeleteShare(volume="data")),
        ("delete data --yes --keep-volume", requests.UnshareVolume(volume="data")),
        ("user remove data bob", requests.RemoveShareUser(volume="data", user="bob")),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)  # fmt: skip
def test_requests(run: Run, cluster: FakeCluster, line: str, request_: object) -> None:
    done = run("share", *line.split())
    assert done.exit_code == 0, done.output
    assert changes(cluster) == [request_]


def test_usage_errors_send_nothing(run: Run, cluster: FakeCluster) -> None:
    for line in (
        CREATE,
        f"{CREATE} --nfs {LAN},async",
        f"{CREATE} --nfs {LAN},ro,rw",
        f"{CREATE} --nfs {LAN},10.0.0.0/8",
        f"{CREATE} --smb --standby a --no-standby",
        "set data",
        f"set data --no-nfs --add-nfs {LAN}",
        "delete data",
        "disconnect data --yes",
        "disconnect data --user alice",
    ):
        assert run("share", *line.split()).exit_code == 2, line
    assert not cluster.wanted


def test_create_prints_the_mount_commands(run: Run, cluster: FakeCluster) -> None:
    cluster.share = msgspec.structs.replace(SHARE, users=())
    assert run("share", *CREATE.split(), "--smb").stdout.splitlines() == [
        "share data is served by m1, and fails over to store2",
        "",
        "To mount it:",
        "  NFS      mount -t nfs -o hard 192.0.2.10:/ /mnt",
        "  SMB      mount -t cifs -o hard,nostrictsync,username=USER //192.0.2.10/data /mnt",
        r"  Windows  net use Z: \\192.0.2.10\data /user:USER",
        "",
        "SMB needs a user: `vastskyctl share user add data USER`",
    ]
    printed = run("share", *CREATE.split(), "--smb", "--json").stdout
    assert msgspec.json.decode(printed, type=views.ShareView) == cluster.share


def test_a_failed_start_prints_no_mount_commands(run: Run, cluster: FakeCluster) -> None:
    cluster.steps = [job(JobKind.SHARE, state=JobState.FAILED, error_code="Unreachable")]
    done = run("share", *CREATE.split(), "--smb")
    assert (done.exit_code, done.stdout) == (5, "")


def test_a_terminal_also_lists_the_usage(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.cli.output.share.has_screen", lambda: True)
    assert [row.split()[-2] for row in run("share", "list").stdout.splitlines()] == ["USED", "25%"]


def test_listings(run: Run) -> None:
    row = run("share", "list").stdout.splitlines()[1]
    assert " ".join(row.split()) == "data 4.0 GiB 192.0.2.10 m1 store2 nfs, smb 3 serving -"
    assert f"{LAN},ro" in run("share", "show", "data").stdout
    assert run("share", "user", "list", "data").stdout.split() == ["USER", "UID", "alice", "1000"]


def test_passwords_come_from_a_file_or_standard_input(
    run: Run, cluster: FakeCluster, tmp_path: Path
) -> None:
    (tmp_path / "p").write_bytes("hunter2\r\n".encode("utf-16"))
    results = [
        run("share", "user", "add", "data", "bob", "--password-file", str(tmp_path / "p")),
        run("share", "user", "password", "data", "bob", "--json", typed="hunter3\n"),
    ]
    assert changes(cluster) == [
        requests.AddShareUser(volume="data", user="bob", password="hunter2"),
        requests.SetSharePassword(volume="data", user="bob", password="hunter3"),
    ]
    assert all(done.exit_code == 0 and "hunter" not in done.output for done in results)


@pytest.mark.parametrize("command", ["add", "password"])
def test_a_dry_run_with_a_password(run: Run, cluster: FakeCluster, command: str) -> None:
    done = run("share", "user", command, "data", "bob", "--dry-run", typed="hunter2")
    assert "nothing was changed" in done.stdout
    assert not changes(cluster)


def test_a_password_among_the_arguments_is_not_quoted(run: Run, cluster: FakeCluster) -> None:
    for words in (["add", "data", "bob", "hunter2"], ["password", "data", "bob", "hunter2"]):
        done = run("share", "user", *words, typed="other")
        assert (done.exit_code, "hunter2" in done.stderr) == (2, False)
    assert not cluster.wanted


def test_a_password_is_not_read_for_a_request_that_would_be_refused(
    run: Run, cluster: FakeCluster
) -> None:
    cluster.fault = ExistsError("there is a user bob already")
    assert run("share", "user", "add", "data", "bob").exit_code == 4


def test_completion(cluster: FakeCluster) -> None:
    context = click.Context(click.Command("remove"))
    context.params["share"] = "data"
    argument = click.Argument(["name"])
    assert share_names(context, argument, "d") == ["data"]
    assert share_user_names(context, argument, "") == ["alice"]


def test_sessions_are_listed_and_ended(run: Run, cluster: FakeCluster) -> None:
    listed = run("share", "sessions", "data").output
    assert listed.splitlines()[-1].split()[:4] == ["alice", "192.0.2.7", "write", "write"]
    assert "would end 1" in run("share", "disconnect", "data", "--path", "a", "--dry-run").output
    assert not any(isinstance(each, requests.EndShareSessions) for each in cluster.asked)
    ended = run("share", "disconnect", "data", "--path", "a", "--yes").output
    assert ended == "ended 1 session with 1 open file\n"
    assert cluster.wanted[-1] == requests.EndShareSessions(volume="data", path="a")
    assert (
        '"changed": true'
        in run("share", "disconnect", "data", "--path", "a", "--yes", "--json").stdout
    )


def test_a_join_file_is_sent_as_text(run: Run, cluster: FakeCluster, tmp_path: Path) -> None:
    domain = views.ShareDomain("ad.test", "AD", "docs.ad.test", ("192.0.2.2",))
    source = "//docs.ad.test/data"
    cluster.share = msgspec.structs.replace(SHARE, users=(), domain=domain, smb_source=source)
    printed = run("share", *CREATE.split(), "--domain-join", str(FILE)).stdout
    assert "net use Z: \\\\docs.ad.test\\data\n" in printed
    assert "share user add" not in printed
    for text, is_valid in ((f"{TEXT}\r\n", True), ("", False), (TEXT[:-4], False)):
        (tmp_path / "join").write_text(text)
        done = run("share", "set", "data", "--domain-join", f"{tmp_path}/join", "--dns=192.0.2.3")
        assert (done.exit_code == 0) == is_valid
    created, changed = changes(cluster)
    assert (created.domain_join, changed.domain_join, changed.dns) == (TEXT, TEXT, ("192.0.2.3",))
