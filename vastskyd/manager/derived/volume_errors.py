"""Finds the errors of a volume that its health does not express. All its views show them."""

from collections.abc import Iterator
from itertools import islice

from msgspec.structs import replace

from vastskyd.manager.derived.blocking_sectors import blocking_sectors
from vastskyd.manager.derived.health import Health, Healths, volume_health
from vastskyd.manager.rules.attachment.move_advice import (
    failure_hint,
    follower_fault,
    follower_hint,
)
from vastskyd.manager.rules.legs.bad_sectors import lost_hint, lost_note
from vastskyd.manager.rules.legs.scrub import undecided
from vastskyd.manager.rules.pools.unreadable_clones import copy_error
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.members import members_of
from vastskyd.manager.state.services import mount_problem
from vastskyd.manager.state.split_brains import second_volumes, split_brain, split_brain_hint
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import Problem, SubjectType
from vastskyd.model.cluster.records import Volume
from vastskyd.model.ids import VolumeId

_SHOWN_MAX = 8


def _error(volume: Volume, kind: ProblemKind, message: str, hint: str = "") -> Problem:
    return Problem.of(kind, message, hint).concerning(SubjectType.VOLUME, volume.id, volume.name)


def volume_errors(context: PlanningContext, volume: Volume) -> Iterator[Problem]:
    """Yields the errors. Both sides have that of a split brain, whose subject is the second."""
    records = context.records
    yield from _service_errors(context, volume)
    for other in second_volumes(records, volume):
        hint = split_brain_hint(records, other)
        yield _error(other, ProblemKind.SPLIT_BRAIN, split_brain(records, other), hint)
    if volume.lost_ranges:
        yield _error(volume, ProblemKind.DATA_LOST, lost_note(volume), lost_hint(context, volume))
    for message, hint in blocking_sectors(context, volume):
        yield _error(volume, ProblemKind.SECTOR_UNREADABLE, message, hint)
    if error := copy_error(context, volume):
        yield _error(volume, ProblemKind.DATA_LOST, error.message, error.hint)
    if difference := undecided(volume):
        yield _error(volume, ProblemKind.COPIES_DIFFER, f"volume {volume.name}: {difference}")


def _service_errors(context: PlanningContext, volume: Volume) -> Iterator[Problem]:
    if volume.attachment is None:
        return
    if failure := follower_fault(context, volume):
        hints = [failure_hint(context, volume), follower_hint(context, volume)]
        message = f"volume {volume.name} does not run on {volume.attachment.head}: {failure}"
    elif failure := mount_problem(context, volume):
        hints = [failure_hint(context, volume), _start_limit_hint(volume, failure)]
        message = f"volume {volume.name} is not served on {volume.attachment.head}: {failure}"
    else:
        return
    error = _error(volume, ProblemKind.SERVICE_FAILED, message, "; ".join(filter(None, hints)))
    yield with_group_cause(context, volume, error)


def _start_limit_hint(volume: Volume, failure: str) -> str:
    """At the start limit, systemd may keep reporting the result of the unit's last run."""
    for unit in volume.serving.units if volume.serving else ():
        if f"{unit} has failed" in failure:
            return f"if the unit has reached its start limit, run `systemctl reset-failed {unit}`"
    return ""


def with_group_cause(context: PlanningContext, volume: Volume, problem: Problem) -> Problem:
    """The members of a group fail together, so they share their notifications."""
    main, *followers = members_of(context.records, volume)
    return replace(problem, cause=main.id) if followers else problem


def assess(context: PlanningContext, volume: Volume) -> tuple[Health, str, tuple[Problem, ...]]:
    """Returns the volume's health, a message that includes its errors, and those errors."""
    health, why = volume_health(context, volume)
    errors = tuple(islice(volume_errors(context, volume), _SHOWN_MAX))
    messages = [each.message.removeprefix(f"volume {volume.name}: ") for each in errors]
    return health, "; ".join(filter(None, (why, *(m for m in messages if m not in why)))), errors


def faulty_volumes(context: PlanningContext, healths: Healths) -> set[VolumeId]:
    """Returns the volumes that are redundant, but have an error."""
    volumes = context.records.volumes
    found = {each for each, (health, _) in healths.items() if health is Health.REDUNDANT}
    at_rest = (each for each in context.records.indexes.splits if each not in healths)
    found.update(each for each in at_rest if each in volumes)
    return {each for each in found if any(volume_errors(context, volumes[each]))}
