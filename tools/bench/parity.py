"""Measures raid5 beside raid1, and beside the same md array built by hand. `./run bench --parity`
runs it.

The array has 4+1 legs on the six disks of three storage hosts, which the head reaches by NBD. Each
of these disks has a twin outside the cluster, and the hand-built array has its legs and journal on
the twins of the volume's disks. It has the same chunk size, durability and queue limits, but no
dm-multipath. All disks are throttled, so that they are the bottleneck, as on servers.
"""

import re
import statistics
import time
from collections.abc import Mapping, Sequence
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import NamedTuple

from tools.bench.jobs import run_fio, stop_daemons
from tools.bench.rounds import spread
from tools.cluster.checks import require
from tools.cluster.cluster import Cluster, make_cluster
from tools.cluster.deviations import for_benchmark
from tools.cluster.hosts import DISKS, MANAGER, STORES
from tools.cluster.parity import arrays
from tools.lab.download import download
from tools.lab.guest import Disk, Guest
from tools.lab.lab import Lab
from vastskyd.model.api import views
from vastskyd.model.segment_layout import extent_length
from vastskyd.model.units import GIB, KIB, MIB, SECTOR_BYTES, TIB
from vastskyd.transports.nbd.queue_limits import REQUEST_KIB, REQUESTS

HEAD = "head2"
DATA_LEGS = 4
RAID5, RAID1, BY_HAND, ONE_DISK = "raid5", "raid1", "by hand", "one disk"
VOLUMES = {
    # Large enough for a journal of the full size.
    RAID5: f"1G --layout raid5 --legs {DATA_LEGS + 1}",
    RAID1: "1G --layout raid1 --copies 2",
}
DISK_MIB = 2048
SEGMENT_BYTES = 64 * GIB
LIMIT_S = 300

# Two emulated cores must be able to saturate five disks, and no request may time out.
DISK_BYTES_S, DISK_REQUESTS_S = 2 * MIB, 40
RUN_S = 5
SEQUENTIAL_READS = "1 MiB sequential reads"
JOBS = {
    SEQUENTIAL_READS: "--rw=read --bs=1M --iodepth=2",
    "1 MiB sequential writes": "--rw=write --bs=1M --iodepth=2",
    "4 KiB random reads, queue depth 16": "--rw=randread --bs=4k --iodepth=16",
    "4 KiB random writes, queue depth 16": "--rw=randwrite --bs=4k --iodepth=16",
}
BY_HAND_TARGET, DISKS_TARGET = 0.95, 0.8

BURST_MIB = 12
"""With its parity, this almost fills the quarter of the journal after which md reclaims space
(drivers/md/raid5-cache.c, r5l_load_log)."""


def device_of(volume: str) -> str:
    return f"/dev/vastsky/{volume}"


def verdict(is_met: bool) -> str:
    return "met" if is_met else "MISSED"


# --- request counts


class Requests(NamedTuple):
    """The requests at all legs of a volume. Writes include empty flushes."""

    reads: int | None = None
    read_kib: int | None = None
    writes: int | None = None
    written_kib: int | None = None

    def __str__(self) -> str:
        pairs = zip(self, ("reads", "KiB read", "writes", "KiB written"), strict=True)
        return ", ".join(f"{count} {what}" for count, what in pairs if count)

    def is_within(self, limits: "Requests") -> bool:
        pairs = zip(self, limits, strict=True)
        return all(limit is None or (count or 0) <= limit for count, limit in pairs)


PROBES = {
    "4 KiB write": ("pwritev", 4 * KIB),
    "1 MiB write": ("pwritev", MIB),
    "1 MiB read": ("preadv", MIB),
}
# The same arrays built by hand needed this much, with the bitmap's bits already set.
REQUEST_LIMITS = {
    (RAID5, "4 KiB write"): Requests(reads=2, writes=6, written_kib=32),
    # Measured as 3.8 MiB, to one decimal. Data and parity are 1.25 MiB, and are written three
    # times: to both journal replicas and to the legs.
    (RAID5, "1 MiB write"): Requests(written_kib=int(3.85 * KIB)),
    (RAID5, "1 MiB read"): Requests(reads=16, read_kib=KIB),
    (RAID1, "4 KiB write"): Requests(writes=2, written_kib=8),
    (RAID1, "1 MiB write"): Requests(written_kib=2 * KIB),
    (RAID1, "1 MiB read"): Requests(read_kib=KIB),
}
_PROBE_COUNT = 9

