"""Decides which volumes can change without an event, so that every pass must examine them."""

from collections.abc import Callable, Container, Iterator, Mapping

from vastskyd.head.planning.actions import Action, Connect
from vastskyd.head.planning.assembly import Plan
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.model.cluster.pools import PoolCondition
from vastskyd.model.cluster.records import Transport
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.model.state.reported_state import VolumeCondition


def not_at_rest(
    desired: HeadDesiredState,
    observed: ObservedDevices,
    plans: Mapping[VolumeId, Plan],
    silent: Container[NodeId],
) -> Iterator[str]:
    """Yields their ids, or those of their extents. Connections to `silent` hosts can wait."""
    for spec in desired.volumes:
        actions, status = plans[spec.id].actions, plans[spec.id].status
        acts = not all(isinstance(each, Connect) and each.server in silent for each in actions)
        is_active = status is None or status.condition is VolumeCondition.ACTIVE
        if acts or not is_active or any(each.scrub or each.change for each in spec.segments):
            yield spec.id
    yield from (volume for volume in observed.volume_ids() if volume not in plans)
    yield from (mask.extent for mask in observed.masks)
    yield from observed.with_bad_blocks  # md clears an entry without an event
    yield from observed.suspended_above
    yield from (each.volume for each in observed.stale_devices)
    yield from (volume for (volume, _), each in observed.mirrors.items() if each.copying)
    yield from (volume for volume, _ in observed.copies)
    for (volume, _), array in observed.arrays.items():
        if array.sync_action not in ("idle", "resync") or array.writes_held:
            yield volume
    for volume, pool in observed.pools.items():
        is_writable = pool.status.condition is PoolCondition.WRITABLE
        is_late = pool.status.unknown or pool.status.outdated
        if pool.status.recent_bytes or is_late or not is_writable:
            yield volume
    # Only the NBD driver reports a dead connection.
    yield from (path.name.extent for path in observed.paths if path.transport is not Transport.NBD)


def resyncing(observed: ObservedDevices) -> set[VolumeId]:
    """Returns the volumes whose legs md compares after an unclean stop, as all of a failed head's.
    Only the progress changes without an event."""
    return {volume for (volume, _), each in observed.arrays.items() if each.sync_action == "resync"}


def only_connecting(
    volumes: set[VolumeId],
    observed: ObservedDevices,
    plans: Mapping[VolumeId, Plan],
    is_running: Callable[[Action], bool],
) -> set[VolumeId]:
    """Returns the `volumes` that have not started, and wait only for exports or connections.
    Examining many of them in each pass would starve their connections of CPU time."""
    started = {volume for volume, _ in (*observed.arrays, *observed.mirrors)}
    unstarted = volumes - started - observed.volumes.keys()
    return {volume for volume in unstarted if all(map(is_running, plans[volume].actions))}
