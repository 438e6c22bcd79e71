"""Plans how devices are removed that are not in the desired state."""

from collections.abc import Mapping

from vastskyd.head.planning.actions import (
    CloseGates,
    DeviceAction,
    Disconnect,
    DisconnectInitiators,
    EndWriters,
    FailCopy,
    FailLegIo,
    FailPool,
    HoldLegIo,
    RemoveCopy,
    RemovePool,
    RemoveStaleDevice,
    UnmapCloneSource,
    UnmapLeg,
    UnmapVolume,
)
from vastskyd.head.planning.encryption import UnmapCipher
from vastskyd.head.planning.layouts.array_legs import release_leg
from vastskyd.head.planning.layouts.table import SEGMENT_LAYOUTS
from vastskyd.head.planning.leg_paths import disconnect, leg_keys
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    ObservedVolume,
    kernel_name,
    member_state,
    needed_members,
)
from vastskyd.head.planning.parity_actions import FailParityIo
from vastskyd.head.planning.use_actions import FailBase, FailLink, ReleaseBase
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.md import MdArray, MemberState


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
    released = _fail_io(volume, observed) if force else []
    if snapshots := observed.snapshots.get(volume):
        return (*released, *(UnmapVolume(name, force) for name in snapshots.values()))
    if seen is not None and seen.is_base:
        return (*released, *_remove_base(seen, observed, force=force))
    if seen is not None and not seen.broken_off:
        return (*released, UnmapVolume(seen.dm_name, force))
    rebuilds = () if force else _rebuilding_arrays(volume, observed)
    if not all(_can_continue(array, observed, failures) for array in rebuilds):
        return plan_teardown(volume, observed, failures, force=True)
    commits = pool is not None and pool.made
    if not force and (stalled := _stalled_arrays(volume, observed, failures, commits=commits)):
        # Either their legs are dropped as usual, or the arrays stop as in a power cut.
        if commits and all(_can_continue(array, observed, failures) for array in stalled):
            return ()
        return plan_teardown(volume, observed, failures, force=True)
    # Nobody can write any more, so no acknowledgement depends on these legs.
    released += [
        release_leg(leg, observed)
        for leg in legs
        if leg.queues_io and not force and leg.name.extent in failures
    ]
    ciphers = [UnmapCipher(each.dm_name) for each in observed.ciphers.get(volume, {}).values()]
    released += ciphers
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
    return tuple(ciphers)


def _remove_base(
    base: ObservedVolume, observed: ObservedDevices, *, force: bool
) -> tuple[DeviceAction, ...]:
    """Removes the base. `force` also fails the head's own use, which may have unflushed writes."""
    use = observed.use_of(base)
    if force:
        return (*(() if use is None else (FailLink(use.link()),)), FailBase(base.dm_name))
    if use is None:
        return (UnmapVolume(base.dm_name, force=False),)
    return (ReleaseBase(base.dm_name, use.link()),)


def _fail_io(volume: VolumeId, observed: ObservedDevices) -> list[DeviceAction]:
    """Returns the actions that fail the volume's I/O, without acknowledging any of it."""
    legs = [leg for leg in observed.legs.values() if leg.name.volume == volume]
    seen, pool = observed.volumes.get(volume), observed.pools.get(volume)
    copies = [copy for (owner, _), copy in sorted(observed.copies.items()) if owner == volume]
    # First of all, so that remote clients get neither false successes nor I/O errors.
    released: list[DeviceAction] = []
    if seen is not None and not seen.is_base:
        released.append(DisconnectInitiators(volume))
    # No leg fails until all are held. md would continue with the others and acknowledge writes of
    # an attachment that has ended, and it would record the failure on them. Writes that one leg has
    # already completed are acknowledged when the others fail, so flushes must fail before that.
    used = sorted((leg for leg in legs if leg.queues_io or leg.paths), key=_fails_io)
    released += [HoldLegIo(leg.name) for leg in used if leg.paths]
    local = tuple(leg.name for leg in used if leg.queues_io and observed.is_local(leg))
    tops = (*(() if seen is None else (seen.dm_name,)), *observed.clone_sources.get(volume, ()))
    released += [EndWriters(name, local) for name in tops]
    gated = [array.device for (of, _), array in sorted(observed.arrays.items()) if of == volume]
    gated += [copy.status.device for copy in copies]
    released += [CloseGates(tuple(gated))] if used and gated else []
    released += [FailLegIo(leg.name) for leg in used]
    released += [
        FailParityIo(array.device)
        for array in observed.parity_arrays(volume).values()
        if array.running and not array.broken
    ]
    for layout in SEGMENT_LAYOUTS.values():
        released += layout.fail_io(volume, observed)
    released += [FailCopy(copy.name) for copy in copies if copy.status.source]
    released += [FailPool(pool.name)] if pool is not None and pool.made else []
    return released


