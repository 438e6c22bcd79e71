"""An error that ends costs no data, and a crashed host's leg is dropped quickly.

Each disk class has two disks, so a volume's class determines its legs. The class named after
a host has that host's disk of scsi_debug, and a disk of the head whose removal starts a rebuild.
"""

from functools import partial

import pytest

from tests.cluster.apart.block_fixtures import blocks, event_kinds, lost
from tests.cluster.apart.remedy_fixtures import (
    FIRST,
    SCSI,
    SECOND,
    SETTINGS,
    ScsiDisks,
    show,
    stays,
)
from tools.cluster.cluster import Cluster, Writer, enrol, eventually
from tools.cluster.hosts import MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.kernel.md import superblock
from vastskyd.model.api.views import LegView
from vastskyd.model.segment_layout import GUARD_BYTES
from vastskyd.model.units import MD_DATA_OFFSET_BYTES, SECTOR_BYTES

pytestmark = pytest.mark.lab

BLOCK_BYTES = 4096
REMOVABLE = {FIRST: "d0", SECOND: "d1"}
HEAL = f"echo 0 >{SCSI}/opts"
AWAIT_ERROR = "until dmesg | grep -q 'critical medium error'; do sleep 0.1; done"
SCATTER = """\
import os, sys
fd = os.open(f"/dev/vastsky/{sys.argv[1]}", os.O_WRONLY)
for number in range(0, 800, 2):
    os.pwrite(fd, f"<{sys.argv[1]} {number}>".encode().ljust(4096), number * 4096)
os.fsync(fd)
"""
sources = pytest.mark.parametrize("source", [FIRST, SECOND], ids=["own", "nbd"])


@pytest.fixture(scope="module")
def cluster(debs):
    with Lab(memory_mib=512) as lab:  # scsi_debug and the sparse files are in memory
        hosts = Hosts(lab, heads=(FIRST, SECOND), stores=())
        plan = {FIRST: [Disk("d0", 512 * MIB), Disk("d1", 512 * MIB)], SECOND: []}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, SETTINGS))
        cluster = Cluster(lab, hosts)
        hosts.init()
        token = cluster.ctl("cluster token").stdout.strip()
        lab[SECOND].run(f"vastskyctl join {token} {hosts.addresses(SECOND)}", 60)
        cluster.ctl("cluster set --failure-domain disk")
        lab.each(ScsiDisks)
        enrol(lab[FIRST], *REMOVABLE.values())
        for host, disk in REMOVABLE.items():
            cluster.ctl(f"disk set {host}:/dev/sda {lab[FIRST].disk_link(disk)} --class {host}")
        yield cluster


@pytest.fixture
def volume(cluster, request):
    """The name of a volume that the test creates."""
    name = f"v{request.session.items.index(request.node)}"
    yield name
    for guest in (cluster[host] for host in cluster.all if cluster[host].is_running):
        show(guest, f"{HEAL}; dmesg -c | tail -n 30; journalctl -u vastskyd -n 40")
    clean_up(cluster, name)


def clean_up(cluster: Cluster, volume: str) -> None:
    cluster.ctl(f"volume detach {volume}")
    cluster.ctl(f"volume delete {volume} --yes --no-wait")
    for disk in set(REMOVABLE.values()) - set(cluster[FIRST].disks):
        cluster[FIRST].plug_disk(disk)
        eventually("it is back", lambda d=disk: cluster.disk_of(FIRST, d).state == "online", 60)


def classify(cluster: Cluster, name: str) -> None:
    """Gives the disks that have just been enrolled a class."""
    new = (disk.id for disk in cluster.hosts.disks() if disk.disk_class in ("ssd", "hdd"))
    cluster.ctl(f"disk set {' '.join(new)} --class {name}")


def create(cluster: Cluster, volume: str, options: str) -> tuple[LegView, ...]:
    cluster.ctl(f"volume create {volume} {options} --copies 2 --attach", 120)
    return cluster.volume(volume).segments[0].legs


def create_source(cluster: Cluster, volume: str, options: str) -> int:
    """Creates a volume, and returns where its data begins on the disk of scsi_debug."""
    (leg,) = (leg for leg in create(cluster, volume, options) if "scsi" in leg.disk_path)
    return leg.offset_bytes + MD_DATA_OFFSET_BYTES + GUARD_BYTES


