"""Encrypted volumes on real kernels. The tests build on each other, and after each one all disks
are searched for plaintext.

The guests encrypt in software, so the volumes are small.
"""

import mmap
from collections.abc import Iterator
from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, Writer, eventually, make_cluster
from tools.cluster.writer import BLOCK_BYTES, MAGIC
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

HEAD, STANDBY = "head2", "head1"
DEVICE, PLACE = "/dev/vastsky/secret", "/mnt/secret"
MARK = "plaintext-that-no-disk-may-hold"
KEY_FILE = "/run/cluster.key"
JOB_S = 600


@pytest.fixture(scope="module")
def cluster(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Cluster]:
    with Lab() as lab:
        yield make_cluster(
            lab, debs, stores=("store1", "store2"), disk_mib=256, generous_timeouts=True
        )


@pytest.fixture(scope="module")
def key(cluster: Cluster) -> bytes:
    cluster.ctl(f"cluster key create > {KEY_FILE}")
    return cluster[STANDBY].get(KEY_FILE)


def disks_with(cluster: Cluster, *texts: bytes) -> set[str]:
    """Searches the files behind all cluster disks."""
    found = set()
    for store in cluster.hosts.stores:
        for disk in cluster[store].disks:
            with (
                cluster[store].disk_file(disk).open("rb") as file,
                mmap.mmap(file.fileno(), 0, prot=mmap.PROT_READ) as content,
            ):
                found |= {store for text in texts if content.find(text) >= 0}
    return found


def assert_no_plaintext(cluster: Cluster, key: bytes) -> None:
    assert disks_with(cluster, b"LUKS\xba\xbe") == set(cluster.hosts.stores)
    assert not disks_with(cluster, MARK.encode(), MAGIC, key.strip()[-64:])


def assert_has_file(cluster: Cluster, head: str, name: str, options: str = "ro") -> None:
    mount = f"mkdir -p /mnt/other && mount -o {options} /dev/vastsky/{name} /mnt/other"
    found = cluster[head].run(f"{mount} && grep -c {MARK} /mnt/other/file; umount /mnt/other", 120)
    assert found.stdout == "20000\n"


def test_snapshot_growth_clone_and_failover(cluster: Cluster, key: bytes) -> None:
    head, standby = cluster[HEAD], cluster[STANDBY]
    cluster.ctl("volume create secret 24M --encrypt", 120)
    refused = head.run(f"vastskyctl volume attach secret {HEAD}", 60, check=False)
    assert f"which {HEAD} lacks" in refused.stderr
    for guest in (head, standby):
        guest.run("vastskyctl cluster key load", 120, stdin=key)
    cluster.ctl(f"volume set secret --standby {STANDBY}")
    cluster.ctl(f"volume attach secret {HEAD}", 180)
    assert head.run(f"blockdev --getsize64 {DEVICE}").stdout == f"{24 << 20}\n"
    assert not head.run("udevadm settle; grep -rl crypto_LUKS /run/udev/data || true", 60).stdout

    head.run(f"mkfs.ext4 -q {DEVICE} && mkdir -p {PLACE} && mount {DEVICE} {PLACE}", 120)
    writer = Writer(head, f"{PLACE}/blocks", "secret", 2 << 20, slots=32, pause_s=0.5).begin()
    writer.goes_on(5)
    head.run(f"yes {MARK} | head -n 20000 > {PLACE}/file")  # only the freeze flushes it
    cluster.ctl("snapshot create secret@one", JOB_S)
    cluster.ctl("volume attach secret@one", 180)
    assert_has_file(cluster, HEAD, "secret@one", "ro,noload")
    head.run("vastskyctl volume grow secret 32M --fs", JOB_S)
    assert head.run(f"blockdev --getsize64 {DEVICE}").stdout == f"{32 << 20}\n"
    writer.goes_on(5)
    writer.end()
    cluster.ctl("volume clone secret@one copy", JOB_S)
    cluster.ctl(f"volume attach copy {STANDBY}", 180)
    assert_has_file(cluster, STANDBY, "copy")
    cluster.ctl("volume detach copy", 120)

    writer.begin().goes_on(5)
    head.kill()
    writer.lost_power()
    eventually("the volume fails over", lambda: cluster.volume("secret").head == STANDBY, 180)
    cluster.attached("secret", 180)
    cluster.power_on(HEAD)
    standby.run(f"mkdir -p {PLACE} && mount {DEVICE} {PLACE}", 120)
    writer.verify(standby)
    assert_no_plaintext(cluster, key)

    # The rebooted head unlocks with its stored key, and the mounted volume is taken by force.
    cluster.online()
    cluster.ctl(f"volume failover secret {HEAD} --yes", 300)
    assert_has_file(cluster, HEAD, "secret")
    eventually(
        "the fenced head has no device",
        lambda: not any("VASTSKY-" in each for each in cluster.hosts.leftovers(STANDBY)),
        120,
    )
    search = "journalctl -b | grep -cFf /run/key; grep -rlFf /run/key /var/lib/vastsky /run/vastsky"
    for guest in (head, standby):
        guest.put("/run/key", key.strip()[-64:])
        assert guest.run(search, 120, check=False).stdout == "0\n"


