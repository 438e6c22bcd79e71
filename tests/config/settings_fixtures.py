"""Valid and invalid configuration files, and the founding of a cluster."""

from pathlib import Path

import pytest

from tests.fakes.addresses import FakeAddresses
from vastskyd.config.files import load
from vastskyd.config.settings import EFFECTS, Config
from vastskyd.kernel.clock import SystemClock
from vastskyd.model.api.requests import InitCluster
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import InvalidError
from vastskyd.node import bootstrap
from vastskyd.node.credentials import Credentials

EVERYTHING = """
state_dir = "/srv/state"
runtime_dir = "/run/other"
roles = ["storage", "head"]
addresses = ["10.0.1.7", "fd00::7"]
port = 99
rack = "r12"
log_level = "debug"
auto_enroll = ["/dev/disk/by-id/nvme-A*", "/dev/disk/by-path/pci-0000:01:*"]
[timeouts]
leg_timeout_s = 7
heartbeat_s = 1.5
dead_after_s = 9
rebuild_delay_s = 0
failover_delay_s = 1
parity_leg_timeout_s = 30
[rebuild]
per_disk = 2
rate_min_kib_s = 0
rate_max_kib_s = 4096
[scrub]
interval_h = 0
start_hours = [23, 0]
[backup]
rate_max_kib_s = 128
unlimited_targets = ["nas"]
[zeroing]
rate_max_kib_s = 0
[smart]
interval_s = 60
reallocated = 0
pending = 2
media_errors = 3
wear_percent = 80
temperature_c = 70
forget_d = 7
[placement]
segment_max = "1.5T"
data_encryption = "none"
write_back_disks = "all"
[xmlrpc]
listen = ["10.0.1.7"]
port = 8891
allow = ["10.0.1.0/24"]
[serve]
units = ["my-db@main.service"]
mount_points = ["/var/lib/mysql"]

[metrics]
listen = ["10.0.1.7"]
port = 8895
allow = ["10.0.1.0/24"]
"""
WRONG = {
    "state_dir": "x", "runtime_dir": 3, "roles": ["x"], "addresses": ["x"], "port": -1,
    "rack": "?", "log_level": "x", "auto_enroll": ["/dev/sda"],
} | {key: "?" for key in EFFECTS if "." in key}  # fmt: skip
ROUTE = "10.20.30.40"
HERE = FakeAddresses("10.0.0.1", "169.254.7.7", ROUTE, "10.0.1.1", "fe80::1", routed=ROUTE)


def written_files(tmp_path: Path, text: str, **drop_ins: str) -> Path:
    path = tmp_path / "vastskyd.toml"
    path.write_text(text)
    directory = tmp_path / "vastskyd.toml.d"
    directory.mkdir()
    for name, content in drop_ins.items():
        (directory / f"{name}.toml").write_text(content)
    return path


def mistakes(path: Path) -> list[str]:
    """Returns the lines of the error of `load`, with paths relative to the file's directory."""
    with pytest.raises(InvalidError) as caught:
        load(path)
    return caught.value.message.replace(f"{path.parent}/", "").splitlines()


def single(**members: object) -> InitCluster:
    return InitCluster(name="", node="n1", single=True, **members)  # type: ignore[arg-type]


def found(config: Config, request: InitCluster, here: FakeAddresses = HERE) -> Identity:
    return bootstrap.init_cluster(config, SystemClock(), request, Credentials(None), here)