def fail_reads(offset_bytes: int, length_bytes: int) -> str:
    return (
        f"cd /sys/module/scsi_debug/parameters; echo {offset_bytes // SECTOR_BYTES}"
        f" >medium_error_start; echo {length_bytes // SECTOR_BYTES} >medium_error_count;"
        f" echo 2 >{SCSI}/opts"
    )


def rebuild_with_errors(cluster: Cluster, source: str, offset_bytes: int) -> None:
    """Once the rebuild has reached the offset, reads fail for 3 s: all of the head's own disk, or
    2 MiB of a remote one, which look like bad sectors."""
    cluster[source].run(f"udevadm settle; {fail_reads(offset_bytes, 2 * MIB)}")
    spread = fail_reads(0, 1024 * MIB) if source == FIRST else "true"
    errors = cluster[source].begin(f"{AWAIT_ERROR}; {spread}; sleep 3; {HEAL}", 120)
    cluster[FIRST].unplug_disk(REMOVABLE[source])
    errors.result()


def is_rebuilt(cluster: Cluster, volume: str) -> bool:
    return [leg.state for leg in cluster.volume(volume).segments[0].legs] == ["in-sync"] * 2


def await_recovery(cluster: Cluster, volume: str, limit_s: float = 45) -> None:
    def is_whole() -> bool:
        logs = partial(cluster[FIRST].run, "cat /sys/block/md[!5]*/md/dev-*/bad_blocks")
        return is_rebuilt(cluster, volume) and not (logs().stdout or lost(cluster, volume))

    eventually("two legs have all blocks", is_whole, limit_s)


def scrub(cluster: Cluster, volume: str) -> None:
    assert "no difference" in cluster.ctl(f"volume scrub {volume} --json", 120).stdout


@sources
def test_read_errors_during_a_rebuild_lose_nothing(cluster, volume, source):
    start = create_source(cluster, volume, f"8M --class {source}")
    blocks(cluster, volume, "write", 8)
    rebuild_with_errors(cluster, source, start + 2 * MIB)
    await_recovery(cluster, volume)
    assert blocks(cluster, volume, mib=8) == []
    scrub(cluster, volume)


def test_read_errors_below_a_thin_encrypted_volume_lose_no_write(cluster, volume):
    cluster.ctl("cluster key create --replace | vastskyctl cluster key load", 120)
    start = create_source(cluster, volume, f"8M --class {FIRST} --thin --encrypt")
    writer = Writer(cluster[FIRST], f"/dev/vastsky/{volume}", volume, filled_bytes=4 * MIB)
    writer.fill().begin().goes_on()
    find = "import sys; print(sys.stdin.buffer.read().index(b'LUKS\\xba\\xbe'))"
    read = f"dd if=/dev/sda iflag=direct,skip_bytes skip={start} bs=1M count=24"
    header = int(cluster[FIRST].run(f'{read} | python3 -c "{find}"', 60).stdout)
    try:
        rebuild_with_errors(cluster, FIRST, start + header + MIB)
        await_recovery(cluster, volume)
        writer.goes_on()
    finally:
        print(writer.end())
    writer.verify()
    scrub(cluster, volume)


@sources
def test_bad_sector_costs_one_block_until_it_is_readable_again(cluster, volume, source):
    start = create_source(cluster, volume, f"8M --class {source}")
    blocks(cluster, volume, "write")
    cluster[source].run(fail_reads(start + 37 * BLOCK_BYTES, SECTOR_BYTES))
    cluster[FIRST].unplug_disk(REMOVABLE[source])
    eventually("the block is lost", partial(lost, cluster, volume), 60)
    eventually("the leg is rebuilt", partial(is_rebuilt, cluster, volume), 60)
    scrub(cluster, volume)
    assert lost(cluster, volume) == [f"4.0 KiB at byte {37 * BLOCK_BYTES}"]
    assert blocks(cluster, volume) == [37]
    cluster[source].run(HEAL)
    scrub(cluster, volume)
    assert blocks(cluster, volume) == []
    await_recovery(cluster, volume)
    assert "data-recovered" in event_kinds(cluster, volume)


