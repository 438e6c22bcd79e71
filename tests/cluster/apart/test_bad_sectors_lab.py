"""Bad sectors of remote disks cost no more than their blocks. They stay bad when overwritten."""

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
