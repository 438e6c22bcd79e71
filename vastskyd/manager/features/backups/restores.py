"""Creates the volumes of restores, and releases or deletes them at the end.

A restore writes through an ordinary attachment, so fencing and the write quorum apply. Until it is
complete, the volume appears as `creating`, commands refuse it, and its device has another name.
"""

from collections.abc import Sequence

import msgspec

from vastskyd.manager.derived.configuration.restores import needs_main_share, restored_commands
from vastskyd.manager.features.backups.groups import (
    copied_member,
    group_tasks,
)
from vastskyd.manager.features.backups.luns import with_former_names
from vastskyd.manager.features.backups.standby_groups import settle_followers
from vastskyd.manager.features.backups.standbys import adopt_working_copy, search_again
from vastskyd.manager.features.backups.state import start_task, update_of, usable_heads
from vastskyd.manager.rules.attachment.attach import begin_detach, fence_dead_head
from vastskyd.manager.rules.deletion import drop_volume
from vastskyd.manager.rules.legs.copy_changes import described
from vastskyd.manager.rules.pools.thin_pools import new_pool
from vastskyd.manager.state.context import PlanningContext, placement_policy
from vastskyd.manager.state.new_ids import new_volume_id
from vastskyd.manager.state.space.capacity import VOLUME_MIN_BYTES, rounded_size, wanted_copies
from vastskyd.manager.state.space.geometry import (
    count_domains,
    count_enrolled,
    default_copies,
    substitutes,
)
from vastskyd.manager.state.space.new_segments import place_widest
from vastskyd.manager.state.space.placement import PlacementPolicy
from vastskyd.manager.state.space.sector_sizes import common_sector_bytes
from vastskyd.manager.state.support import check_online_hosts
from vastskyd.manager.state.volumes import add_volume, check_name_free, new_volume
from vastskyd.model.cluster.backups import BackedUpVolume, BackupTask, Operation, Origin
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.layouts import BASIC_LAYOUTS, LAYOUTS
from vastskyd.model.cluster.pools import Pool
from vastskyd.model.cluster.records import DEFAULT_LAYOUT, AttachmentState, Layout, Volume
from vastskyd.model.cluster.transitions import HEAD_HAS_VOLUME
from vastskyd.model.cluster.volume_settings import BACKED_UP, values_of
from vastskyd.model.errors import (
    ConflictError,
    ExistsError,
    FailedError,
    InvalidError,
    NoSpaceError,
)
from vastskyd.model.ids import VolumeId, volume_name
from vastskyd.model.state.backup_state import FoundBackup, FoundFollower
from vastskyd.model.state.capabilities import Capability
from vastskyd.model.times import has_passed
from vastskyd.model.units import SECTOR_BYTES

_DETACH_TIMEOUT_S = 60.0


def create_restored_volume(
    context: PlanningContext, task: BackupTask, backup: FoundBackup, original: BackedUpVolume | None
) -> None:
    """Places the new volume, and queues the task again to write it. Raises a VastskyError."""
    if original is None or task.work.volume is None:
        raise FailedError("the head has not reported the volume of the backup")
    name = task.work.volume.name
    check_name_free(context, name)
    if original.thin or original.layout not in ("", *BASIC_LAYOUTS):
        check_online_hosts(context)
    copies, layout = _geometry(context, original, task)
    pool = new_pool(original.size_bytes) if original.thin or task.origin else None
    every_s = task.origin.every_s if task.origin else 0.0
    policy = placement_policy(context, copies, layout, key_id=original.key_id)
    if original.for_guest:
        policy = _for_guest(context, original.size_bytes, policy, pool)
    try:
        placed, metadata_bytes = place_widest(context, original.size_bytes, policy, pool)
    except NoSpaceError as error:
        fewer = "" if copies == 1 else f"restore it with fewer than {copies} copies: --copies"
        hint = "; or ".join(filter(None, (error.hint, fewer)))
        if policy.parity_legs:  # the error's own hint names options that a restore lacks
            hint = "enrol disks or delete volumes; or restore it as a mirror: --copies"
        raise NoSpaceError(error.message, hint=hint) from error
    sector_bytes = common_sector_bytes(context, placed)
    volume = new_volume(
        context,
        values_of(original, BACKED_UP),
        id=task.volume,
        name=name,
        size_bytes=rounded_size(original.size_bytes, sector_bytes, for_guest=original.for_guest),
        copies=copies,
        layout=layout,
        pool=pool,
        restoring=True,
        origin=Origin(
            target=task.work.target,
            volume_id=backup.volume_id,
            every_s=every_s,
            follows=group_tasks(context, task)[0].volume if task.leader else VolumeId(""),
            alone=task.work.alone,
        ),
    )
    add_volume(context, volume, placed, metadata_bytes)
    work = msgspec.structs.replace(
        task.work,
        operation=Operation.RESTORE,
        selector=f"{backup.volume_id}@{backup.label}",
        volume=msgspec.structs.replace(original, id=volume.id, name=name),
    )
    context.records.update(task, work=work, head=None, run=None, runs=0)


