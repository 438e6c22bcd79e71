"""Reads the I/O counters of disks."""

from collections.abc import Iterable
from pathlib import Path

from msgspec.structs import replace

from vastskyd.kernel import sysfs
from vastskyd.model.errors import NotFoundError
from vastskyd.model.units import SECTOR_BYTES
from vastskyd.ports.disks import Activity

_CLASS = Path("/sys/class/block")
_WAITING = 11  # index of the requests in flight


def of_disks(kernel_names: Iterable[str]) -> dict[str, Activity]:
    return {name: found for name in kernel_names if (found := _of_disk(_CLASS / name))}


def of_drive(kernel_name: str) -> Activity:
    if found := _read(sysfs.whole(_CLASS / kernel_name)):
        return found
    raise NotFoundError(f"there is no disk {kernel_name}")


def _of_disk(disk: Path) -> Activity | None:
    """Drivers without blk-mq do their own accounting. Native NVMe multipath omits partitions, and
    the requests that wait for a controller (nvme_mpath_start_request in
    drivers/nvme/host/multipath.c). The extents on the disk count those."""
    drive = sysfs.whole(disk)
    if (drive / "mq").exists():
        return _read(disk)
    counted = _read(drive)
    if counted is None or not counted.done or sysfs.attribute(drive / "queue/iostats") == "0":
        return counted  # without completions, every busy disk would seem to hang
    holders = (_read(_CLASS / name) for name in sysfs.names(disk / "holders"))
    above = sum(each.waiting for each in holders if each)
    return replace(counted, waiting=max(counted.waiting, above))


def _read(device: Path) -> Activity | None:
    # The attribute has the fields of a line of /proc/diskstats, from the fourth on.
    line = f"0 0 {device.name} {sysfs.attribute(device / 'stat')}"
    return parse_diskstats(line).get(device.name)


def parse_diskstats(text: str) -> dict[str, Activity]:
    """Parses /proc/diskstats: Documentation/admin-guide/iostats.rst in the kernel."""
    found = {}
    for line in text.splitlines():
        fields = line.split()
        if len(fields) <= _WAITING or not all(map(str.isdigit, fields[3 : _WAITING + 1])):
            continue
        _, _, name, reads, _, read, read_ms, writes, _, written, write_ms, waiting, *_ = fields
        took_s = (int(read_ms) + int(write_ms)) / 1000
        moved_bytes = (int(read) + int(written)) * SECTOR_BYTES
        done, written_bytes = int(reads) + int(writes), int(written) * SECTOR_BYTES
        found[name] = Activity(done, took_s, int(waiting), moved_bytes, written_bytes)
    return found
