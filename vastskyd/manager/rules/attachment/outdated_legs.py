"""Lets a forced attach continue with the legs of a reverted disk, if no others are left."""

from vastskyd.manager.rules.attachment.forced_attaches import note_unfenced
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.leg_status import is_outdated
from vastskyd.manager.state.lost_legs import has_returning_disk, last_resort_legs
from vastskyd.model.ages import reversions
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.records import AttachmentState, LegState, Volume
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.quorum import recovery_set


def accept_outdated_legs(context: PlanningContext) -> None:
    for volume in context.volumes():
        on = volume.attachment
        if on is None or not on.forced or on.state is not AttachmentState.FENCING:
            continue
        legs = last_resort_legs(context, volume)
        if legs and not (awaited_hosts(context) or has_returning_disk(context, volume)):
            _accept(context, volume, legs)


def _accept(context: PlanningContext, volume: Volume, legs: list[ExtentId]) -> None:
    records = context.records
    extents = [records.extents[each] for each in legs]
    accepted = [
        records.update(each, accepted=reversions(records.disks[each.disk].generation))
        for each in extents
    ]
    if accepted != extents:
        _fail_other_copies(context, volume, legs)
        message = (
            f"volume {volume.name} continues with the older data of a reverted disk;"
            " scrub it, and check its file system"
        )
        context.event(Severity.WARNING, "attach-forced", volume.id, message)


def _fail_other_copies(context: PlanningContext, volume: Volume, legs: list[ExtentId]) -> None:
    """No bitmap records how they differ from the accepted leg, so they must never rejoin it."""
    before, omitted = volume, set[ExtentId]()
    for segment in volume.segments:
        others = [leg.extent for leg in segment.legs if leg.extent not in legs]
        if segment.parity is None and len(others) < len(segment.legs):
            omitted.update(e for e in recovery_set(segment) if not is_outdated(context, e))
            failed = context.with_leg_states(segment, dict.fromkeys(others, LegState.FAILED))
            volume = context.put_segment(volume, failed)
    note_unfenced(context.records, before, omitted)
