"""Derives a host's own metrics: the volumes that are attached to it, its disks, and their I/O."""

from collections.abc import Mapping, Sequence
from typing import Final

from vastskyd.model.api.views import DiskView, LocalVolume
from vastskyd.model.ids import VolumeId
from vastskyd.model.metrics import SERIES_MAX, Family, Metric, Steps
from vastskyd.node.local_view import DEGRADED, REBUILDING, STALLED
from vastskyd.ports.block_counters import BlockCounters

_VOLUME: Final = ("volume", "volume_id")
_DISK: Final = ("disk", "disk_id")

BUILD = Metric("vastsky_build_info", "The release of vastskyd; always 1", ("version",))
CONNECTED = Metric("vastsky_manager_reachable", "Whether this host is connected to the manager")
PROBLEMS = Metric(
    "vastsky_host_problems", "The number of vastskyd tasks on this host that are currently failing"
)
LOCAL_STATE = Metric(
    "vastsky_local_volume_state",
    "The state of a volume that is attached to this host, as its kernel shows it; always 1",
    (*_VOLUME, "state"),
)
LONGEST_PAUSE = Metric(
    "vastsky_volume_longest_pause_seconds",
    "The longest recent time for which a leg without a working path blocked the volume's I/O",
    _VOLUME,
)
DISK = Metric("vastsky_disk_info", "A disk of this host; always 1", (*_DISK, "serial", "device"))
DISK_SIZE = Metric("vastsky_disk_size_bytes", "The disk's size", _DISK)
DISK_FREE = Metric("vastsky_disk_free_bytes", "The disk's free space for volumes", _DISK)
DISK_ZEROED = Metric(
    "vastsky_disk_zeroed_bytes", "The part of the disk's free space that is zeroed", _DISK
)
TEMPERATURE = Metric("vastsky_disk_temperature_celsius", "The disk's temperature", _DISK)
WEAR = Metric(
    "vastsky_disk_wear_ratio", "The used share of the disk's rated life; may exceed 1", _DISK
)


def _io_metrics(prefix: str, what: str, labels: tuple[str, ...]) -> tuple[Metric, ...]:
    """Returns the metrics of the fields of BlockCounters, named like those of node_exporter."""
    fields = (
        ("reads_completed_total", "Completed reads from {}"),
        ("read_bytes_total", "Bytes read from {}"),
        ("read_time_seconds_total", "Total time spent on reads from {}"),
        ("writes_completed_total", "Completed writes to {}"),
        ("written_bytes_total", "Bytes written to {}"),
        ("write_time_seconds_total", "Total time spent on writes to {}"),
        ("io_now", "I/O requests in flight on {}"),
        ("io_time_seconds_total", "Total time during which {} was busy"),
    )
    return tuple(Metric(f"{prefix}_{name}", about.format(what), labels) for name, about in fields)


VOLUME_IO = _io_metrics("vastsky_volume", "the volume", _VOLUME)
DISK_IO = _io_metrics("vastsky_disk", "the disk", _DISK)

_WORST_FIRST = (STALLED, "failed", DEGRADED, REBUILDING)


# --- volumes -----------------------------------------------------------------------------


def shown_volumes(volumes: Sequence[LocalVolume]) -> list[LocalVolume]:
    """Returns the volumes to export as metrics, unhealthy ones first."""
    return sorted(volumes, key=_rank)[:SERIES_MAX]


def _rank(volume: LocalVolume) -> int:
    return _WORST_FIRST.index(volume.state) if volume.state in _WORST_FIRST else len(_WORST_FIRST)


def volume_metrics(
    volumes: Sequence[LocalVolume],
    io: Mapping[str, BlockCounters],
    pauses_s: Mapping[VolumeId, float],
) -> Steps:
    """Yields the metric families of these volumes. `io` is keyed by device path."""
    yield Family(LOCAL_STATE, (((each.name, each.id, each.state), 1) for each in volumes))
    yield Family(LONGEST_PAUSE, (((v.name, v.id), pauses_s.get(v.id, 0.0)) for v in volumes))
    yield from _io_families(VOLUME_IO, [((v.name, v.id), io.get(v.device)) for v in volumes])


def _io_families(
    metrics: tuple[Metric, ...], found: Sequence[tuple[tuple[str, ...], BlockCounters | None]]
) -> Steps:
    for metric, name in zip(metrics, BlockCounters.__struct_fields__, strict=True):
        yield Family(
            metric, ((ids, getattr(each, name)) for ids, each in found if each is not None)
        )


# --- disks -------------------------------------------------------------------------------


def enrolled(disks: Sequence[DiskView]) -> list[DiskView]:
    return [disk for disk in disks if disk.id][:SERIES_MAX]


def disk_metrics(disks: Sequence[DiskView], counters: Mapping[str, BlockCounters]) -> Steps:
    """Yields the metric families of these enrolled disks. `counters` is keyed by device path."""
    ids = {disk.id: (disk.path, disk.id) for disk in disks}
    yield Family(DISK, (((*ids[disk.id], disk.serial, disk.device), 1) for disk in disks))
    yield Family(DISK_SIZE, ((ids[disk.id], disk.size_bytes) for disk in disks))
    yield Family(DISK_FREE, ((ids[disk.id], disk.free_bytes) for disk in disks))
    yield Family(DISK_ZEROED, ((ids[disk.id], disk.zeroed_bytes) for disk in disks))
    read = [(ids[disk.id], disk.smart) for disk in disks if disk.smart is not None]
    temperatures = ((each, smart.temperature_c) for each, smart in read)
    yield Family(TEMPERATURE, ((each, c) for each, c in temperatures if c is not None))
    wear = ((each, smart.wear_percent) for each, smart in read)
    yield Family(WEAR, ((each, percent / 100) for each, percent in wear if percent is not None))
    yield from _io_families(DISK_IO, [(ids[disk.id], counters.get(disk.device)) for disk in disks])
