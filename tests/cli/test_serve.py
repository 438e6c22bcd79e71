"""Tests the requests that `vastskyctl volume serve` sends."""

import msgspec
import pytest
from click.shell_completion import ShellComplete
from msgspec.structs import replace

from tests.cli import terminal_fixtures
from tests.cli.conftest import Run
from tests.cli.serving_fixtures import service_view
from tests.dbus.fake_cluster import SERVED, VOLUMES, FakeCluster
from vastskyd.cli.main import main
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.serving import ServiceState


@pytest.mark.parametrize(
    ("words", "changes"),
    [
        ([], {}),
        (["--address", "192.0.2.10/24"], {"address": "192.0.2.10/24"}),
        (["--no-address"], {"no_address": True}),
        (["--address", ""], {"no_address": True}),
    ],
)
def test_only_given_settings_are_sent(
    run: Run, cluster: FakeCluster, words: list[str], changes: dict[str, object]
) -> None:
    done = run("volume", "serve", "data", *words)
    assert SERVED.secret in done.stdout, done.output
    assert requests.ServeVolume(volume="data", initiators=(), **changes) in cluster.wanted


@pytest.mark.parametrize(
    "words",
    [
        ["--stop", "--initiator", "iqn.2020-01.org.example:a"],
        ["--stop", "--no-address"],
        ["--stop", "--mount"],
        ["--mount", "--initiator", "iqn.2020-01.org.example:a"],
        ["--mount", "--unit", "a.service", "--no-units"],
        ["--unit", "a.service"],
        ["--mkfs"],
        ["--host-network"],
        ["--mount-point", "/var/www"],
        ["--mount-options", "noatime"],
        ["--no-host-network"],
        ["--owner", ""],
        ["--address", "192.0.2.10/24", "--no-address"],
    ],
)
def test_conflicting_options_are_refused(run: Run, cluster: FakeCluster, words: list[str]) -> None:
    assert run("volume", "serve", "data", *words).exit_code == 2
    assert not cluster.wanted


def serving(cluster: FakeCluster, state: ServiceState, problem: str = "") -> views.ServiceView:
    service = service_view(state, problem)
    cluster.volumes = (replace(VOLUMES[0], service=service),)
    return service


@pytest.mark.parametrize(
    ("words", "changes"),
    [
        ("", {}),
        ("--mkfs", {"mkfs": True}),
        ("--mount-point=/var/www", {"mount_point": "/var/www"}),
        ("--mount-point=", {"mount_point": ""}),
        ("--mount-options=noatime,noexec", {"mount_options": "noatime,noexec"}),
        ("--host-network", {"host_network": True}),
        ("--no-host-network", {"host_network": False}),
        ("--unit b.service --unit a.service", {"units": ("b.service", "a.service")}),
        ("--owner db --gateway 192.0.2.1", {"owner": "db", "gateway": "192.0.2.1"}),
        ("--owner= --gateway= --no-units", {"owner": "", "gateway": "", "no_units": True}),
    ],
)  # fmt: skip
def test_only_given_mount_settings_are_sent(
    run: Run, cluster: FakeCluster, words: str, changes: dict[str, object]
) -> None:
    service = serving(cluster, ServiceState.SERVING)
    done = run("volume", "serve", "data", "--mount", "--json", *words.split())
    assert msgspec.json.decode(done.stdout, type=views.ServiceView) == service
    assert requests.ServeMount(volume="data", **changes) in cluster.wanted


def test_mount_waits_for_the_services_and_reports_their_failure(
    run: Run, cluster: FakeCluster
) -> None:
    def fail_later(request: object) -> None:
        if sum(isinstance(each, requests.ListVolumes) for each in cluster.asked) > 1:
            serving(cluster, ServiceState.FAILED, "db.service has failed")

    serving(cluster, ServiceState.STARTING)
    cluster.refuse = fail_later
    done = run("volume", "serve", "data", "--mount")
    assert done.exit_code == 1
    assert "db.service has failed" in done.stderr
    assert run("volume", "serve", "data", "--mount", "--no-wait").exit_code == 0


