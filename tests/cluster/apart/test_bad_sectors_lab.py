"""Bad sectors of remote disks cost no more than their blocks. They stay bad when overwritten."""

from functools import partial

import pytest

from tests.cluster.apart.block_fixtures import blocks, event_kinds, lost
from tools.cluster.cluster import Cluster, enrol, eventually
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.units import SECTOR_BYTES

pytestmark = [pytest.mark.lab, pytest.mark.qemu]

STORE = "store1"
DISKS = ("nvme0", "nvme1", "nvme2")
KINDS = {"plain": "", "thin": "--thin"}
INSTANCES = "/sys/kernel/tracing/instances"
# Fails reads of another disk for ten minutes, and so uses up the kernel's ten messages in 5 s.
NOISE = """\
import contextlib, mmap, os, sys, time
fd, block = os.open(sys.argv[1], os.O_DIRECT), mmap.mmap(-1, 4096)
for _ in range(3000):
    for _ in range(12):
        with contextlib.suppress(OSError):
            os.preadv(fd, [block], 90 << 20)
    time.sleep(0.2)
"""


@pytest.fixture(scope="module")
def cluster(debs):
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=(STORE,))
        disks = [Disk(name, 96 * MIB) for name in DISKS]
        hosts.up(disks, debs, "[timeouts]\nrebuild_delay_s = 5\n", generous=True)
        hosts.init("--role manager --role head")
        lab[MANAGER].run("vastskyctl cluster set --failure-domain disk", 60)
        hosts.join_all()
        enrol(lab[STORE], *DISKS)
        yield Cluster(lab, hosts)


@pytest.fixture(params=KINDS)
def volume(cluster, request):
    name = f"{request.param}-{request.node.originalname.split('_')[2]}"
    cluster.ctl(f"volume create {name} 8M --attach {KINDS[request.param]}", 120)
    blocks(cluster, name, "write")
    yield name
    journal = "journalctl -n 70 -o short-monotonic _TRANSPORT=kernel + _COMM=vastskyd"
    print(*(cluster[host].run(journal).stdout for host in (MANAGER, STORE)))
    for disk in DISKS:
        cluster[STORE].heal_sectors(disk)
    cluster.ctl(f"volume detach {name}")
    cluster.ctl(f"volume delete {name} --yes")
    leftovers = "dmsetup ls | grep mask; losetup"
    eventually("the masks are gone", lambda: not cluster[MANAGER].run(leftovers).stdout, 20)


def damage(cluster: Cluster, volume: str, disk: str, block: int, count: int = 1) -> None:
    store = cluster[STORE]
    read = f"dd if={store.disk_link(disk)} iflag=direct"
    find = f"import sys; print(sys.stdin.buffer.read().index(b'<{volume} {block}>'))"
    offset = int(store.run(f'{read} bs=1M | python3 -c "{find}"', 60).stdout)
    store.fail_sectors(disk, [(offset + n * 4096) // SECTOR_BYTES + 1 for n in range(count)])


def test_a_scrub_keeps_both_damaged_legs(cluster, volume):
    for (_, disk), block in zip(cluster.leg_disks(volume), (37, 300), strict=False):
        damage(cluster, volume, disk, block)
    assert "no difference" in cluster.ctl(f"volume scrub {volume} --json", 60).stdout
    assert (
        cluster[MANAGER]
        .run("journalctl -u vastskyd --since -1min")
        .stdout.count("4096 unreadable bytes")
        > 1
    )
    assert blocks(cluster, volume) == []
    assert lost(cluster, volume) == []
    assert "leg-lost" not in event_kinds(cluster, volume)


@pytest.mark.parametrize("volume", ["plain"], indirect=True)
def test_a_flood_of_errors_hides_no_bad_sector(cluster, volume):
    store, used = cluster[STORE], [disk for _, disk in cluster.leg_disks(volume)]
    (noisy,) = set(DISKS).difference(used)
    for disk, block in zip(used, (37, 300), strict=True):
        damage(cluster, volume, disk, block)
    store.fail_sectors(noisy, [90 * MIB // SECTOR_BYTES])
    store.run(["systemd-run", "--unit=noise", "python3", "-c", NOISE, store.disk_link(noisy)])
    try:
        eventually("the log is full", lambda: store.run("dmesg | grep 'callbacks suppressed'"), 30)
        assert "no difference" in cluster.ctl(f"volume scrub {volume} --json", 90).stdout
    finally:
        store.run("systemctl stop noise")
    name = store.run(f"basename $(realpath {store.disk_link(noisy)})").stdout.strip()
    logged = store.run("dmesg | grep -o 'error, dev [a-z0-9]*' | cut -d ' ' -f 3").stdout.split()
    print(f"{name} has {logged.count(name)} of {len(logged)} logged errors")
    searches = cluster[MANAGER].run("journalctl -u vastskyd --since -2min").stdout
    assert searches.count("4096 unreadable bytes") > 1
    assert lost(cluster, volume) == []
    assert "leg-lost" not in event_kinds(cluster, volume)


def test_the_trace_is_small_and_ends_with_vastskyd(cluster):
    store = cluster[STORE]
    size = f"cat {INSTANCES}/vastsky/buffer_size_kb"
    for end in ("stop", "kill --signal=KILL"):
        eventually("it traces", lambda: int(store.run(size).stdout) < 140, 60)
        inode = store.run(f"stat -c %i {INSTANCES}/vastsky").stdout.strip()
        store.run(f"systemctl {end} vastskyd", 60)
        is_gone = partial(store.run, f"! ls -i {INSTANCES} | grep -w {inode}")
        eventually("the instance is removed", is_gone, 30)
        store.run("systemctl start vastskyd", 120)
    eventually("it is back", lambda: cluster.disk_of(STORE, DISKS[0]).state == "online", 60)


def test_a_rebuild_loses_only_the_bad_block_of_the_last_leg(cluster, volume):
    (_, last), (_, other), *_ = cluster.leg_disks(volume)
    damage(cluster, volume, last, 37)
    cluster[STORE].unplug_disk(other)
    try:
        named = [f"4.0 KiB at byte {37 * 4096}"]
        eventually("the range is named", lambda: lost(cluster, volume) == named, 30)
        cluster.healthy(volume, limit_s=30)
        assert blocks(cluster, volume) == [37]
        assert named[0] in cluster.ctl(f"volume show {volume}").stdout
        cluster[STORE].heal_sectors(last)
        blocks(cluster, volume, "write")
        assert blocks(cluster, volume) == []
        eventually("nothing is lost", lambda: not lost(cluster, volume), 20)
    finally:
        cluster[STORE].plug_disk(other)
    eventually("it is back", lambda: cluster.disk_of(STORE, other).state == "online", 60)


@pytest.mark.parametrize("volume", ["plain"], indirect=True)
def test_a_check_passes_adjacent_blocks_that_no_leg_can_read(cluster, volume):
    for _, disk in cluster.leg_disks(volume):
        damage(cluster, volume, disk, 37, 2)
    assert "no difference" in cluster.ctl(f"volume scrub {volume} --json", 90).stdout
    assert lost(cluster, volume) == [f"8.0 KiB at byte {37 * 4096}"]
    assert blocks(cluster, volume) == [37, 38]
