"""Turns a standby volume and its followers into ordinary volumes."""

from vastskyd.manager.features.backups.groups import (
    copied_member,
    followers_note,
    is_being_promoted,
    mains_without,
    standby_followers,
    standby_main,
)
from vastskyd.manager.features.backups.state import update_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.backups import Origin
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError


def follow_promotion(context: PlanningContext, job: Job) -> None:
    """Promotes the volume and its followers in one commit."""
    volume = context.job_volume(job)
    followers = standby_followers(context, volume)
    is_busy = any(each.restoring or update_of(context, each.id) for each in (volume, *followers))
    if (origin := volume.origin) is None or is_busy or _awaits_main(context, volume, origin):
        return
    differences = _differences(origin, followers)
    if differences and not origin.forced:
        raise ConflictError(
            f"volume {volume.name} is not promoted, because it {_contents(origin)}{differences}",
            hint=f"update it: `vastskyctl backup update {volume.name}`; or use --force",
        )
    context.records.update(volume, origin=None, copy_of=copied_member(context, origin))
    for each in followers:
        copy_of = copied_member(context, each.origin)
        context.records.update(each, origin=None, follows=volume.repository, copy_of=copy_of)
    names = followers_note([each.name for each in followers])
    message = f"volume {volume.name} is promoted{names}, and {_contents(origin)}{differences}"
    if origin.main_id and not origin.alone:
        message += "; its original follows a main volume, whose copy may be of another time"
    if origin.backup and origin.error:
        message += f"; a newer backup may exist, but it was not updated: {origin.error}"
    context.event(Severity.INFO, "volume-promoted", volume.id, message)
    for each in (volume, *followers):
        context.new_volumes.append(each.id)
        for its_job in context.running_jobs(JobKind.PROMOTE, subject=each.id):
            context.end_job(its_job, message)


def _awaits_main(context: PlanningContext, volume: Volume, origin: Origin) -> bool:
    """Returns whether the promotion of a main volume includes this one, or may yet do so. Raises
    ConflictError if the volume would leave such a standby behind."""
    if main := standby_main(context, volume):
        mains = [main]
    elif origin.main_id and not (origin.alone or origin.forced):
        mains = mains_without(context, origin.target, origin.main_id, origin.volume_id)
    else:
        return False
    if mains and not any(is_being_promoted(context, each) for each in mains):
        both = f"promote both: `vastskyctl volume promote {mains[0].name} {volume.name}`"
        raise ConflictError(
            f"volume {volume.name} is not promoted, because it forms a group with {mains[0].name}",
            hint=both if main else f"{both}; or use --force",
        )
    return bool(mains)


def _contents(origin: Origin) -> str:
    return f"equals backup {origin.backup}" if origin.backup else "may be incomplete"


def _differences(origin: Origin, followers: list[Volume]) -> str:
    """Names the followers of another instant, as after a recovery or a failed first update, and
    counts those that were deleted."""
    missing = 0 if origin.alone else origin.follower_count - len(followers)
    lack = f", but lacks {missing} of the followers in that backup" if missing > 0 else ""
    return lack + "".join(
        f", but {each.name} {_contents(each.origin)}"
        for each in followers
        if each.origin and each.origin.made_s != origin.made_s
    )
