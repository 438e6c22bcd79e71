"""Tests `vastskyctl volume take` and `leave`, which vastsky-attach@.service runs."""

import time
from collections.abc import Callable

import msgspec
import pytest

from tests.cli.conftest import Run
from tests.dbus.fake_cluster import LOCAL_VOLUME, VIEW, VOLUMES, FakeCluster, job
from tests.waiting import HANG_LIMIT_S, until
from vastskyd.cli.commands.volume import local_attach
from vastskyd.cli.connect import connect
from vastskyd.model.api import requests
from vastskyd.model.api import views as answers
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import AttachmentState, VolumeState
from vastskyd.model.errors import ConflictError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record

DETACHED = msgspec.structs.replace(VOLUMES[0], head="", attachment=None)
ELSEWHERE = msgspec.structs.replace(VOLUMES[0], head="store2")
ATTACH = requests.AttachVolume(volume="data", head=NodeId("m1"))
DETACH = requests.DetachVolume(volume="data")


class PollingClock:
    """Counts only the pauses, so that --within allows the same number of polls under any load."""

    now_s = 0.0

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, duration_s: float) -> None:
        self.now_s += duration_s
        time.sleep(duration_s)


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(local_attach, "POLL_S", 0.01)
    monkeypatch.setattr(local_attach, "time", PollingClock())
    monkeypatch.setattr(local_attach, "connect", lambda _: connect(HANG_LIMIT_S))


@pytest.fixture
def on(cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch) -> Callable[..., None]:
    """Returns `on(kind, act)`, which calls `act` once, after the next request of that type."""
    acts: list[tuple[type[Record], Callable[[], object]]] = []
    ask = cluster.forward

    async def asked(request: Record) -> Record:
        due = next((each for each in acts if isinstance(request, each[0])), None)
        if due is not None:
            acts.remove(due)
        answer = await ask(request)
        if due is not None:
            due[1]()
        return answer

    monkeypatch.setattr(cluster, "forward", asked)
    return lambda kind, act: acts.append((kind, act))


def is_here(cluster: FakeCluster, state: str = "active") -> None:
    cluster.volumes = VOLUMES
    cluster.view = msgspec.structs.replace(
        VIEW, volumes=(msgspec.structs.replace(LOCAL_VOLUME, state=state),)
    )


def is_gone(cluster: FakeCluster) -> None:
    cluster.volumes = (DETACHED,)
    cluster.view = msgspec.structs.replace(VIEW, volumes=())


def test_take_attaches_a_detached_volume(
    run: Run, cluster: FakeCluster, on: Callable[..., None]
) -> None:
    is_gone(cluster)
    on(requests.AttachVolume, lambda: is_here(cluster))
    done = run("volume", "take", "data", "--within", "5s", "--json")
    assert done.exit_code == 0, done.output
    assert msgspec.json.decode(done.stdout, type=answers.LocalVolume) == LOCAL_VOLUME
    assert [msgspec.structs.replace(e, asked_by="") for e in cluster.changes()] == [ATTACH]


def test_take_needs_no_manager_if_the_volume_is_attached(run: Run, cluster: FakeCluster) -> None:
    is_here(cluster, "degraded")
    cluster.fault = UnreachableError("the manager is unreachable")
    assert (
        run("volume", "take", "data", "--within", "5s").stdout
        == "volume data is attached: /dev/vastsky/data\n"
    )
    assert not cluster.asked


def test_take_and_leave_accept_an_id(
    run: Run, cluster: FakeCluster, on: Callable[..., None]
) -> None:
    is_gone(cluster)
    on(requests.AttachVolume, lambda: is_here(cluster))
    done = run("volume", "take", "v1", "--within", "5s")
    assert (done.exit_code, done.stdout) == (0, "volume data is attached: /dev/vastsky/data\n")
    on(requests.DetachVolume, lambda: is_gone(cluster))
    assert run("volume", "leave", "v1", "--within", "5s").exit_code == 0
    asked = [type(each) for each in cluster.changes()]
    assert asked == [requests.AttachVolume, requests.DetachVolume]