def create_restored_followers(
    context: PlanningContext, task: BackupTask, backup: FoundBackup, found: Sequence[FoundFollower]
) -> None:
    """Places the followers of the task's volume, and queues their tasks. Raises a VastskyError."""
    names = _follower_names(context, task, backup, [each.backup.volume for each in found])
    for each, name in zip(found, names, strict=True):
        new = BackedUpVolume(id=new_volume_id(context), name=name, size_bytes=0)
        work = msgspec.structs.replace(task.work, volume=new, name="")
        members = {"copies": task.copies, "origin": task.origin, "leader": task.id}
        job = start_task(context, work, name, new.id, task.wanted_head, **members)
        own = context.records.backup_tasks[job.id]
        create_restored_volume(context, own, each.backup, each.volume)


def _follower_names(
    context: PlanningContext, task: BackupTask, backup: FoundBackup, originals: list[str]
) -> list[str]:
    given, main = dict(task.new_names), context.records.jobs[task.id].about
    for unknown in sorted(given.keys() - originals):
        hint = f"its followers are {', '.join(originals)}" if originals else "omit --follower"
        raise InvalidError(f"backup {backup.name} has no follower {unknown}", hint=hint)
    prefix = "" if main in (backup.volume, task.work.name) else f"{main}-"
    names = [given.get(each, prefix + each) for each in originals]
    if task.named_only and len(given) < len(originals):
        options = " ".join(f"--follower {a}={b}" for a, b in zip(originals, names, strict=True))
        message = f"backup {backup.name} has followers, which only root may restore unnamed"
        raise InvalidError(message, hint=f"add {options}, or --alone")
    for original, name in zip(originals, names, strict=True):
        hint = f"name the follower with --follower {original}=NAME"
        try:
            check_name_free(context, volume_name(name))
        except (ExistsError, InvalidError) as error:  # a script may take Exists for success
            raise ConflictError(error.message, hint=hint) from error
    return names


def _for_guest(
    context: PlanningContext, size_bytes: int, policy: PlacementPolicy, pool: Pool | None
) -> PlacementPolicy:
    """Returns the policy for 512-byte sectors if the volume fits there. Otherwise it is still
    restored, and its job's message has a warning."""
    narrow = msgspec.structs.replace(policy, sector_bytes=SECTOR_BYTES)
    try:
        place_widest(context, size_bytes, narrow, pool)
    except NoSpaceError:
        return policy
    return narrow


def _geometry(
    context: PlanningContext, original: BackedUpVolume, task: BackupTask
) -> tuple[int, Layout]:
    """Returns the original's legs and layout, if the hosts support them and the task names no
    copies. Both adapt to the number of hosts, so that a smaller cluster can restore it."""
    copies = task.copies
    layout = next((each for each in Layout if each == original.layout), DEFAULT_LAYOUT)
    if (allowed := LAYOUTS[layout].legs) and not copies:
        heads = [task.wanted_head] if task.wanted_head else usable_heads(context, task.work.target)
        is_known = not heads or any(
            context.node_status[head].has(Capability.RAID456) for head in heads
        )
        domains = max(1, count_domains(context, allowed[0], now=True))
        copies, instead = next(
            (legs, each)
            for legs, each in substitutes(layout, original.copies, 1)
            if legs <= domains and (is_known or each is not layout)
        )
        if instead is layout:
            return copies, layout
    wanted = layout if LAYOUTS[layout].mirrored else DEFAULT_LAYOUT
    size_bytes = max(original.size_bytes, VOLUME_MIN_BYTES)
    copies = copies or _mirror_copies(context, original.copies or default_copies(context))
    return wanted_copies(size_bytes, copies, wanted)


def _mirror_copies(context: PlanningContext, copies: int) -> int:
    """A mirror loses its redundancy only on request."""
    return min(copies, max(2, count_enrolled(context, context.failure_domain, copies)))


def finish_restores(context: PlanningContext) -> None:
    """Detaches each restored volume. It is then released if it is complete, or else deleted.
    A standby volume keeps its last backup, and what a rebuild has found is left to the user."""
    for each in context.volumes():
        volume = context.records.volumes[each.id]  # it may have been released with its group
        if not volume.restoring:
            continue
        task, on, origin = update_of(context, volume.id), volume.attachment, volume.origin
        if task is not None and task.work.update and not (task.outcome or _is_writing(task)):
            task = None  # it waits for a new working copy
        if task is not None and not task.outcome:
            continue
        is_kept = origin is not None and bool(origin.backup or origin.error)
        # A head that cannot be fenced must not prevent a promotion and a forced attach.
        if on is not None and not (is_kept and on.state is AttachmentState.UNFENCED):
            kept = volume if task or is_kept else _without_name(context, volume)
            _detach(context, kept, complete=task is not None)
        elif task is None and is_kept:
            context.records.update(volume, restoring=False)
        elif task is None:
            _delete(context, volume)
        else:
            _release_group(context, group_tasks(context, task))


