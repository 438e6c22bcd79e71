"""Derives the conditions that keep a served volume's units from starting without it, the mount
points that refuse writes without their volume, and the problems of the heads' guards."""

from collections import defaultdict
from collections.abc import Iterator

from vastskyd.manager.rules.readiness import readiness_of
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import NodeId
from vastskyd.model.mount_points import MOUNT_ROOT, overlap
from vastskyd.model.state.needs import UnitCondition


def conditions_by_head(context: PlanningContext) -> dict[NodeId, set[UnitCondition]]:
    """The keys are the volumes' heads and standby heads, including ANY_HEAD."""
    found: dict[NodeId, set[UnitCondition]] = defaultdict(set)
    for path, ids in context.records.indexes.service_paths.items():
        for volume in map(context.records.volumes.__getitem__, ids):
            units = volume.serving.units if volume.serving else ()
            for head in _heads(volume):
                found[head].update(UnitCondition(unit=unit, path=path) for unit in units)
    return found


def _heads(volume: Volume) -> tuple[NodeId, ...]:
    on = volume.user_attachment()
    return (*volume.standby, *([on.head] if on else ()))


def sealed_by_head(context: PlanningContext) -> dict[NodeId, set[str]]:
    """The keys are those of `conditions_by_head`."""
    found: dict[NodeId, set[str]] = defaultdict(set)
    for path in context.records.indexes.service_paths:
        for volume in _plain_mounts(context, path):
            for head in _heads(volume):
                found[head].add(path)
    return found


def opened_paths(context: PlanningContext, head: NodeId) -> tuple[str, ...]:
    present = readiness_of(context.node_status[head]).guards.sealed
    return tuple(each for each in present if not _plain_mounts(context, each))


def _plain_mounts(context: PlanningContext, path: str) -> list[Volume]:
    """Omits the volumes of services, because their packages' scripts write to the path."""
    ids = context.records.indexes.service_paths.get(path, ())
    volumes = map(context.records.volumes.__getitem__, ids)
    return [each for each in volumes if each.serving and not (each.serving.units or each.follows)]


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
        own = [each for each in guards.unsealed if not overlap(each, MOUNT_ROOT)]
        if own or (guards.unsealed and _has_mounts(context)):
            path, top = (own[0], own[0]) if own else (guards.unsealed[0], MOUNT_ROOT)
            message = f"programs on {head} can write to {path} without its volume"
            hint = f"{log}; {top} needs a file system that supports `chattr +i`"
            yield head, ProblemKind.MOUNT_UNGUARDED, message, hint
        if guards.unguarded:
            message = f"{head} cannot update the start condition of {join_names(guards.unguarded)}"
            hint = f"{log}; /etc/systemd/system must be writable"
            yield head, ProblemKind.MOUNT_UNGUARDED, message, hint


def _has_mounts(context: PlanningContext) -> bool:
    served = (each.serving for each in context.records.volumes.values() if each.serving)
    return any(each.mount is not None and not each.path for each in served)
