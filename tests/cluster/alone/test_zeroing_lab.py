"""Counts the sectors that `volume create` writes, before and after background zeroing."""

from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, enrol, eventually
from tools.cluster.hosts import MANAGER, MIB, SETTINGS_FILE, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab
from vastskyd.model.units import SECTOR_BYTES

pytestmark = pytest.mark.lab

DISKS = ("nvme0", "nvme1")
DISK_MIB = 2300
SIZES_MIB = (100, 1000)
# Beyond the volumes of the first round, and within the large one of the second.
OLD_DATA_MIB = 1500


def written_mib(cluster: Cluster, name: str, size_mib: int) -> list[float]:
    """Creates a volume, and returns what each disk has written, including write-zeroes commands."""
    guest = cluster[MANAGER]
    names = (f"$(basename $(readlink -f {guest.disk_link(disk)}))" for disk in DISKS)
    count = "awk '{print $7}' " + " ".join(f"/sys/block/{each}/stat" for each in names)
    before = guest.run(count).stdout.split()
    cluster.ctl(f"volume create {name} {size_mib}M --copies 2", 180)
    pairs = zip(before, guest.run(count).stdout.split(), strict=True)
    written = [(int(new) - int(old)) * SECTOR_BYTES / MIB for old, new in pairs]
    print(f"{name}, {size_mib} MiB: the disks wrote {written} MiB")
    return written


def test_creation_on_zeroed_space_writes_only_metadata(
    lab_template: None, debs: tuple[Path, ...]
) -> None:
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=())
        plan = {MANAGER: [Disk(name, DISK_MIB * MIB) for name in DISKS]}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, "[zeroing]\nrate_max_kib_s = 0\n"))
        cluster, guest = Cluster(lab, hosts), lab[MANAGER]
        links = [guest.disk_link(name) for name in DISKS]
        for link in links:
            guest.run(f"dd if=/dev/urandom of={link} bs=1M seek={OLD_DATA_MIB} count=1 conv=fsync")
        cluster.ctl(f"cluster init --single {hosts.addresses(MANAGER)}", 90)
        enrol(guest, *DISKS)

        for size_mib in SIZES_MIB:
            written = written_mib(cluster, f"before{size_mib}", size_mib)
            assert all(size_mib <= each <= size_mib + 8 for each in written), written

        guest.put(SETTINGS_FILE, b"")
        guest.run("systemctl reload vastskyd", 60)
        eventually(
            "all free space is zeroed",
            lambda: all(
                d.zeroing == "done" and d.zeroed_bytes == d.free_bytes for d in hosts.disks()
            ),
            180,
        )
        for link in links:
            read = f"dd if={link} bs=1M skip={OLD_DATA_MIB} count=1 iflag=direct status=none"
            guest.run(f"{read} | cmp -n {MIB} - /dev/zero")

        guest.run("systemctl restart vastskyd", 120)
        eventually("it reports", lambda: all(d.zeroing == "done" for d in hosts.disks()), 90)
        for size_mib in SIZES_MIB:
            written = written_mib(cluster, f"after{size_mib}", size_mib)
            assert all(each < 1 for each in written), written
