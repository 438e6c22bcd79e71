"""Reads the I/O counters and space usage of an attached volume on request."""

from vastskyd.head.planning.pools import volume_names
from vastskyd.model.api.statistics import VolumeStatistics
from vastskyd.model.device_names import PoolName, volume_device
from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState, VolumeSpec
from vastskyd.ports.host import Clock, Kernel
from vastskyd.ports.thin_pools import PoolUsage


async def read_statistics(
    node: NodeId, desired: HeadDesiredState, volume: VolumeId, kernel: Kernel, clock: Clock
) -> VolumeStatistics:
    """Raises ConflictError if the volume has no device on this host."""
    spec = next((each for each in desired.volumes if each.id == volume and each.exposed), None)
    if spec is None:
        raise ConflictError(f"the volume is not attached to {node}")
    device = await _device(spec, kernel)
    counters = (await kernel.statistics.counters([device])).get(device)
    clock_s = clock.monotonic_s()
    if counters is None:
        raise ConflictError(f"volume {spec.name} has no device on {node} yet")
    usage = await _pool_usage(spec, kernel)
    return VolumeStatistics(
        head=node,
        epoch=spec.epoch,
        clock_s=clock_s,
        reads=counters.reads,
        read_bytes=counters.read_bytes,
        read_s=counters.read_s,
        writes=counters.writes,
        written_bytes=counters.written_bytes,
        write_s=counters.write_s,
        in_flight=counters.in_flight,
        data_bytes=None if usage is None else usage.volume_bytes,
        snapshot_bytes=None if usage is None else usage.snapshot_bytes,
    )


async def _device(spec: VolumeSpec, kernel: Kernel) -> str:
    """Returns the volume's device. That of a shared volume counts the I/O of all its users."""
    _, dm_name = volume_names(spec)
    devices = await kernel.dm.devices() if spec.shared else ()
    return next((each.device for each in devices if each.name == dm_name), volume_device(spec.name))


async def _pool_usage(spec: VolumeSpec, kernel: Kernel) -> PoolUsage | None:
    if spec.pool is None:
        return None
    try:
        return await kernel.pools.usage(PoolName(spec.id, spec.epoch), volume_names(spec)[1])
    except VastskyError:
        return None  # the I/O counters matter most while the pool is stalled
