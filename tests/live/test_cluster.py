"""The simulated hardware, the pacing of time, and the commands that vastskyctl refuses."""

import asyncio
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from vastskyd.cli.main import main
from vastskyd.cli.simulation import VARIABLE
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.records import Role
from vastskyd.model.errors import ConflictError, InvalidError, NotFoundError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.units import MIB
from vastskyd.simulator.live import hardware
from vastskyd.simulator.live.cluster import LiveCluster
from vastskyd.simulator.live.host import SimulatedHost
from vastskyd.simulator.live.loop import PacedLoop, fast_forward, in_thread


@pytest.fixture
def host() -> Iterator[SimulatedHost]:
    with SimulatedHost(speed=100).running() as running:
        yield running
        running.do(lambda cluster: cluster.world.check())


def sim(host: SimulatedHost, line: str) -> str:
    return host.do(lambda cluster: hardware.execute(cluster, line.split()))


def problems(host: SimulatedHost) -> str:
    """Returns the cluster's problems after it had time to notice a change."""
    host.do(lambda _: fast_forward(20))
    status = host.do(lambda cluster: cluster.ask(requests.ShowStatus(), views.ClusterStatus))
    return "\n".join(status.problems)


def test_a_command_outlasts_the_change_of_managers_that_it_causes(host: SimulatedHost) -> None:
    host.do(lambda cluster: cluster.run_job(requests.SetNode(node="host3", roles=(Role.STORAGE,))))
    assert host.do(lambda cluster: cluster.state().node("host3").roles) == (Role.STORAGE,)


def test_any_unit_can_follow_a_volume(host: SimulatedHost) -> None:
    host.do(lambda cluster: cluster.run_job(requests.CreateVolume(name="db", size_bytes=64 * MIB)))
    host.do(lambda cluster: cluster.run_job(requests.AttachVolume(volume="db", head="host2")))
    request = requests.ServeMount(volume="db", units=("mariadb.service",), mkfs=True)
    host.do(lambda cluster: cluster.ask(request, requests.Done))
    assert problems(host) == ""
    shown = host.do(lambda cluster: cluster.ask(requests.ListVolumes(), views.VolumeList))
    assert shown.volumes[0].service.state == "serving"


def test_a_dead_manager_can_be_removed(host: SimulatedHost) -> None:
    sim(host, "poweroff host3")
    host.do(lambda _: fast_forward(45))
    request = requests.RemoveNode(node="host3")
    (warning,) = host.do(lambda cluster: cluster.ask(request, requests.Done)).warnings
    assert "host1 as the only manager" in warning


@pytest.mark.parametrize(
    ("fault", "repair", "name"), [("poweroff", "poweron", "host2"), ("pull", "plug", "host2-1")]
)
def test_fault_and_repair(host: SimulatedHost, fault: str, repair: str, name: str) -> None:
    assert "already" in sim(host, f"{repair} {name}")
    sim(host, f"{fault} {name}")
    assert "already" in sim(host, f"{fault} {name}")
    assert name in problems(host)
    sim(host, f"{repair} {name}")
    assert problems(host) == ""


def test_smart_failure_is_noticed(host: SimulatedHost) -> None:
    sim(host, "fail host3:/dev/disk/by-id/host3-0")
    assert "host3-0 (failing)" in sim(host, "list")
    assert "host3-0" in problems(host)


def test_added_disks_are_distinct_and_bounded(host: SimulatedHost) -> None:
    sim(host, "pull host2-0")
    for number in range(2, hardware.MAX_DISKS_PER_HOST):
        assert f"host2-{number}" in sim(host, "add host2")
    with pytest.raises(ConflictError):
        sim(host, "add host2")
    assert len(host.do(LiveCluster.wait_for_disks)) > 6


def test_clients_move_to_a_host_with_power(host: SimulatedHost) -> None:
    assert "connected to host2" in sim(host, "poweroff host1")
    assert host.local().node == "host2"
    assert "host1 is unreachable" in problems(host)
    sim(host, "poweroff host2")
    sim(host, "poweroff host3")
    with pytest.raises(UnreachableError, match="host1 is down"):
        problems(host)
    for name in ("host3", "host2", "host1"):
        sim(host, f"poweron {name}")
    assert problems(host) == ""
    assert host.local().node == "host1"


def test_invalid_commands_are_refused(host: SimulatedHost) -> None:
    for line in ("explode", "pull", "list all", "pull host2", "add host9"):
        with pytest.raises((InvalidError, NotFoundError)):
            sim(host, line)


def test_deleted_volume_is_wiped(host: SimulatedHost) -> None:
    async def scenario(cluster: LiveCluster) -> None:
        disks = [media for each in cluster.world.hosts.values() for media in each.media]
        await cluster.run_job(requests.CreateVolume(name="v", size_bytes=100 * MIB, copies=2))
        await cluster.run_job(requests.AttachVolume(volume="v", head=NodeId("host1")))
        await cluster.world.hosts["host1"].write("v", 70, 7)
        assert sum(7 in media.data.values() for media in disks) == 2
        await cluster.run_job(requests.DetachVolume(volume="v"))
        await cluster.run_job(requests.DeleteVolume(volume="v"))
        await fast_forward(10)
        assert not any(media.data or media.meta for media in disks)

    host.do(scenario)


def test_idle_loop_does_not_run_ahead_of_real_time() -> None:
    loop, started_s = PacedLoop(), time.monotonic()
    with in_thread(loop, "test"):
        distant = asyncio.run_coroutine_threadsafe(asyncio.sleep(3600), loop)
        for _ in range(2):
            asyncio.run_coroutine_threadsafe(asyncio.sleep(0.1), loop).result(60)
        assert not distant.done()
    assert time.monotonic() - started_s >= 0.1


@pytest.mark.parametrize(
    "command",
    [
        "volume export no-such-volume@s file",
        "volume import no-such-volume file",
        "volume grow no-such-volume 2G --fs",
        "cluster backup file --config missing.toml",
        "cluster restore file --config missing.toml",
        "config show",
    ],
)
def test_local_commands_are_refused(
    command: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("vastskyd.config.settings.DEFAULT_PATH", tmp_path / "missing.toml")
    environment = {VARIABLE: str(tmp_path), "DBUS_SYSTEM_BUS_ADDRESS": f"unix:path={tmp_path}/bus"}
    result = CliRunner().invoke(main, command.split(), env=environment)
    assert result.exit_code != 0
    assert "not available in the simulation" in result.output
    assert not list(tmp_path.iterdir())
