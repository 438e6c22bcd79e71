"""Moves legs to new disks and into another class, while a program writes."""

from pathlib import Path

import pytest

from tools.cluster.cluster import Cluster, Writer, enrol, eventually
from tools.cluster.hosts import MANAGER, MIB, Hosts
from tools.lab.disks import Disk
from tools.lab.lab import Lab

pytestmark = pytest.mark.lab

OLD, NEW = ("nvme0", "nvme1"), ("nvme2", "nvme3")
LIMIT_S = 300


def test_rebalancing_and_a_change_of_class(lab_template: None, debs: tuple[Path, ...]) -> None:
    with Lab() as lab:
        hosts = Hosts(lab, heads=(MANAGER,), stores=())
        plan = {MANAGER: [Disk(name, 128 * MIB) for name in (*OLD, *NEW)]}
        lab.up(plan, debs, lambda guest: hosts.prepare(guest, ""))
        cluster, guest = Cluster(lab, hosts), lab[MANAGER]
        cluster.ctl(f"cluster init --single {hosts.addresses(MANAGER)}", 90)
        enrol(guest, *OLD)
        writers = {}
        for name in ("idle", "used"):
            cluster.ctl(f"volume create {name} 32M --class ssd --attach", 120)
            writers[name] = Writer(guest, f"/dev/vastsky/{name}", name).begin()
            writers[name].goes_on()
        writers["idle"].end()
        cluster.ctl("volume detach idle")

        enrol(guest, *NEW)
        assert [disk.disk_class for disk in hosts.disks() if disk.id] == ["ssd"] * 4
        assert "2 legs would move" in cluster.ctl("cluster rebalance --dry-run").stdout
        cluster.ctl("cluster rebalance", LIMIT_S)
        eventually(
            "each disk has one leg",
            lambda: [len(disk.volumes) for disk in hosts.disks() if disk.id] == [1] * 4,
            60,
        )
        assert "no legs need to move" in cluster.ctl("cluster rebalance", 60).stdout

        others = {disk.path for disk in hosts.disks() if disk.volumes == ("idle",)}
        cluster.ctl(f"disk set {' '.join(others)} --class cold")
        assert "legs of idle are on disks of another class" in cluster.ctl("status").stdout
        cluster.ctl("volume set used --class cold", LIMIT_S)
        assert {leg.disk_path for leg in cluster.volume("used").segments[0].legs} == others

        writers["used"].goes_on()
        writers["used"].end()
        cluster.ctl("volume attach idle", 120)
        for writer in writers.values():
            writer.verify()
        assert "leg-lost" not in cluster.ctl("events --json --lines 1000").stdout

        cut_power_during_a_move(cluster, writers["used"], others)


def cut_power_during_a_move(cluster: Cluster, writer: Writer, old_disks: set[str]) -> None:
    def disks() -> set[str]:
        return {leg.disk_path for leg in cluster.volume("used").segments[0].legs}

    cluster.put_settings("[rebuild]\nrate_min_kib_s = 1024\nrate_max_kib_s = 1024\n")
    writer.begin().goes_on()
    cluster.ctl("volume set used --class ssd --no-wait")
    eventually("a leg is being copied", lambda: writer.guest.run("grep recovery /proc/mdstat"), 60)
    writer.guest.kill()
    writer.lost_power()
    cluster.power_on(MANAGER)
    cluster.attached("used")
    cluster.put_settings("")
    eventually("both legs have moved", lambda: not disks() & old_disks, LIMIT_S)
    cluster.healthy("used")
    writer.verify()