@pytest.mark.parametrize("state", ["assembling", "stalled"])
def test_take_waits_until_the_volume_can_be_mounted(
    run: Run, cluster: FakeCluster, state: str
) -> None:
    is_here(cluster, state)
    done = run("volume", "take", "data", "--within", "0.1s")
    assert done.exit_code == 5
    assert f"volume data was not attached in time: it is {state}" in done.stderr
    assert not cluster.changes()


def test_the_volume_of_another_host_is_left_alone(run: Run, cluster: FakeCluster) -> None:
    """Two hosts with the same fstab do not take the volume from each other."""
    is_gone(cluster)
    cluster.volumes = (ELSEWHERE,)
    done = run("volume", "take", "data", "--within", "5s")
    assert done.exit_code == 4
    assert "volume data is attached on store2" in done.stderr
    assert "volume failover data m1" in done.stderr
    assert run("volume", "leave", "data", "--within", "5s").exit_code == 0
    assert not cluster.changes()


def test_take_attaches_a_volume_of_an_unfenced_head(
    run: Run, cluster: FakeCluster, on: Callable[..., None]
) -> None:
    """The attach fences the former head."""
    is_gone(cluster)
    cluster.volumes = (msgspec.structs.replace(ELSEWHERE, attachment=AttachmentState.UNFENCED),)
    on(requests.AttachVolume, lambda: is_here(cluster))
    assert run("volume", "take", "data", "--within", "5s").exit_code == 0
    assert [type(each) for each in cluster.changes()] == [requests.AttachVolume]


