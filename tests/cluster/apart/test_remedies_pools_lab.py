"""Fills thin pools, and follows the documented remedies for those that cannot be extended."""

import pytest

from tests.cluster.apart.remedy_fixtures import FIRST, HANG_S, show, small_cluster
from tests.cluster.volume_fixtures import needs_recovery
from tools.cluster.cluster import enrol, eventually
from tools.lab.progress import completes
from vastskyd.kernel.devicemapper.pool_tables import RESERVE_DEVICE

pytestmark = pytest.mark.lab

NAMES = ("one", "two")
SWAP = "--noflush --nolockfs --noudevsync --noudevrules"
NO_WRITE_BACK = (
    "sysctl vm.dirty_bytes=200000000 vm.dirty_background_bytes=150000000"
    " vm.dirty_writeback_centisecs=0"
)
OVERFILL = "dd if=/dev/zero bs=1M count=40"  # a first snapshot allocates 32 MiB


def await_full(head, volume_id):
    command = f"dmsetup status --noflush vastsky-pool-{volume_id} | grep out_of_data_space"
    return eventually("the pool is full", lambda: head.run(command), 15).stdout


def await_stuck(cluster, head, writes):
    for name in NAMES:
        line = f"set up vastsky-pool-{cluster.volume(name).id}"
        command = f"journalctl -u vastskyd | grep '{line}'"
        eventually("the extension hangs", lambda c=command: head.run(c), 40)
    show(cluster[FIRST], "vastskyctl status")
    assert not any(write.done() for write in writes.values())


def assert_deletion_releases_write(cluster, writes):
    assert not writes["one"].done()
    cluster.ctl("snapshot delete one@old --yes")
    assert completes(writes["one"], 45)
    assert writes["one"].result().exit == 0
    cluster.healthy("one", limit_s=20)


def test_snapshot_of_a_container_mount_may_fill_the_pool(debs):
    device, place = "/dev/vastsky/one", "'/mnt/${a} %i'"  # systemd must expand nothing
    inside = "nsenter -m -t $(systemctl show -P MainPID container)"
    with small_cluster(debs, {FIRST: 2}) as cluster:
        head = cluster[FIRST]
        enrol(head, "d0", "d1")
        cluster.ctl("volume create one 64M --attach")
        head.run(f"systemd-run --unit container -p Type=exec -p PrivateMounts=yes sleep {HANG_S}")
        head.run(f"mkfs.ext4 -qb 4096 -N 64 -E nodiscard {device} && mkdir {place}")
        head.run(f"{inside} mount {device} {place} && {inside} fallocate -l 40M {place}/big")
        cluster.ctl("snapshot create one@old")
        fill = OVERFILL.replace("zero", "urandom")
        head.run(f"{NO_WRITE_BACK} && {inside} {fill} of={place}/big conv=notrunc")
        cluster.ctl("snapshot create one@new")
        head.run(f"{inside} touch {place}/thawed")
        cluster.ctl("volume attach one@new")
        assert needs_recovery(head, device)
        assert not needs_recovery(head, f"{device}@new")
        head.run(f"debugfs -R 'cat big' {device}@new | {inside} cmp - {place}/big", 60)


def deadlock(head, name, volume_id):
    """Swaps a full pool's table while a write waits for a commit. Returns the blocked writer."""
    pool, metadata = f"vastsky-pool-{volume_id}", f"vastsky-map-{volume_id}"
    into = f"of=/dev/vastsky/{name} oflag=direct"
    head.run(f"dmsetup message {pool} 0 delete {RESERVE_DEVICE}")
    write = head.begin(f"{OVERFILL} {into} seek=1", HANG_S)
    for attempt in range(3):
        step = await_full(head, volume_id).split()[3]
        head.run(f'dmsetup load {pool} --table "$(dmsetup table {pool})"')
        head.run(f"dmsetup suspend {SWAP} {metadata}")
        for command in (
            f"dmsetup message {pool} 0 set_transaction_id {step} {step}",
            f"chrt --idle 0 dd if=/dev/zero {into} bs=64k count=1 seek={900 + attempt}",
            f"dmsetup resume {SWAP} {pool}",
        ):
            call = head.begin(command, HANG_S)
            assert not completes(call, 1), call.result()
        head.run(f"dmsetup resume {SWAP} {metadata}")
        if not completes(call, 3):
            return write
    pytest.fail("this kernel may no longer have the deadlock")


@pytest.fixture(scope="class")
def deadlocked(debs):
    with small_cluster(debs, {FIRST: 2}) as cluster:
        head = cluster[FIRST]
        enrol(head, "d0", "d1")
        for name in NAMES:
            cluster.ctl(f"volume create {name} 64M --attach")
        cluster.ctl("snapshot create one@old two@old")
        head.run("echo kept | dd of=/dev/vastsky/two conv=fsync")
        ids = {name: cluster.volume(name).id for name in NAMES}
        head.run("systemctl stop vastskyd")  # it would extend the pools in time
        writes = {name: deadlock(head, name, ids[name]) for name in NAMES}
        head.run("systemctl start vastskyd", 60)
        cluster.online(20)
        await_stuck(cluster, head, writes)
        yield cluster, writes


class TestPoolWithoutItsReserve:
    def test_deleting_a_snapshot_ends_the_hang(self, deadlocked):
        assert_deletion_releases_write(*deadlocked)

    def test_reset_ends_the_hang(self, deadlocked):
        cluster, writes = deadlocked
        assert not writes["two"].done()
        cluster[FIRST].kill()
        cluster.power_on(FIRST)
        cluster.attached("two", 30)
        cluster[FIRST].run(f"{OVERFILL} of=/dev/vastsky/two oflag=direct seek=1")
        assert cluster[FIRST].run("head -c 4 /dev/vastsky/two").stdout == "kept"
