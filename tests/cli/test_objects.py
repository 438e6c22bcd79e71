"""Tests the requests that `vastskyctl objects` sends, and what it prints."""

import os
import shlex
import subprocess
from pathlib import Path
from urllib.parse import unquote, urlsplit

import msgspec
import pytest
from click.shell_completion import ShellComplete
from msgspec.structs import replace

from tests.cli.conftest import Run
from tests.cli.serving_fixtures import changes
from tests.dbus.fake_cluster import SET, STORE, STORE_STATISTICS, FakeCluster, job
from vastskyd.cli.main import main
from vastskyd.cli.output.objects_top import Rates
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.errors import ExistsError, UnreachableError
from vastskyd.model.units import GIB, MIB

ADDRESS = "192.0.2.20/24"
CREATE = f"create media 4G --address {ADDRESS}"
LAN = "192.0.2.0/24"
DATABASE = "postgresql://objects@db.example.com/objects?sslmode=require"


def objects(run: Run, line: str, typed: str = ""):
    return run("objects", *shlex.split(line), typed=typed)


def words(text: str) -> list[str]:
    return [" ".join(line.split()) for line in text.splitlines()]


@pytest.mark.parametrize(
    ("line", "request_"),
    [
        (f"{CREATE} --head m1 --standby s --copies 3 --thin --locations 2 --index-size 1G"
         " --dns-name a --dns-name b --no-key",
         requests.CreateStore(
             name="media", size_bytes=4 * GIB, address=ADDRESS, head="m1", standby=("s",), copies=3,
             thin=True, locations=2, index_size_bytes=GIB, dns_names=("a", "b"))),
        (f"adopt media --address {ADDRESS} --index-volume i --set 1=a --set 3=b",
         requests.AdoptStore(name="media", address=ADDRESS, index="i", sets=("1=a", "3=b"))),
        (f"change media --no-dns-names --index {DATABASE}",
         requests.SetStore(store="media", dns_names=(), index_url=DATABASE)),
        ("set add media 2 G --weight 20 --no-standby",
         requests.AddStoreSet(store="media", size_bytes=2 * GIB, copies=0, weight=20, standby=())),
        ("reclaim media", requests.SetStore(store="media", reclaim=True)),
        ("set weight media 1 0", requests.SetStoreWeight(store="media", set_id=1, weight=0)),
        ("set rm media 1", requests.RemoveStoreSet(store="media", set_id=1)),
        ("set remove media 1 --force -y",
         requests.RemoveStoreSet(store="media", set_id=1, force=True)),
        ("key remove media web", requests.RemoveStoreKey(store="media", name="web")),
        (f"spread media --bucket b --allow {LAN} --at-time 1970-01-02T00:00Z",
         requests.SetStoreSpread(store="media", bucket="b", networks=(LAN,), at_time_s=86400.0)),
        ("spread media --off", requests.SetStoreSpread(store="media")),
        ("delete media --yes", requests.DeleteStore(store="media")),
    ],
    ids=lambda value: value[:24] if isinstance(value, str) else "",
)  # fmt: skip
def test_requests(run: Run, cluster: FakeCluster, line: str, request_: object) -> None:
    done = objects(run, line)
    assert done.exit_code == 0, done.output
    assert changes(cluster) == [request_]


@pytest.mark.parametrize(
    ("line", "files"),
    [("1 --dry-run", "81,220 files (3.0 GiB)"), ("1 --yes", "81,220 files"), ("2 -y", "all files")],
)
def test_forced_removal_says_what_is_given_up(run: Run, line: str, files: str) -> None:
    assert f"moves no file: {files}" in objects(run, f"set remove media {line} --force").stderr
    assert "moves no file" not in objects(run, f"set remove media {line}").stderr


def test_usage_errors_send_nothing_and_quote_no_secret(run: Run, cluster: FakeCluster) -> None:
    for line in (
        "create media 4G",
        f"{CREATE} --index postgresql://objects:hunter2@db/objects",
        f"{CREATE} --index postgresql://db/objects?password=hunter2",
        f"{CREATE} --index mysql://objects:hunter2@db/objects",
        f"{CREATE} --index postgresql://objects:hunter2@[db/objects",
        f"{CREATE} --index {DATABASE} --index-size 1G",
        f"{CREATE} --index-password-file -",
        f"adopt media --address {ADDRESS} --set 1=a",
        f"{CREATE} --index-size 0",
        "change media",
        "key add media alice hunter2",
        "set weight media 0 10",
        "set weight media index 10",
        "set remove media 1 --force",
        "spread media --bucket b",
        "spread media --off --read-only",
        f"spread media --bucket b --allow {LAN} --at-time 0",
        f"spread media --bucket b --allow {LAN} --at-time 5 --at-name a",
        "locate media photos",
        "show ''",
        "delete media",
    ):
        done = objects(run, line)
        assert (done.exit_code, "hunter2" in done.stderr) == (2, False), line
    assert not cluster.wanted


