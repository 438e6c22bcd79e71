"""Executes the requests for snapshots.

Each changes the record of the volume's pool. Changes to the pool itself become numbered steps,
which the volume's head runs (rules/pools/thin_pools.py); if it is detached, at its next attachment.
"""

import msgspec

from vastskyd.manager.rules.pools.thin_pools import (
    check_one_instant,
    delete_snapshots,
    join_snapshots,
    with_changed_snapshot,
    with_pool,
    with_snapshot,
    with_step,
)
from vastskyd.manager.state.clones import check_copied
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.encryption import check_formatted
from vastskyd.manager.state.groups.instants import (
    counterpart,
    of_instant,
    scheduling_main,
    with_followers,
)
from vastskyd.manager.state.groups.members import main_of
from vastskyd.manager.state.pools import find_snapshot, free_name, time_name
from vastskyd.manager.state.space.pool_growth import snapshot_error
from vastskyd.manager.state.support import check_online_hosts
from vastskyd.manager.state.volumes import WAIT_HINT, check_created, check_detached
from vastskyd.model.api.requests import (
    AttachSnapshot,
    CreateSnapshot,
    CreateSnapshotGroup,
    DeleteSnapshot,
    DetachSnapshot,
    RollBackVolume,
    SetSnapshotSchedule,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.labels import INCOMPLETE_IMPORT
from vastskyd.model.cluster.pools import (
    GROUP_MAX,
    SNAPSHOTS_MAX,
    Pool,
    Snapshot,
    SnapshotSchedule,
    StepKind,
)
from vastskyd.model.cluster.records import AttachmentState, Volume
from vastskyd.model.errors import (
    BusyError,
    ConflictError,
    ExistsError,
    InvalidError,
    NoSpaceError,
    NotFoundError,
)
from vastskyd.model.ids import snapshot_content, snapshot_name

EVERY_MIN_S = 60.0
_EVERY_MAX_DAYS = 36_500
# Deletions are not counted; there is at most one per snapshot.
STEPS_MAX = 2 * SNAPSHOTS_MAX


def create_snapshot(context: PlanningContext, request: CreateSnapshot) -> Job:
    """Records the snapshot and returns the job that ends when it exists."""
    volume = context.records.volume(request.volume)
    members = with_followers(context.records, volume, alone=request.alone or bool(request.content))
    if members[1:]:
        return _create_together(context, members, request.name)
    name = snapshot_name(request.name) if request.name else time_name(members, context.wall_s)
    context.records.put(_with_new_snapshot(context, volume, name, request.content))
    if (main := main_of(context.records, volume)) and not (request.alone or request.content):
        context.warnings.append(
            f"volume {volume.name} follows {main.name}, which is not in this snapshot; for the"
            f" whole group: `vastskyctl snapshot create {main.name}`"
        )
    return context.start_job(JobKind.SNAPSHOT, volume.id, f"{volume.name}@{name}")


def create_group(context: PlanningContext, request: CreateSnapshotGroup) -> Job:
    named = map(context.records.volume, request.volumes)
    volumes = {v.id: v for each in named for v in with_followers(context.records, each)}
    if not 1 <= len(volumes) <= GROUP_MAX:
        raise InvalidError(f"a snapshot group has 1 to {GROUP_MAX} volumes")
    return _create_together(context, list(volumes.values()), request.snapshot)


def _create_together(context: PlanningContext, volumes: list[Volume], wanted: str) -> Job:
    """Records a snapshot of each volume, and returns the job that ends when all exist."""
    name = snapshot_name(wanted) if wanted else time_name(volumes, context.wall_s)
    named = [volume.name for volume in volumes if find_snapshot(volume, name)]
    if 0 < len(named) < len(volumes):  # not an ExistsError, which a script may take for success
        message = f"volume {named[0]} has a snapshot {name} already"
        raise ConflictError(message, hint="use another name")
    if not named:
        check_one_instant(context, volumes)
    join_snapshots(context, [_with_new_snapshot(context, volume, name) for volume in volumes])
    about = ", ".join(f"{volume.name}@{name}" for volume in volumes)
    return context.start_job(JobKind.SNAPSHOT, volumes[0].id, about)


def _with_new_snapshot(
    context: PlanningContext, volume: Volume, name: str, content: str = ""
) -> Volume:
    if find_snapshot(volume, name) is not None:
        raise ExistsError(
            f"volume {volume.name} has a snapshot {name} already",
            hint="use another name, or none to name the snapshot after the time",
        )
    check_copied(context, volume, "have snapshots")
    check_formatted(volume, "have snapshots")
    volume, pool = ensure_pool(context, volume)
    _check_count(volume, pool)
    check_space(context, volume, pool, "get a snapshot")
    content = content and snapshot_content(content)
    return with_snapshot(volume, pool, name, context.wall_s, content=content)


def _check_count(volume: Volume, pool: Pool) -> None:
    if len(pool.snapshots) >= SNAPSHOTS_MAX:
        raise ConflictError(
            f"volume {volume.name} has {SNAPSHOTS_MAX} snapshots, and cannot have more",
            hint=f"delete one: `vastskyctl volume delete {volume.name}@SNAPSHOT`",
        )
    check_steps(volume, pool)


def check_steps(volume: Volume, pool: Pool) -> None:
    """Raises ConflictError if the volume's pool has too many pending steps."""
    if len(pool.steps) >= STEPS_MAX:
        raise ConflictError(
            f"volume {volume.name} has {STEPS_MAX} changes of its snapshots pending, which only a"
            " head can apply",
            hint=f"attach it: `vastskyctl volume attach {volume.name} HEAD`",
        )


def check_space(context: PlanningContext, volume: Volume, pool: Pool, what: str) -> None:
    """Raises NoSpaceError if the volume's pool lacks the space for a snapshot, cannot grow, and is
    not about to delete anything."""
    if any(step.kind is StepKind.DELETE for step in pool.steps):
        return
    if error := snapshot_error(context, volume):
        raise NoSpaceError(f"volume {volume.name} cannot {what}: {error.message}", hint=error.hint)


def ensure_pool(context: PlanningContext, volume: Volume) -> tuple[Volume, Pool]:
    """Returns the volume with its pool, and places the segments of a new pool if it has none."""
    if volume.pool is not None:
        return volume, volume.pool
    if volume.growing:
        raise ConflictError(f"volume {volume.name} is growing", hint=WAIT_HINT)
    check_created(volume)
    check_online_hosts(context)
    return with_pool(context, volume)


def get_snapshot(context: PlanningContext, text: str, name: str) -> tuple[Volume, Pool, Snapshot]:
    """Returns the volume with its pool and the snapshot, or raises NotFoundError."""
    volume = context.records.volume(text)
    snapshot = find_snapshot(volume, name)
    if volume.pool is None or snapshot is None:
        raise NotFoundError(
            f"volume {volume.name} has no snapshot {name}",
            hint=f"`vastskyctl volume show {volume.name}` lists its snapshots",
        )
    return volume, volume.pool, snapshot


def delete_snapshot(context: PlanningContext, request: DeleteSnapshot) -> None:
    volume, _, snapshot = get_snapshot(context, request.volume, request.snapshot)
    doomed = of_instant(with_followers(context.records, volume, alone=request.alone), snapshot)
    for member, each in doomed:
        full_name = f"{member.name}@{each.name}"
        if each.attached and member.user_attachment() is not None:
            raise BusyError(
                f"snapshot {full_name} is attached",
                hint=f"detach it first: `vastskyctl volume detach {full_name}`",
            )
        message = f"snapshot {full_name} is deleted"
        context.event(Severity.INFO, "snapshot-deleted", member.id, message)
    delete_snapshots(context, doomed)
    main = main_of(context.records, volume)
    if main and counterpart(main, snapshot) and not request.alone:
        context.warnings.append(
            f"the group can no longer be rolled back to {main.name}@{snapshot.name}"
        )


def roll_back_volume(context: PlanningContext, request: RollBackVolume) -> None:
    """Rolls the volume and its followers back in one commit. Their previous contents become
    snapshots of one instant."""
    volume, _, snapshot = get_snapshot(context, request.volume, request.snapshot)
    if (main := main_of(context.records, volume)) and not request.alone:
        raise ConflictError(
            f"volume {volume.name} follows {main.name}",
            hint=f"roll {main.name} back, which includes its followers; or use --alone",
        )
    members = with_followers(context.records, volume, alone=request.alone)
    before = free_name(members, f"before-{snapshot.name[:30]}")
    for member in members:
        check_detached(member, ", then attach it again after the rollback")
        if (own := counterpart(member, snapshot)) is None:
            raise ConflictError(
                f"volume {member.name} follows {volume.name}, but has no snapshot of the same"
                f" instant as {volume.name}@{snapshot.name}",
                hint="choose another snapshot, or roll back single members with --alone",
            )
        _roll_back(context, member, own, before)


def _roll_back(context: PlanningContext, volume: Volume, snapshot: Snapshot, saved: str) -> None:
    pool = volume.pool
    assert pool is not None  # noqa: S101 - it has the snapshot
    if snapshot.device in pool.pending:
        raise ConflictError(
            f"snapshot {volume.name}@{snapshot.name} does not exist yet",
            hint="wait for its job, which `vastskyctl job list --running` shows",
        )
    _check_count(volume, pool)
    before = Snapshot(
        device=pool.device, name=saved, size_bytes=volume.size_bytes, made_s=context.wall_s
    )
    pool = with_step(pool, StepKind.SNAPSHOT, snapshot.device)
    pool = msgspec.structs.replace(pool, device=pool.last, snapshots=(*pool.snapshots, before))
    labels = tuple(each for each in volume.labels if each != INCOMPLETE_IMPORT)
    context.records.update(volume, pool=pool, labels=labels)
    message = (
        f"volume {volume.name} is rolled back to snapshot {snapshot.name}; its previous contents"
        f" are in {volume.name}@{before.name}"
    )
    context.event(Severity.WARNING, "volume-rolled-back", volume.id, message)


def attach_snapshot(context: PlanningContext, request: AttachSnapshot) -> Job:
    volume, pool, snapshot = get_snapshot(context, request.volume, request.snapshot)
    attachment = volume.user_attachment()
    if attachment is None or attachment.state is not AttachmentState.ATTACHED:
        raise ConflictError(
            f"volume {volume.name} is not attached, and its snapshots are read on its head",
            hint=f"attach it first: `vastskyctl volume attach {volume.name} HEAD`",
        )
    return _set_attached(context, volume, pool, snapshot, attached=True)


def detach_snapshot(context: PlanningContext, request: DetachSnapshot) -> Job:
    volume, pool, snapshot = get_snapshot(context, request.volume, request.snapshot)
    return _set_attached(context, volume, pool, snapshot, attached=False)


def _set_attached(
    context: PlanningContext, volume: Volume, pool: Pool, snapshot: Snapshot, *, attached: bool
) -> Job:
    attachment = volume.attachment
    told = 0 if attachment is None else context.node_status[attachment.head].sent_revision
    changed = msgspec.structs.replace(snapshot, attached=attached, told_revision=told)
    if snapshot.attached != attached or not snapshot.told_revision:
        context.records.put(with_changed_snapshot(volume, pool, changed))
    return context.start_job(JobKind.SNAPSHOT, volume.id, f"{volume.name}@{snapshot.name}")


def set_snapshot_schedule(context: PlanningContext, request: SetSnapshotSchedule) -> None:
    volume = context.records.volume(request.volume)
    schedule = checked_schedule(request.every_s, request.keep)
    context.records.update(volume, schedule=schedule)
    if main := scheduling_main(context.records, volume):
        context.warnings.append(
            f"volume {volume.name} gets its snapshots by the schedule of {main.name}, which it"
            " follows"
        )


def checked_schedule(every_s: float, keep: int) -> SnapshotSchedule | None:
    if every_s > _EVERY_MAX_DAYS * 86_400:
        raise InvalidError(
            "the interval between snapshots is too long",
            hint=f"ask for {_EVERY_MAX_DAYS}d or less, or 0 for none",
        )
    if every_s and not every_s >= EVERY_MIN_S:  # also refuses NaN
        raise InvalidError(
            "the interval between snapshots is too short", hint="ask for 1m or more, or 0 for none"
        )
    if not 1 <= keep <= (most := SNAPSHOTS_MAX // 2):
        raise InvalidError(f"{keep} snapshots cannot be kept", hint=f"ask for 1 to {most}")
    return SnapshotSchedule(every_s=every_s, keep=keep) if every_s else None
