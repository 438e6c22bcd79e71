"""Compares the classes of volumes with those of their disks."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.disks import DiskState
from vastskyd.model.cluster.records import Leg, Segment, Volume
from vastskyd.model.errors import InvalidError
from vastskyd.model.ids import class_name


def legs_outside_class(context: PlanningContext, volume: Volume, segment: Segment) -> list[Leg]:
    """Returns the legs on disks of another class. The pool of a clone's source has none."""
    extents, disks = context.records.extents, context.records.disks
    return [
        leg
        for leg in segment.all_legs()
        if (extent := extents.get(leg.extent)) is not None
        and (disk := disks.get(extent.disk)) is not None
        and volume.disk_class not in ("", disk.disk_class)
        and disk.state is not DiskState.UNSEEN
    ]


def is_outside_class(context: PlanningContext, volume: Volume) -> bool:
    return bool(volume.disk_class) and any(
        legs_outside_class(context, volume, segment) for segment in volume.stored_segments()
    )


def check_class(context: PlanningContext, name: str) -> None:
    """Raises InvalidError unless the name is empty or the class of some disk."""
    if not name:
        return
    class_name(name)
    disks = context.records.disks.values()
    if not any(disk.disk_class == name for disk in disks):
        known = sorted({disk.disk_class for disk in disks} - {""})
        choose = f"use one of {join_names(known)}, or " if known else ""
        raise InvalidError(
            f"no disk has class {name}",
            hint=f"{choose}assign it: `vastskyctl disk set NODE:PATH --class {name}`",
        )
