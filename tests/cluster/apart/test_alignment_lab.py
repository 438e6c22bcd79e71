"""One of three hosts has a kernel that passes misaligned direct I/O down.

The tests of the cluster build on each other.
"""

from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.contract.guest_fixtures import check, run_suites, shipment
from tools.cluster import fua_writer
from tools.cluster.cluster import Cluster, Writer, eventually, unite
from tools.cluster.deviations import Deviations
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.kernels import WITH_ALIGNMENT_FAULT
from tools.lab.lab import Lab
from vastskyd.model.api import views

pytestmark = pytest.mark.lab

DEVIATIONS = Deviations(one_manager="etcd would take the CPU time of the emulated head")
HEAD, OTHER, THIRD = "head2", MANAGER, "head3"
DISK = "d1"
JOB_S = 400
VOLUMES = {
    "single": f"--copies 1 --near {HEAD}",
    "mirror": "--layout mirror",
    "shared": "--shared --thin",
    "secret": "--shared --encrypt",
}
FUA_WRITER = Path(fua_writer.__file__).read_bytes()
MISALIGNED_READS = """\
import errno, mmap, os, sys
for name in sys.argv[1:]:
    fd = os.open(f"/dev/vastsky/{name}", os.O_RDONLY | os.O_DIRECT)
    try:
        os.preadv(fd, [memoryview(mmap.mmap(-1, 8192))[1:4097]], 0)
    except OSError as error:
        print(errno.errorcode[error.errno])
"""


def test_filters_on_their_own():
    with Lab(kernels={"store1": WITH_ALIGNMENT_FAULT}) as lab:
        lab.up({"store1": [Disk("d1"), Disk("d2")]})
        check([run_suites(lab["store1"], shipment(), ("contract/test_alignment_filters.py",))])


@pytest.fixture(scope="module")
def empty_cluster(lab_template, debs):
    with Lab(kernels={HEAD: WITH_ALIGNMENT_FAULT}) as lab:
        hosts = Hosts(lab, heads=(OTHER, HEAD, THIRD), stores=())
        plan = {name: [Disk(DISK, 640 * MIB, volatile=name == HEAD)] for name in hosts.heads}
        lab.up(plan, debs, hosts.prepare)
        unite(hosts, DISK, DEVIATIONS)
        made = Cluster(lab, hosts)
        key = made.ctl("cluster key create").stdout.encode()
        lab.each(lambda guest: guest.run("vastskyctl cluster key load", JOB_S, stdin=key))
        yield made


@pytest.fixture(scope="module")
def cluster(empty_cluster):
    for name, options in VOLUMES.items():
        empty_cluster.ctl(f"volume create {name} 16M {options} --attach {HEAD}", JOB_S)
    return empty_cluster


def devices(*names):
    return " ".join(f"/dev/vastsky/{name}" for name in names)


def check_refusals(cluster, *names):
    said = cluster[HEAD].run(["python3", "-c", MISALIGNED_READS, *names], 60).stdout
    assert said.split() == ["EINVAL"] * len(names)


def is_copying(cluster):
    return "vastsky-change" in cluster[HEAD].run("dmsetup table --target mirror").stdout


@contextmanager
def slow_copies(cluster):
    cluster.put_settings("[rebuild]\nrate_min_kib_s = 0\nrate_max_kib_s = 1024\n")
    try:
        yield
    finally:
        cluster.put_settings("")


def has_filters(guest):
    return "link-filter" in guest.run("dmsetup ls").stdout


def test_only_an_unflushed_write_is_lost_with_the_disks_cache(empty_cluster):
    """It runs first, because a `raid1` leg disables that cache."""
    head, device = empty_cluster[HEAD], devices("cached")
    empty_cluster.ctl(f"volume create cached 16M {VOLUMES['single']} --attach {HEAD}", JOB_S)
    head.run(f"python3 - write {device}", JOB_S, stdin=FUA_WRITER)
    head.run(f"dd if=/dev/urandom of={device} bs=4k seek=1 count=1 oflag=direct")
    head.disk_cache(DISK).drop_cache()
    head.run(f"python3 - verify {device}", JOB_S, stdin=FUA_WRITER)
    head.run(f"dd if={device} bs=4k skip=1 count=1 iflag=direct | cmp -n 4096 - /dev/zero")
    head.run("pkill -f '[p]ython3 - write'")
    empty_cluster.ctl("volume detach cached", JOB_S)


def test_the_head_refuses_requests_instead_of_volumes(cluster):
    check_refusals(cluster, *VOLUMES)
    nodes = cluster.hosts.look(views.NodeList, "ListNodes").nodes
    assert not any(node.kernel_fault for node in nodes)
    assert has_filters(cluster[HEAD])