def test_the_password_of_an_index_comes_from_a_file(run: Run, cluster: FakeCluster) -> None:
    password = "a@b:c/d?e#f%41 ü"
    objects(run, f"{CREATE} --index {DATABASE} --index-password-file -", typed=password)
    url = urlsplit(changes(cluster)[0].index_url)
    assert (url.username, unquote(url.password)) == ("objects", password)
    assert (url.hostname, url.path, url.query) == ("db.example.com", "/objects", "sslmode=require")


def test_the_output_of_create_sets_up_a_client(
    run: Run, cluster: FakeCluster, tmp_path: Path
) -> None:
    cluster.store = replace(STORE, keys=())
    printed = objects(run, CREATE).stdout
    _, key = changes(cluster)
    (tmp_path / "ca").write_text(objects(run, "ca media").stdout)
    commands = [line for line in printed.splitlines() if line.startswith("  ")]
    programs = """
        vastskyctl() { [ "$*" = "objects ca media" ] && cat ca; }
        aws() {
            cd / && cat "$AWS_CA_BUNDLE"
            echo "$AWS_ACCESS_KEY_ID $AWS_SECRET_ACCESS_KEY $*"
        }"""
    seen = subprocess.check_output(
        ["sh", "-ec", "\n".join((programs, *commands))],
        cwd=tmp_path, env={"PATH": os.defpath}, text=True,
    )  # fmt: skip
    call = f"{key.key_id} {key.secret} s3 mb s3://test --endpoint-url {STORE.endpoint}"
    assert seen == f"{STORE.ca_certificate}{call}\n"
    assert (key.name, key.read_only, key.buckets) == ("admin", False, ())


def test_a_repeated_create_adds_no_second_key(run: Run, cluster: FakeCluster) -> None:
    printed = objects(run, f"{CREATE} --idempotency-key k --json").stdout
    assert msgspec.json.decode(printed, type=views.StoreAccess).secret == ""
    assert [type(each) for each in changes(cluster)] == [requests.CreateStore]


def test_a_failed_create_adds_no_key(run: Run, cluster: FakeCluster) -> None:
    cluster.store = replace(STORE, keys=())
    cluster.steps = [job(JobKind.STORE, state=JobState.FAILED, error_code="Unreachable")]
    done = objects(run, CREATE)
    assert (done.exit_code, done.stdout, len(changes(cluster))) == (5, "", 1)


def test_each_key_gets_its_own_secret(run: Run, cluster: FakeCluster) -> None:
    printed = [objects(run, f"key add media {name} --json").stdout for name in "ab"]
    shown = [msgspec.json.decode(each, type=views.StoreAccess) for each in printed]
    sent = [(each.key_id, each.secret) for each in changes(cluster)]
    assert [(each.key_id, each.secret) for each in shown] == sent
    assert len({text for pair in sent for text in pair}) == 4


def test_a_secret_is_shown_only_if_the_key_was_added(run: Run, cluster: FakeCluster) -> None:
    assert "SECRET" not in objects(run, "key add media a --dry-run").stdout
    cluster.steps = [job(JobKind.STORE, state=JobState.FAILED, error_code="Unreachable")]
    done = objects(run, "key add media a --read-only --bucket photos")
    assert done.exit_code == 5
    assert f"={changes(cluster)[0].secret}\n  aws s3 ls s3://photos " in done.stdout
    cluster.refuse = lambda each: (
        ExistsError("it exists") if isinstance(each, requests.AddStoreKey) else None
    )
    assert objects(run, "key add media a").stdout == ""


