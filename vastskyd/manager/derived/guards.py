"""Derives the conditions that keep a served volume's units from starting without it, and the
problems of the heads' guards."""

from collections import defaultdict
from collections.abc import Iterator

from vastskyd.manager.rules.readiness import readiness_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.ids import NodeId
from vastskyd.model.mount_points import MOUNT_ROOT
from vastskyd.model.state.needs import UnitCondition


def conditions_by_head(context: PlanningContext) -> dict[NodeId, set[UnitCondition]]:
    """The keys are the volumes' heads and standby heads, including ANY_HEAD."""
    found: dict[NodeId, set[UnitCondition]] = defaultdict(set)
    for path, ids in context.records.indexes.service_paths.items():
        for volume in map(context.records.volumes.__getitem__, ids):
            units, on = volume.serving.units if volume.serving else (), volume.user_attachment()
            for head in (*volume.standby, *([on.head] if on else ())):
                found[head].update(UnitCondition(unit=unit, path=path) for unit in units)
    return found


def released_conditions(context: PlanningContext, head: NodeId) -> tuple[UnitCondition, ...]:
    present = readiness_of(context.node_status[head]).guards.conditions
    return tuple(each for each in present if not _is_served(context, each.path))


def _is_served(context: PlanningContext, path: str) -> bool:
    if volume := context.records.volume_named(path.removeprefix(f"{MOUNT_ROOT}/")):
        return volume.serving is not None and volume.serving.mount_point(volume.name) == path
    return path in context.records.indexes.service_paths


def guard_problems(context: PlanningContext) -> Iterator[tuple[NodeId, ProblemKind, str, str]]:
    """Yields the head, the kind, a message and a hint."""
    for head in context.records.nodes:
        guards = readiness_of(context.node_status[head]).guards
        log = f"on {head}, run `journalctl -u vastsky-guard`"
        if guards.misplaced:
            message = f"{head} has files on its own disk that were meant for a volume"
            hint = f"on {head}, copy what is needed to the volume, and delete the files"
            paths = join_names(guards.misplaced)
            yield head, ProblemKind.FILES_MISPLACED, f"{message}: {paths}", hint
        if guards.unsealed and _has_mounts(context):
            message = f"programs on {head} can write to {guards.unsealed[0]} without its volume"
            hint = f"{log}; {MOUNT_ROOT} needs a file system that supports `chattr +i`"
            yield head, ProblemKind.MOUNT_UNGUARDED, message, hint
        if guards.unguarded:
            message = f"{head} cannot update the start condition of {join_names(guards.unguarded)}"
            hint = f"{log}; /etc/systemd/system must be writable"
            yield head, ProblemKind.MOUNT_UNGUARDED, message, hint


def _has_mounts(context: PlanningContext) -> bool:
    served = (each.serving for each in context.records.volumes.values() if each.serving)
    return any(each.mount is not None and not each.path for each in served)
