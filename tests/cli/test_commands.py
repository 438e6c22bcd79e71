"""Tests the requests, the output and the exit status of each command."""

import asyncio
import os
import re
import shlex
import subprocess
import sys
import time
from typing import Any

import msgspec
import pytest

from tests.cli.command_fixtures import PROGRAM, _command, _commands, as_program
from tests.cli.conftest import CHANGED, Run, runner
from tests.dbus.fake_cluster import (
    DISKS,
    EVENTS,
    GIB,
    JOIN,
    NODES,
    PLACEMENT,
    STATUS,
    VOLUMES,
    FakeCluster,
    job,
)
from vastskyd.cli import client, job_wait
from vastskyd.cli.main import main
from vastskyd.config.system_paths import start_hint
from vastskyd.dbus import job_objects
from vastskyd.dbus.blocking_connection import BlockingConnection
from vastskyd.dbus.errors import ProtocolError
from vastskyd.dbus.message_bus import Message
from vastskyd.dbus.server import DbusServer
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.failure_domains import FailureDomain
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.cluster.records import Encryption, Layout, Role
from vastskyd.model.errors import InvalidError, UnreachableError, from_code
from vastskyd.model.ids import JobId, NodeId
from vastskyd.model.record import Record
from vastskyd.peers.join_token import parse_token


def typed(parameter: object) -> str:
    return " ".join(parameter) if isinstance(parameter, list) else ""


JSON: list[tuple[list[str], Record]] = [
    (["status"], STATUS),
    (["node", "list"], views.NodeList(nodes=NODES)),
    (["node", "show", "store2"], NODES[1]),
    (["node", "remove", "store2"], requests.Done()),
    (["volume", "list"], views.VolumeList(volumes=VOLUMES)),
    (["volume", "show", "data"], VOLUMES[0]),
    (["job", "list"], views.JobList(jobs=(job(done_bytes=1, total_bytes=4),))),
    (["job", "show", "j1"], job(state=JobState.DONE)),
    (["job", "wait", "j1"], job(state=JobState.DONE)),
    (["job", "cancel", "j1"], job(state=JobState.DONE)),
    (["volume", "explain", "2T"], PLACEMENT),
    (["events", "-n", "2"], views.EventList(events=EVENTS[-2:])),
    (["events", "-n", "0"], views.EventList(events=())),
    (["cluster", "init"], JOIN),
    (["cluster", "config"], views.Configuration(lines=("#!/bin/sh", "set -e"))),
    (["cluster", "set", "--copies-apart", "disk"], STATUS),
    (["cluster", "token", "--revoke"], requests.Done()),
    (["cluster", "renew-ca", "--yes"], requests.Done()),
    (["cluster", "token"], requests.Token(token="vsky1-secret")),
    (["join", "t"], JOIN),
    (["volume", "create", "data", "1G"], job(state=JobState.DONE)),
]


@pytest.mark.parametrize(("arguments", "answer"), JSON, ids=typed)
def test_json_is_the_api_type(run: Run, arguments: list[str], answer: Record) -> None:
    done = run(*arguments, "--json")
    assert done.exit_code == 0, done.output
    assert msgspec.json.decode(done.stdout, type=type(answer)) == answer
    assert not done.stderr


def test_json_of_a_running_job(run: Run, cluster: FakeCluster) -> None:
    cluster.steps = [job()]
    done = run("volume", "create", "data", "1G", "--no-wait", "--json")
    assert msgspec.json.decode(done.stdout, type=Job) == job()


def test_json_lists_the_same_disks_as_the_table(run: Run) -> None:
    enrolled = msgspec.json.decode(run("disk", "list", "--json").stdout, type=views.DiskList)
    assert [each.id for each in enrolled.disks] == ["d1"]
    every = msgspec.json.decode(run("disk", "list", "--all", "--json").stdout, type=views.DiskList)
    assert len(every.disks) == len(DISKS)


