"""Executes the requests for backup targets, backups, schedules and restores."""

import re
from datetime import time

import msgspec

from vastskyd.manager.commands.nodes import HEAD_ROLE_HINT
from vastskyd.manager.commands.snapshots import check_space
from vastskyd.manager.features.backups.groups import (
    group_tasks,
    main_plan,
    standby_followers,
    standby_main,
)
from vastskyd.manager.features.backups.guards import interrupted
from vastskyd.manager.features.backups.results import fail_task
from vastskyd.manager.features.backups.snapshots import no_base, start_backup
from vastskyd.manager.features.backups.standbys import (
    start_update,
    try_update,
    with_origin,
)
from vastskyd.manager.features.backups.state import (
    all_results,
    backup_in_progress,
    find_target,
    index_plan,
    names_of,
    namesakes,
    origins,
    plan_of,
    put_plan,
    results_of,
    retain,
    selected_volume,
    start_task,
    update_of,
    usable_heads,
    volumes_with_plans,
)
from vastskyd.manager.features.backups.times import (
    DAY_S,
    first_time_s,
    next_time_s,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.combinations import main_name
from vastskyd.manager.state.groups.instants import with_followers
from vastskyd.manager.state.groups.members import followers_of, main_of
from vastskyd.manager.state.new_ids import new_volume_id
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.manager.state.time_zones import WEEK_S, WEEKDAYS, find_zone, weekday_of
from vastskyd.manager.state.volumes import name_taken
from vastskyd.model.api import requests
from vastskyd.model.backup_access import check_access
from vastskyd.model.cluster.backups import (
    BackedUpVolume,
    BackupPlan,
    BackupSchedule,
    BackupTarget,
    Keep,
    Operation,
    Origin,
    Work,
    backup_selector,
    target_name,
)
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.jobs import Job, JobKind
from vastskyd.model.cluster.policies import VolumePolicy
from vastskyd.model.cluster.pools import GROUP_MAX
from vastskyd.model.cluster.records import COPIES_MAX, Role, Volume
from vastskyd.model.errors import (
    BusyError,
    CancelledError,
    ConflictError,
    ExistsError,
    InvalidError,
    UnreachableError,
)
from vastskyd.model.ids import NodeId, VolumeId, volume_name
from vastskyd.model.times import format_duration

TARGETS_MAX = 64
TARGETS_PER_VOLUME_MAX = 8
TASKS_MAX = 256
EVERY_MIN_S = 300.0
EVERY_MAX_S = 366 * DAY_S
KEEP_MAX = 10_000
_OPENING_MAX = 2
_TIME_OF_DAY = re.compile(r"(?:([A-Za-z]{3,9}),? +)?([01]?[0-9]|2[0-3]):([0-5][0-9])(?::00)?")
_ZONE = re.compile(r"([A-Za-z0-9_+-]{1,30}(/[A-Za-z0-9_+-]{1,30}){0,2})?")
# In the sandbox of vastsky-backup-job@.service these are private, read-only or inaccessible.
_UNUSABLE_FOLDERS = (
    "/boot", "/dev", "/efi", "/etc", "/proc", "/run/vastsky", "/sys", "/tmp", "/usr",  # noqa: S108
    "/var/lib/vastsky", "/var/lib/vastsky-etcd", "/var/tmp",  # noqa: S108
)  # fmt: skip
_WAIT = "wait for it, or cancel it: `vastskyctl job list --running` shows the jobs"


# --- targets ------------------------------------------------------------------------------


def add_target(context: PlanningContext, request: requests.AddBackupTarget) -> Job:
    name, targets = target_name(request.name), context.records.backup_targets
    access = request.credentials.access(request.url, request.password)
    check_access(access)
    _check_folder(access.url)
    if name in targets and not request.replace:
        raise ExistsError(
            f"there is a backup target {name} already",
            hint="choose another name, or replace its URL and credentials with --replace",
        )
    if name not in targets and len(targets) >= TARGETS_MAX:
        raise ConflictError(f"a cluster has at most {TARGETS_MAX} backup targets")
    for other in targets.values():
        if other.name != name and other.access.url.rstrip("/") == access.url.rstrip("/"):
            hint = f"use {other.name}, or give this target another URL"
            raise ExistsError(f"backup target {other.name} has this URL already", hint=hint)
    tasks = context.records.backup_tasks.values()
    opening = [task.work.target for task in tasks if task.work.operation is Operation.OPEN]
    if name in opening or len(opening) >= _OPENING_MAX:
        raise BusyError(f"backup target {', '.join(opening)} is being added", hint=_WAIT)
    # A new catalog in a known folder would be on the disk of a head that has not mounted it.
    known = targets[name].access.url if name in targets else ""
    existing = known.startswith("/") and _normalized(known) == _normalized(access.url)
    if known and _normalized(known) != _normalized(access.url):
        context.warnings.append(f"the former URL of {name} is {known}; no backups are moved")
    work = Work(operation=Operation.OPEN, target=name, access=access, existing=existing)
    return start_task(context, work, name, wanted_head=_opening_head(context, request))


def _normalized(url: str) -> str:
    """Removes empty and "." components, and appends a slash."""
    return re.sub(r"/(\.?/)+", "/", f"{url}/")


def _check_folder(url: str) -> None:
    for folder in _UNUSABLE_FOLDERS:
        if _normalized(url).startswith(f"{folder}/"):
            raise InvalidError(
                f"a backup target cannot be below {folder}",
                hint="use a folder below /mnt or /srv that is mounted from another machine",
            )


def _opening_head(context: PlanningContext, request: requests.AddBackupTarget) -> NodeId:
    if request.head:
        return _checked_head(context, request.head)
    heads = usable_heads(context, "")
    if not heads:
        raise UnreachableError(
            "no head that supports backups is online", hint="`vastskyctl node list` shows the heads"
        )
    asker = NodeId(request.asked_by.rpartition(" on ")[2])
    return asker if asker in heads else heads[0]


def _checked_head(context: PlanningContext, name: str) -> NodeId:
    node = context.records.node(name)
    if Role.HEAD not in node.roles:
        raise ConflictError(f"node {name} does not have the head role", hint=HEAD_ROLE_HINT)
    if not context.node_status[node.id].online:
        raise UnreachableError(f"node {name} is unreachable", hint=unreachable_hint(node.id))
    return node.id


def remove_target(context: PlanningContext, request: requests.RemoveBackupTarget) -> None:
    target = find_target(context, target_name(request.name))
    for task in context.records.backup_tasks.values():
        if task.work.target == target.name:
            raise BusyError(f"job {task.id} uses backup target {target.name}", hint=_WAIT)
    plans = [(v, plan) for v in volumes_with_plans(context) if (plan := plan_of(v, target.name))]
    scheduled = sorted(volume.name for volume, plan in plans if plan.schedule is not None)
    scheduled += [volume.name for volume, each in origins(context) if each.target == target.name]
    if scheduled and not request.force:
        names = ", ".join(scheduled[:10]) + (", …" if scheduled[10:] else "")
        raise BusyError(
            f"volumes have a backup schedule for target {target.name}: {names}",
            hint="turn their schedules off, and promote or delete standby volumes; or use --force",
        )
    for volume, _ in plans:
        put_plan(context, volume.id, BackupPlan(target=target.name))
    context.records.delete(target)
    message = f"backup target {target.name} is removed; its backups stay at {target.access.url}"
    context.event(Severity.INFO, "backup-target-removed", context.records.the_cluster().id, message)


# --- backups and schedules ----------------------------------------------------------------


def _target_for(context: PlanningContext, volume: Volume | None, name: str) -> BackupTarget:
    """Returns the named target, or else the volume's only one, or else the cluster's."""
    if not name and volume is not None and len(volume.backups) == 1:
        name = volume.backups[0].target
    return find_target(context, name)


def _check_targets(context: PlanningContext, volume: Volume, target: str) -> None:
    tasks = (t for t in context.records.backup_tasks.values() if t.volume == volume.id)
    used = {target, *(plan.target for plan in volume.backups), *(t.work.target for t in tasks)}
    if len(used) > TARGETS_PER_VOLUME_MAX:
        raise ConflictError(
            f"a volume is backed up to at most {TARGETS_PER_VOLUME_MAX} targets",
            hint=f"give one up: `vastskyctl backup schedule {volume.name} --to TARGET --off`",
        )


def _check_queue(context: PlanningContext) -> None:
    if len(context.records.backup_tasks) >= TASKS_MAX:
        raise BusyError(f"{TASKS_MAX} backup jobs are running or queued", hint="try again later")


def _check_backup(context: PlanningContext, volume: Volume, target: str) -> None:
    if (task := backup_in_progress(context, volume.id, target)) is not None:
        raise BusyError(
            f"volume {volume.name} is being backed up to {target}",
            hint=f"wait for it to finish: `vastskyctl job wait {task.leader or task.id}`",
        )
    _check_targets(context, volume, target)
    _check_queue(context)
    if volume.pool is not None:
        check_space(context, volume, volume.pool, "get a snapshot for the backup")


def create_backup(context: PlanningContext, request: requests.CreateBackup) -> Job:
    volume = context.records.volume(request.volume)
    target = _target_for(context, volume, request.target)
    for each in with_followers(context.records, volume):
        _check_backup(context, each, target.name)
    if main := main_of(context.records, volume):
        context.warnings.append(
            f"volume {volume.name} follows {main.name}, which is not in this backup; for the whole"
            f" group: `vastskyctl backup create {main.name}`"
        )
    return start_backup(context, volume, target, None, full=request.full)


def set_schedule(context: PlanningContext, request: requests.SetBackupSchedule) -> None:
    volume = context.records.volume(request.volume)
    target = _target_for(context, volume, request.target).name
    old = results_of(context, volume.repository, target).schedule
    schedule = _schedule(context, request, weekday_of(old)) if request.every_s else None
    plan, what = BackupPlan(target=target), "no longer backed up"
    if schedule is not None:
        _check_targets(context, volume, target)
        plan = results_of(context, volume.repository, target)
        index = index_plan(context, volume, target).schedule
        if index and _times(index) == _times(schedule):  # a set is due together with its index
            schedule = msgspec.structs.replace(schedule, first_s=index.first_s)
        old = old or schedule
        schedule = msgspec.structs.replace(
            old if _times(old) == _times(schedule) else schedule,
            keep=schedule.keep,
            full_every_s=request.full_every_s or old.full_every_s,
            namesakes=_group_namesakes(context, volume, target),
        )
        plan = msgspec.structs.replace(plan, schedule=schedule)
        what = f"backed up every {format_duration(schedule.every_s)}"
    elif main_plan(context, volume, target):
        plan, what = _without_own_schedule(context, volume, target), "backed up only with its group"
    if plan != (before := plan_of(volume, target) or BackupPlan(target=target)):
        if schedule is None:
            retain(context, volume.repository, before)
        put_plan(context, volume.id, plan)
        message = f"volume {volume.name} is {what} to {target}"
        context.event(Severity.INFO, "backup-schedule-set", volume.id, message)
    _schedule_group(context, volume, target, is_on=schedule is not None)


def _group_namesakes(context: PlanningContext, volume: Volume, target: str) -> tuple[VolumeId, ...]:
    return tuple(
        other.id
        for member in with_followers(context.records, volume)
        for other in namesakes(context, member, results_of(context, member.repository, target))
    )


def _without_own_schedule(context: PlanningContext, follower: Volume, target: str) -> BackupPlan:
    """Returns the plan of a follower whose backups continue by the schedule of its main volume."""
    plan, main = plan_of(follower, target), main_name(context.records, follower)
    if plan is None or plan.schedule is None:
        raise ConflictError(
            f"volume {follower.name} is backed up by the schedule of {main}, which it follows",
            hint=f"turn that off: `vastskyctl backup schedule {main} --to {target} --off`",
        )
    return msgspec.structs.replace(plan, schedule=None)


def _schedule_group(context: PlanningContext, volume: Volume, target: str, *, is_on: bool) -> None:
    """Applies a changed schedule to the followers, or warns that it is only a follower's."""
    for each in followers_of(context.records, volume):
        if is_on:
            _check_targets(context, each, target)
        elif (plan := plan_of(each, target)) is not None and plan.schedule is None:
            retain(context, each.repository, plan)
            put_plan(context, each.id, BackupPlan(target=target))
    if (main := main_of(context.records, volume)) is None:
        return
    if main_plan(context, volume, target):
        message = f"volume {volume.name} is backed up by the schedule of {main.name}"
        context.warnings.append(f"{message}, which it follows")
    elif is_on:
        message = f"volume {volume.name} follows {main.name}, which is not in its backups"
        context.warnings.append(f"{message}; a schedule of {main.name} covers the whole group")


def new_plan(context: PlanningContext, policy: VolumePolicy) -> BackupPlan:
    """Returns the plan of a new volume, which may be empty or incomplete and is not due yet."""
    request = requests.SetBackupSchedule(volume="", **policy.backup_schedule())
    schedule = _schedule(context, request, "")
    schedule = msgspec.structs.replace(schedule, due_s=next_time_s(schedule, context.wall_s))
    return BackupPlan(target=find_target(context, policy.target).name, schedule=schedule)


def _times(schedule: BackupSchedule) -> tuple[float, str, str, str]:
    return schedule.every_s, schedule.at, schedule.time_zone, weekday_of(schedule)


def _check_interval(every_s: float, between: str) -> None:
    if every_s and not EVERY_MIN_S <= every_s <= EVERY_MAX_S:
        message = f"the interval between {between} is out of range"
        raise InvalidError(message, hint="ask for 5m to 366d")


def _schedule(
    context: PlanningContext, request: requests.SetBackupSchedule, weekday: str
) -> BackupSchedule:
    _check_interval(request.every_s, "backups")
    _check_interval(request.full_every_s, "full reads")
    counts = {each: getattr(request, f"keep_{each}") for each in Keep.__struct_fields__}
    for each, count in counts.items():
        if not 0 <= count <= KEEP_MAX:
            raise InvalidError(f"keep_{each} cannot be {count}", hint=f"ask for 0 to {KEEP_MAX}")
    now_s, every_s = float(int(context.wall_s)), float(round(request.every_s))
    schedule = BackupSchedule(every_s=every_s, first_s=now_s, due_s=now_s, keep=Keep(**counts))
    if not request.at:
        if request.time_zone:
            context.warnings.append("the time zone has no effect without a time: add --at HH:MM")
        return schedule
    match = _TIME_OF_DAY.fullmatch(request.at)
    if match is None or not any(each.startswith((match[1] or "").title()) for each in WEEKDAYS):
        hint = "write 02:00, or 'Sun 23:30' for a weekly schedule"
        raise InvalidError(f"{request.at[:40]!r} is not a time of day", hint=hint)
    if match[1] and every_s % WEEK_S:
        raise InvalidError("a weekday needs an interval of whole weeks", hint="use --every 7d")
    weekday = "" if every_s % WEEK_S else (match[1] or weekday).title()
    zone = find_zone(request.time_zone) if _ZONE.fullmatch(request.time_zone) else None
    if zone is None:
        raise InvalidError(
            f"the manager does not know the time zone {request.time_zone[:100]!r}",
            hint="`timedatectl list-timezones` lists the names",
        )
    at = time(int(match[2]), int(match[3]))
    schedule = msgspec.structs.replace(
        schedule,
        first_s=first_time_s(at, zone, context.wall_s, weekday),
        at=at.isoformat("minutes"),
        time_zone=request.time_zone,
    )
    return msgspec.structs.replace(schedule, due_s=next_time_s(schedule, context.wall_s))


# --- existing backups ---------------------------------------------------------------------


def _work(context: PlanningContext, operation: Operation, selector: str, target_text: str) -> Work:
    _check_queue(context)
    volume, (text, at, label) = selected_volume(context, selector), selector.partition("@")
    target = _target_for(context, volume, target_text)
    if volume and volume.id == text and not names_of(results_of(context, text, target.name)):
        selector = volume.repository + at + label
    return Work(operation=operation, target=target.name, access=target.access, selector=selector)


def verify_backups(context: PlanningContext, request: requests.VerifyBackups) -> Job:
    """Verifies the backups of the named volume, and of all that have backups under its name."""
    selector = backup_selector(request.volume, label=False)
    if request.repair and request.compare:
        raise InvalidError("a repair cannot include a comparison", hint="use one after the other")
    volume = selected_volume(context, selector)
    if request.compare:
        volume = volume or context.records.volume(selector)
        targets = _comparable_targets(context, volume, request.target)
    else:
        own = selector if volume is None else volume.repository
        plans = (p for each, p in all_results(context) if each == own or selector in names_of(p))
        targets = sorted({plan.target for plan in plans if names_of(plan)})
    if request.target or not targets or (request.repair and targets[1:]):
        targets = [_target_for(context, volume, request.target).name]
    operation = Operation.REPAIR if request.repair else Operation.VERIFY
    work = _work(context, operation, selector, targets[0])
    if volume is None or volume.restoring or volume.origin:
        return start_task(context, work, selector, targets=tuple(targets))
    known = BackedUpVolume(id=volume.id, name=volume.name, size_bytes=0)
    work = msgspec.structs.replace(
        work, volume=known, identity=volume.identity, compare=request.compare
    )
    return start_task(context, work, volume.name, volume.id, targets=tuple(targets))


def _comparable_targets(context: PlanningContext, volume: Volume, name: str) -> list[str]:
    targets = [plan.target for plan in volume.backups if plan.base and name in ("", plan.target)]
    if not targets:
        raise no_base(volume, _target_for(context, volume, name).name)
    return targets


def delete_backup(context: PlanningContext, request: requests.DeleteBackup) -> Job:
    selector = backup_selector(request.backup, label=True)
    work = _work(context, Operation.DELETE, selector, request.target)
    volume, _, label = selector.partition("@")
    # The selector may have a volume's id, which means nothing to the reader of the job.
    last = results_of(context, volume, work.target).last_backup.partition("@")[0]
    known = selected_volume(context, selector)
    about = f"{known.name if known else last or volume}@{label}"
    return start_task(context, msgspec.structs.replace(work, alone=request.alone), about)


def _new_names(
    context: PlanningContext, request: requests.RestoreBackup
) -> tuple[tuple[str, str], ...]:
    if request.followers and request.alone:
        raise InvalidError("a restore of one member has no followers", hint="omit one option")
    if len(request.followers) >= GROUP_MAX:
        raise InvalidError(f"a volume has at most {GROUP_MAX - 1} followers")
    pairs = [text.partition("=") for text in request.followers]
    names = [request.name, *(name for _, _, name in pairs)]
    for original, _, name in pairs:
        if not name:
            raise InvalidError(f"{original[:100]!r} has no new name", hint="write FOLLOWER=NAME")
        if context.records.volume_named(name) or names.count(name) > 1:
            # Not an ExistsError, which a script may take for success.
            hint = f"choose another name for the follower {original[:100]}"
            raise ConflictError(f"the name {name[:100]} is taken", hint=hint)
    return tuple((volume_name(original), volume_name(name)) for original, _, name in pairs)


def restore_backup(context: PlanningContext, request: requests.RestoreBackup) -> Job:
    """Starts the job. The volume is created when a head has read its size from the target."""
    name = volume_name(request.name)
    work = _work(context, Operation.FIND, backup_selector(request.backup), request.target)
    tasks = context.records.backup_tasks.values()
    reserved = (t.work.volume for t in tasks if t.work.operation is Operation.FIND)
    if context.records.volume_named(name) or any(v and v.name == name for v in reserved):
        raise name_taken(
            name,
            hint="a restore creates a new volume: choose another name, and rename it afterwards",
        )
    if not 0 <= request.copies <= COPIES_MAX:
        raise InvalidError(
            f"a volume cannot have {request.copies} copies", hint=f"ask for 1 to {COPIES_MAX}"
        )
    head = _checked_head(context, request.head) if request.head else None
    new = BackedUpVolume(id=new_volume_id(context), name=name, size_bytes=0)
    work = msgspec.structs.replace(work, volume=new, alone=request.alone)
    # The target knows only the names that volumes had at their backups.
    known = context.records.volume_named(work.selector)
    if known is not None and results_of(context, known.repository, work.target).last_backup:
        work = msgspec.structs.replace(work, selector=known.repository, name=known.name)
    origin = None
    if request.every_s:
        _check_interval(request.every_s, "updates")
        if "@" in work.selector:
            raise InvalidError("a standby volume follows the latest backup", hint="omit @TIME")
        origin = Origin(target=work.target, volume_id="", every_s=request.every_s)
    return start_task(
        context, work, name, new.id, head, copies=request.copies, origin=origin,
        new_names=_new_names(context, request), named_only=request.named_only,
    )  # fmt: skip


def _origin_of(context: PlanningContext, volume: Volume, *, force: bool = False) -> Origin:
    if main := standby_main(context, volume):
        hint = f"name {main.name} instead, which includes its followers"
        raise ConflictError(f"standby volume {volume.name} follows {main.name}", hint=hint)
    if volume.origin is None:
        hint = "`vastskyctl backup status` lists the standby volumes"
        raise ConflictError(f"volume {volume.name} is not a standby volume", hint=hint)
    if not (volume.origin.backup or force):
        raise interrupted(volume)
    return volume.origin


def update_standby(context: PlanningContext, request: requests.UpdateStandby) -> Job:
    origin = _origin_of(context, volume := context.records.volume(request.volume))
    _check_interval(request.every_s, "updates")
    _check_queue(context)
    for each in (volume, *standby_followers(context, volume)):
        context.records.put(with_origin(each, every_s=request.every_s or origin.every_s))
    return start_update(context, volume, origin)


def promote_volume(context: PlanningContext, request: requests.PromoteVolume) -> Job:
    """Starts or stops the last update. The job ends when the volume's head has released it, or is
    being fenced. A paused standby may have been promoted and written, so it is not updated."""
    volume = context.records.volume(request.volume)
    origin = _origin_of(context, volume, force=request.force)
    context.records.put(volume := with_origin(volume, forced=request.force))
    task, is_paused = update_of(context, volume.id), origin.error and not origin.every_s
    if origin.backup and not request.no_update:
        if task or not is_paused:
            try_update(context, volume, origin)
    elif task and all(each.outcome for each in group_tasks(context, task)):
        context.records.update(task, again=False)
    elif task:
        fail_task(context, task, CancelledError(f"volume {volume.name} was promoted"))
    return context.ensure_job(JobKind.PROMOTE, volume.id, volume.name)
