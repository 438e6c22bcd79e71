"""The commands of a standby manager: what they show, ask and send."""

import codecs
import json
import time
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from tests.cli.conftest import Run
from tests.cli.terminal_fixtures import Terminal, complete
from tests.dbus import fake_cluster
from tests.dbus.fake_cluster import NODES, STATUS, TAKEOVER, FakeCluster
from vastskyd.cli import client
from vastskyd.cli.output.text import format_time
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.pairs import OPTIONS_MAX, FenceDevice
from vastskyd.model.cluster.records import Role
from vastskyd.model.record import Record

SECRET = "hunter2-of-the-device"
RISKY = replace(TAKEOVER, risks=("store2 has rebooted",), complete_until_s=0.0)
PAIRED = replace(STATUS, standby_manager="store2", standby_copy="synchronized")
SET = ("node", "set", "store2", "--fence", "fence_ipmilan", "--fence-options-file")


def sent(cluster: FakeCluster, kind: type[Record]) -> list[Record]:
    """Returns the requests of this kind, without dry runs."""
    return [each for each in cluster.asked if isinstance(each, kind) and not each.dry_run]


def with_devices(cluster: FakeCluster, *tested: bool) -> None:
    devices = tuple(views.FenceDeviceView(agent="fence_apc", tested=each) for each in tested)
    standby = replace(NODES[1], standby_copy="synchronized", fence_devices=devices)
    cluster.nodes = (NODES[0], standby, *NODES[2:])


@pytest.fixture
def paired(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fake_cluster, "STATUS", PAIRED)


# --- cluster set ---


@pytest.mark.usefixtures("paired")
def test_setting_and_clearing_the_standby_manager(run: Run, cluster: FakeCluster) -> None:
    assert "synchronized" in run("cluster", "set", "--standby-manager", "store2").stdout
    assert "no standby manager" in run("cluster", "set", "--no-standby-manager").stdout
    assert [each.node for each in sent(cluster, requests.SetStandbyManager)] == ["store2", ""]
    done = run("cluster", "set", "--standby-manager", "store2", "--json")
    assert msgspec.json.decode(done.stdout, type=views.ClusterStatus) == PAIRED


def test_a_copy_that_does_not_arrive_fails_the_command(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fake_cluster, "STATUS", replace(PAIRED, standby_copy="copying"))
    monkeypatch.setattr("vastskyd.cli.commands.cluster.pair.COPY_WITHIN_S", 0.0)
    done = run("cluster", "set", "--standby-manager", "store2")
    assert (done.exit_code, "not synchronized" in done.stderr) == (4, True)
    assert run("cluster", "set", "--standby-manager", "store2", "--no-wait").exit_code == 0


@pytest.mark.parametrize(
    "line",
    [
        "cluster set --standby-manager store2 --no-standby-manager",
        "cluster set --standby-manager store2 --manager m1",
        "cluster set --standby-manager store2 --default-copies 3",
        "cluster set --standby-manager=",
        "cluster take-over",
        "node fence store2",
        "node fence store2 --yes --device 6",
        "node set store2 --fence fence_apc",
        "node set store2 --fence-options-file /dev/null",
        "node set store2 --fence fence_apc --fence-options-file /dev/null --no-fence",
        "node set store2 --no-fence --rack b",
        "node set store2 --fence /usr/sbin/fence_apc --fence-options-file /dev/null",
        "node set store2" + " --fence fence_apc --fence-options-file -" * 2,
        "node set store2" + " --fence fence_apc --fence-options-file /dev/null" * 6,
        f"node set store2 --fence fence_apc --fence-options-file - password={SECRET}",
    ],
)
def test_usage_errors_send_nothing(run: Run, cluster: FakeCluster, line: str) -> None:
    done = run(*line.split())
    assert (done.exit_code, cluster.asked) == (2, [])
    assert SECRET not in done.stderr


# --- cluster take-over ---


@pytest.mark.parametrize(("typed", "is_taken"), [("y", True), ("", False)])
def test_the_takeover_shows_the_gap_and_asks(
    cluster: FakeCluster, typed: str, is_taken: bool
) -> None:
    with Terminal("cluster", "take-over", more={"COLUMNS": "200"}) as terminal:
        terminal.read_until("Has m1 been off since then? [y/N]")
        assert "m1 last answered at 1970-01-01 03:12:07" in terminal.said
        assert "after 1970-01-01 03:12:10, it may have writes to data, docs that" in terminal.said
        assert not sent(cluster, requests.TakeOver)
        terminal.write(f"{typed}\n")
        assert (terminal.finish() == 0) == is_taken
    assert sent(cluster, requests.TakeOver) == [requests.TakeOver()] * is_taken
    assert ("store2 is the manager; m1 rejoins" in terminal.said) == is_taken


def test_risks_are_refused_before_the_question(cluster: FakeCluster) -> None:
    cluster.takeover = RISKY
    with Terminal("cluster", "take-over") as terminal:
        assert terminal.finish() == 4
    assert "store2 has rebooted" in terminal.said
    assert "[y/N]" not in terminal.said
    assert not sent(cluster, requests.TakeOver)


