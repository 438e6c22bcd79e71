"""The packaged CSI driver on three hosts. The tests act as kubelet, and build on each other."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.apart.csi_fixtures import (
    FIRST,
    PACKAGES,
    SECOND,
    csi,
    size_mib,
    start,
    start_nodes,
    stop,
)
from tests.drivers.csi_client import SHARED, new_volume
from tools.cluster.cluster import Cluster, eventually
from tools.cluster.hosts import MIB
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

POD = "0f3c2a9e-1111-2222-3333-444455556666"
STATS = ("NodeGetVolumeStats", {"volume_id": "v", "volume_path": "/mnt/v"})


@pytest.fixture(scope="module")
def site(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab(memory_mib=512, packages=PACKAGES) as lab:
        cluster = start_nodes(lab, debs)
        csi(lab[FIRST], ("CreateVolume", new_volume("v", mib=32)), *start())
        lab[FIRST].run("echo first >/mnt/v/file && sync -f /mnt/v")
        yield cluster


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