ASKED: list[tuple[list[str], Record]] = [
    (["volume", "create", "data", "1.5T"],
     requests.CreateVolume(name="data", size_bytes=1536 * GIB, copies=0)),
    (["volume", "create", "a", "1G", "--layout", "linear"],
     requests.CreateVolume(name="a", size_bytes=GIB, copies=1, layout=Layout.LINEAR)),
    (["volume", "create", "a", "1G", "--copies", "3"],
     requests.CreateVolume(name="a", size_bytes=GIB, copies=3)),
    (["volume", "create", "a", "1G", "--thin"],
     requests.CreateVolume(name="a", size_bytes=GIB, copies=0, thin=True)),
    (["volume", "attach", "data", "m1"], requests.AttachVolume(volume="data", head=NodeId("m1"))),
    (["volume", "attach", "data", "m1", "--force"],
     requests.AttachVolume(volume="data", head=NodeId("m1"), force=True)),
    (["volume", "detach", "data"], requests.DetachVolume(volume="data")),
    (["volume", "scrub", "data"], requests.ScrubVolume(volume="data")),
    (["volume", "delete", "data", "--yes"], requests.DeleteVolume(volume="data")),
    (["disk", "enrol", "m1", "/dev/sdb"], requests.EnrolDisk(node=NodeId("m1"), path="/dev/sdb")),
    (["disk", "enrol", "m1:/dev/sdb", "--wipe"],
     requests.EnrolDisk(node=NodeId("m1"), path="/dev/sdb", wipe=True)),
    (["disk", "enrol", "m1:/dev/sdb", "--failing"],
     requests.EnrolDisk(node=NodeId("m1"), path="/dev/sdb", failing=True)),
    (["disk", "show", "d1"], requests.ListDisks(disk="d1")),
    (["disk", "enrol", "/dev/sdb"], requests.EnrolDisk(node=NodeId("m1"), path="/dev/sdb")),
    (["disk", "retire", "d1"], requests.RetireDisk(disk="d1")),
    (["disk", "fail", "d1", "--reason", "it clicks"],
     requests.FailDisk(disk="d1", reason="it clicks")),
    (["volume", "salvage", "data", "--from", "s1:/dev/sdb", "--yes"],
     requests.SalvageVolume(volume="data", source="s1:/dev/sdb")),
    (["volume", "discard-kept", "data", "--yes"], requests.DiscardKeptLegs(volume="data")),
    (["disk", "fail", "d1", "--undo"], requests.FailDisk(disk="d1", undo=True)),
    (["disk", "set", "d1", "--ignore-smart"], requests.SetSmartIgnored(disk="d1", ignored=True)),
    (["disk", "set", "d1", "--no-ignore-smart"],
     requests.SetSmartIgnored(disk="d1", ignored=False)),
    (["node", "fail", "m1"], requests.FailNode(node=NodeId("m1"))),
    (
        ["node", "maintain", "m1", "--for", "30m", "--empty", "--no-wait"],
        requests.MaintainNode(node=NodeId("m1"), for_s=1800.0, empty=True),
    ),
    (["node", "replace", "m1", "--with", "m2", "--no-wait"],
     requests.ReplaceNode(node=NodeId("m1"), successor="m2")),
    (["cluster", "stop", "--yes", "--no-wait"], requests.StopCluster()),
    (["node", "resume", "m1"], requests.ResumeNode(node=NodeId("m1"))),
    (["volume", "grow", "data", "10G"], requests.GrowVolume(volume="data", size_bytes=10 * GIB)),
    (["volume", "snapshot", "data"], requests.CreateSnapshot(volume="data")),
    (["volume", "snapshot", "data", "monday"],
     requests.CreateSnapshot(volume="data", name="monday")),
    (["volume", "attach", "data@monday"],
     requests.AttachSnapshot(volume="data", snapshot="monday")),
    (["volume", "detach", "data@monday"],
     requests.DetachSnapshot(volume="data", snapshot="monday")),
    (["volume", "delete", "data@monday", "--yes"],
     requests.DeleteSnapshot(volume="data", snapshot="monday")),
    (["volume", "clone", "data@monday", "vm17", "--copies", "3"],
     requests.CloneVolume(volume="data", name="vm17", snapshot="monday", copies=3)),
    (["volume", "rollback", "data@monday", "--yes"],
     requests.RollBackVolume(volume="data", snapshot="monday")),
    (["volume", "set", "data", "--snapshot-every", "1h", "--keep", "12"],
     requests.SetSnapshotSchedule(volume="data", every_s=3600.0, keep=12)),
    (["volume", "create", "data", "10", "G"],
     requests.CreateVolume(name="data", size_bytes=10 * GIB, copies=0)),
    (["disk", "list", "--node", "m1"], requests.ListDisks(node="m1")),
    (["volume", "explain", "1G", "--layout", "linear"],
     requests.ExplainPlacement(size_bytes=GIB, copies=1, layout=Layout.LINEAR)),
    (["job", "cancel", "j1"], requests.CancelJob(job=JobId("j1"))),
    (["job", "list", "--running"], requests.ListJobs(running=True)),
    (["cluster", "init", "--name", "x", "--address", "a", "--address", "b", "--rack", "r",
      "--node", "n", "--role", "manager", "--role", "head", "--data-encryption", "none"],
     requests.InitCluster(name="x", addresses=("a", "b"), rack="r", node="n",
                     encryption=Encryption.NONE, roles=(Role.MANAGER, Role.HEAD))),
    (["cluster", "init", "--single"], requests.InitCluster(name="vastsky", single=True)),
    (["cluster", "set", "--copies-apart", "host"],
     requests.SetCopiesApart(copies_apart=FailureDomain.HOST)),
    (["cluster", "set", "--copies-apart", "disk"],
     requests.SetCopiesApart(copies_apart=FailureDomain.DISK)),
    (["cluster", "set", "--allow-unencrypted-transports"],
     requests.SetUnencryptedTransports(allowed=True)),
    (["cluster", "set", "--trust-storage-hosts"], requests.SetStorageTrust(trusted=True)),
    (["cluster", "set", "--no-trust-storage-hosts"], requests.SetStorageTrust(trusted=False)),
    (["cluster", "token", "--valid", "30m"],
     requests.CreateToken(roles=(Role.STORAGE, Role.HEAD), valid_s=1800)),
    (["join", "t", "--address", "a", "--rack", "r", "--role", "storage"],
     requests.JoinCluster(token="t", addresses=("a",), rack="r", roles=(Role.STORAGE,))),
]  # fmt: skip