# Each request goes to another MiB, which is not in md's stripe cache. The device stays open, since
# udev would probe it after each close.
_PROBE = """\
import mmap, os, pathlib
uuids = pathlib.Path("/sys/block").glob("dm-*/dm/uuid")
legs = [each for each in uuids if each.read_text().startswith("VASTSKY-LEG-{volume}-")]
def counters():
    return "".join((leg.parents[1] / "stat").read_text() for leg in legs)
device, buffer = os.open("{device}", os.O_RDWR | os.O_DIRECT), mmap.mmap(-1, {size_bytes})
readings = [counters()]
for mib in range({first}, {first} + {count}):
    os.{call}(device, [buffer], mib << 20)
    readings.append(counters())
print(*readings, sep="\\n", end="")
"""


def median_requests(text: str) -> Requests:
    """Returns the median increase between readings of the legs' counters, which leaves out md's
    occasional superblock and bitmap updates. Fields 0, 2, 4 and 6 count reads, sectors read, writes
    and sectors written (Documentation/block/stat.rst in Linux)."""
    readings = [[line.split() for line in part.splitlines()] for part in text.split("\n\n")]

    def increase(field: int) -> int:
        totals = [sum(int(leg[field]) for leg in reading) for reading in readings]
        return statistics.median_high(b - a for a, b in pairwise(totals))

    sectors_per_kib = KIB // SECTOR_BYTES
    return Requests(
        increase(0), increase(2) // sectors_per_kib, increase(4), increase(6) // sectors_per_kib
    )


def count_requests(cluster: Cluster) -> None:
    print(f"Requests at all legs per application request, median of {_PROBE_COUNT}:")
    for number, ((name, what), limits) in enumerate(REQUEST_LIMITS.items()):
        call, size_bytes = PROBES[what]
        script = _PROBE.format(
            volume=cluster.volume(name).id, device=device_of(name), call=call,
            size_bytes=size_bytes, first=number * _PROBE_COUNT, count=_PROBE_COUNT,
        )  # fmt: skip
        printed = cluster[HEAD].run("udevadm settle && python3", 120, stdin=script.encode()).stdout
        found = median_requests(printed)
        require(any(found), f"the legs of volume {name} have counted no requests")
        met = verdict(found.is_within(limits))
        print(f"    {name}, {what}: {found}; at most {limits}: {met}", flush=True)


# --- the array built by hand

_PACKAGES = ("libnl-genl-3-200", "nbd-client")
_FIRST_PORT = 10700
_FIRST_NBD = 32
"""vastskyd takes the lowest free devices. The driver creates higher ones on demand."""
_JOURNAL, _ARRAY = "/dev/md200", "/dev/md201"
_SLICE_BYTES = 512 * MIB

_EXPORT = """\
set -e
dmsetup create hand{number} --table "0 {sectors} linear $(readlink -f {disk}) {start}"
systemd-run --quiet --unit hand{number} -p Type=forking qemu-nbd --fork --persistent --format raw \\
    --cache directsync --aio native --export-name hand --bind {address} --port {port} \\
    /dev/mapper/hand{number}
"""
_CONNECT = f"""\
set -e
nbd-client {{address}} {{port}} /dev/{{name}} -name hand -timeout 60
echo {REQUESTS} > /sys/block/{{name}}/queue/nr_requests
echo {REQUEST_KIB} > /sys/block/{{name}}/queue/max_sectors_kb
"""
# Without AUTO, udev would assemble the arrays as soon as it finds a superblock.
_CREATE = f"""\
set -e
mkdir -p /etc/mdadm
echo 'AUTO -all' >> /etc/mdadm/mdadm.conf
udevadm settle
create="mdadm --create --metadata=1.2 --assume-clean --run --quiet"
$create {_JOURNAL} --level=1 --bitmap=internal --raid-devices={{copy_count}} {{copies}}
udevadm settle
$create {_ARRAY} --level=5 --chunk={{chunk_kib}}K --bitmap=none --write-journal={_JOURNAL} \\
    --raid-devices={{leg_count}} {{legs}}
udevadm settle
"""


def twin(disk: str) -> str:
    return f"{disk}-twin"