@pytest.fixture
def sparse_disks(cluster):
    head = cluster[FIRST]
    head.run("mkdir /srv/thin && mount -t tmpfs none /srv/thin && truncate -s 72M /srv/thin/{a,b}")
    head.run("systemctl start vastsky-file@srv-thin-{a,b}")
    eventually("they are enrolled", partial(cluster.ctl, "disk enrol /srv/thin/{a,b}"), 30)
    classify(cluster, "sparse")


@pytest.mark.usefixtures("sparse_disks")
def test_a_write_to_full_disks_waits_for_space(cluster, volume):
    head, device = cluster[FIRST], f"/dev/vastsky/{volume}"
    legs = create(cluster, volume, "8M --class sparse")
    blocks(cluster, volume, "write")
    for leg in legs:
        unwritten = leg.offset_bytes + MD_DATA_OFFSET_BYTES + GUARD_BYTES + 2 * MIB
        head.run(f"fallocate -p -o {unwritten} -l 2M $(losetup -nO BACK-FILE {leg.disk_path})")
    head.run("mount -o remount,size=$(du -sk /srv/thin | cut -f1)k /srv/thin")
    try:
        write = head.begin(f"dd if=/dev/zero of={device} bs=4k seek=600 count=1 oflag=direct", 120)
        stays("the write waits", lambda: not write.done())
    finally:
        head.run("mount -o remount,size=50% /srv/thin")
    write.result(60)
    await_recovery(cluster, volume, 90)
    assert blocks(cluster, volume) == []
    blocks(cluster, volume, "write", 4)
    assert blocks(cluster, volume, mib=4) == []
    scrub(cluster, volume)


@pytest.mark.qemu
def test_a_rebuild_waits_while_its_source_fails_all_reads(cluster, volume):
    """md must not see these errors even without vastskyd."""
    head, mib = cluster[FIRST], 160
    for name in ("d2", "d3"):
        head.plug_disk(Disk(name, 192 * MIB))
    enrol(head, "d2", "d3")
    classify(cluster, "large")
    create(cluster, volume, f"{mib}M --class large")
    blocks(cluster, volume, "write", mib)
    md = head.run("dirname /sys/block/md[!5]*/md/dev-*").stdout.split()[0]
    # A low sync_max would not pause the rebuild, because vastskyd raises it.
    head.slow_disk("d2", MIB)
    try:
        head.unplug_disk("d3")
        head.run(f"until grep -qE '^[1-9][0-9]* /' {md}/sync_completed; do sleep 0.5; done", 120)
        head.run("systemctl stop vastskyd && dmesg -C", 60)
        head.fail_sectors("d2")
        head.slow_disk("d2", 0)
        head.run(AWAIT_ERROR, 120)
        stays("md logs no block", lambda: not head.run(f"cat {md}/dev-*/bad_blocks").stdout)
    finally:
        head.slow_disk("d2", 0)
        head.heal_sectors("d2")
        head.run("systemctl start vastskyd", 120)
    await_recovery(cluster, volume, 400)
    assert blocks(cluster, volume, mib=mib) == []
    blocks(cluster, volume, "write")
    scrub(cluster, volume)


def test_crashed_hosts_leg_is_dropped_with_few_superblock_updates(cluster, volume):
    """This test is the last, because the crash destroys a disk of scsi_debug."""
    head, scatter = cluster[FIRST], ["python3", "-c", SCATTER, volume]
    (own,) = (leg for leg in create(cluster, volume, f"8M --class {SECOND}") if leg.node == FIRST)

    def updates() -> int:
        block = (own.offset_bytes + superblock.OFFSET_BYTES) // BLOCK_BYTES
        read = f"dd if={own.disk_path} iflag=direct bs=4096 skip={block} count=1"
        return int(head.run(f"{read} | od -An -tu8 -j200 -N8").stdout)

    # A clean array would hold the writes behind a superblock, before they reach the leg.
    head.run("echo 0 | tee /sys/block/md[!5]*/md/safe_mode_delay")
    blocks(cluster, volume, "write", 4)
    before = updates()
    cluster[SECOND].kill()
    writes = head.begin(scatter, 120)
    head.run("until grep -q ' 400$' /sys/block/md[!5]*/inflight; do sleep 0.1; done")
    writes.result()
    print(f"{(count := updates() - before)} superblock updates")
    assert 0 < count <= 20
    assert blocks(cluster, volume, mib=4) == []
