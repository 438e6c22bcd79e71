"""Finds out whether all segments of a volume will fit in its new geometry."""

from collections import Counter

from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.space.new_segments import suitable
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.records import FailureDomain, Volume
from vastskyd.model.units import format_size


def conversion_shortage(context: PlanningContext, volume: Volume) -> str:
    """Describes what is missing to convert the waiting segments, or returns an empty string.

    This only counts bytes, so a conversion may still have to wait for space. The segments' present
    legs count as free, since they are released one after another.
    """
    waiting = [segment for segment in volume.all_segments() if segment.layout is not None]
    if not waiting:
        return ""
    policy, domain = placement_policy(context, volume.copies, volume.layout), context.failure_domain
    spaces = suitable(context, volume, context.free_spaces())
    domain_of = {space.disk: space.location.domain(domain) for space in spaces}
    free: Counter[str] = Counter()
    for space in spaces:
        free[domain_of[space.disk]] += space.free_bytes
    what = "storage hosts" if domain is FailureDomain.HOST else "drives"
    if len(free) < volume.copies:
        have = f"{len(free)} {'has' if len(free) == 1 else 'have'}"
        return f"{policy.described} need {volume.copies} {what}, and {have} a usable disk"
    for leg in (leg for segment in waiting for leg in segment.all_legs()):
        extent = context.records.extents.get(leg.extent)
        if extent is not None and extent.disk in domain_of:
            free[domain_of[extent.disk]] += extent.length_bytes
    need_bytes = sum(policy.leg_bytes(segment.length_bytes) for segment in waiting)
    if sum(min(each, need_bytes) for each in free.values()) >= volume.copies * need_bytes:
        return ""
    short = sorted((each, name) for name, each in free.items() if each < need_bytes)
    some = [f"{format_size(each)} on {name}" for each, name in short]
    return (
        f"it needs {format_size(need_bytes)} on each of {volume.copies} {what}, and can use only"
        f" {join_names(some, 'too little on ')}"
    )
