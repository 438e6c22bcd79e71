"""Determines how a head's volumes rely on another host, which is shutting down."""

from collections.abc import Container, Iterator, Mapping

from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import GUEST_SUFFIX, UseName, VolumeDeviceName
from vastskyd.model.ids import NodeId, VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState, SegmentSpec, VolumeSpec
from vastskyd.model.state.reliance import Need
from vastskyd.model.state.reported_state import LegCondition, VolumeStatus

_LEAVING = {LegCondition.HELD, LegCondition.RECOVERING}


def public_uuids(desired: HeadDesiredState) -> set[str]:
    """Returns the UUIDs that the devices in /dev/vastsky can have, except those of snapshots."""
    uuids = (
        *(VolumeDeviceName(each.id, each.epoch).dm_uuid() for each in desired.volumes),
        *(UseName(each.volume, each.number).dm_uuid() for each in desired.uses),
    )
    return {uuid + suffix for uuid in uuids for suffix in ("", GUEST_SUFFIX)}


def needs_of(
    desired: HeadDesiredState,
    statuses: Mapping[VolumeId, VolumeStatus],
    opened: Container[VolumeId],
    host: NodeId,
) -> Iterator[Need]:
    """A shared volume with users on other hosts counts as open."""
    for spec in desired.volumes:
        is_open = spec.id in opened or any(user.node != host for user in spec.users)
        if is_open and spec.pool is not None:
            yield Need.MANAGER
        conditions = _leg_conditions(spec, statuses.get(spec.id), host)
        if conditions & _LEAVING:
            yield Need.LEAVING_LEG
        if conditions & {LegCondition.ACTIVE, LegCondition.HELD}:
            yield Need.LEG
            if is_open:
                is_redundant = all(_is_redundant(each, host) for each in spec.active_segments())
                yield Need.OPEN_LEG if is_redundant else Need.ONLY_COPY
    for use in desired.uses:
        if use.volume in opened:
            yield from (Need.MANAGER, Need.EXPORT) if use.head == host else (Need.MANAGER,)


def _leg_conditions(
    spec: VolumeSpec, status: VolumeStatus | None, host: NodeId
) -> set[LegCondition]:
    """Returns the conditions of the host's legs. A restarted vastskyd may have no status yet."""
    legs = {leg.extent: leg for s in spec.active_segments() for leg in s.legs if leg.node == host}
    if status is None:
        is_used = spec.attached and any(leg.state is LegState.IN_SYNC for leg in legs.values())
        return {LegCondition.ACTIVE} if is_used else set()
    return {leg.condition for each in status.segments for leg in each.legs if leg.extent in legs}


def _is_redundant(segment: SegmentSpec, host: NodeId) -> bool:
    """Returns whether the legs on other hosts would suffice once they are in sync."""
    needed = segment.parity.data_legs if segment.parity else 1
    return sum(leg.node != host for leg in segment.legs) >= needed
