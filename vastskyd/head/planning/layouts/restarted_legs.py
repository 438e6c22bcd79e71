"""Decides when the legs of a raid1 array may lack recent writes, and which leg supplies them."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from vastskyd.head.planning.observed import ObservedDevices, ObservedLeg, kernel_name, member_state
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.desired_state import HeadDesiredState, SegmentSpec, VolumeSpec
from vastskyd.ports.md import MdArray, MemberState


class Verdict(NamedTuple):
    """`outdated` legs need a resync. The restart of a `settled` leg no longer matters: md has
    dropped it, or all legs are back, and none knows more."""

    outdated: set[ExtentId]
    settled: list[ExtentId]


def judge_restarts(
    desired: HeadDesiredState, observed: ObservedDevices, restarted: Collection[ExtentId]
) -> Verdict:
    verdict = Verdict(set(), [])
    for spec in desired.volumes:
        for segment in spec.active_segments():
            array = observed.array(spec.id, segment)
            members = _working_members(array, observed)
            for extent in (leg.extent for leg in segment.all_legs() if leg.extent in restarted):
                if array is None or extent not in members:
                    verdict.settled.append(extent)
                elif _has_source(segment, array, observed, restarted):
                    verdict.outdated.add(extent)
                elif all(map(observed.works, members.values())):
                    verdict.settled.append(extent)
    return verdict


def _working_members(
    array: MdArray | None, observed: ObservedDevices
) -> dict[ExtentId, ObservedLeg]:
    if array is None or not array.running or array.level != 1:
        return {}
    legs = observed.members(array)
    return {
        leg.name.extent: leg for leg in legs if member_state(array, leg) is not MemberState.FAULTY
    }


def _has_source(
    segment: SegmentSpec, array: MdArray, observed: ObservedDevices, restarted: Collection[ExtentId]
) -> bool:
    """Returns whether a leg that has not restarted can supply all blocks now."""
    return any(
        leg.state is LegState.IN_SYNC
        and not (leg.extent in restarted or leg.condemned or leg.departing)
        and (seen := observed.legs.get(leg.extent)) is not None
        and member_state(array, seen) is MemberState.IN_SYNC
        and seen.queues_io
        and observed.works(seen)
        and not (seen.masked or kernel_name(seen.device) in array.bad_blocks)
        for leg in segment.legs
    )


def may_restart_unnoticed(spec: VolumeSpec, observed: ObservedDevices) -> bool:
    """Returns whether a member may return without writes that are older than the bitmap's usual
    delay, and without a recorded generation that shows it."""
    for segment in spec.active_segments():
        if (array := observed.array(spec.id, segment)) is not None and array.level == 1:
            offline = {leg.extent for leg in segment.legs if leg.offline}
            for seen in observed.members(array):
                is_faulty = member_state(array, seen) is MemberState.FAULTY
                if is_faulty or seen.name.extent in offline or not observed.works(seen):
                    return True
    return False


def doubtful_last(segment: SegmentSpec, legs: Sequence[ObservedLeg]) -> tuple[str, ...]:
    """Returns the devices from which a resync after an unclean stop should not copy, with the most
    doubtful one last. That is the crashed head's own leg, and then the last host to boot."""
    doubts = {leg.extent: (leg.suspect, leg.booted_s) for leg in segment.legs}
    ranked = sorted((doubts[leg.name.extent], leg.name.extent, leg.device) for leg in legs)
    return tuple(device for doubt, _, device in ranked if doubt > ranked[0][0])
