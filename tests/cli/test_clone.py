"""`volume clone` reports a clone as ready only when its snapshot exists."""

import pytest
from msgspec.structs import replace

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import FakeCluster, job
from vastskyd.cli.commands.volume import clone
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState

CLONE = ("volume", "clone", "data", "vm17")


def make_pending(cluster: FakeCluster, listings: int, obstacle: str = "") -> None:
    """The fake's jobs all have its first volume as their subject."""
    ready = cluster.volumes

    def count(_: object) -> None:
        if sum(isinstance(each, requests.ListVolumes) for each in cluster.asked) > listings:
            cluster.volumes = ready

    cluster.volumes = (replace(ready[0], clone_pending=True, clone_obstacle=obstacle), *ready[1:])
    cluster.refuse = count
    cluster.steps = [job(JobKind.CLONE)]


def test_clone_waits_for_its_snapshot_but_not_for_the_copy(run: Run, cluster: FakeCluster) -> None:
    make_pending(cluster, 3)
    done = run(*CLONE)
    assert not cluster.volumes[0].clone_pending
    assert done.exit_code == 0
    assert "is ready for use; job j1 is copying" in done.output


def test_clone_waits_through_a_short_fault_of_its_source(run: Run, cluster: FakeCluster) -> None:
    make_pending(cluster, 3, "its head is unreachable")
    done = run(*CLONE)
    assert "is ready for use" in done.output
    assert "warning" not in done.output


def test_clone_stops_waiting_for_a_faulty_source(run: Run, cluster: FakeCluster, monkeypatch):
    """Release 0.3.0 succeeded at once in this state."""
    monkeypatch.setattr(clone, "OBSTACLE_S", 0.1)
    make_pending(cluster, 100, "its head is unreachable")
    done = run(*CLONE)
    assert done.exit_code == 0
    assert cluster.volumes[0].clone_pending
    assert "may include later writes to data: its head is unreachable" in done.stderr
    assert "ready" not in done.output


def test_slow_snapshot_has_no_time_limit(run: Run, cluster: FakeCluster, monkeypatch):
    monkeypatch.setattr(clone, "OBSTACLE_S", 0.1)
    make_pending(cluster, 4)
    assert "is ready for use" in run(*CLONE).output
    assert not cluster.volumes[0].clone_pending


def test_clone_that_fails_while_pending_is_not_ready(run: Run, cluster: FakeCluster) -> None:
    make_pending(cluster, 100)
    failed = job(JobKind.CLONE, state=JobState.FAILED, error_code="NoSpace", message="no space")
    cluster.steps.append(failed)
    done = run(*CLONE)
    assert done.exit_code != 0
    assert "no space" in done.stderr
    assert "ready" not in done.output


def test_compact_waits_until_the_volume_is_usable(run: Run, cluster: FakeCluster, monkeypatch):
    monkeypatch.setattr(clone, "OBSTACLE_S", 0.0)
    make_pending(cluster, 3, "its head is unreachable")
    done = run("volume", "compact", "data")
    assert not cluster.volumes[0].clone_pending
    assert "can be attached; its space returns when job j1 ends" in done.output


def test_no_wait_does_not_claim_readiness(run: Run, cluster: FakeCluster) -> None:
    make_pending(cluster, 100)
    assert run(*CLONE, "--no-wait").output == "clone data: job j1 has started\n"


@pytest.mark.parametrize("other", ["--wait", "--attach=m1"])
def test_no_wait_excludes_options_that_wait(run: Run, cluster: FakeCluster, other: str) -> None:
    assert run(*CLONE, "--no-wait", other).exit_code == 2
    assert not cluster.asked
