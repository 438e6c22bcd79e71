"""Loads that saturate a guest's disk or CPU."""

import json
from concurrent.futures import Future
from typing import NamedTuple

from tools.cluster.cluster import Cluster, eventually
from tools.lab.guest import Guest, Result

WRITERS = 16
SEGMENT_MIB = 16

_FIO = "fio --bs=4k --direct=1 --thread --time_based --group_reporting --output-format=json"
_DEEP = "--ioengine=libaio --iodepth=32"


class Writes(NamedTuple):
    iops: float
    longest_s: float


def create_segmented(head: Guest, name: str) -> None:
    """Creates a volume with a segment for each writer, as many as 1 TiB has by default."""
    head.run(f"vastskyctl volume create {name} {SEGMENT_MIB}M", 120)
    for count in range(2, WRITERS + 1):
        head.run(f"vastskyctl volume grow {name} {count * SEGMENT_MIB}M", 120)


def queue_of(guest: Guest, disk: str) -> str:
    return f"/sys/block/$(basename $(readlink -f {guest.disk_link(disk)}))/queue"


def make_hard_disk(guest: Guest, disk: str) -> None:
    """Limits the disk to a hard disk's speed, and to its queue if the driver's is longer."""
    guest.slow_disk(disk, 150_000_000, 150)
    queue = f"{queue_of(guest, disk)}/nr_requests"
    guest.run(f"test $(cat {queue}) -le 64 || echo 64 > {queue}")


def begin_reading(guest: Guest, disk: str, seconds: int, jobs: int = 1) -> Future[Result]:
    job = f"--name=reader --filename={guest.disk_link(disk)} --rw=randread --numjobs={jobs}"
    return guest.begin(f"{_FIO} {_DEEP} --runtime={seconds} {job}", timeout_s=seconds + 120)


def _segment_jobs(device: str) -> str:
    """Returns a writer for the third quarter of each segment."""
    where = f"--offset={SEGMENT_MIB // 2}M --size={SEGMENT_MIB // 4}M"
    spread = f"--numjobs={WRITERS} --offset_increment={SEGMENT_MIB}M"
    return f"--name=writer --filename={device} --rw=randwrite {spread} {where}"


def saturate(head: Guest, device: str, seconds: int, kib: int = 4) -> Writes:
    """Keeps 512 writes in flight."""
    command = f"{_FIO} {_DEEP} --runtime={seconds} {_segment_jobs(device)} --bs={kib}k"
    return writes_of(head.run(command, seconds + 300))


def begin_writing_segments(head: Guest, device: str, seconds: int) -> Future[Result]:
    """Writes to each segment twice a second. Returns once that has begun."""
    command = f"{_FIO} --thinktime=500000 --runtime={seconds} {_segment_jobs(device)}"
    running = head.begin(command, timeout_s=seconds + 300)
    opened = f"dmsetup info -c --noheadings -o open {device}"
    eventually("fio writes", lambda: int(head.run(opened).stdout) >= WRITERS, 120)
    return running


def begin_writing(head: Guest, devices: list[str], seconds: int, rate: int) -> Future[Result]:
    """Writes to each device `rate` times per second. Returns once that has begun."""
    written = f"awk '{{print $5}}' /sys/block/$(basename $(readlink -f {devices[-1]}))/stat"
    before = head.run(written).stdout
    jobs = " ".join(f"--name=writer --filename={device}" for device in devices)
    options = f"--rw=randwrite --size=512k --thinktime={10**6 // rate} --runtime={seconds}"
    running = head.begin(f"{_FIO} {options} {jobs}", timeout_s=seconds + 300)
    eventually("fio writes", lambda: head.run(written).stdout != before, 120)
    return running


def writes_of(fio: Result) -> Writes:
    (job,) = json.loads(fio.stdout[fio.stdout.index("{") :])["jobs"]
    return Writes(job["write"]["iops"], job["write"]["lat_ns"]["max"] / 1e9)


def dropped_legs(cluster: Cluster) -> list[str]:
    logs = cluster.lab.run("journalctl -u vastskyd -o cat", 60).values()
    return [line for log in logs for line in log.stdout.splitlines() if "fell behind" in line]


def connections(head: Guest) -> set[str]:
    """Returns the identifiers of the head's connections. Each new one has another."""
    others = "/sys/class/iscsi_session/*/initiatorname /sys/class/nvme/*/reconnect_delay"
    return set(
        head.run(f"cat /sys/block/nbd*/backend; grep -H . {others}", check=False).stdout.split()
    )
