"""What the data path is measured with: jobs for fio, and the kernel's own counters."""

import json
import re
from collections.abc import Callable, Iterable, Mapping
from functools import partial

import msgspec

from tools.lab.guest import Guest
from tools.lab.lab import Lab

RUN_S = 8

# The files of Python's library, which every guest has. `sync` is part of the job.
#
# A small file system has blocks of 1 KiB by default, a larger one of 4 KiB. For an NVMe disk the
# kernel merges few writes of such small blocks, since its requests may have no gaps in a page
# (`virt_boundary_mask`).
_FILL = """\
set -e
mkfs.ext4 -qF -b 4096 {device}
mkdir -p /run/bench
mount {device} /run/bench
begun=$(date +%s%N)
cp -r /usr/lib/python3/dist-packages /run/bench/
sync -f /run/bench
echo $(($(date +%s%N) - begun)) $(find /run/bench -type f | wc -l)
umount /run/bench
"""


class Speed(msgspec.Struct, frozen=True):
    """What a job did: requests a second, and how many in all. fio also reports the latency of
    its reads or writes, whichever are more."""

    iops: float
    requests: int
    mean_ms: float = 0
    p99_ms: float = 0


def stop_daemons(lab: Lab) -> None:
    """Stops vastskyd on all hosts. I/O goes on without it, and it would take time of the emulated
    processors: it looks at all devices when a program has closed one."""
    lab.run("systemctl stop vastskyd", 60)


def run_fio(options: str, head: Guest, device: str) -> Speed:
    command = (
        f"fio --name=job --filename={device} --direct=1 --ioengine=libaio --time_based"
        f" --runtime={RUN_S} --lat_percentiles=1 --output-format=json {options}"
    )
    (job,) = json.loads(head.run(command, 120).stdout)["jobs"]
    ways = (job["read"], job["write"])
    latency = max(ways, key=lambda way: way["total_ios"])["lat_ns"]
    return Speed(
        iops=sum(way["iops"] for way in ways),
        requests=sum(way["total_ios"] for way in ways),
        mean_ms=latency["mean"] / 1e6,
        p99_ms=latency.get("percentile", {}).get("99.000000", 0) / 1e6,
    )


def warm_up(head: Guest, device: str) -> None:
    """Writes to each 16 MiB, so that a short run shows the steady state. md cleans its bitmap
    after a pause of a minute or two, whereas DRBD's activity log stays active."""
    options = "--direct=1 --ioengine=libaio --iodepth=16 --bs=4k --rw=write:16380k --io_size=80k"
    head.run(f"fio --name=warm --filename={device} {options}", 120)


def fill_file_system(head: Guest, device: str) -> Speed:
    """Returns how many files a second are written."""
    nanoseconds, files = map(int, head.run(_FILL.format(device=device), 300).stdout.split())
    return Speed(files / nanoseconds * 1e9, files)


Job = Callable[[Guest, str], Speed]
"""Does something with a device on a head."""

SMALL_FILES = "small files copied to a new ext4"

_FIO_OPTIONS = {
    "4 KiB random writes, queue depth 32": "--rw=randwrite --bs=4k --iodepth=32",
    "4 KiB random writes, queue depth 1": "--rw=randwrite --bs=4k --iodepth=1",
    "4 KiB writes, each with fsync": "--rw=randwrite --bs=4k --iodepth=1 --fsync=1",
    "4 KiB random reads, queue depth 1": "--rw=randread --bs=4k --iodepth=1",
    "4 KiB random reads, queue depth 32": "--rw=randread --bs=4k --iodepth=32",
    "1 MiB sequential writes": "--rw=write --bs=1M --iodepth=4",
    "1 MiB sequential reads": "--rw=read --bs=1M --iodepth=4",
    "8 KiB database mix: 70 % reads, fsync every 16 writes": (
        "--rw=randrw --rwmixread=70 --bs=8k --iodepth=8 --fsync=16"
    ),
}