@pytest.mark.parametrize(("plan", "is_forced"), [(RISKY, True), (TAKEOVER, False)])
def test_force_covers_only_the_risks_that_were_shown(
    cluster: FakeCluster, plan: views.Takeover, is_forced: bool
) -> None:
    cluster.takeover = plan
    with Terminal("cluster", "take-over", "--force") as terminal:
        terminal.read_until("accept these risks?" if is_forced else "since then?")
        terminal.write("y\n")
        assert terminal.finish() == 0
    assert sent(cluster, requests.TakeOver) == [requests.TakeOver(force=is_forced)]


def test_a_forced_takeover_names_all_that_is_at_stake(run: Run, cluster: FakeCluster) -> None:
    names = tuple(f"v{number}" for number in range(100))
    cluster.takeover = replace(
        RISKY, volumes=names, volume_count=250, unavailable=("v7",), needs_recovery=True
    )
    dry = run("cluster", "take-over", "--dry-run")
    assert (dry.exit_code, "needs --force" in dry.stdout) == (0, True)
    assert run("cluster", "take-over", "--yes").exit_code == 4
    assert not sent(cluster, requests.TakeOver)
    done = run("cluster", "take-over", "--force", "--yes")
    for text in (
        format_time(RISKY.last_answer_s), "store2 has rebooted", "v9 and 240 more",
        "in-sync copy: v7", "next: `vastskyctl cluster recover`",
    ):  # fmt: skip
        assert text in done.stdout
    assert not done.stderr


@pytest.mark.parametrize("is_changed", [True, False])
def test_json_of_a_takeover(run: Run, cluster: FakeCluster, is_changed: bool) -> None:
    cluster.takeover = replace(TAKEOVER, changed=is_changed)
    done = run("cluster", "take-over", "--yes", "--json")
    assert msgspec.json.decode(done.stdout, type=views.Takeover) == cluster.takeover
    assert len(sent(cluster, requests.TakeOver)) == is_changed


# --- the options of a fence device ---

PLAIN = f"ip=192.0.2.7\npassword={SECRET}#=\n"


@pytest.mark.parametrize(
    "content",
    [
        PLAIN.encode(),
        PLAIN.rstrip().encode(),
        PLAIN.replace("\n", "\r\n").encode(),
        codecs.BOM_UTF8 + PLAIN.encode(),
        PLAIN.encode("utf-16"),
        f"# the BMC\n\n  ip = 192.0.2.7\t\n\t# old\npassword =  {SECRET}#=\n\n".encode(),
        f'ip="192.0.2.7"\npassword="{SECRET}#="\n'.encode(),
    ],
)
def test_spellings_of_the_options(
    run: Run, cluster: FakeCluster, tmp_path: Path, content: bytes
) -> None:
    (file := tmp_path / "rack 1,bmc.conf").write_bytes(content)
    done = run(*SET, str(file))
    assert done.exit_code == 0, done.output
    (request,) = sent(cluster, requests.SetFenceDevices)
    assert request.devices[0].options == {"ip": "192.0.2.7", "password": f"{SECRET}#="}
    assert SECRET not in done.stdout + done.stderr


@pytest.mark.parametrize(
    ("text", "where"),
    [
        (f"ip=a\n\n{SECRET}\n", "line 3: expected name=value"),
        (f"password: {SECRET}=x\n", "line 1: an option of fence_ipmilan has an invalid name"),
        (f"ip=192.0.2.7\npasswd='{SECRET}#1'\n", "line 2: an agent would take the single quotes"),
        (f"ip=192.0.2.7 password={SECRET}\n", "line 1: it seems to have several options"),
        (f"password={SECRET}  # changed in May\n", "line 1: a # after a space"),
        (f"={SECRET}\n", "line 1: an option"),
        (f"password=a\npassword={SECRET}\n", "line 2: it repeats the option of line 1"),
        (f"api_key=a\napi-key={SECRET}\n", "line 2: it repeats"),
        (f"password={SECRET}\0\n", "line 1: the option password must"),
        (f"password={SECRET * 100}\n", "line 1: the option password must"),
        ("".join(f"a{n}={SECRET}\n" for n in range(99)), f"line {OPTIONS_MAX + 1}: a fence device"),
        (f"password={SECRET}\n" + "#" * 2**20, "larger than 1 MiB"),
    ],
    ids=lambda each: each[:20],
)
def test_an_error_names_the_line_and_does_not_quote_it(
    run: Run, cluster: FakeCluster, text: str, where: str
) -> None:
    done = run(*SET, "-", "--json-errors", typed=text)
    assert (done.exit_code, cluster.asked) == (2, [])
    assert where in done.stderr
    assert SECRET not in done.stdout + done.stderr