@pytest.mark.parametrize(("arguments", "request_"), ASKED, ids=typed)
def test_the_request_of_each_command(
    run: Run, cluster: FakeCluster, arguments: list[str], request_: Record
) -> None:
    done = run(*arguments)
    assert done.exit_code == 0, done.output
    by_serial = requests.ListDisks(match="d1")
    assert next(each for each in cluster.wanted if each != by_serial) == request_


PASSWORD_FILE = os.path.join(os.path.dirname(__file__), "password.txt")
DRY_RUNS = [
    ["volume", "compact", "data"], ["volume", "promote", "data"], ["backup", "update", "data"],
    ["volume", "create", "data", "1G", "--attach"], ["volume", "attach", "data", "m1"],
    ["volume", "detach", "data"], ["volume", "scrub", "data"], ["volume", "delete", "data"],
    ["volume", "failover", "data", "m1"], ["volume", "set", "data", "--standby", "m1"],
    ["disk", "enrol", "/dev/sdb", "--wipe"], ["disk", "retire", "d1"], ["node", "remove", "store2"],
    ["volume", "discard-kept", "data"], ["volume", "salvage", "data"],
    ["disk", "fail", "d1"], ["node", "fail", "store2"], ["node", "maintain", "store2"],
    ["node", "resume", "store2"], ["node", "set", "store2", "--rack", "b"],
    ["volume", "serve", "data", "--stop"], ["volume", "grow", "data", "900G"],
    ["volume", "replace", "data", "new"],
    ["volume", "rename", "data", "new"], ["volume", "snapshot", "data"],
    ["volume", "rollback", "data@monday"], ["volume", "delete", "data@monday"],
    ["snapshot", "create", "data"], ["snapshot", "delete", "data@monday"],
    ["snapshot", "rollback", "data@monday"], ["volume", "clone", "data", "vm17", "--attach"],
    ["volume", "attach", "data@monday"], ["volume", "set", "data", "--snapshot-every", "0"],
    ["volume", "set", "data", "--transport", "iscsi"], ["volume", "set", "data", "--copies", "3"],
    ["volume", "set", "data", "--layout", "linear", "--copies", "1"],
    ["cluster", "set", "--transport", "nbd"], ["volume", "move", "data", "m1"],
    ["disk", "set", "d1", "--class", "ssd"],
    ["share", "create", "data", "1G", "--address", "192.0.2.10/24", "--smb"],
    ["share", "adopt", "data", "--address", "192.0.2.10/24", "--smb"],
    ["share", "set", "data", "--smb"], ["share", "delete", "data"],
    ["share", "user", "remove", "data", "alice"],
    ["objects", "create", "media", "1G", "--address", "192.0.2.20/24"],
    ["objects", "adopt", "media", "--address", "::1/64", "--index-volume", "i", "--set", "1=s"],
    ["objects", "change", "media", "--locations", "2"], ["objects", "delete", "media"],
    ["objects", "key", "remove", "media", "web"], ["objects", "spread", "media", "--off"],
    ["objects", "set", "add", "media", "1G"], ["objects", "set", "weight", "media", "1", "0"],
    ["objects", "set", "remove", "media", "1"], ["objects", "reclaim", "media"],
    ["backup", "target", "add", "nas", "/mnt", "--password-file", PASSWORD_FILE],
    ["policy", "create", "prod", "--protect"], ["policy", "delete", "prod"],
    ["backup", "target", "remove", "nas"], ["backup", "create", "data"],
    ["backup", "schedule", "data", "--every", "1d"], ["backup", "verify", "data"],
    ["backup", "restore", "data", "new"], ["backup", "delete", "data@1"],
    ["job", "cancel", "j1"], ["cluster", "set", "--copies-apart", "host"], ["cluster", "renew-ca"],
    ["node", "replace", "store2"], ["cluster", "stop"], ["cluster", "set", "--no-standby-manager"],
    ["node", "set", "store2", "--no-fence"],
]  # fmt: skip


@pytest.mark.parametrize("arguments", DRY_RUNS, ids=typed)
def test_a_dry_run_needs_no_confirmation_and_changes_nothing(
    run: Run, cluster: FakeCluster, arguments: list[str]
) -> None:
    done = run(*arguments, "--dry-run")
    assert done.exit_code == 0, done.output
    assert "nothing was changed" in done.stdout
    acts = [each for each in cluster.asked if isinstance(each, requests.ChangeRequest)]
    assert [each.dry_run for each in acts] == [True]
    assert run(*arguments, "--dry-run", "--json").stdout == CHANGED
    cluster.fault = from_code("Conflict", "it is not so")
    assert run(*arguments, "--dry-run").exit_code == 4


