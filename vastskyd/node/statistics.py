"""Reads a volume's I/O counters and space usage, and this host's load, on request only."""

from collections.abc import Sequence
from operator import sub

from msgspec.structs import asdict, astuple

from vastskyd.head.planning.pools import volume_names
from vastskyd.model.api.statistics import VolumeStatistics
from vastskyd.model.api.views import ClusterLoad, Load
from vastskyd.model.device_names import PoolName, volume_dm_name
from vastskyd.model.disk_selection import kernel_path
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec
from vastskyd.model.state.reported_state import DiskCondition, DiskStatus
from vastskyd.ports.block_counters import BlockCounters
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.thin_pools import PoolUsage

_INTERVAL_S = 1.0


async def read_statistics(
    node: NodeId, desired: HeadDesiredState, volume: VolumeId, kernel: Kernel, clock: Clock
) -> VolumeStatistics:
    """Raises ConflictError if the volume has no device on this host."""
    spec = next((each for each in desired.volumes if each.id == volume and each.exposed), None)
    if spec is None:
        raise ConflictError(f"the volume is not attached to {node}")
    device = (await _volume_devices([spec], kernel)).get(volume, "")
    counters = (await kernel.statistics.counters([device])).get(device)
    clock_s = clock.monotonic_s()
    if counters is None:
        raise ConflictError(f"volume {spec.name} has no device on {node} yet")
    usage = await _pool_usage(spec, kernel)
    return VolumeStatistics(
        head=node,
        epoch=spec.epoch,
        clock_s=clock_s,
        **{name: value for name, value in asdict(counters).items() if name != "busy_s"},
        data_bytes=None if usage is None else usage.volume_bytes,
        snapshot_bytes=None if usage is None else usage.snapshot_bytes,
    )


async def measure_load(
    node: NodeId, head: HeadDesiredState, disks: Sequence[DiskStatus], kernel: Kernel, clock: Clock
) -> ClusterLoad:
    """Omits devices that are missing, or whose counters restart or wrap around meanwhile."""
    specs = [each for each in head.volumes if each.exposed]
    present = [each for each in disks if each.condition is DiskCondition.PRESENT]
    devices: dict[str, str] = {each.id: kernel_path((each.path, *each.aliases)) for each in present}
    devices.update((await _volume_devices(specs, kernel)).items())
    before, began_s = await kernel.statistics.counters([*devices.values()]), clock.monotonic_s()
    await clock.sleep(_INTERVAL_S)
    after, took_s = await kernel.statistics.counters([*before]), clock.monotonic_s() - began_s
    deltas = {device: _delta(before[device], counters) for device, counters in after.items()}

    def load(key: str, name: str, *parts: BlockCounters) -> Load:
        count = sum(each.reads + each.writes for each in parts)
        return Load(
            id=key,
            name=name,
            node=node,
            iops=round(count / took_s),
            rate_bytes=round(sum(each.read_bytes + each.written_bytes for each in parts) / took_s),
            write_rate_bytes=round(sum(each.written_bytes for each in parts) / took_s),
            latency_s=sum(each.read_s + each.write_s for each in parts) / count if count else None,
        )

    def with_total(names: dict[str, str]) -> tuple[tuple[Load, ...], tuple[Load, ...]]:
        known = {key: delta for key in names if (delta := deltas.get(devices.get(key, "")))}
        total = (load(node, node, *known.values()),) if known else ()
        return tuple(load(key, names[key], delta) for key, delta in known.items()), total

    volume_loads, heads = with_total({each.id: each.name for each in specs})
    disk_loads, storage = with_total({each.id: each.path for each in present})
    return ClusterLoad(volumes=volume_loads, disks=disk_loads, heads=heads, storage=storage)


def _delta(before: BlockCounters, after: BlockCounters) -> BlockCounters | None:
    delta = BlockCounters(*map(sub, astuple(after), astuple(before)))
    return None if min(delta.reads, delta.writes, delta.read_s, delta.write_s) < 0 else delta


async def _volume_devices(specs: Sequence[VolumeSpec], kernel: Kernel) -> dict[VolumeId, str]:
    """Returns the kernel devices, which a rename does not affect. That of a shared volume counts
    the I/O of all its users."""
    ids = {volume_names(s)[1] if s.shared else volume_dm_name(s.name): s.id for s in specs}
    devices = await kernel.dm.devices() if specs else ()
    return {ids[each.name]: each.device for each in devices if each.name in ids}


async def _pool_usage(spec: VolumeSpec, kernel: Kernel) -> PoolUsage | None:
    if spec.pool is None:
        return None
    try:
        return await kernel.pools.usage(PoolName(spec.id, spec.epoch), volume_names(spec)[1])
    except VastskyError:
        return None  # the I/O counters matter most while the pool is stalled
