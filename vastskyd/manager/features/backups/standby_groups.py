"""Keeps the followers of a standby volume the same as those in the backups of its original."""

from vastskyd.manager.features.backups.groups import (
    is_being_promoted,
    mains_without,
    standby_followers,
    standbys_of,
)
from vastskyd.manager.features.backups.standbys import queue_update, with_origin
from vastskyd.manager.features.backups.state import start_task
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.backups import BackupTask, Operation, Work
from vastskyd.model.cluster.records import Volume
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import VolumeId
from vastskyd.model.state.backup_state import FoundBackup

Matches = list[tuple[Volume, FoundBackup]]


def match_followers(context: PlanningContext, main: Volume, backups: list[FoundBackup]) -> Matches:
    """Returns the standby volume for each follower's backup. Raises ConflictError if one has none,
    because the others alone would be of no use."""
    own = {v.origin.volume_id: v for v in standby_followers(context, main) if v.origin}
    return [(own.get(b.volume_id) or _independent(context, main, b), b) for b in backups]


def _independent(context: PlanningContext, main: Volume, backup: FoundBackup) -> Volume:
    """Returns the standby volume of a new follower that is meant for this group."""
    assert main.origin is not None  # noqa: S101 - it is being updated
    found = _unjoined(context, main.origin.target, backup.volume_id)
    name, is_promoted = f"{main.name}-{backup.volume}", is_being_promoted(context, main)
    promoted = [each for each in found if is_being_promoted(context, each)]
    others = [each for each in found if each not in promoted]
    mains = mains_without(context, main.origin.target, main.origin.volume_id, backup.volume_id)
    has_rival = bool(mains[1:])
    meant = [each for each in others if each.name == name] or ([] if has_rival else others)
    if len(chosen := promoted if is_promoted else meant) == 1:
        return chosen[0]
    problem = f"its original has the follower {backup.volume}"
    if len(meant) == 1:
        raise ConflictError(
            f"{problem}, whose standby volume has not joined it yet; promote both with"
            f" `vastskyctl volume promote {main.name} {meant[0].name}`"
        )
    new = name if found or has_rival else backup.volume
    raise ConflictError(
        f"{problem}, which has no standby volume for this group; create one with"
        f" `vastskyctl backup restore {backup.volume_id} {new} --from {main.origin.target}"
        " --standby`" + (f", or rename one to {name}" if found else "")
    )


def _unjoined(context: PlanningContext, target: str, original: str) -> list[Volume]:
    """Returns the standby volumes of an original that may join a group."""
    return [
        volume
        for volume, origin in standbys_of(context, target, original)
        if origin.backup
        and origin.every_s  # a paused one may have been promoted and written
        and not standby_followers(context, volume)
    ]


def is_up_to_date(context: PlanningContext, main: Volume, matches: Matches) -> bool:
    applied = {v.id: v.origin.backup_id for v in standby_followers(context, main) if v.origin}
    return applied == {volume.id: backup.id for volume, backup in matches}


def join_update(
    context: PlanningContext, leader: BackupTask, volume_id: VolumeId, backup: FoundBackup
) -> None:
    """Queues the update of a follower as a part of its main volume's. Raises a VastskyError."""
    volume = with_origin(context.records.volumes[volume_id], follows=leader.volume)
    assert volume.origin is not None  # noqa: S101 - it is a standby
    context.records.put(volume)
    work = Work(
        operation=Operation.FIND,
        target=leader.work.target,
        access=leader.work.access,
        update=True,
        applied=volume.origin.backup_id,
    )
    job = start_task(context, work, volume.name, volume.id, leader=leader.id)
    queue_update(context, context.records.backup_tasks[job.id], backup)


def settle_followers(
    context: PlanningContext, leader: BackupTask, followers: list[BackupTask]
) -> None:
    """Ends an update: the followers get the main volume's interval, and those that its backup no
    longer has become independent."""
    main, updated = context.records.volumes[leader.volume], {each.volume for each in followers}
    if main.origin is None or not leader.work.update:
        return
    for each in standby_followers(context, main):
        if each.id in updated:
            context.records.put(with_origin(each, every_s=main.origin.every_s))
        else:
            context.records.put(with_origin(each, follows=""))