class ByHand:
    """Builds the reference devices from qemu-nbd, nbd-client and mdadm."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._head = cluster[HEAD]
        self._places: list[tuple[str, str]] = []

    def build(self, packages: Sequence[Path]) -> dict[str, str]:
        """Returns the copy of the raid5 volume, and a single disk."""
        self._cluster.lab.each(_plug_twins, STORES)
        for package in packages:
            self._head.put(f"/run/{package.name}", package.read_bytes())
        self._head.run("dpkg --force-depends --unpack /run/*.deb", 120)
        view = self._cluster.volume(RAID5)
        (segment,), (journal,), (array,) = view.segments, view.journals, arrays(self._head)
        legs, copies = self._connect_like(segment), self._connect_like(journal)
        script = _CREATE.format(
            legs=" ".join(legs), leg_count=len(legs), chunk_kib=array.chunk_size // KIB,
            copies=" ".join(copies), copy_count=len(copies),
        )  # fmt: skip
        self._head.run(script, 120)
        return {BY_HAND: _ARRAY, ONE_DISK: self._connect(self._places[0], _SLICE_BYTES)}

    def _connect_like(self, segment: views.SegmentView) -> list[str]:
        data_legs = segment.data_legs or 1
        length_bytes = extent_length(segment.length_bytes, with_array=True, data_legs=data_legs)
        return [self._connect(place, length_bytes) for place in self._cluster.disks_of(segment)]

    def _connect(self, place: tuple[str, str], length_bytes: int) -> str:
        """Exports the next slice of this disk's twin, and returns its device on the head."""
        store, disk = self._cluster[place[0]], twin(place[1])
        number, start_bytes = len(self._places), self._places.count(place) * _SLICE_BYTES
        self._places.append(place)
        server = {"address": store.address("A"), "port": _FIRST_PORT + number}
        script = _EXPORT.format(
            number=number, disk=store.disk_link(disk), start=start_bytes // SECTOR_BYTES,
            sectors=length_bytes // SECTOR_BYTES, **server,
        )  # fmt: skip
        store.run(script, 60)
        name = f"nbd{_FIRST_NBD + number}"
        self._head.run(_CONNECT.format(name=name, **server), 60)
        return f"/dev/{name}"


def _plug_twins(store: Guest) -> None:
    for disk in DISKS:
        store.plug_disk(Disk(twin(disk), DISK_MIB * MIB))


# --- throughput


def throttle(lab: Lab, *, on: bool) -> None:
    limits = (DISK_BYTES_S, DISK_REQUESTS_S) if on else (0, 0)
    for store in STORES:
        for disk in lab[store].disks:
            lab[store].slow_disk(disk, *limits)


def comparison(speeds: Mapping[str, Sequence[float]]) -> list[str]:
    """Returns a line for the ratios of raid5 to each other device, which are taken per round."""
    references = {
        BY_HAND: ("the array built by hand", 1, BY_HAND_TARGET),
        RAID1: ("raid1", 1, None),
        ONE_DISK: (f"{DATA_LEGS} disks", DATA_LEGS, DISKS_TARGET),
    }
    lines = []
    for name, (label, factor, target) in references.items():
        if name in speeds:
            pairs = zip(speeds[RAID5], speeds[name], strict=True)
            ratios = [ours / (factor * theirs) for ours, theirs in pairs]
            lines.append(f"{spread(ratios)} of {label}")
            if target is not None:
                lines[-1] += f"; at least {target}: {verdict(statistics.median(ratios) >= target)}"
    return lines


def compare(head: Guest, devices: Mapping[str, str], rounds: int) -> None:
    print(
        f"Throughput of raid5 with {DATA_LEGS}+1 legs, median and range of {rounds} rounds"
        f" ({DISK_REQUESTS_S} IOPS and {DISK_BYTES_S // MIB} MiB/s per disk):"
    )
    for what, options in JOBS.items():
        names = [name for name in devices if name != ONE_DISK or what == SEQUENTIAL_READS]
        speeds: dict[str, list[float]] = {name: [] for name in names}
        for number in range(rounds):
            # A seed per round, or later rounds would find their stripes in md's cache.
            fio = partial(
                run_fio, f"--size=256M --runtime={RUN_S} --randseed={number + 1} {options}", head
            )
            for name in reversed(names) if number % 2 else names:
                speeds[name].append(fio(devices[name]).iops)
        medians = ", ".join(f"{name} {statistics.median(speeds[name]):.1f}/s" for name in names)
        print(f"    {what}: {medians}", *comparison(speeds), sep="\n        ", flush=True)