def _fails_io(leg: ObservedLeg) -> bool:
    return not leg.queues_io


def _rebuilding_arrays(volume: VolumeId, observed: ObservedDevices) -> list[MdArray]:
    """Returns the arrays in which md would take a failing source for bad sectors, and record them
    on the other legs (drivers/md/raid1.c, fix_sync_read_error)."""
    targets = {MemberState.RECOVERING, MemberState.SPARE}
    return [
        array
        for (owner, _), array in observed.arrays.items()
        if owner == volume and array.level == 1 and not targets.isdisjoint(array.members.values())
    ]


def _stalled_arrays(
    volume: VolumeId,
    observed: ObservedDevices,
    failures: Mapping[ExtentId, LegFailure],
    *,
    commits: bool,
) -> list[MdArray]:
    """Returns the arrays whose failed legs must not just stop queueing.

    With parity, md would record each as failed, and write the journal without a quorum. With
    write-back, it would acknowledge the flush before a pool's last commit, which would then map
    blocks that were never written.
    """

    def waits(leg: ObservedLeg) -> bool:
        return leg.queues_io and leg.name.extent in failures

    stalled = [
        array
        for journal, parity in observed.parity_arrays(volume).items()
        for array in (parity, observed.arrays.get((volume, journal)))
        if array is not None and (array.broken or any(map(waits, observed.members(array))))
    ]
    return stalled + [
        array
        for (owner, _), array in observed.arrays.items()
        if commits and owner == volume
        if any(waits(leg) and observed.is_cached(leg) for leg in observed.members(array))
    ]


def _can_continue(
    array: MdArray, observed: ObservedDevices, failures: Mapping[ExtentId, LegFailure]
) -> bool:
    good = sum(
        member_state(array, leg) is MemberState.IN_SYNC and leg.name.extent not in failures
        for leg in observed.members(array)
    )
    return not array.broken and good >= needed_members(array)


def plan_stale_devices(observed: ObservedDevices) -> dict[VolumeId, tuple[RemoveStaleDevice, ...]]:
    """Returns the actions that remove abandoned devices that are no longer open."""
    plans: dict[VolumeId, tuple[RemoveStaleDevice, ...]] = {}
    for stale in observed.stale_devices:
        if not stale.open_count:
            action = RemoveStaleDevice(stale.dm_name)
            plans[stale.volume] = (*plans.get(stale.volume, ()), action)
    return plans


def wanted_paths(
    desired: HeadDesiredState, observed: ObservedDevices, in_use: Mapping[VolumeId, object]
) -> frozenset[tuple[ExtentId, int]]:
    """Returns the extents and epochs that may have connections. A volume that should be detached
    needs new ones only while it is `in_use`."""
    specs = (spec for spec in desired.volumes if spec.attached or in_use.get(spec.id))
    mapped = (key for key in leg_keys(desired.volumes) if key[0] in observed.legs)
    return frozenset((*leg_keys(specs), *mapped))


def plan_orphan_paths(
    observed: ObservedDevices, wanted: frozenset[tuple[ExtentId, int]]
) -> tuple[Disconnect, ...]:
    """Returns the actions that close connections that no leg uses.

    `wanted` holds the extents and epochs in the desired state.
    """
    in_use = {name for leg in observed.legs.values() for name in leg.paths}
    return tuple(
        disconnect(path, observed)
        for path in observed.paths
        if path.name.network >= 0
        and (path.name.extent, path.name.epoch) not in wanted
        and kernel_name(path.device) not in in_use
    )