@pytest.mark.parametrize("output", ["", "--json"])
def test_an_imported_secret_is_not_printed(run: Run, cluster: FakeCluster, output: str) -> None:
    done = objects(run, f"key add media a --key-id OLD --secret-file - {output}", "hunter2\n")
    assert (done.exit_code, "hunter2" in done.output) == (0, False)
    assert changes(cluster) == [
        requests.AddStoreKey(store="media", name="a", key_id="OLD", secret="hunter2")
    ]


@pytest.mark.parametrize("line", ["key add media a", "set weight media 1 5"])
def test_a_change_to_a_degraded_store_has_a_note(run: Run, cluster: FakeCluster, line: str) -> None:
    assert objects(run, line).stderr == ""
    cluster.store = replace(STORE, state=views.StoreState.DEGRADED, message="set 2: it is down")
    assert objects(run, line).stderr == "note: object store media is degraded: set 2: it is down\n"


def test_listings(run: Run, cluster: FakeCluster) -> None:
    assert words(objects(run, "list").stdout)[1] == f"media 4.0 GiB 1 {STORE.endpoint} m1 serving -"
    assert words(objects(run, "key list media").stdout)[1].startswith("web VSWEB read-only photos")
    assert words(objects(run, "locate media s3://photos/a//b").stdout)[1].endswith(
        "original 1.0 GiB 1 m1 m1, store2"
    )
    assert cluster.wanted[-1] == requests.LocateObject(store="media", bucket="photos", key="a//b")
    cluster.store = replace(STORE, sets=(replace(SET, draining=True, message="it is slow"),))
    shown = words(objects(run, "show media").stdout)
    assert "1 media-set-1 10 m1 store2 a 2/2 81,220 3.0 GiB 4.0 GiB draining" in shown
    assert {"media-set-1: it is slow", "RPC 192.0.2.20:18800"} <= set(shown)


def test_locating_a_missing_object_fails(run: Run, cluster: FakeCluster) -> None:
    cluster.wrong_answer = views.ObjectVersionList(versions=())
    done = objects(run, "locate media photos/a")
    assert (done.exit_code, done.stdout) == (3, "")
    assert "bucket photos has no object 'a'" in done.stderr


def test_show_works_without_statistics(run: Run, cluster: FakeCluster) -> None:
    cluster.refuse = lambda each: (
        UnreachableError("no answer") if isinstance(each, requests.ShowStoreStatistics) else None
    )
    shown = words(objects(run, "show media").stdout)
    assert "1 media-set-1 10 m1 store2 a 2/2 - - 4.0 GiB serving" in shown


def test_top_shows_rates_only_between_comparable_samples(capsys: pytest.CaptureFixture) -> None:
    rates = Rates()

    def row(**counters: object) -> str:
        sample = views.StoreStatistics(parts=(replace(STORE_STATISTICS.parts[1], **counters),))
        rates.add(sample)
        rates.show(sample)
        return words(capsys.readouterr().out)[1].removeprefix("1 m1 ").partition(" 81,220")[0]

    unknown = "- - - - - -"
    busy = {"reads": 10, "writes": 5, "deletes": 2, "errors": 1, "written_bytes": 10 * MIB}
    assert row() == unknown
    for _ in range(2):  # the head has no newer sample the second time
        assert row(clock_s=15.0, **busy) == "2.0 1.0 0.4 0.2 0 B 2.0 MiB"
    assert row(clock_s=20.0) == unknown  # the gateway has restarted
    assert row(clock_s=25.0, epoch=2, **busy) == unknown
    assert row(clock_s=30.0, epoch=2, message="no answer", **busy) == unknown
    rates.show(views.StoreStatistics(parts=(replace(STORE_STATISTICS.parts[1], message="down"),)))
    assert capsys.readouterr().out.endswith("No counters:\n  1: down\n")


def test_top_once(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vastskyd.cli.commands.objects.group.ONCE_S", 0.0)
    assert "81,220" in objects(run, "top media --once").stdout
    printed = objects(run, "top media --once --json").stdout
    assert msgspec.json.decode(printed, type=views.StoreStatistics) == STORE_STATISTICS


def test_completion(cluster: FakeCluster) -> None:
    def offered(line: str, begun: str = "") -> list[str]:
        found = ShellComplete(main, {}, "", "").get_completions(["objects", *line.split()], begun)
        return [each.value for each in found]

    assert offered("show") == ["media"]
    assert offered("key remove media") == ["web"]
    assert offered("set weight media") == ["1"]
    assert offered("adopt r --set", "2=da") == ["2=data"]