# --- memory and journal replay


def kernel_bytes(meminfo: str) -> int:
    """Returns the memory that is neither free, nor a cache, nor a process's own."""
    kib = {name: int(size) for name, size in re.findall(r"^(\w+): +(\d+) kB", meminfo, re.M)}
    others = ("MemFree", "Buffers", "Cached", "AnonPages", "SReclaimable")
    return (kib["MemTotal"] - sum(kib[name] for name in others)) * KIB


def measure_memory(cluster: Cluster, rounds: int) -> None:
    """Leaves the volume freshly attached, with one burst of writes in its journal."""
    head, used_mib = cluster[HEAD], []
    for _ in range(rounds):
        cluster.ctl(f"volume detach {RAID5}", LIMIT_S)
        detached = kernel_bytes(head.run("cat /proc/meminfo").stdout)
        cluster.ctl(f"volume attach {RAID5} {HEAD}", LIMIT_S)
        burst = f"dd if=/dev/zero of={device_of(RAID5)} bs=1M count={BURST_MIB} oflag=direct"
        attached = kernel_bytes(head.run(f"{burst} && cat /proc/meminfo", 120).stdout)
        used_mib.append((attached - detached) / MIB)
    per_tib = [each * (TIB // SEGMENT_BYTES) for each in used_mib]
    print(
        f"Kernel memory of the head after writes, in MiB: {spread(used_mib, 1)} per segment;"
        f" {spread(per_tib, 0)} per TiB in segments of {SEGMENT_BYTES // GIB} GiB",
        flush=True,
    )


class Replay(NamedTuple):
    rows: int
    took_s: float


def replays(kernel_log: str) -> list[Replay]:
    """Returns the journal replays in the output of dmesg. md logs the level before a replay
    (drivers/md/raid5.c, raid5_run), and the rows after it (raid5-cache.c, r5l_recovery_log)."""
    started_s, found = {}, []
    for at_s, array, text in re.findall(r"^\[ *([\d.]+)\] md/raid:(\w+): (.*)", kernel_log, re.M):
        if text.startswith("raid level"):
            started_s[array] = float(at_s)
        elif rows := re.search(r"(\d+) data-parity stripes", text):
            found.append(Replay(int(rows[1]), float(at_s) - started_s[array]))
    return found


def measure_replay(cluster: Cluster) -> None:
    cluster[HEAD].kill()
    throttle(cluster.lab, on=True)
    begun_s = time.monotonic()
    cluster.ctl(f"volume failover {RAID5} {MANAGER} --yes", LIMIT_S)
    took_s = time.monotonic() - begun_s
    found = replays(cluster[MANAGER].run("dmesg").stdout)
    if not found:
        raise SystemExit("md reclaimed the journal before the power cut; run the benchmark again")
    rows, replay_s = max(found)
    print(
        f"Journal replay after {BURST_MIB} MiB of writes and a power cut, on throttled disks:"
        f" {rows} rows in {replay_s:.1f} s ({1000 * replay_s / rows:.0f} ms per row);"
        f" the whole failover took {took_s:.1f} s"
    )


def run(debs: Sequence[Path], rounds: int, build: Path) -> None:
    packages = [download(name, build) for name in _PACKAGES]
    with Lab() as lab:
        cluster = make_cluster(
            lab,
            debs,
            disk_mib=DISK_MIB,
            rebuild_delay_s=600,
            generous_timeouts=True,
            deviations=for_benchmark(),
        )
        cluster.ctl("cluster set --failure-domain disk")
        for name, options in VOLUMES.items():
            cluster.ctl(f"volume create {name} {options} --transport nbd", LIMIT_S)
            cluster.ctl(f"volume attach {name} {HEAD}", LIMIT_S)
            cluster.healthy(name, limit_s=LIMIT_S)
        count_requests(cluster)
        devices = {name: device_of(name) for name in VOLUMES} | ByHand(cluster).build(packages)
        stop_daemons(lab)
        throttle(lab, on=True)
        compare(lab[HEAD], devices, rounds)
        throttle(lab, on=False)
        lab.run("systemctl start vastskyd", 120)
        cluster.online()
        cluster.healthy(RAID5, limit_s=LIMIT_S)
        measure_memory(cluster, rounds)
        measure_replay(cluster)