def test_export_backup_and_rollback(cluster: Cluster, key: bytes) -> None:
    head = cluster[HEAD]
    cluster.ctl("volume create imported 24M --encrypt --thin", 180)
    cluster.ctl(f"volume attach imported {HEAD}", 180)
    export = "vastskyctl volume export secret@one - --decrypt"
    head.run(f"set -o pipefail; {export} | vastskyctl volume import imported -", JOB_S)
    assert_has_file(cluster, HEAD, "imported")

    head.put("/run/password", b"correct-horse-battery", 0o600)
    options = f"--password-file /run/password --head {HEAD}"
    head.run(f"vastskyctl backup target add local /var/backups/vastsky {options}", JOB_S)
    cluster.ctl("backup create imported", JOB_S)
    cluster.ctl(f"backup restore imported restored --head {HEAD}", JOB_S)
    cluster.ctl(f"volume attach restored {STANDBY}", 180)
    assert_has_file(cluster, STANDBY, "restored")

    extract = "vastskyctl backup extract /var/backups/vastsky imported /var/tmp/image"
    head.run(f"{extract} --password-file /run/password && ! grep -q {MARK} /var/tmp/image", JOB_S)
    head.run("cryptsetup open --readonly /var/tmp/image extracted", 120, stdin=key)
    head.run("cmp -n 4M /dev/mapper/extracted /dev/vastsky/imported && cryptsetup close extracted")

    head.run(f"dd if=/dev/zero of={DEVICE} bs=1M count=1 oflag=direct", 60)
    cluster.ctl("volume detach secret", 180)
    cluster.ctl("snapshot rollback secret@one --yes", 120)
    cluster.ctl(f"volume attach secret {HEAD}", 180)
    assert_has_file(cluster, HEAD, "secret")
    assert_no_plaintext(cluster, key)


def test_each_user_of_a_shared_guest_disk_decrypts_it(cluster: Cluster, key: bytes) -> None:
    cluster.ctl("volume create both 528K --encrypt --shared --for-guest", 180)
    for name in (HEAD, STANDBY):
        cluster.ctl(f"volume attach both {name} --also", 180)
    device = "/dev/vastsky/both"
    assert cluster[STANDBY].run(f"blockdev --getsize64 {device}").stdout == f"{528 << 10}\n"
    cluster.ctl("volume grow both 4M", 180)
    writers = [
        Writer(cluster[name], device, name, slots=32, shift_bytes=number * BLOCK_BYTES).begin()
        for number, name in enumerate((HEAD, STANDBY))
    ]
    cluster.ctl(f"volume move both {STANDBY}", 180)
    for writer in writers:
        writer.goes_on(5)
        writer.end()
        writer.verify(cluster[HEAD])
    assert_no_plaintext(cluster, key)
    cluster.ctl("volume detach both", 180)


def test_the_search_finds_the_plaintext_of_an_unencrypted_volume(cluster: Cluster) -> None:
    cluster.ctl("volume create plain 8M", 120)
    cluster.ctl(f"volume attach plain {HEAD}", 180)
    cluster[HEAD].run(f"echo {MARK} | dd of=/dev/vastsky/plain conv=fsync")
    assert disks_with(cluster, MARK.encode()) == set(cluster.hosts.stores)
