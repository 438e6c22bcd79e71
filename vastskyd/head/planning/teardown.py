"""Plans how devices are removed that are not in the desired state."""

from collections.abc import Mapping

from vastskyd.head.planning.actions import (
    DeviceAction,
    Disconnect,
    DisconnectInitiators,
    EndWriters,
    FailCopy,
    FailLegIo,
    FailPool,
    RemoveCopy,
    RemovePool,
    RemoveStaleDevice,
    StopQueueing,
    UnmapCloneSource,
    UnmapLeg,
    UnmapVolume,
)
from vastskyd.head.planning.layouts.table import SEGMENT_LAYOUTS
from vastskyd.head.planning.observed import LegFailure, ObservedDevices, kernel_name
from vastskyd.model.ids import ExtentId, VolumeId


def plan_teardown(
    volume: VolumeId,
    observed: ObservedDevices,
    failures: Mapping[ExtentId, LegFailure],
    *,
    force: bool,
) -> tuple[DeviceAction, ...]:
    """Returns the actions that remove the volume's topmost remaining layer.

    With `force`, queued I/O fails first, and the device's users get errors.
    """
    legs = [leg for leg in observed.legs.values() if leg.name.volume == volume]
    seen = observed.volumes.get(volume)
    copies = [copy for (owner, _), copy in sorted(observed.copies.items()) if owner == volume]
    pool = observed.pools.get(volume)
    clones = tuple(observed.clone_sources.get(volume, ()))
    released: list[DeviceAction] = []
    if force:
        # First of all, so that remote clients get neither false successes nor I/O errors.
        released += [DisconnectInitiators(volume)] if seen is not None else []
        # Working legs fail first. Otherwise md would continue with them alone and acknowledge
        # writes of an attachment that has ended. Writes that they already accepted still wait for
        # the other legs. When those fail, md acknowledges these writes, so the writers are killed
        # before that.
        used = [leg for leg in legs if leg.queues_io or leg.paths]
        released += [FailLegIo(leg.name) for leg in used if observed.works(leg)]
        released += [EndWriters(seen.dm_name)] if seen is not None else []
        released += [EndWriters(name) for name in clones]
        released += [FailLegIo(leg.name) for leg in used if not observed.works(leg)]
        for layout in SEGMENT_LAYOUTS.values():
            released += layout.fail_io(volume, observed)
        released += [FailCopy(copy.name) for copy in copies if copy.status.source]
        released += [FailPool(pool.name)] if pool is not None and pool.made else []
    if snapshots := observed.snapshots.get(volume):
        return (*released, *(UnmapVolume(name, force) for name in snapshots.values()))
    if seen is not None and not seen.broken_off:
        return (*released, UnmapVolume(seen.dm_name, force))
    # Nobody can write any more, so no acknowledgement depends on these legs.
    released += [
        StopQueueing(leg.name)
        for leg in legs
        if leg.queues_io and not force and leg.name.extent in failures
    ]
    if clones:
        return (*released, UnmapCloneSource(clones, force))
    if pool is not None:
        return (*released, RemovePool(pool.name))
    if copies:
        return (*released, *(RemoveCopy(copy.name) for copy in copies))
    for layout in SEGMENT_LAYOUTS.values():
        if actions := layout.tear_down(volume, observed):
            return (*released, *actions)
    if legs:
        return (*released, *(UnmapLeg(leg.name) for leg in legs))
    if seen is not None:
        return (UnmapVolume(seen.dm_name, force),)
    return ()


def plan_stale_devices(observed: ObservedDevices) -> dict[VolumeId, tuple[RemoveStaleDevice, ...]]:
    """Returns the actions that remove abandoned devices that are no longer open."""
    plans: dict[VolumeId, tuple[RemoveStaleDevice, ...]] = {}
    for stale in observed.stale_devices:
        if not stale.open_count:
            action = RemoveStaleDevice(stale.dm_name)
            plans[stale.volume] = (*plans.get(stale.volume, ()), action)
    return plans


def plan_orphan_paths(
    observed: ObservedDevices, wanted: frozenset[tuple[ExtentId, int]]
) -> tuple[Disconnect, ...]:
    """Returns the actions that close connections that no leg uses.

    `wanted` holds the extents and epochs in the desired state.
    """
    in_use = {name for leg in observed.legs.values() for name in leg.paths}
    return tuple(
        Disconnect(path.device)
        for path in observed.paths
        if path.name.network >= 0
        and (path.name.extent, path.name.epoch) not in wanted
        and kernel_name(path.device) not in in_use
    )