@pytest.mark.parametrize("arguments", DRY_RUNS, ids=typed)
def test_requests_have_the_idempotency_key(
    run: Run, cluster: FakeCluster, arguments: list[str]
) -> None:
    run(*arguments, "--idempotency-key", "nightly", *(["--yes"] if _asks(arguments) else []))
    keys = [
        each.idempotency_key for each in cluster.wanted if isinstance(each, requests.ChangeRequest)
    ]
    assert keys
    assert {key.partition(":")[0] for key in keys} == {"nightly"}
    assert len(set(keys)) == len(keys)


def test_several_requests_have_different_keys(run: Run, cluster: FakeCluster) -> None:
    """A single request has the plain key, so that the same key with another disk is refused."""
    run("disk", "enrol", "/dev/sdb", "--idempotency-key", "k")
    run("disk", "enrol", "/dev/sdb", "store2:/dev/sdc", "--idempotency-key", "k")
    keys = [each.idempotency_key for each in cluster.wanted if isinstance(each, requests.EnrolDisk)]
    assert keys == ["k", *["k:m1:/dev/sdb", "k:store2:/dev/sdc"] * 2]  # first as dry runs


def _asks(arguments: list[str]) -> bool:
    path = next(each for each in _commands(main) if tuple(arguments[: len(each)]) == each)
    return any("--yes" in param.opts for param in _command(path).params)


def test_every_change_has_a_dry_run() -> None:
    others = {("cluster", "init"), ("cluster", "token"), ("join",), ("cluster", "recover"),
              ("cluster", "backup"), ("cluster", "restore"), ("backup", "extract"),
              ("volume", "take"), ("volume", "leave"), ("volume", "import"),
              ("cluster", "key", "create"), ("cluster", "key", "load")}  # fmt: skip
    reads = {"status", "top", "list", "show", "explain", "wait", "events", "changes", "export"}
    reads |= {"report", "ca", "locate", "sessions", "config"}
    acts = {path for path in _commands(main) if path[-1] not in reads}
    without_key = {("share", "user", "add"), ("share", "user", "password")}  # test_share.py
    without_key.add(("share", "disconnect"))  # test_share.py
    without_key.add(("objects", "key", "add"))  # test_objects.py
    without_key.add(("cluster", "rebalance"))  # test_placement.py
    without_key |= {("cluster", "take-over"), ("node", "fence")}  # test_pair.py
    covered = {path for path in acts for each in DRY_RUNS if tuple(each[: len(path)]) == path}
    assert covered == acts - others - without_key


@pytest.mark.parametrize(
    "arguments",
    [["volume", "set", "data", "--no-standby"], ["job", "cancel", "j1"],
     ["cluster", "set", "--copies-apart", "host"], ["node", "remove", "store2"]],
    ids=typed,
)  # fmt: skip
def test_changes_without_a_job_report_success(run: Run, arguments: list[str]) -> None:
    assert run(*arguments).stdout.endswith(": done\n")


def test_unsatisfiable_failure_domain_prints_a_note(run: Run, cluster: FakeCluster) -> None:
    done = run("cluster", "set", "--copies-apart", "host")
    assert done.exit_code == 0
    assert done.stderr == "note: no volume with the defaults can be created now: no room\n"
    assert not run("cluster", "set", "--copies-apart", "host", "--json").stderr


def test_disk_fail_undo_does_not_report_a_failure(run: Run) -> None:
    assert run("disk", "fail", "d1", "--undo").stdout == "unmark d1: done\n"


def test_several_disks_are_enrolled(run: Run, cluster: FakeCluster) -> None:
    done = run("disk", "enrol", "/dev/sdb", "store2:/dev/sdc", "--json")
    assert done.exit_code == 0, done.output
    assert len(msgspec.json.decode(done.stdout, type=views.JobList).jobs) == 2
    assert [each for each in cluster.wanted if not getattr(each, "dry_run", True)] == [
        requests.EnrolDisk(node=NodeId("m1"), path="/dev/sdb"),
        requests.EnrolDisk(node=NodeId("store2"), path="/dev/sdc"),
    ]
    done = run("disk", "enrol", "/dev/sdb", "sdc")
    assert done.exit_code == 2
    assert "'sdc' does not name a disk" in done.stderr


def test_create_can_also_attach(run: Run, cluster: FakeCluster) -> None:
    done = run("volume", "create", "data", "1G", "--attach")
    assert done.exit_code == 0, done.output
    assert [each for each in cluster.wanted if isinstance(each, requests.ChangeRequest)] == [
        requests.CreateVolume(name="data", size_bytes=GIB, copies=0),
        requests.AttachVolume(volume="data", head=NodeId("m1")),
    ]
    refused = run("volume", "create", "data", "1G", "--attach", "--no-wait")
    assert refused.exit_code == 2
    done = run("volume", "create", "data", "1G", "--attach", "--json")
    both = msgspec.json.decode(done.stdout, type=views.JobList)
    assert [job.state for job in both.jobs] == [JobState.DONE] * 2


