"""The packaged CSI driver on three hosts. The tests act as kubelet, and build on each other."""

import json
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.drivers import csi_client
from tests.drivers.csi_client import MOUNT, SHARED, new_volume
from tools.cluster.cluster import Cluster, eventually, unite
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

Call = tuple[str, dict[str, Any]]
PACKAGES = ("python3-grpcio", "python3-protobuf")
FIRST, SECOND = "head2", "head3"
POD = "0f3c2a9e-1111-2222-3333-444455556666"
STATS = ("NodeGetVolumeStats", {"volume_id": "v", "volume_path": "/mnt/v"})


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


@pytest.fixture(scope="module")
def site(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    names = (MANAGER, FIRST, SECOND)
    client_deb = next(deb for deb in debs if deb.name.startswith("vastsky-client_"))
    csi_deb = client_deb.with_name(client_deb.name.replace("client", "csi"))
    with Lab(memory_mib=512, packages=PACKAGES) as lab:
        hosts = Hosts(lab, heads=names, stores=())
        plan = {name: [Disk("nvme0", 1024 * MIB)] for name in names}
        lab.up(plan, (*debs, csi_deb), hosts.prepare_with_defaults)
        unite(hosts, "nvme0")
        hosts.each(lambda guest: guest.run("systemctl start vastsky-csi && sync", 120))
        csi(lab[FIRST], ("CreateVolume", new_volume("v", mib=32)), *start())
        lab[FIRST].run("echo first >/mnt/v/file && sync -f /mnt/v")
        yield Cluster(lab, hosts)


def test_file_system_grows_online_and_in_a_larger_clone(site: Cluster) -> None:
    size = {"volume_id": "v", "capacity_range": {"required_bytes": 64 * MIB}}
    csi(site[FIRST], ("ControllerExpandVolume", size), ("NodeExpandVolume", size | STATS[1]))
    assert size_mib(site[FIRST], "/mnt/v") > 48
    clone = new_volume("c", mib=96, volume_content_source={"volume": {"volume_id": "v"}})
    csi(site[SECOND], ("CreateVolume", clone), *start("c"))
    assert site[SECOND].get("/mnt/c/file") == b"first\n"
    assert size_mib(site[SECOND], "/mnt/c") > 80
    csi(site[SECOND], *stop("c"), ("DeleteVolume", {"volume_id": "c"}))


def test_block_volume_is_shared_and_throttled(site: Cluster) -> None:
    first, second, cgroup = site[FIRST], site[SECOND], f"kubepods-pod{POD.replace('-', '_')}.slice"
    in_pod = f"systemd-run --quiet --slice={cgroup} -p IOAccounting=yes"
    first.run(f"{in_pod} --remain-after-exit sleep 600")
    context = {"write-iops": "10", "csi.storage.k8s.io/pod.uid": POD}
    csi(second, ("CreateVolume", new_volume("b", SHARED)), *start("b", SHARED))
    csi(first, *start("b", SHARED, volume_context=context))
    write = "dd if=/dev/urandom of=/mnt/b bs=4k count=40 oflag=direct conv=fsync"
    assert float(first.run(f"{in_pod} --scope {write}", 60).stderr.split()[-4]) > 3
    read = "dd if=/mnt/b bs=160k count=1 iflag=direct | md5sum"
    assert second.run(read).stdout == first.run(read).stdout
    first.run("systemctl restart vastsky-csi", 120)
    csi(first, stop("b")[1], refusal="FAILED_PRECONDITION")
    csi(first, *stop("b"))
    csi(second, *stop("b"), ("DeleteVolume", {"volume_id": "b"}))


def test_file_is_read_on_another_node_after_a_power_cut(site: Cluster) -> None:
    csi(site[SECOND], *start(), refusal=f"FAILED_PRECONDITION: volume v is attached on {FIRST}")
    site[FIRST].kill()
    began_s = time.monotonic()
    csi(site[SECOND], *start())
    assert site[SECOND].get("/mnt/v/file") == b"first\n"
    took_s = time.monotonic() - began_s
    print(f"the file was read {took_s:.1f} s after the power cut")
    site.power_on(FIRST)
    site.online(180)
    site.healthy("v", limit_s=300)
    assert took_s < 45


def test_node_that_was_cut_off_cannot_write_and_recovers(site: Cluster) -> None:
    old, new = site[SECOND], site[FIRST]
    for network in "AB":
        old.cut_silently(network)
    csi(new, *start())
    new.run("echo second >/mnt/v/file && sync -f /mnt/v")
    for network in "AB":
        old.restore(network)
    eventually("it is unmounted", lambda: " /mnt/" not in old.run("cat /proc/mounts").stdout, 120)
    old.run("! echo stale | dd of=/mnt/v/file conv=fsync")
    assert csi(old, STATS)["volume_condition"]["abnormal"]
    csi(old, start()[1], refusal=f"attached on {FIRST}")
    csi(old, *start(), refusal=f"attached on {FIRST}")
    csi(old, stop()[0])
    site.healthy("v", limit_s=300)
    csi(new, stop()[0])  # kubelet forgets to unstage
    site.detached("v", 240)
    csi(old, start()[1])  # and does not stage again
    assert old.get("/mnt/v/file") == b"second\n"


def test_reboot_releases_staged_volumes(site: Cluster) -> None:
    site[SECOND].run("echo unsynced >/mnt/v/file")
    site.reboot(SECOND)
    site.detached("v", 180)
    csi(site[FIRST], *start())
    assert site[FIRST].get("/mnt/v/file") == b"unsynced\n"
    csi(site[SECOND], *stop())
    csi(site[FIRST], *stop(), ("DeleteVolume", {"volume_id": "v"}))
    site.clean(180)