def _is_writing(task: BackupTask) -> bool:
    return task.head is not None and task.work.operation is Operation.RESTORE


def _without_name(context: PlanningContext, volume: Volume) -> Volume:
    """Frees the name of an incomplete volume at once, so that the restore can be repeated."""
    name = f"incomplete-{volume.id}"
    is_taken = context.records.volume_named(name) is not None
    return volume if is_taken else context.records.update(volume, name=name)


def _detach(context: PlanningContext, volume: Volume, *, complete: bool) -> None:
    """Writes to a full pool wait forever and keep the device open. Fencing makes them fail."""
    on = volume.attachment
    assert on is not None  # noqa: S101 - checked by the caller
    is_stuck = (
        not complete
        and on.state is AttachmentState.DETACHING
        and has_passed(_DETACH_TIMEOUT_S, on.since_s, context.wall_s)
    )
    if is_stuck or (on.state in HEAD_HAS_VOLUME and context.is_gone(on.head)):
        fence_dead_head(context, volume)
    elif on.state is not AttachmentState.DETACHING:
        begin_detach(context, volume, on)


def _delete(context: PlanningContext, volume: Volume) -> None:
    context.fail_jobs(volume.id, ConflictError(f"volume {volume.name} was deleted"), *JobKind)
    drop_volume(context, volume)
    message = f"volume {volume.name} is deleted, because its restore did not complete"
    context.event(Severity.INFO, "volume-deleted", volume.id, message)


def _release_group(context: PlanningContext, tasks: list[BackupTask]) -> None:
    """Releases all members in one commit, so that they are never of different instants."""
    if not all(_is_written(context, each) for each in tasks):
        return
    leader, *followers = tasks
    settle_followers(context, leader, followers)
    _note_commands(context, leader, followers)
    remarks = [_release(context, each) for each in followers]
    _release(context, leader, "".join(remarks))


def _note_commands(
    context: PlanningContext, leader: BackupTask, followers: list[BackupTask]
) -> None:
    """The main volume's come last, because they start the units. Only further exports follow."""
    commands = (
        line
        for each in (*followers, leader)
        if (original := each.work.volume) is not None
        for line in restored_commands(original.commands, context.records.volumes[each.volume].name)
    )
    ordered = sorted(commands, key=needs_main_share)
    context.records.update(context.records.jobs[leader.id], commands=tuple(ordered))


def _is_written(context: PlanningContext, task: BackupTask) -> bool:
    if not task.outcome:
        return False
    on = context.records.volumes[task.volume].attachment
    return on is None or (task.work.update and on.state is AttachmentState.UNFENCED)


def _release(context: PlanningContext, task: BackupTask, of_followers: str = "") -> str:
    """Returns what the main volume's job has to report of this follower."""
    volume = context.records.volumes[task.volume]
    follows = volume.origin.follows if volume.origin and not task.origin else VolumeId("")
    origin, original = task.origin, task.work.volume
    if origin and volume.origin:
        every_s, now_s = volume.origin.every_s, context.wall_s
        origin = msgspec.structs.replace(
            origin, every_s=every_s, checked_s=now_s, error="", forced=volume.origin.forced
        )
    if origin is None:
        volume = msgspec.structs.replace(volume, copy_of=copied_member(context, volume.origin))
        volume = with_former_names(context, volume, original) if original else volume
    volume = context.records.update(volume, restoring=False, origin=origin, follows=follows)
    context.records.delete(task)
    if origin is None:
        context.new_volumes.append(volume.id)
    if task.work.update and original:
        adopt_working_copy(context, volume, original.size_bytes)
    message = f"volume {volume.name} is {task.outcome}"
    context.event(Severity.INFO, "volume-restored", volume.id, message)
    changes = _changes(volume, original)
    if task.again:
        search_again(context, task)
    else:
        context.end_job(context.records.jobs[task.id], message + changes + of_followers)
    return task.note + (changes and f"; volume {volume.name}:{changes.removeprefix(';')}")


def _changes(volume: Volume, original: BackedUpVolume | None) -> str:
    """Returns remarks on how the volume differs from its original."""
    message = ""
    had_parity = original is not None and any(
        each == original.layout and traits.parity_legs for each, traits in LAYOUTS.items()
    )
    if (
        original
        and (had_parity or 1 < volume.copies < original.copies)
        and (volume.layout, volume.copies) != (original.layout, original.copies)
    ):
        message += (
            f"; it had {original.copies} legs of layout {original.layout} and now has"
            f" {described(volume)}"
        )
    before = 0 if original is None else original.sector_bytes
    if before and volume.sector_bytes not in (0, before):
        message += (
            f"; it had {before}-byte sectors and now has {volume.sector_bytes}-byte sectors, so"
            f" read its partitions with `losetup --partscan --sector-size {before}`"
        )
    return message
