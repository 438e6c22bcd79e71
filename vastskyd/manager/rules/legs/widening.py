"""Gives volumes with `auto_legs` more legs when the cluster has more storage hosts."""

from collections import Counter

from vastskyd.manager.rules.legs.copy_changes import (
    is_changed,
    start_change,
    wait_for_space,
    with_geometry,
)
from vastskyd.manager.rules.legs.layout_changes import new_legs_fit
from vastskyd.manager.state.alignment import copy_obstacle
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.geometry import legs_for
from vastskyd.manager.state.space.new_segments import conversion_shortage
from vastskyd.model.cluster.jobs import CLONE_JOBS, JobKind
from vastskyd.model.cluster.records import Layout, Volume, VolumeState
from vastskyd.model.ids import VolumeId


def widen_volumes(context: PlanningContext) -> None:
    """Widens one volume at a time, so that several do not count on the same free space."""
    volumes = [context.records.volumes[each] for each in sorted(context.records.indexes.auto_legs)]
    legs = {each: legs_for(context, each, now=True) for each in {v.layout for v in volumes}}
    narrow = [volume for volume in volumes if volume.copies < legs[volume.layout]]
    if not narrow or _is_one_changing(context):
        return
    largest: Counter[str] = Counter()
    for space in context.free_spaces():
        domain = space.location.domain(context.failure_domain)
        largest[domain] = max(largest[domain], space.largest_bytes)
    for volume in narrow:
        # A full host keeps many volumes narrow for good, so rule that out cheaply.
        least_bytes = volume.segments[0].length_bytes // legs[volume.layout]
        if sum(each >= least_bytes for each in largest.values()) <= volume.copies:
            continue
        if volume.state is not VolumeState.AVAILABLE or volume.restoring or volume.growing:
            continue
        if not is_changed(context, volume) or copy_obstacle(context, volume):
            continue
        wider = widest(context, volume, volume.layout, volume.copies + 1)
        if wider is not None:
            context.records.put(wider)
            start_change(context, volume, wider, ", because there are more storage hosts")
            return


def _is_one_changing(context: PlanningContext) -> bool:
    jobs = context.all_running_jobs(JobKind.CHANGE, *CLONE_JOBS)
    changing = (context.records.volumes.get(VolumeId(job.subject)) for job in jobs)
    return any(each and each.auto_legs and not wait_for_space(context, each) for each in changing)


def widest(
    context: PlanningContext, volume: Volume, layout: Layout, legs_min: int
) -> Volume | None:
    """Returns the volume with as many legs as the hosts have space for now, or None."""
    for legs in range(legs_for(context, layout, now=True), legs_min - 1, -1):
        wider = with_geometry(volume, legs, layout, auto_legs=True)
        first = next((each for each in wider.segments if each.layout is not None), None)
        if not conversion_shortage(context, wider) and (
            first is None or first.change is not None or new_legs_fit(context, wider, first)
        ):
            return wider
    return None
