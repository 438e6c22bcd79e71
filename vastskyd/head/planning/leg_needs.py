"""Decides which legs a segment can do without."""

from collections.abc import Container

from vastskyd.head.planning.observed import ObservedDevices, member_state
from vastskyd.model.cluster.layouts import LAYOUTS
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState, LegSpec, SegmentSpec, VolumeSpec
from vastskyd.ports.md import MemberState


def last_of_their_set(
    desired: HeadDesiredState, observed: ObservedDevices, broken: Container[ExtentId]
) -> frozenset[ExtentId]:
    """Returns the in-sync legs without which a segment cannot continue. If no replica works, the
    manager drops none, so that applies to all for which I/O still waits."""
    found = []
    for spec in desired.volumes:
        for segment in spec.active_segments():
            in_sync = [leg.extent for leg in segment.legs if leg.state is LegState.IN_SYNC]
            legs = {each: seen for each in in_sync if (seen := observed.leg(each, spec.epoch))}
            working = {e for e, leg in legs.items() if observed.works(leg) and e not in broken}
            if segment.parity is not None:
                array = observed.array(spec.id, segment)
                if array is not None and array.running:  # once it has failed, it drops no leg
                    used = (e for e in legs if member_state(array, legs[e]) is MemberState.IN_SYNC)
                    working &= set(() if array.broken else used)
                found += [e for e in legs if len(working - {e}) < segment.parity.data_legs]
            elif len(in_sync) == 1:
                found += in_sync if LAYOUTS[spec.layout_of(segment)].redundant else []
            elif legs and is_assembled(spec, segment, observed):
                held = [e for e, leg in legs.items() if leg.queues_io]
                is_cached = any(observed.is_cached(legs[e]) for e in held)  # never retried
                found += held if working.isdisjoint(held) and not is_cached else []
    return frozenset(found)


def others_work(
    spec: VolumeSpec, segment: SegmentSpec, extent: ExtentId, observed: ObservedDevices
) -> bool:
    """Returns whether the segment can continue on other legs, whose hosts are not departing."""
    others, needed = other_legs(segment, extent)
    seen = (observed.leg(each.extent, spec.epoch) for each in others if not each.departing)
    return sum(each is not None and observed.works(each) for each in seen) >= needed


def is_assembled(spec: VolumeSpec, segment: SegmentSpec, seen: ObservedDevices) -> bool:
    return seen.array(spec.id, segment) is not None or (spec.id, segment.index) in seen.mirrors


def other_legs(segment: SegmentSpec, extent: ExtentId) -> tuple[list[LegSpec], int]:
    """Returns the other in-sync legs, and how many of them the segment needs."""
    others = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC and leg.extent != extent]
    return others, segment.parity.data_legs if segment.parity else 1
