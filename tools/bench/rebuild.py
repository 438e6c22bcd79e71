"""How fast a lost disk is rebuilt, by the speed of a disk. `./run bench --rebuild` runs it.

The disks are held to a rate that the hosts manage easily, so that the disks decide, as on servers.
One is pulled. The others are read from and written to at once, and each serves one copy at a time,
so at best half of them are written to at full speed. Only volumes that lose a copy are in use.
"""

import time
from collections.abc import Sequence
from pathlib import Path

import msgspec

from tools.cluster.cluster import Cluster, eventually, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.cluster.hosts import DISKS, MIB
from tools.lab.lab import Lab
from vastskyd.model.api import views
from vastskyd.model.cluster.records import VolumeState

HEAD = "head1"
STORES = ("store1", "store2", "store3")
RETIRED = (STORES[-1], DISKS[-1])
"""One disk is taken away first, so that an even number is left when another one is lost."""
DISK_MIB = 4096
VOLUMES, VOLUME_MIB = 8, 768
"""Enough for a disk to have copies in common with several others."""
DISK_BYTES_S = 8 * MIB
"""Slower disks would exceed the request timeout: see docs/internals/data-path.md."""
_SECTOR_BYTES = 512


class Work(msgspec.Struct, frozen=True):
    """What a disk has done since its host was started."""

    read_mib: float
    written_mib: float
    busy_s: float


def work_of_disks(cluster: Cluster) -> dict[str, Work]:
    """Returns the work of each disk by the kernel's counters (Documentation/block/stat.rst in
    Linux: 2 has the sectors read, 6 those written, 9 the milliseconds with requests)."""
    found = {}
    for store in STORES:
        for disk in cluster[store].disks:
            name = f"$(basename $(readlink -f {cluster[store].disk_link(disk)}))"
            counters = cluster[store].run(f"cat /sys/block/{name}/stat").stdout.split()
            read, written = (int(counters[each]) * _SECTOR_BYTES / MIB for each in (2, 6))
            found[f"{store}-{disk}"] = Work(read, written, int(counters[9]) / 1000)
    return found


def _is_whole(cluster: Cluster) -> bool:
    listed = cluster.hosts.look(views.VolumeList, "ListVolumes").volumes
    return all(volume.health == "redundant" for volume in listed)


def _are_created(cluster: Cluster) -> bool:
    listed = cluster.hosts.look(views.VolumeList, "ListVolumes").volumes
    return all(volume.state is VolumeState.AVAILABLE for volume in listed)


def _retire_one(cluster: Cluster) -> None:
    node, disk = RETIRED
    cluster.ctl(f"disk retire {cluster.disk_of(node, disk).id}", 120)
    cluster[node].unplug_disk(disk)


def _make_volumes(cluster: Cluster) -> dict[str, list[tuple[str, str]]]:
    """Returns the disks of each volume."""
    names = [f"v{number}" for number in range(VOLUMES)]
    for name in names:
        cluster.ctl(f"volume create {name} {VOLUME_MIB}M --no-wait", 300)
    eventually("the volumes are created", lambda: _are_created(cluster), 300)
    return {name: cluster.leg_disks(name) for name in names}


def run(debs: Sequence[Path]) -> None:
    with Lab() as lab:
        cluster = make_cluster(
            lab, debs, heads=(HEAD,), stores=STORES, disk_mib=DISK_MIB, deviations=for_benchmark()
        )
        _retire_one(cluster)
        disks = _make_volumes(cluster)
        legs = [leg for two in disks.values() for leg in two]
        # An even number of copies, since two can be rebuilt at a time.
        node, disk = max(
            sorted(set(legs)), key=lambda leg: (legs.count(leg) % 2 == 0, legs.count(leg))
        )
        hit = [name for name, two in disks.items() if (node, disk) in two]
        for name in hit:
            cluster.ctl(f"volume attach {name} {HEAD}", 300)
            cluster.healthy(name, limit_s=300)
        for store in STORES:
            for each in lab[store].disks:
                if (store, each) != (node, disk):
                    lab[store].slow_disk(each, DISK_BYTES_S)
        before, begun_s = work_of_disks(cluster), time.monotonic()
        lab[node].unplug_disk(disk)
        eventually("the rebuild begins", lambda: not _is_whole(cluster), 60)
        eventually("all copies are there again", lambda: _is_whole(cluster), 1200)
        took_s = time.monotonic() - begun_s
        after = work_of_disks(cluster)
    lost_mib = len(hit) * VOLUME_MIB
    rate = lost_mib * MIB / took_s / DISK_BYTES_S
    print(f"{lost_mib} MiB of a lost disk were copied in {took_s:.0f} s, at {rate:.2f} times the")
    print(
        f"rate of one disk; {len(after)} disks remain, so at most {len(after) // 2} can be targets"
    )
    for name, now in sorted(after.items()):
        read, written, busy_s = (
            end - begin
            for end, begin in zip(
                msgspec.structs.astuple(now), msgspec.structs.astuple(before[name]), strict=True
            )
        )
        print(
            f"    {name}: {read:.0f} MiB read, {written:.0f} MiB written, busy for {busy_s:.0f} s"
        )
