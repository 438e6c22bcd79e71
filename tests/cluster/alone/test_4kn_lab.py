"""A volume on disks with 4096-byte sectors, one of them in its head."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tools.cluster.cluster import SETTINGS, Cluster, eventually
from tools.cluster.hosts import Hosts
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

MIB = 1 << 20
ONE, OTHERS = "head1", ("store1", "store2")
DEVICE, PLACE = "/dev/vastsky/data", "/mnt/4kn"
# All block devices under the volume, with their logical sectors.
STACK = f"lsblk -snro NAME,TYPE,LOG-SEC {DEVICE}"


@pytest.fixture
def lab(lab_template: None, debs: tuple[Path, ...]) -> Iterator[Lab]:
    """The manager and head, which has a disk as well. Each host has a 4Kn disk, and the second one
    has another disk, with more room, that no volume of these may touch."""
    with Lab() as lab:
        plan = {name: [Disk("k", 96 * MIB, sector_bytes=4096)] for name in (ONE, *OTHERS)}
        plan["store1"].append(Disk("p", 256 * MIB))
        hosts, settings = Hosts(lab, (ONE,), OTHERS), SETTINGS.format(rebuild_delay_s=30)
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, settings))
        guest = lab[ONE]
        hosts.init()
        hosts.join_all()
        Cluster(lab, hosts).await_managers()
        disks = [f"{name}:{lab[name].disk_link(disk.name)}" for name in plan for disk in plan[name]]
        eventually("the disks are there", lambda: offered(guest) >= set(disks), 90)
        guest.run(f"vastskyctl disk enrol {' '.join(disks)}", 120)
        yield lab


def shown(guest: Guest, words: str) -> Any:
    return json.loads(guest.run(f"vastskyctl {words} --json", 60).stdout)


def offered(guest: Guest) -> set[str]:
    return {f"{each['node']}:{each['path']}" for each in shown(guest, "disk list --all")["disks"]}


def assert_all_show_4096(guest: Guest) -> None:
    """The legs too, through NBD as on the disk in this host: md would refuse to take in one with
    larger sectors than the array has."""
    rows = [line.split() for line in guest.run(STACK).stdout.splitlines()]
    assert len(rows) > 3, rows
    assert {row[-1] for row in rows} == {"4096"}, rows


def test_a_file_system_is_made_and_written_on_4kn_disks(lab: Lab) -> None:
    one = lab[ONE]
    one.run("vastskyctl volume create data 40M --copies 2 --attach", 180)
    assert_all_show_4096(one)
    one.run(f"mkfs.ext4 -q -F {DEVICE} && mkdir -p {PLACE} && mount {DEVICE} {PLACE}", 120)
    one.run(f"dd if=/dev/urandom of={PLACE}/file bs=1M count=8 conv=fsync status=none", 120)