def test_show_describes_the_services(run: Run, cluster: FakeCluster) -> None:
    serving(cluster, ServiceState.FAILED, "db.service has failed")
    shown = " ".join(run("volume", "show", "data").stdout.split())
    for text in ("failed, 2 clients", "point /srv/vastsky/data", "Problem db.service has failed"):
        assert text in shown.replace(":", "")
    assert "iSCSI" not in shown


def test_completion_offers_the_units_that_the_heads_allow(cluster: FakeCluster) -> None:
    def offered(line: str) -> list[str]:
        words = ["volume", "serve", *line.split(), "--unit"]
        return [each.value for each in ShellComplete(main, {}, "", "").get_completions(words, "")]

    allowed = {"m1": ("a", "b", "c"), "m2": ("b", "c"), "other": ("d",)}
    cluster.nodes = tuple(
        replace(cluster.nodes[0], id=node, allowed_units=units) for node, units in allowed.items()
    )
    cluster.volumes = (replace(VOLUMES[0], head="m1", standby=("m2",)),)
    assert offered("data --mount") == ["b", "c"]
    assert offered("data --unit b") == ["c"]
    assert offered("--mount") == ["a", "b", "c", "d"]


def test_the_head_alone_grows_the_file_system_at_its_own_mount_point(run, cluster, monkeypatch):
    serving(cluster, ServiceState.SERVING)
    monkeypatch.setattr("vastskyd.cli.commands.volume.file_system.mounted_at", lambda _: "/var/www")
    assert "/var/www grows automatically" in run("volume", "grow", "data", "--fs").stdout


def test_completion_offers_mount_points_and_options(cluster: FakeCluster) -> None:
    def offered(option: str, typed: str) -> list[str]:
        found = ShellComplete(main, {}, "", "").get_completions(["volume", "serve", option], typed)
        return [each.value for each in found]

    cluster.nodes = (replace(cluster.nodes[0], allowed_mount_points=("/data", "/var/www")),)
    assert offered("--mount-point", "/v") == ["/var/www"]
    assert offered("--mount-options", "noatime,no") == ["noatime,nodiratime", "noatime,noexec"]


@pytest.mark.parametrize("protected", [True, False])
@pytest.mark.usefixtures("attended")
def test_a_long_check_for_data_is_explained(run, cluster, monkeypatch, protected) -> None:
    def start_later(request: object) -> None:
        if sum(isinstance(each, requests.ListVolumes) for each in cluster.asked) > 2:
            serving(cluster, ServiceState.SERVING)

    monkeypatch.setattr("vastskyd.cli.commands.volume.serve._QUIET_S", 0)
    serving(cluster, ServiceState.STARTING)
    cluster.volumes = (replace(cluster.volumes[0], protected=protected),)
    cluster.refuse = start_later
    done = run("volume", "serve", "data", "--mount", "--mkfs")
    assert (done.exit_code, done.stderr.count("shows the progress")) == (0, protected)


@pytest.mark.parametrize("words", [[], ["--json"]])
def test_a_script_stops_a_service_unasked(run: Run, cluster: FakeCluster, words: list[str]) -> None:
    serving(cluster, ServiceState.SERVING)
    done = run("volume", "serve", "data", "--stop", *words)
    assert (done.exit_code, done.stderr) == (0, "")
    assert "`vastskyctl volume serve data --mount " in done.stdout
    assert terminal_fixtures.changes(cluster) == [requests.StopServing(volume="data")]


@pytest.mark.parametrize(("answer", "count"), [("n", 0), ("y", 1)])
def test_stopping_asks_on_a_terminal(cluster: FakeCluster, answer: str, count: int) -> None:
    serving(cluster, ServiceState.SERVING)
    with terminal_fixtures.Terminal("volume", "serve", "data", "--stop") as terminal:
        terminal.read_until("[y/N]")
        assert "`vastskyctl volume serve data --mount " in terminal.said
        terminal.write(f"{answer}\n")
        assert (terminal.finish() == 0, len(terminal_fixtures.changes(cluster))) == (
            bool(count),
            count,
        )