def all_jobs(seconds: int = RUN_S) -> dict[str, Job]:
    """Returns the jobs by description. Those of fio run for `seconds`."""
    timed = {what: f"{options} --runtime={seconds}" for what, options in _FIO_OPTIONS.items()}
    jobs: dict[str, Job] = {what: partial(run_fio, options) for what, options in timed.items()}
    return jobs | {SMALL_FILES: fill_file_system}


def writing(jobs: Mapping[str, Job]) -> dict[str, Job]:
    return {what: job for what, job in jobs.items() if "write" in what or what == SMALL_FILES}


def reading(jobs: Mapping[str, Job]) -> dict[str, Job]:
    return {what: job for what, job in jobs.items() if what not in writing(jobs)}


def batched_writes(seconds: int) -> dict[str, Job]:
    """md's bitmap passes single submissions through a workqueue, but not batches."""
    batches = "--iodepth_batch=4 --iodepth_batch_complete_min=4"
    options = f"--rw=randwrite --bs=4k --iodepth=32 {batches} --runtime={seconds}"
    return {"4 KiB random writes, queue depth 32, batches of 4": partial(run_fio, options)}


JOBS = all_jobs()


class Counts(msgspec.Struct, frozen=True):
    """What hosts have done since they were started."""

    writes: int = 0
    kib: int = 0
    flushes: int = 0
    packets: int = 0
    switches: int = 0
    busy_ms: int = 0
    forced_writes: int = 0

    def __add__(self, other: "Counts") -> "Counts":
        pairs = zip(msgspec.structs.astuple(self), msgspec.structs.astuple(other), strict=True)
        return Counts(*(one + two for one, two in pairs))

    def since(self, before: "Counts") -> "Counts":
        pairs = zip(msgspec.structs.astuple(self), msgspec.structs.astuple(before), strict=True)
        return Counts(*(now - then for now, then in pairs))


# Begins with the NVMe controllers of other hosts.
COUNTERS = """\
cd /sys/class/nvme; grep -lvs pcie */transport | sed 's:/.*::; s:^:remote :'
cat /proc/diskstats /proc/net/dev /proc/stat
"""


def counts(guests: Iterable[Guest]) -> Counts:
    """Adds up the counters of the hosts: those of their data disks, of their networks, and those of
    the scheduler."""
    total = Counts()
    for guest in guests:
        total += parse_counts(guest.run(COUNTERS).stdout)
        for name in guest.cached_disks:
            seen = guest.disk_cache(name).counts()
            kib = seen.written_bytes // 1024
            total += Counts(seen.writes, kib, seen.flushes, forced_writes=seen.forced_writes)
    return total


def parse_counts(text: str) -> Counts:
    """Reads /proc/diskstats (Documentation/admin-guide/iostats.rst in Linux: 5 has the writes, 7
    the sectors written, 16 the flushes, counted after the device's name), /proc/net/dev (2 has the
    packets received, 10 those sent) and /proc/stat (all times are in hundredths of a second). A
    program's flush is also one of the writes, without data."""
    found, remote = Counts(), []
    for line in text.splitlines():
        words = line.split()
        if words and words[0] == "remote":
            remote.append(words[1])
        elif len(words) > 17 and (disk := re.fullmatch(r"(nvme\d+)n\d+", words[2])):
            if disk[1] in remote:
                continue
            numbers = [int(word) for word in words[3:]]
            found += Counts(writes=numbers[4], kib=numbers[6] // 2, flushes=numbers[15])
        elif words and words[0].startswith("eth"):
            found += Counts(packets=int(words[2]) + int(words[10]))
        elif words and words[0] == "ctxt":
            found += Counts(switches=int(words[1]))
        elif words and words[0] == "cpu":
            user, nice, system, _idle, _waiting, interrupts, soft = map(int, words[1:8])
            found += Counts(busy_ms=10 * (user + nice + system + interrupts + soft))
    return found