@pytest.mark.parametrize(
    ("arguments", "output"),
    [
        (
            ["volume", "create", "t1", "99999999999T"],
            "99999999999T is too large; the maximum is 8191P",
        ),
        (["volume", "explain", "9E", "--copies", "2"], "9E is too large; the maximum is 8191P"),
        (["job", "wait", ""], "the name of the job is empty"),
        (["node", "remove", ""], "the name of the node is empty"),
        (["volume", "create", "t1", "1G", "--idempotency-key", ""], "it must not be empty"),
        (["volume", "create", "t1", "1G", "--copies", "6"], "6 is not in the range 1<=x<=5"),
    ],
)
def test_invalid_values_are_usage_errors(
    run: Run, cluster: FakeCluster, arguments: list[str], output: str
) -> None:
    done = run(*arguments)
    assert (done.exit_code, output in done.stderr) == (2, True), done.output
    assert not cluster.changes()


def test_hung_vastskyd_times_out(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    """vastskyd owns its name on the bus, but hangs."""

    def connect(address: str, deadline_s: float) -> BlockingConnection:
        """The short timeout is for the ping only: this deadline is already set."""
        monkeypatch.setattr(client, "ALIVE_TIMEOUT_S", 0.2)
        return BlockingConnection(address, deadline_s)

    monkeypatch.setattr(client, "BlockingConnection", connect)

    async def never(self: DbusServer, call: Message, sender: str) -> None:
        await asyncio.Event().wait()

    monkeypatch.setattr(DbusServer, "_answer", never)
    done = run("volume", "list")
    assert done.exit_code == 5
    assert "vastskyd is running but does not answer" in done.stderr


def test_json_has_the_jobs_that_were_started(run: Run, cluster: FakeCluster) -> None:
    """No job starts after one has failed."""
    cluster.steps = [job(state=JobState.FAILED, message="too few legs", error_code="Conflict")]
    done = run("volume", "create", "data", "1G", "--attach", "--json")
    assert done.exit_code == 4
    assert "too few legs" in done.stderr
    (only,) = msgspec.json.decode(done.stdout, type=views.JobList).jobs
    assert only.state is JobState.FAILED
    assert [type(each) for each in cluster.changes()] == [requests.CreateVolume]
    assert run("disk", "enrol", "/dev/sdb", "/dev/sdc", "--dry-run", "--json").stdout == CHANGED


def test_init_prints_the_address_for_other_hosts(run: Run) -> None:
    output = run("cluster", "init", "--single").stdout
    assert "hosts that join later will connect to 10.0.0.1\n" in output


@pytest.mark.parametrize("single", [["--single"], []])
def test_init_warns_about_a_loopback_address(run: Run, single: list[str]) -> None:
    output = run("cluster", "init", *single, "--address", "127.0.0.1").stdout
    assert "no other host can join this cluster: 127.0.0.1 is a loopback address\n" in output
    assert "cluster token" not in output
    assert "disk enrol" in output


def test_join_reads_the_token_from_standard_input(run: Run, cluster: FakeCluster) -> None:
    assert run("join", "-", typed="secret\n").exit_code == 0
    assert cluster.asked == [requests.JoinCluster(token="secret")]


def test_status_text_output(run: Run) -> None:
    output = run("status").stdout
    assert "Health     degraded\n" in output
    assert "Nodes      2 of 3 online\n" in output
    assert "\nProblems:\n  volume data has lost a leg on store2\n" in output
    assert "\nNotes:\n  the legs of data share hosts, and are being moved apart\n" in output
    assert "Copies     on different disks\n" in output
    assert "m1: manager, storage, head; connected to the manager" in output
    assert "\x1b" not in output


def test_tables(run: Run) -> None:
    assert run("volume", "list").stdout.splitlines() == [
        "VOLUME  SIZE     COPIES  LAYOUT  HEALTH    HEAD  STATE     RAW  MAY FAIL  MESSAGE",
        "data    4.0 GiB  2       raid1   degraded  m1    attached  -    -         rebuilding",
        "empty   1.0 GiB  1       linear  unknown   -     creating  -    -         -",
    ]
    assert run("node", "list").stdout.splitlines() == [
        "NODE    STATE              ROLES                 RACK  ADDRESSES",
        "m1      online             manager,storage,head  a     10.0.0.1,10.1.0.1",
        "store2  unreachable 5 min  storage               -     -",
    ]
    assert len(run("disk", "list").stdout.splitlines()) == 2
    assert "ext4 filesystem" in run("disk", "list", "--all").stdout


def test_node_show_has_disks_and_volumes(run: Run) -> None:
    assert run("node", "show", "m1").stdout.splitlines() == [
        "Node       m1",
        "State      online",
        "Roles      manager, storage, head",
        "Addresses  10.0.0.1, 10.1.0.1",
        "Rack       a",
        "Volumes    data (degraded)",
        "",
        "DISK      SIZE       FREE      STATE   VOLUMES",
        "/dev/sdb  100.0 GiB  50.0 GiB  online  data",
    ]
    refused = run("node", "show", "nosuch")
    assert (refused.exit_code, "there is no node nosuch" in refused.stderr) == (3, True)


def test_node_show_says_what_large_pages_rule_out(run: Run, cluster: FakeCluster) -> None:
    cluster.nodes = (msgspec.structs.replace(NODES[0], unsupported=("bad-block-log",)),)
    assert "no parity and no bad block log" in run("node", "show", "m1").stdout


def test_disk_show_has_smart_values(run: Run) -> None:
    shown = run("disk", "show", "d1").stdout
    for output in ("Volumes       data", "Health        passed", "Wear          93 %",
                 "Reallocated   12 sectors", "Powered on    48000 h (2000 d)",
                 "Warnings      its reallocated sectors grew from 4 to 12"):  # fmt: skip
        assert output in shown, shown
    assert "Pending" not in shown
    view = msgspec.json.decode(run("disk", "show", "d1", "--json").stdout, type=views.DiskView)
    assert view.smart == DISKS[0].smart
    assert "25 %" in run("job", "list").stdout


def test_volume_show_prints_a_tree(run: Run) -> None:
    assert run("volume", "show", "data").stdout.splitlines()[-3:] == [
        "Segment 0  4.0 GiB",
        "├─ m1      /dev/sdb  in-sync",
        "└─ store2  /dev/sdb  rebuilding  25 %, slow, unreachable",
    ]
    assert "Volume  empty (v2)" in run("volume", "show", "v2").stdout
    scrubbed = "8.0 KiB differed and were repaired from the majority"
    assert re.search(rf"^Scrubbed +20.+: {scrubbed}$", run("volume", "show", "data").stdout, re.M)


def test_volume_explain_prints_a_table(run: Run) -> None:
    assert run("volume", "explain", "2T").stdout.splitlines() == [
        "The volume does not fit: no room",
        "hint: enrol more disks",
        "NODE  PATH      NEEDED  FREE     CONTIGUOUS  REASON",
        "m1    /dev/sdb  0 B     1.0 GiB  1.0 GiB     it is full",
    ]


def test_all_pages_of_a_list_are_requested(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.dbus.fake_cluster.PAGE_MAX", 1)
    assert len(run("volume", "list").stdout.splitlines()) == 1 + len(VOLUMES)
    assert len(run("node", "list").stdout.splitlines()) == 1 + len(NODES)


def test_events_text_output(run: Run) -> None:
    titles, *lines = run("events", "-n", "2").stdout.splitlines()
    assert titles.split() == ["TIME", "SEVERITY", "MESSAGE"]
    assert titles.index("MESSAGE") == lines[0].index("thing")
    assert [re.split(" {2,}", line)[1:] for line in lines] == [
        ["warning", "thing 4 happened"],
        ["warning", "thing 5 happened"],
    ]


def test_commands_wait_for_their_job(run: Run, cluster: FakeCluster) -> None:
    cluster.steps = [job(done_bytes=n, total_bytes=9) for n in range(9)] + [
        job(state=JobState.DONE)
    ]
    done = run("volume", "create", "data", "1G")
    assert done.stdout == "create data: done\n"  # without a terminal, no progress bar
    seen = [each.seen for each in cluster.asked if isinstance(each, requests.ShowJob)]
    assert seen == [job(), *(job(done_bytes=n, total_bytes=9) for n in range(9))]


def test_the_fake_holds_each_step_for_a_slow_client(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The tests of progress, hints and reasons rely on this when the machine is busy."""
    steps = [*(job(done_bytes=n, total_bytes=3) for n in range(3)), job(state=JobState.DONE)]
    ask, received = job_wait._next, list[Job]()

    def ask_late(*arguments: Any) -> Job:
        time.sleep(10 * job_objects.PAUSE_S)
        received.append(ask(*arguments))
        return received[-1]

    monkeypatch.setattr(job_wait, "_next", ask_late)
    cluster.steps = list(steps)
    assert run("volume", "create", "data", "1G").exit_code == 0
    assert list(dict.fromkeys([steps[0], *received])) == steps  # the start returns the first


def test_no_wait_returns_at_once(run: Run, cluster: FakeCluster) -> None:
    cluster.steps = [job(JobKind.DETACH)]
    assert (
        run("volume", "detach", "data", "--no-wait").stdout == "detach data: job j1 has started\n"
    )
    assert cluster.wanted[0] == requests.DetachVolume(volume="data")


def test_a_failed_job_fails_the_command(run: Run, cluster: FakeCluster) -> None:
    cluster.steps = [
        job(JobKind.DETACH, state=JobState.FAILED, message="mounted on /srv", error_code="Busy")
    ]
    done = run("volume", "detach", "data")
    assert done.exit_code == 4
    assert done.stderr == (
        "vastskyctl: detach data failed: mounted on /srv\n"
        "hint: stop the programs that use it, then try again\n"
    )
    done = run("volume", "detach", "data", "--json")
    assert done.exit_code == 4
    assert msgspec.json.decode(done.stdout, type=Job).state is JobState.FAILED


def test_the_hint_of_a_failed_job_is_printed(run: Run, cluster: FakeCluster) -> None:
    failed = job(state=JobState.FAILED, message="mounted", error_code="Busy", hint="unmount it")
    cluster.steps = [failed]
    for command in (["volume", "detach", "data"], ["job", "wait", "j1"]):
        assert run(*command).stderr.endswith("failed: mounted\nhint: unmount it\n")
        done = run(*command, "--json")
        assert msgspec.json.decode(done.stdout, type=Job).hint == "unmount it"
        assert done.stderr.endswith("hint: unmount it\n")
    assert re.search(r"\nMessage +mounted\nHint +unmount it\n", run("job", "show", "j1").stdout)
    output = run("job", "show", "j1", "--json").stdout
    assert msgspec.json.decode(output, type=Job).hint == "unmount it"


CODES = {
    "Invalid": 2, "NotFound": 3, "Exists": 4, "Busy": 4, "Conflict": 4, "Unreachable": 5,
    "Denied": 6, "DeniedCanObtain": 6, "DeniedDismissed": 6, "NoSpace": 7, "AddressInUse": 4,
    "Device": 1, "Damaged": 1, "Failed": 1,
}  # fmt: skip


@pytest.mark.parametrize(("code", "exit_code"), CODES.items())
def test_exit_codes(run: Run, cluster: FakeCluster, code: str, exit_code: int) -> None:
    cluster.fault = from_code(code, "it is so", "do that")
    done = run("volume", "list")
    assert done.exit_code == exit_code
    assert done.stderr == "vastskyctl: it is so\nhint: do that\n"
    assert not done.stdout


@pytest.mark.parametrize("code", CODES)
def test_every_error_has_a_hint(run: Run, cluster: FakeCluster, code: str) -> None:
    cluster.fault = from_code(code, "it is so", "")
    output = run("volume", "list").stderr
    assert re.fullmatch(r"vastskyctl: it is so\nhint: \S.+\n", output)


@pytest.mark.parametrize(
    "arguments",
    [
        ["volume", "create", "x", "10Q"],
        ["volume", "create", "x", "1G", "--copies", "0"],
        ["volume", "delete", "x"],
        ["disk", "enrol", "nonsense:"],
        ["cluster", "token", "--valid", "soon"],
        ["frobnicate"],
    ],
)
def test_usage_errors(run: Run, cluster: FakeCluster, arguments: list[str]) -> None:
    done = run(*arguments)
    assert done.exit_code == 2
    assert "Traceback" not in done.output
    assert not cluster.asked


@pytest.mark.parametrize("arguments", [["cluster", "token"], ["join", "t"]], ids=typed)
def test_joining_hosts_cannot_be_managers(
    run: Run, cluster: FakeCluster, arguments: list[str]
) -> None:
    done = run(*arguments, "--role", "manager")
    assert done.exit_code == 2
    assert "'manager' is not one of 'storage', 'head'" in done.stderr
    assert not cluster.asked
    output = run(*arguments[:2], "--help").stdout
    assert "--role [storage|head]" in output
    assert "--role [manager|storage|head]" in run("cluster", "init", "--help").stdout


def test_an_unknown_volume_is_reported(run: Run) -> None:
    done = run("volume", "show", "none")
    assert done.exit_code == 3
    assert "hint: see `vastskyctl volume list`" in done.stderr


def test_too_many_calls_are_reported(run: Run, cluster: FakeCluster) -> None:
    cluster.fault = ProtocolError("LimitsExceeded", "vastskyd is answering too many calls")
    done = run("status")
    assert done.exit_code == 4
    assert done.stderr.startswith(
        "vastskyctl: vastskyd is answering too many calls\nhint: try again"
    )


def test_an_internal_error_hides_its_details(run: Run, cluster: FakeCluster) -> None:
    cluster.fault = KeyError("inside")
    done = run("status")
    assert done.exit_code == 1
    assert "journalctl" in done.stderr
    assert "inside" not in done.output


def test_an_unreachable_manager_ends_the_wait(run: Run, cluster: FakeCluster) -> None:
    cluster.fault = UnreachableError("the manager did not answer")
    done = run("job", "wait", "j1")
    assert done.exit_code == 5


@pytest.mark.usefixtures("bus_address")
def test_without_vastskyd() -> None:
    done = runner().invoke(main, ["status"])
    assert done.exit_code == 5
    assert done.stderr == (
        f"vastskyctl: vastskyd is not running on this host\nhint: {start_hint()}\n"
    )


def test_without_a_bus(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DBUS_SYSTEM_BUS_ADDRESS", "unix:path=/nonexistent/bus")
    done = runner().invoke(main, ["status"])
    assert done.exit_code == 5
    assert start_hint("see `systemctl status dbus`") in done.stderr


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize(
    "arguments",
    [["volume", "list"], ["status", "--json"], ["--help"], ["--version"], ["status", "--help"]],
    ids=typed,
)
def test_a_full_output_device_is_reported(arguments: list[str]) -> None:
    status, output = as_program(*arguments, to="/dev/full")
    assert (status, output.count("\n")) == (1, 1), output
    assert "No space left on device" in output


CLOSED = {"stdin": "<&-", "stdout": ">&-", "stderr": "2>&-"}


@pytest.mark.usefixtures("cluster")
@pytest.mark.parametrize("closed", CLOSED)
@pytest.mark.parametrize(
    ("arguments", "status"),
    [
        (["volume", "list"], 0),
        (["volume", "create", "x", "1G"], 0),
        (["volume", "show", "none"], 3),
        (["volume", "delete", "data"], 2),
        (["join", "-"], 0),
        (["top"], 2),
    ],
    ids=lambda each: typed(each) if isinstance(each, list) else "",
)
def test_commands_work_with_closed_streams(closed: str, arguments: list[str], status: int) -> None:
    """A closed stream works like /dev/null, and does not make the command fail."""
    ctl = shlex.join([sys.executable, "-c", PROGRAM, *arguments])
    done = subprocess.run(
        ["sh", "-c", f"{ctl} {CLOSED[closed]}"],
        stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert "Traceback" not in done.stderr
    assert done.returncode == status


@pytest.mark.parametrize("kind", ["node", "disk", "volume"])
def test_an_empty_name_is_refused(run: Run, cluster: FakeCluster, kind: str) -> None:
    """An unset variable in a script would otherwise show the first object."""
    cluster.volumes = cluster.volumes[:1]
    done = run(kind, "show", "")
    assert done.exit_code == 2
    assert "it must not be empty" in done.stderr
    assert not cluster.asked


def test_a_binary_token_is_refused(cluster: FakeCluster) -> None:
    done = runner().invoke(main, ["join", "-"], input=b"\xff\xfe\n")
    assert done.exit_code == 2
    assert not cluster.asked


@pytest.mark.usefixtures("cluster")
def test_unencodable_characters_are_replaced() -> None:
    latin = {"PYTHONUTF8": "0", "PYTHONIOENCODING": "latin-1"}
    assert as_program("volume", "show", "data", **latin) == (0, "")


@pytest.mark.parametrize("path", _commands(main), ids=" ".join)
def test_help_has_an_example(path: tuple[str, ...]) -> None:
    output = runner().invoke(main, [*path, "--help"]).output
    assert f"vastskyctl {' '.join(path)}" in output.partition("Example")[2]
    assert "With --json" in output


def test_the_token_in_the_example_has_the_right_prefix() -> None:
    output = runner().invoke(main, ["join", "--help"]).output
    (token,) = re.findall(r"vastskyctl join (\w\S+) ", output)
    with pytest.raises(InvalidError, match="incomplete"):  # not "this is no token"
        parse_token(token)


@pytest.mark.parametrize(
    ("arguments", "loaded"),
    [
        (["--help"], ["vastskyd.cli.commands.volume.group", "vastskyd.cli.commands.backup.group"]),
        (["status", "--help"], []),
        (["status", "--json"], ["jeepney"]),
    ],
)
def test_slow_modules_are_loaded_only_when_needed(
    cluster: FakeCluster, arguments: list[str], loaded: list[str]
) -> None:
    program = (
        "import sys; from vastskyd.cli.main import main\n"
        "slow = ('asyncio', 'dbus_next', 'jeepney', 'rich', 'vastskyd.cli.commands.volume.group')\n"
        "slow += ('vastskyd.backups', 'vastskyd.cli.commands.backup.group')\n"
        "try: main(sys.argv[1:])\n"
        "finally: print(*(m for m in slow if m in sys.modules), file=sys.stderr)"
    )
    done = subprocess.run(
        [sys.executable, "-c", program, *arguments], capture_output=True, text=True, check=True
    )
    assert done.stderr.split() == loaded


# config show reads files, and job wait ends with the job.
# `backup list` reads its targets, which is slow and may cost money.
WITHOUT_WATCH = {("config", "show"), ("job", "wait"), ("backup", "list"), ("top",)}


@pytest.mark.parametrize("path", sorted(set(_commands(main)) - WITHOUT_WATCH), ids=" ".join)
def test_read_only_commands_have_watch(path: tuple[str, ...]) -> None:
    reads = path[-1] in ("list", "show", "status", "sessions")
    options = {name for param in _command(path).params for name in param.opts}
    assert ("--watch" in options) == (reads and path != ("job", "show"))
    assert "--json" in options


@pytest.mark.parametrize("selection", ["--role=head", "--lifetime=1h", "--valid=2h"])
def test_tokens_are_only_revoked_together(run: Run, cluster: FakeCluster, selection: str) -> None:
    assert run("cluster", "token", "--revoke", selection).exit_code == 2
    assert not cluster.asked
    assert run("cluster", "token", "--revoke").stdout == "all join tokens are revoked\n"
    assert [type(each) for each in cluster.asked] == [requests.RevokeTokens]
