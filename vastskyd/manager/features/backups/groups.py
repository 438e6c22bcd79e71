"""Looks up how the tasks, schedules and standby volumes of a group's members belong together.

Each member has its own task. That of the main volume is the `leader` of the others: it ends last,
and all fail together.
"""

from collections.abc import Sequence

import msgspec

from vastskyd.manager.features.backups.state import origins, plan_of, results_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.manager.state.identities import owner_of
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.backups import BackupPlan, BackupTask, Origin
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import VolumeId


def led_tasks(context: PlanningContext, task: BackupTask) -> list[BackupTask]:
    return [each for each in context.records.backup_tasks.values() if each.leader == task.id]


def group_tasks(context: PlanningContext, task: BackupTask) -> list[BackupTask]:
    """Returns the task of the main volume, and then those of its followers that have not ended."""
    leader = context.records.backup_tasks[task.leader] if task.leader else task
    return [leader, *led_tasks(context, leader)]


def main_plan(context: PlanningContext, volume: Volume, target: str) -> BackupPlan | None:
    """Returns the main volume's plan if its schedule takes the place of this follower's."""
    main = main_of(context.records, volume)
    plan = plan_of(main, target) if main else None
    return plan if plan is not None and plan.schedule is not None else None


def effective_plan(context: PlanningContext, volume: Volume, target: str) -> BackupPlan:
    """Returns the volume's results with the schedule that backs it up."""
    own, main = results_of(context, volume.repository, target), main_plan(context, volume, target)
    return own if main is None else msgspec.structs.replace(own, schedule=main.schedule)


def standby_main(context: PlanningContext, volume: Volume) -> Volume | None:
    """Returns the volume with which this one is restored, updated and promoted."""
    main = context.records.volumes.get(volume.origin.follows) if volume.origin else None
    return main if main is not None and main.origin is not None else None


def standby_followers(context: PlanningContext, volume: Volume) -> list[Volume]:
    if volume.origin is None:
        return []
    found = (each for each, origin in origins(context) if origin.follows == volume.id)
    return sorted(found, key=lambda each: each.name)


def standbys_of(
    context: PlanningContext, target: str, original: str
) -> list[tuple[Volume, Origin]]:
    """Returns the standby volumes of an original that neither follow one nor ignore its group."""
    return [
        (volume, origin)
        for volume, origin in origins(context)
        if (origin.target, origin.volume_id) == (target, original)
        and (origin.every_s or origin.backup)
        and not (origin.alone or standby_main(context, volume))
    ]


def mains_without(context: PlanningContext, target: str, main: str, follower: str) -> list[Volume]:
    """Returns the standby volumes of the original `main` that lack one of its `follower`."""
    return [
        volume
        for volume, _ in standbys_of(context, target, main)
        if not any(
            each.origin and each.origin.volume_id == follower
            for each in standby_followers(context, volume)
        )
    ]


def is_being_promoted(context: PlanningContext, volume: Volume) -> bool:
    return bool(context.running_jobs(JobKind.PROMOTE, subject=volume.id))


def copied_member(context: PlanningContext, origin: Origin | None) -> VolumeId:
    """Returns `Volume.copy_of` for a volume that is released from its origin."""
    if origin is None or origin.alone:
        return VolumeId("")
    original = owner_of(context.records, origin.volume_id)
    is_main = original and (original.missing_followers or followers_of(context.records, original))
    return VolumeId(origin.volume_id if origin.follows or is_main else "")


def followers_note(names: Sequence[str]) -> str:
    """Returns the clause that names the followers in the result of their main volume's job."""
    return f", with its follower{'s' * (len(names) > 1)} {join_names(names)}" if names else ""
