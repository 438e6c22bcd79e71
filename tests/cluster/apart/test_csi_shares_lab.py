"""Files that pods share over NFS, on three hosts that are both heads and clients."""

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
from tests.drivers.csi_client import FILES, new_volume
from tests.drivers.orchestrator_fixtures import example
from tools.cluster.cluster import Cluster, Writer, eventually
from tools.cluster.hosts import MANAGER, MIB
from tools.cluster.shares import NETWORK, SLOTS, keep_neighbours, keep_writing, mount_nfs
from tools.cluster.writer import BLOCK_BYTES
from tools.lab.guest import Guest
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

AS_POD = "setpriv --reuid 1000 --regid 1000 --groups 2000"
MANY = 16
CLASS = {"share-addresses": "10.77.0.110-10.77.0.119/24", "share-clients": NETWORK}


@pytest.fixture(scope="module")
def nodes(debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab(memory_mib=1024, packages=PACKAGES) as lab:
        yield start_nodes(lab, debs)


@pytest.fixture
def site(nodes: Cluster) -> Cluster:
    for name in nodes.all:
        if not nodes[name].is_running:
            nodes.power_on(name)
            nodes[name].run("systemctl start vastsky-csi", 180)
    nodes.await_managers()
    nodes.hosts.each(keep_neighbours)
    return nodes


def check_fs_group(first: Guest, second: Guest, path: str) -> None:
    """kubelet gives the directory to the pods' group, for which it needs root's privileges."""
    first.run(f"chgrp 2000 {path} && chmod 2770 {path}", 120)
    first.run(f"echo one | {AS_POD} tee {path}/file", 120)
    second.run(f"echo two | {AS_POD} tee -a {path}/file", 120)
    assert first.run(f"cat {path}/file", 120).stdout == "one\ntwo\n"


def write_through_a_power_cut(site: Cluster, head: str, path: str) -> None:
    """The other two nodes write, and each then verifies the other's data."""
    guests = [site[name] for name in site.all if name != head]
    writers, loops = {}, []
    for guest in guests:
        own = f"{path}/{guest.name}"
        guest.run(f"truncate -s {SLOTS * BLOCK_BYTES} {own}; rm -f /run/enough", 120)
        writers[guest.name] = Writer(guest, own, Path(path).name, slots=SLOTS).begin()
        append = f"echo $n | flock {path}/lock tee -a {own}.log"  # opens, locks and the page cache
        step = f"{append} || exit; [ ! -e /run/enough ] || break; sleep 1"
        loops.append(guest.begin(f"for n in $(seq 600); do {step}; done", timeout_s=900))
    try:
        keep_writing(writers)
        site[head].kill()
        keep_writing(writers)
    finally:
        for guest in guests:
            guest.run("touch /run/enough")
        print({name: writer.end() for name, writer in writers.items()})
    for (name, writer), loop, other in zip(writers.items(), loops, reversed(guests), strict=True):
        assert loop.result().stdout == other.run(f"cat {path}/{name}.log", 180).stdout
        writer.verify(other)


def test_directory_of_one_share_survives_a_power_cut(site: Cluster) -> None:
    """Follows the guide's recipe, with the mounts of csi-driver-nfs."""
    first, second = site[MANAGER], site[FIRST]
    create = example("share create claims").strip().replace("192.0.2.", "10.77.0.")
    first.run(f"{create.replace('500G', '64M')} --head {SECOND}", 240)
    listed = example("nfs.csi.k8s.io").partition("mountOptions: [")[2].partition("]")[0]
    mount = f"mkdir -p /mnt/pod && mount -t nfs -o {listed.replace(' ', '')} 10.77.0.100:/claims"
    first.run(f"{mount} /mnt/pod && mkdir /mnt/pod/pvc-1 && umount /mnt/pod", 180)
    for guest in (first, second):
        guest.run(f"{mount}/pvc-1 /mnt/pod", 120)
    check_fs_group(first, second, "/mnt/pod")
    site.healthy("claims")
    write_through_a_power_cut(site, SECOND, "/mnt/pod")
    for guest in (first, second):
        guest.run("umount /mnt/pod", 120)
    site.ctl("share delete claims --yes", 240)


def test_claim_is_grown_cloned_and_deleted(site: Cluster) -> None:
    first, second = site[FIRST], site[SECOND]
    csi(first, ("CreateVolume", new_volume("v", FILES, 32, parameters=CLASS)), *start("v", FILES))
    csi(second, *start("v", FILES), *start("v", FILES))
    check_fs_group(first, second, "/mnt/v")
    rules, other = "nft list table inet vastsky-csi", site[MANAGER]
    eventually("a node without a mount filters", lambda: not other.run(rules, check=False).exit, 60)
    assert "tcp dport 2049" in other.run(rules).stdout
    size = {"volume_id": "v", "capacity_range": {"required_bytes": 64 * MIB}}
    csi(first, ("ControllerExpandVolume", size))
    eventually("the file system has grown", lambda: size_mib(second, "/mnt/v") > 48, 60)
    stats = ("NodeGetVolumeStats", {"volume_id": "v", "volume_path": "/mnt/v"})
    usage = eventually("the space is known", lambda: csi(second, stats).get("usage"), 60)
    assert int(usage[0]["available"]) > 16 * MIB
    source = {"volume": {"volume_id": "v"}}
    clone = new_volume("c", FILES, 96, parameters=CLASS, volume_content_source=source)
    csi(second, ("CreateVolume", clone), *start("c", FILES, readonly=True))
    first.run("echo three >>/mnt/v/file", 120)
    assert second.run("cat /mnt/c/file", 180).stdout == "one\ntwo\n"
    assert "Read-only" in second.run("touch /mnt/c/new", check=False).stderr
    eventually("the clone has its own size", lambda: size_mib(second, "/mnt/c") > 80, 60)
    csi(second, *stop("c"), *stop(), ("DeleteVolume", {"volume_id": "c"}))
    csi(second, ("DeleteVolume", {"volume_id": "v"}), refusal="still mounted")
    csi(first, *stop(), ("DeleteVolume", {"volume_id": "v"}))


def test_two_nodes_write_to_a_claim_while_its_head_loses_power(site: Cluster) -> None:
    """The head has a pod too, whose absence delays the others' opens."""
    csi(site[FIRST], ("CreateVolume", new_volume("w", FILES, 64, parameters=CLASS)))
    for name in site.all:
        csi(site[name], *start("w", FILES))
    head = site.volume("w").head
    site[head].run("echo head >/mnt/w/file", 120)
    site.healthy("w")
    write_through_a_power_cut(site, head, "/mnt/w")
    first, second = (site[name] for name in site.all if name != head)
    assert first.run("cat /mnt/w/file", 120).stdout == "head\n"
    csi(first, *stop("w"))
    csi(second, *stop("w"), ("DeleteVolume", {"volume_id": "w"}))


def test_many_shares_fail_over_together(site: Cluster) -> None:
    client, names = site[MANAGER], [f"many{n}" for n in range(MANY)]

    def available_mib() -> int:
        return int(site[SECOND].run("grep MemAvailable /proc/meminfo").stdout.split()[1]) // 1024

    def are_served() -> bool:
        for each in site.hosts.look(views.ShareList, "ListShares").shares:
            if each.name in names and (each.head, each.state) == (FIRST, "serving"):
                served_s.setdefault(each.name, round(time.monotonic() - cut_s))
        return len(served_s) == MANY

    before_mib = available_mib()
    for number, name in enumerate(names, 150):
        options = f"--nfs {NETWORK} --head {SECOND} --standby {FIRST}"
        site.ctl(f"share create {name} 16M --address 10.77.0.{number}/24 {options}", 240)
        mount_nfs(client, f"10.77.0.{number}:/{name}", f"/mnt/{name}")
        client.run(f"echo {name} >/mnt/{name}/file", 120)
    print(f"a share needs {(before_mib - available_mib()) / MANY:.0f} MiB of its head's memory")
    for name in names:
        site.healthy(name)
    site[SECOND].kill()
    cut_s, served_s = time.monotonic(), dict[str, int]()
    appends = [client.begin(f"echo later >>/mnt/{name}/file", timeout_s=900) for name in names]
    try:
        eventually("all shares are served", are_served, 300)
    finally:
        print(f"seconds from the power cut until they were served: {sorted(served_s.values())}")
    for each in appends:
        each.result()
    print(f"all were written to {time.monotonic() - cut_s:.0f} s after the power cut")
    for name in names:
        assert site[FIRST].get(f"/srv/vastsky/{name}/files/file").decode() == f"{name}\nlater\n"
