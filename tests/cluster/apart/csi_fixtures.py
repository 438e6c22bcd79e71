"""Starts three hosts with the packaged CSI driver, and calls it as kubelet does."""

import json
from pathlib import Path
from typing import Any

from tests.drivers import csi_client
from tests.drivers.csi_client import MOUNT
from tools.cluster.cluster import Cluster, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab

Call = tuple[str, dict[str, Any]]
PACKAGES = ("python3-grpcio", "python3-protobuf")
FIRST, SECOND = "head2", "head3"


def csi(guest: Guest, *calls: Call, refusal: str = "") -> Any:
    """Returns the last answer."""
    guest.put("/run/csi_client.py", Path(csi_client.__file__).read_bytes())
    done = guest.run(["python3", "/run/csi_client.py", json.dumps(calls)], 300, check=not refusal)
    assert refusal in done.stderr
    return None if refusal else json.loads(done.stdout)


def start(name: str = "v", capability: Any = MOUNT, **more: Any) -> list[Call]:
    staged = stop(name)[1][1] | {"volume_capability": capability}
    published = staged | {"target_path": f"/mnt/{name}", **more}
    return [("NodeStageVolume", staged), ("NodePublishVolume", published)]


def stop(name: str = "v") -> list[Call]:
    return [
        ("NodeUnpublishVolume", {"volume_id": name, "target_path": f"/mnt/{name}"}),
        ("NodeUnstageVolume", {"volume_id": name, "staging_target_path": f"/mnt/staged-{name}"}),
    ]


def size_mib(guest: Guest, path: str) -> int:
    return int(guest.run(f"df -m --output=size {path}").stdout.split()[1])


def start_nodes(lab: Lab, debs: tuple[Path, ...]) -> Cluster:
    """The lab needs PACKAGES."""
    names = (MANAGER, FIRST, SECOND)
    client_deb = next(deb for deb in debs if deb.name.startswith("vastsky-client_"))
    csi_deb = client_deb.with_name(client_deb.name.replace("client", "csi"))
    hosts = Hosts(lab, heads=names, stores=())
    plan = {name: [Disk("nvme0", 1024 * MIB)] for name in names}
    lab.up(plan, (*debs, csi_deb), hosts.prepare_with_defaults)
    unite(hosts, "nvme0")
    hosts.each(lambda guest: guest.run("systemctl start vastsky-csi && sync", 120))
    return Cluster(lab, hosts)