def test_two_devices_keep_their_order(run: Run, cluster: FakeCluster, tmp_path: Path) -> None:
    (tmp_path / "pdu").write_text("plug=4")
    second = ("--fence", "fence_apc", "--fence-options-file", str(tmp_path / "pdu"))
    run(*SET, "-", *second, typed='password=" a #"')
    run("node", "set", "store2", "--no-fence")
    assert [each.devices for each in sent(cluster, requests.SetFenceDevices)] == [
        (
            FenceDevice(agent="fence_ipmilan", options={"password": " a #"}),
            FenceDevice(agent="fence_apc", options={"plug": "4"}),
        ),
        (),
    ]


@pytest.mark.usefixtures("paired")
@pytest.mark.parametrize(
    ("is_tested", "step"),
    [(False, "`vastskyctl node fence store2` on m1"), (True, "`vastskyctl node set m1 --fence")],
)
def test_the_next_step_is_named(run: Run, cluster: FakeCluster, is_tested: bool, step: str) -> None:
    with_devices(cluster, True, is_tested)
    assert f"next: {step}" in run(*SET, "/dev/null").stdout


def test_agents_and_heads_are_completed(
    cluster: FakeCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("fence_apc", "fence_ipmilan", "fsck"):
        (tmp_path / name).touch()
    monkeypatch.setattr("vastskyd.cli.completion.FENCE_AGENTS", tmp_path)
    assert complete("node", "set", "m1", "--fence", "f") == ["fence_apc", "fence_ipmilan"]
    assert complete("node", "fence", "st") == ["store2"]
    heads = [each.id for each in NODES if Role.HEAD in each.roles]
    assert complete("cluster", "set", "--standby-manager", "") == heads


# --- node fence ---


@pytest.mark.parametrize(("typed", "is_cut"), [("y", True), ("", False)])
def test_the_fence_test_says_what_it_cuts_and_asks(
    cluster: FakeCluster, typed: str, is_cut: bool
) -> None:
    with Terminal("node", "fence", "m1", more={"COLUMNS": "200"}) as terminal:
        terminal.read_until("Cut the power of m1? [y/N]")
        assert "with fence_ipmilan (device 1)" in terminal.said
        assert "Volumes attached to m1: data" in terminal.said
        assert not sent(cluster, requests.FenceNode)
        terminal.write(f"{typed}\n")
        assert (terminal.finish() == 0) == is_cut
    assert sent(cluster, requests.FenceNode) == [requests.FenceNode(node="m1", device=1)] * is_cut
    assert ("switching m1 off" in terminal.said) == is_cut


def test_dry_run_and_json_of_the_fence_test(run: Run, cluster: FakeCluster) -> None:
    assert "nothing was changed" in run("node", "fence", "m1", "--dry-run").stdout
    assert not sent(cluster, requests.FenceNode)
    done = run("node", "fence", "m1", "--device", "2", "--yes", "--json")
    assert (json.loads(done.stdout)["device"], done.stderr) == (2, "")


@pytest.mark.parametrize(
    ("request_", "needed_s"), [(requests.TakeOver(), 180.0), (requests.FenceNode(node="m1"), 300.0)]
)
def test_the_client_waits_for_slow_requests(
    cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch, request_: Record, needed_s: float
) -> None:
    left_s = []

    def call(_bus: object, deadline_s: float, *_: object, **__: object) -> Record:
        left_s.append(deadline_s - time.monotonic())
        return requests.Done()

    with client.Client() as connected:
        connected.ask(requests.ShowLocal(), Record)
        monkeypatch.setattr(client, "_call", call)
        connected.ask(request_, Record)
    assert left_s[0] > needed_s


# --- the state ---


def test_a_cluster_without_a_pair_shows_nothing_of_it(run: Run) -> None:
    for line in ("status", "node list", "node show store2"):
        shown = run(*line.split()).stdout.lower()
        assert "fenc" not in shown
        assert "standby manager" not in shown


@pytest.mark.usefixtures("paired")
@pytest.mark.parametrize("line", ["status", "node list", "node show store2"])
def test_the_copy_and_the_devices_are_shown(run: Run, cluster: FakeCluster, line: str) -> None:
    with_devices(cluster, True, False)
    shown = run(*line.split()).stdout
    assert "synchronized" in shown
    assert "fence_apc, fence_apc (untested)" in shown


@pytest.mark.parametrize("nodes", [2, 3])
def test_only_a_person_who_joins_the_second_host_gets_the_note(
    run: Run, monkeypatch: pytest.MonkeyPatch, nodes: int
) -> None:
    status = replace(STATUS, nodes=nodes, node_states=views.NodeStates(online=nodes))
    monkeypatch.setattr(fake_cluster, "STATUS", status)
    monkeypatch.setattr(fake_cluster, "JOIN", replace(fake_cluster.JOIN, roles=(Role.HEAD,)))
    script = run("join", "t")
    assert (script.stderr, "tiebreaker" in script.stdout) == ("", False)
    monkeypatch.setattr("vastskyd.cli.notices.is_attended", lambda: True)
    shown = run("join", "t").stderr
    assert (0 < shown.find("tiebreaker") < shown.find("--standby-manager")) == (nodes == 2)
