"""Chooses the path of each leg, and decides when it needs a new connection.

A leg has one path at a time. With two, dm-multipath would immediately retry an unanswered write on
the other path (drivers/md/dm-mpath.c, multipath_end_io_bio), while the storage host may still
execute the first attempt. Whichever reaches the disk last would win, even if a later write was
acknowledged in between. So a leg gets another path only after the storage host has closed the
earlier ones; `turn` identifies the connections opened after that.
"""

from collections.abc import Iterable

from vastskyd.head.planning.actions import (
    Action,
    Connect,
    DeviceAction,
    Disconnect,
    FailLegIo,
    SetUpMultipath,
    StopQueueing,
    UnmapLeg,
)
from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name
from vastskyd.model.device_names import LegName, SplitName
from vastskyd.model.ids import ExtentId
from vastskyd.model.protocol import previous_release
from vastskyd.model.state.desired_state import LegSpec, VolumeSpec
from vastskyd.ports.transport import LegPath


def choose_path(spec: VolumeSpec, leg: LegSpec, observed: ObservedDevices) -> LegPath | None:
    """Returns the path that the leg should use now, None if it needs a new connection. A leg that
    is connected directly stays so until the volume is detached."""
    live = observed.live_paths(leg.extent, spec.epoch)
    local = [path for path in live if path.name.network < 0]
    seen = observed.legs.get(leg.extent)
    used = _used(seen, observed)
    if local and not leg.endpoints and (not leg.looped_back or local[0] in used):
        return local[0]
    last = max((path.name.turn for path in used), default=0)
    allowed = [path for path in live if leg.wants_write_back or not path.name.is_cached]
    fresh = [path for path in allowed if path.name.network >= 0 and path.name.turn > last]
    if fresh:
        return max(fresh, key=lambda path: path.name.turn)
    given_up = frozenset[str]() if seen is None else seen.failed
    current = [path for path in live if path in used and path.name.network >= 0]
    return min(current, key=lambda path: kernel_name(path.device) in given_up, default=None)


def connect(
    spec: VolumeSpec, leg: LegSpec, observed: ObservedDevices, index: int
) -> Connect | None:
    """Returns the action that gives a leg a new connection, or None if it is unreachable.

    The legs of a segment prefer different networks, so that two copies use both. Networks on which
    a connection has just died come last.
    """
    if not leg.endpoints:
        return None
    ours = [path for path in observed.paths_to(leg.extent) if path.name.epoch == spec.epoch]
    dead = {path.name.network for path in ours if not path.alive}
    seen, first = observed.leg(leg.extent, spec.epoch), index % len(leg.endpoints)
    endpoints = leg.endpoints[first:] + leg.endpoints[:first]
    return Connect(
        extent=leg.extent,
        epoch=spec.epoch,
        turn=1 + max((path.name.turn for path in ours), default=0),
        endpoints=tuple(sorted(endpoints, key=lambda endpoint: endpoint.network in dead)),
        export_name=leg.export_name,
        encryption=spec.encryption,
        server=leg.node,
        port=leg.port,
        write_back=leg.wants_write_back,
        cached=tuple(path.name for path in ours if path.name.is_cached),
        is_member=seen is not None and observed.array_with(seen) is not None,
    )


def use_path(
    name: LegName, leg: LegSpec, path: LegPath, observed: ObservedDevices
) -> SetUpMultipath:
    """Returns the action that makes the leg use the path. Only a new connection is split: the
    storage role may have ended the direct reads of an older one."""
    split = SplitName.of(path.name)
    if split in observed.splits and observed.splits[split].slaves:
        return SetUpMultipath(name, (observed.splits[split].device,), leg.length_bytes)
    extents = [each.device for each in observed.paths_to(leg.extent) if each.name.network < 0]
    is_new = path.name.network >= 0 and path in observed.unused_paths
    if leg.reads_directly and is_new and extents:
        return SetUpMultipath(name, (path.device,), leg.length_bytes, split, extents[0])
    return SetUpMultipath(name, (path.device,), leg.length_bytes, uncached=_is_uncached(leg, path))


def _is_uncached(leg: LegSpec, path: LegPath) -> bool:
    """Returns whether the disk's cache is disabled, as below all of the kernel's targets."""
    return leg.uncached if path.name.network < 0 else not path.transport.flushes_writes


def needs_other_adapter(
    leg: LegSpec, path: LegPath, seen: ObservedLeg, observed: ObservedDevices
) -> bool:
    """Returns whether the leg must be set up again on the same path. That would end a mask, and
    retry the requests of a failed path, so such a leg waits for its next path."""
    hides_errors = seen.ignores_flush_errors and not _is_uncached(leg, path)
    is_unsafe = hides_errors or previous_release.needs_adapter(seen.lacks_adapter)
    return is_unsafe and observed.works(seen) and not (seen.masked or seen.suspended)


def disconnect(path: LegPath, observed: ObservedDevices) -> Disconnect:
    """Returns the action that removes an unused connection."""
    split = SplitName.of(path.name)
    return Disconnect(path.device, split if split in observed.splits else None)


def has_other_mode(leg: LegSpec, path: LegPath) -> bool:
    """Returns whether the leg needs a new connection to get its cache mode. A storage host that has
    declined write-back is not asked again."""
    return not path.name.cache if leg.wants_write_back else path.name.is_cached


def leg_keys(specs: Iterable[VolumeSpec]) -> set[tuple[ExtentId, int]]:
    """Returns the extent and epoch of each leg."""
    segments = ((segment, spec.epoch) for spec in specs for segment in spec.active_segments())
    return {(leg.extent, epoch) for segment, epoch in segments for leg in segment.all_legs()}


def legs_changed(actions: Iterable[Action]) -> frozenset[LegName]:
    kinds = (SetUpMultipath, StopQueueing, FailLegIo, UnmapLeg)
    return frozenset(action.name for action in actions if isinstance(action, kinds))


def free_releases(releases: Iterable[StopQueueing], busy: frozenset[LegName]) -> list[StopQueueing]:
    """Returns the releases that may run while the legs `busy` are being changed. Each was planned
    on the assumption that the segment keeps its other legs."""
    segments = {name.segment for name in busy}
    return [release for release in releases if release.name.segment not in segments]


def new_paths(
    actions: tuple[Action, ...], observed: ObservedDevices, busy: frozenset[LegName]
) -> list[DeviceAction]:
    """Returns the actions that only give a queueing leg another path, and so may run beside others.
    The legs `busy` are being changed already."""
    busy |= legs_changed(each for each in actions if not isinstance(each, SetUpMultipath))
    return [
        action
        for action in dict.fromkeys(each for each in actions if isinstance(each, SetUpMultipath))
        if action.name not in busy
        and (leg := observed.leg(action.name.extent, action.name.epoch)) is not None
        and leg.queues_io
    ]


def is_spare(path: LegPath, observed: ObservedDevices) -> bool:
    """Returns whether the path works but will never be used, since the leg has one at
    least as new."""
    used = _used(observed.legs.get(path.name.extent), observed)
    return (
        path.name.network >= 0
        and path not in used
        and any(path.name.turn <= one.name.turn for one in used)
    )


def _used(seen: ObservedLeg | None, observed: ObservedDevices) -> list[LegPath]:
    """Returns the paths in the leg's multipath table."""
    return [] if seen is None else observed.paths_of(seen)
