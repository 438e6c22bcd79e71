"""Tests `vastskyctl cluster recover`."""

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import RECOVERED, RECOVERY, FakeCluster
from vastskyd.model.api import requests, views

SHOW, BEGIN = requests.ShowRecovery(), requests.BeginRecovery()


def test_a_dry_run_only_shows_what_would_be_recovered(run: Run, cluster: FakeCluster) -> None:
    said = run("cluster", "recover", "--dry-run").stdout
    assert "Reason   manager.db is missing\n" in said
    assert "data    4.0 GiB  2       m1    1 of 2\n" in said
    assert "\nMissing:\n  node store2\n" in said
    assert "\nNotes:\n  m1: /dev/sdc: damaged vastsky disk\n" in said
    assert cluster.asked == [SHOW]


def test_json_is_the_view(run: Run) -> None:
    done = run("cluster", "recover", "--dry-run", "--json")
    assert msgspec.json.decode(done.stdout, type=views.RecoveryView) == RECOVERY
    done = run("cluster", "recover", "--yes", "--without-missing", "--json")
    assert msgspec.json.decode(done.stdout, type=views.RecoveryView) == RECOVERED


def test_recovery_without_missing_hosts_needs_an_option(run: Run, cluster: FakeCluster) -> None:
    done = run("cluster", "recover", "--yes")
    assert done.exit_code == 4
    assert "--allow-missing" in done.stderr
    assert cluster.asked == [SHOW]
    done = run("cluster", "recover", "--yes", "--without-missing")
    assert cluster.asked[-1] == requests.FinishRecovery(without_missing=True)
    assert "the old one is kept as /x/manager.db.1" in done.stdout


def test_recovery_stops_if_blocked(run: Run, cluster: FakeCluster) -> None:
    cluster.recovery = msgspec.structs.replace(RECOVERY, blocked=("a volume is in use",))
    done = run("cluster", "recover", "--yes", "--without-missing")
    assert done.exit_code == 4
    assert "Cannot continue without:\n  a volume is in use" in done.stdout
    assert cluster.asked == [SHOW]


def test_yes_is_required_without_a_terminal(run: Run, cluster: FakeCluster) -> None:
    done = run("cluster", "recover", "--without-missing")
    assert done.exit_code == 2
    assert "--yes" in done.stderr
    assert cluster.asked == [SHOW]


def test_an_intact_database_is_replaced_only_with_again(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("vastskyd.cli.commands.cluster.recover.REPORTS_WITHIN_S", 0.0)
    cluster.recovery = views.RecoveryView(recovering=False, why="")
    done = run("cluster", "recover", "--yes")
    assert done.exit_code == 4
    assert "--again" in done.stderr
    assert "nothing to recover" in run("cluster", "recover", "--dry-run").stdout
    assert BEGIN not in cluster.asked
    assert run("cluster", "recover", "--again", "--yes", "--without-missing").exit_code == 0
    assert cluster.asked[-2:] == [BEGIN, requests.FinishRecovery(without_missing=True)]


@pytest.mark.usefixtures("attended")
def test_recovery_waits_for_missing_hosts(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    slept = []

    def sleep(time_s: float) -> None:
        slept.append(time_s)
        if len(slept) == 2:
            cluster.recovery = msgspec.structs.replace(RECOVERY, missing=())

    monkeypatch.setattr("vastskyd.cli.commands.cluster.recover.time.sleep", sleep)
    cluster.recovery = msgspec.structs.replace(RECOVERY, listens_s=19.0)
    assert run("cluster", "recover", "--dry-run").exit_code == 0
    assert not slept
    done = run("cluster", "recover", "--yes")
    assert done.exit_code == 0, done.stderr
    assert "waiting up to 19 s" in done.stderr
    assert slept == [2.0, 2.0]
    assert "store2" not in done.stdout


def test_a_refused_recovery_without_a_majority_changes_nothing(
    run: Run, cluster: FakeCluster
) -> None:
    cluster.recovery = msgspec.structs.replace(
        RECOVERY, recovering=False, blocked=("volume data is in use",), in_use=("data",)
    )
    command = "cluster recover --again --allow-missing --abandon data"
    assert "`vastskyctl cluster recover --again`" in run("cluster", "recover", "--yes").stderr
    assert f"`vastskyctl {command}`" in run("cluster", "recover", "--again", "--yes").stderr
    assert BEGIN not in cluster.asked
    assert run(*command.split(), "--yes").exit_code == 0
    finish = requests.FinishRecovery(without_missing=True, abandon=("data",))
    assert cluster.asked[-2:] == [BEGIN, finish]
