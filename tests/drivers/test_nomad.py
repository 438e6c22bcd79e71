"""Follows the guide with a real Nomad, and vastsky-csi on `vastskyd --simulate`."""

import re
from collections.abc import Iterator

import pytest

from tests.drivers.csi_client import CallError
from tests.drivers.csi_fixtures import Driver, running_driver
from tests.drivers.orchestrator_fixtures import Sandbox, command, example, sandbox
from vastskyd.model.units import GIB

pytestmark = pytest.mark.long

AGENT = """
bind_addr = "127.0.0.1"
disable_update_check = true
advertise { http = "127.0.0.1", rpc = "127.0.0.1", serf = "127.0.0.1" }
consul { auto_advertise = false, server_auto_join = false, client_auto_join = false }
server { enabled = true, bootstrap_expect = 1, heartbeat_grace = "10m" }
client {
  enabled = true
  network_interface = "lo"
  cpu_total_compute = 1000
  options {
    "fingerprint.denylist" = "env_aws,env_azure,env_digitalocean,env_gce,consul,vault"
    "driver.allowlist" = "exec,raw_exec"
  }
}
"""
# Enough for Nomad to offer the task driver exec, and so to publish volumes, but not to run it.
FAKE_CGROUPS = """
mount -t tmpfs tmpfs /sys/fs/cgroup
mkdir /sys/fs/cgroup/cpuset
echo 0 | tee /sys/fs/cgroup/cpuset/cpuset.mems /sys/fs/cgroup/cpuset/cpuset.cpus
"""
HOLD_BACK = """
task "hold-back" {
  lifecycle { hook = "prestart" }
  driver = "raw_exec"
  config {
    command = "/bin/sleep"
    args = ["infinity"]
  }
}
"""
CREATE = "nomad volume create -"


@pytest.fixture
def driver() -> Iterator[Driver]:
    with running_driver() as running:
        yield running


@pytest.fixture
def nomad(driver: Driver) -> Iterator[Sandbox]:
    with sandbox() as box:
        data = f"{box.folder}/data"
        (box.folder / "agent.hcl").write_text(AGENT + example('plugin "raw_exec"'))
        box.run(f"ln -s {driver.folder} /run/vastsky-csi")
        box.run(FAKE_CGROUPS)
        box.start(f"nomad agent -config=agent.hcl -data-dir={data}")
        box.wait("nomad node status | grep ready")
        box.run("nomad job run -detach -", example("csi_plugin").replace("/opt/nomad/data", data))
        box.wait(f"{command('nomad plugin status')} | grep -c 'Healthy *= 1' | grep 2")
        yield box


def size_bytes(driver: Driver, name: str) -> int:
    return int(driver("ControllerGetVolume", volume_id=name).volume.capacity_bytes)


def test_life_cycle_of_a_volume(driver: Driver, nomad: Sandbox) -> None:
    volume = example("capacity_min")
    assert "unknown parameter 'kopies'" in nomad.run(CREATE, volume.replace("cop", "kop"), status=1)
    nomad.run(CREATE, volume)
    assert size_bytes(driver, "data") == GIB
    nomad.run(CREATE, larger := volume.replace("1GiB", "2GiB"))
    assert size_bytes(driver, "data") == 2 * GIB

    job = example('job "app"').replace("task ", f"{HOLD_BACK}task ")
    nomad.run("nomad job run -detach -", job)
    nomad.wait("nomad job allocs app | grep running")
    (target,) = nomad.folder.glob("data/client/csi/monolith/vastsky/per-alloc/*/data/*")
    assert driver.inside(target / "lost+found").is_dir()
    (snapshot,) = re.findall(r"\S+@\S+", nomad.run(command("nomad volume snapshot create")))
    nomad.run("nomad job stop -detach app")
    nomad.wait("nomad volume delete data")
    with pytest.raises(CallError, match="NOT_FOUND"):
        size_bytes(driver, "data")

    nomad.run(CREATE, larger.replace('"data"', '"restored"') + f'snapshot_id = "{snapshot}"')
    assert size_bytes(driver, "restored") == 2 * GIB
    nomad.wait(f"nomad volume snapshot delete vastsky {snapshot}")
    assert not driver("ListSnapshots", snapshot_id=snapshot).entries
