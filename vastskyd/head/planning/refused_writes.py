"""Finds arrays whose writes have to wait for the manager.

A head needs the manager's consent to continue with fewer legs than a write quorum. dm-multipath
queues writes until then. But md itself drops a masked leg that has no bad block log, so these
writes have to be held on the array. A parity array needs no hold, since md refuses writes with
too few legs, and detects a stale one at assembly.
"""

from vastskyd.head.planning.layouts.table import SEGMENT_LAYOUTS
from vastskyd.head.planning.observed import (
    ObservedDevices,
    member_state,
)
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.desired_state import HeadDesiredState, SegmentSpec, VolumeSpec
from vastskyd.model.state.quorum import may_acknowledge
from vastskyd.ports.md import MdArray, MemberState


def waiting(
    desired: HeadDesiredState, observed: ObservedDevices
) -> dict[tuple[VolumeId, int], SegmentSpec]:
    """Returns the segments whose writes must wait until the manager has recorded the lost leg, by
    volume and index."""
    return {
        (volume.id, segment.index): segment
        for volume in desired.volumes
        if is_current(volume, observed)
        for segment in volume.active_segments()
        if segment.parity is None and _is_short(volume, segment, observed)
    }


def is_current(volume: VolumeSpec, observed: ObservedDevices) -> bool:
    """Returns whether all of the volume's devices belong to the present attachment."""
    return not observed.epochs(volume.id) - {volume.epoch}


def _is_short(volume: VolumeSpec, segment: SegmentSpec, observed: ObservedDevices) -> bool:
    found = SEGMENT_LAYOUTS[volume.layout_of(segment)].observe(volume, segment, observed, {})
    if found.array is None or found.array.read_only:
        return False
    in_sync, joining = found.in_state(LegState.IN_SYNC), found.in_state(LegState.JOINING)
    return not may_acknowledge(in_sync, joining, found.active()) and reaches(found.array, observed)


def reaches(array: MdArray, observed: ObservedDevices) -> bool:
    """Returns whether any leg of the array works. If none does, writes wait or fail anyway."""
    return any(
        observed.works(leg)
        for leg in observed.members(array)
        if member_state(array, leg) is not MemberState.FAULTY
    )