def test_waiting_for_the_manager_times_out(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_gone(cluster)
    cluster.fault = UnreachableError("there is no session with node m2")
    ask, asked = cluster.forward, 0

    async def late(request: Record) -> Record:
        nonlocal asked
        asked += 1
        if asked == 3:
            cluster.fault = None
            is_here(cluster)
        return await ask(request)

    for command in ("take", "leave"):
        done = run("volume", command, "data", "--within", "0.1s")
        assert done.exit_code == 5
        assert "in time: there is no session with node m2" in done.stderr
    monkeypatch.setattr(cluster, "forward", late)
    assert run("volume", "take", "data", "--within", "20s").exit_code == 0


def test_take_waits_for_a_detach_from_this_host(
    run: Run, cluster: FakeCluster, on: Callable[..., None]
) -> None:
    """The host was shut down before the detach had ended."""
    is_gone(cluster)
    cluster.volumes = (
        msgspec.structs.replace(VOLUMES[0], attachment=AttachmentState.DETACHING),
    )  # fmt: skip
    on(requests.ListVolumes, lambda: is_gone(cluster))
    on(requests.AttachVolume, lambda: is_here(cluster))
    assert run("volume", "take", "data", "--within", "5s").exit_code == 0
    assert [type(each) for each in cluster.changes()] == [requests.AttachVolume]


TEMPORARY = {
    "volume data is still being created": msgspec.structs.replace(
        DETACHED, state=VolumeState.CREATING
    ),
    "volume data is detaching on store2": msgspec.structs.replace(
        ELSEWHERE, attachment=AttachmentState.DETACHING
    ),
}


@pytest.mark.parametrize("why", TEMPORARY)
def test_take_waits_for_temporary_states(
    run: Run, cluster: FakeCluster, on: Callable[..., None], why: str
) -> None:
    """After exit code 5 vastsky-attach@.service tries again. The states occur when another host is
    shutting down, and when the volume is still being created."""
    is_gone(cluster)
    cluster.volumes = (TEMPORARY[why],)
    done = run("volume", "take", "data", "--within", "0.1s")
    assert (done.exit_code, f"in time: {why}" in done.stderr) == (5, True), done.stderr
    assert not cluster.changes()
    on(requests.ListVolumes, lambda: is_gone(cluster))
    on(requests.AttachVolume, lambda: is_here(cluster))
    assert run("volume", "take", "data", "--within", "5s").exit_code == 0


def test_the_error_of_a_failed_job_is_printed(run: Run, cluster: FakeCluster) -> None:
    failed = job(
        state=JobState.FAILED, message="too few legs", error_code="Conflict", hint="enrol more"
    )
    cluster.steps = [failed]
    is_gone(cluster)
    done = run("volume", "take", "data", "--within", "5s")
    assert (done.exit_code, "too few legs\nhint: enrol more" in done.stderr) == (4, True)
    is_here(cluster)
    done = run("volume", "leave", "data", "--within", "5s")
    assert (done.exit_code, "too few legs\nhint: enrol more" in done.stderr) == (4, True)


def test_leave_detaches_an_attached_volume(
    run: Run, cluster: FakeCluster, on: Callable[..., None]
) -> None:
    is_here(cluster)
    on(requests.DetachVolume, lambda: is_gone(cluster))
    done = run("volume", "leave", "data", "--within", "5s")
    assert (done.exit_code, done.stdout) == (0, "volume data is not attached to this host\n")
    assert [msgspec.structs.replace(e, asked_by="") for e in cluster.changes()] == [DETACH]
    assert run("volume", "leave", "data", "--within", "5s").exit_code == 0
    assert run("volume", "leave", "nosuch", "--within", "5s").exit_code == 0
    assert len(cluster.changes()) == 1


@pytest.mark.parametrize(("main_head", "detached"), [("m1", "main"), ("", "data")])
def test_a_follower_leaves_with_its_main_volume(
    run: Run, cluster: FakeCluster, on: Callable[..., None], main_head: str, detached: str
) -> None:
    is_here(cluster)
    cluster.volumes = (
        msgspec.structs.replace(VOLUMES[0], follows="main"),
        msgspec.structs.replace(VOLUMES[0], id="v9", name="main", head=main_head),
    )
    on(requests.DetachVolume, lambda: is_gone(cluster))
    assert run("volume", "leave", "data", "--within", "5s").exit_code == 0
    assert [each.volume for each in cluster.changes()] == [detached]


def test_take_waits_until_the_host_has_joined(
    run: Run,
    cluster: FakeCluster,
    on: Callable[..., None],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """As at the first boot of a host that joins by a credential and has the volume in its fstab."""
    alone = msgspec.structs.replace(VIEW, node="", volumes=())
    cluster.view = alone
    done = run("volume", "take", "data", "--within", "0.1s")
    assert (done.exit_code, "in time: this host is not in a cluster" in done.stderr) == (5, True)
    assert run("volume", "leave", "data", "--within", "5s").exit_code == 0
    assert not cluster.changes()
    is_gone(cluster)
    views = iter([alone] * 3)
    monkeypatch.setattr(cluster, "local", lambda: next(views, cluster.view))
    on(requests.AttachVolume, lambda: is_here(cluster))
    assert run("volume", "take", "data", "--within", "5s").exit_code == 0


def test_take_waits_for_a_recovery_of_the_manager(
    run: Run, cluster: FakeCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The manager refuses all requests meanwhile, and has lost the job afterwards."""
    is_gone(cluster)
    cluster.fault = ConflictError("the manager has no records: lost")
    done = run("volume", "take", "data", "--within", "0.1s")
    assert (done.exit_code, "in time: the manager has no records" in done.stderr) == (5, True)
    cluster.fault = None
    ask, begun, shown = cluster.forward, 0, 0

    async def forgotten(request: Record) -> Record:
        nonlocal begun, shown
        if isinstance(request, requests.ShowJob):
            if request.wait_s:  # the host follows the job, which the command must find first
                await until(lambda: len(cluster.shown_to_client) > shown)
            raise NotFoundError("there is no such job")
        answer = await ask(request)
        if isinstance(request, requests.AttachVolume):
            begun, shown = begun + 1, len(cluster.shown_to_client)
            if begun == 2:
                is_here(cluster)
        return answer

    monkeypatch.setattr(cluster, "forward", forgotten)
    assert run("volume", "take", "data", "--within", "5s").exit_code == 0
    assert [type(each) for each in cluster.changes()] == [requests.AttachVolume] * 2
