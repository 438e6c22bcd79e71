"""Warns when the schedule of a main volume takes the place of a follower's own."""

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.model.cluster.records import Volume
from vastskyd.model.times import format_duration


def warn_of_suspended_schedules(context: PlanningContext, old: Volume, new: Volume) -> None:
    if old.repository != new.repository:  # a replacement inherits both the group and its schedules
        return
    if old.follows != new.follows and (main := main_of(context.records, new)):
        _warn(context, new, main, _intervals(main))
    if changed := dict(_intervals(new).items() - _intervals(old).items()):
        for follower in followers_of(context.records, new):
            _warn(context, follower, new, changed)


def _intervals(volume: Volume) -> dict[str, float]:
    """Returns the interval of each of the volume's schedules, by its description."""
    found = {f"{p.target} backup": p.schedule.every_s for p in volume.backups if p.schedule}
    return found | ({"snapshot": volume.schedule.every_s} if volume.schedule else {})


def _warn(
    context: PlanningContext, follower: Volume, main: Volume, of_main: dict[str, float]
) -> None:
    for what, own_s in _intervals(follower).items():
        if what in of_main:
            warn = context.warn_always if own_s < of_main[what] else context.warnings.append
            warn(
                f"the {what} schedule of volume {follower.name} is suspended: that of {main.name}"
                f" applies, every {format_duration(of_main[what])} instead of every"
                f" {format_duration(own_s)}"
            )