def test_flushed_and_fua_writes_survive_a_power_cut(cluster):
    """On the thin volume, they depend on the commits of its pool."""
    head = cluster[HEAD]
    head.run(f"python3 - write {devices(*VOLUMES)}", JOB_S, stdin=FUA_WRITER)
    head.kill()
    cluster.power_on(HEAD)
    cluster.online(JOB_S)
    for name in VOLUMES:
        cluster.ctl(f"volume attach {name} {HEAD}", JOB_S)
        cluster.attached(name, JOB_S)
    head.run(f"python3 - verify {devices(*VOLUMES)}", JOB_S, stdin=FUA_WRITER)
    check_refusals(cluster, *VOLUMES)


@pytest.mark.parametrize("name", ["mirror", "secret"])
def test_a_mounted_volume_is_frozen_for_its_first_snapshot_and_grows(cluster, name):
    head, device = cluster[HEAD], devices(name)
    cluster.healthy(name, limit_s=JOB_S)
    head.run(f"mkfs.ext4 -qF {device} && mount {device} /mnt && echo unsynced >/mnt/file", JOB_S)
    try:
        cluster.ctl(f"snapshot create {name}@one", JOB_S)
        cluster.ctl(f"volume grow {name} 24M", JOB_S)
        head.run(f"dd if=/dev/zero of={device} bs=1M seek=23 count=1 oflag=direct", JOB_S)
    finally:
        head.run("umount /mnt", JOB_S)
    cluster.ctl(f"volume attach {name}@one", JOB_S)
    check_refusals(cluster, name)
    assert "needs_recovery" not in head.run(f"dumpe2fs -h {device}@one").stdout
    assert head.run(f"debugfs -R 'cat file' {device}@one").stdout == "unsynced\n"
    cluster.ctl(f"volume detach {name}@one", JOB_S)


def test_an_unfinished_clone_of_a_mirror_is_usable(cluster):
    head = cluster[HEAD]
    with slow_copies(cluster):
        cluster.ctl(f"volume clone mirror@one clone --attach {HEAD}", JOB_S)
        eventually("the copy begins", lambda: is_copying(cluster), JOB_S)
        check_refusals(cluster, "clone")
        assert is_copying(cluster)
    assert head.run(f"debugfs -R 'cat file' {devices('clone')}").stdout == "unsynced\n"
    cluster.healthy("clone", limit_s=JOB_S)
    head.run(f"e2fsck -fn {devices('clone')}", JOB_S)
    cluster.ctl("volume detach clone", JOB_S)


def test_a_volume_gets_a_second_copy_during_writes(cluster):
    writer = Writer(cluster[HEAD], devices("single"), "single", slots=32).begin()
    writer.goes_on(3)
    with slow_copies(cluster):
        cluster.ctl("volume set single --copies 2 --no-wait", JOB_S)
        eventually("the copy begins", lambda: is_copying(cluster), JOB_S)
        check_refusals(cluster, "single")
        assert is_copying(cluster)
    cluster.healthy("single", limit_s=JOB_S)
    writer.end()
    writer.verify()
    cluster.ctl("volume detach single", JOB_S)


def test_writes_continue_through_a_restart_and_moves_between_kernels(cluster):
    head = cluster[HEAD]
    writer = Writer(head, devices("secret"), "secret", slots=32).begin()
    writer.goes_on(3)
    head.run("systemctl restart vastskyd", JOB_S)
    cluster.online(JOB_S)
    cluster.ctl(f"volume attach secret {OTHER} --also", JOB_S)
    for name in (OTHER, HEAD):
        cluster.ctl(f"volume move secret {name}", JOB_S)
        writer.goes_on(3, JOB_S)
        check_refusals(cluster, "secret")
        assert not has_filters(cluster[OTHER])
    writer.end()
    writer.verify(cluster[OTHER])
    for name in (OTHER, HEAD):
        cluster.ctl(f"volume detach secret --from {name}", JOB_S)


def test_a_fenced_head_writes_nothing_more_and_keeps_no_filter(cluster):
    head, other, names = cluster[HEAD], cluster[OTHER], ("mirror", "shared")
    writers = [Writer(head, devices(name), name, slots=32).begin() for name in names]
    for writer in writers:
        writer.goes_on(3)
    head.pause()
    eventually("the head is unreachable", lambda: cluster.hosts.online() == 2, 120)
    cluster.ctl(f"volume failover mirror {OTHER} --yes", JOB_S)
    cluster.ctl(f"volume attach shared {OTHER}", JOB_S)
    for name in names:
        other.run(f"dd if=/dev/zero of={devices(name)} bs=1M count=16 oflag=direct", JOB_S)
    head.resume()
    eventually("its writers are killed", lambda: all(each.has_ended for each in writers), JOB_S)
    eventually("its filters are removed", lambda: not has_filters(head), 120)
    for name in names:
        cluster.healthy(name, limit_s=JOB_S)
        other.run(f"dd if={devices(name)} bs=1M iflag=direct | cmp -n 16M - /dev/zero", JOB_S)
