"""Decides whether a backup may skip the blocks whose thin mapping is unchanged.

Data also changes below the pool: a backup may have read a corrupt leg, which is then repaired or
replaced, or a forced attach may select a stale one. A periodic full read covers unknown causes.
"""

import zlib

import msgspec

from vastskyd.manager.features.backups.standbys import recover_origin
from vastskyd.manager.features.backups.state import change_results, results_of, tasks_of
from vastskyd.manager.features.backups.times import DAY_S
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Evidence, Recovered
from vastskyd.manager.state.identities import inherited_plans
from vastskyd.model.cluster.backups import BackupPlan
from vastskyd.model.cluster.records import LegState, Segment, Volume
from vastskyd.model.times import has_passed

FULL_EVERY_S = 30 * DAY_S
_INSTANT_S = 0.001


def legs_mark(segments: tuple[Segment, ...]) -> str:
    """Identifies the legs of the segments. A leg that is only behind does not change it."""
    legs = (leg for segment in segments for leg in segment.legs)
    extents = sorted(leg.extent for leg in legs if leg.state is not LegState.FAILED)
    return f"{len(segments)} {zlib.crc32(' '.join(extents).encode()):x}"


def full_every_s(plan: BackupPlan) -> float:
    return (0.0 if plan.schedule is None else plan.schedule.full_every_s) or FULL_EVERY_S


def is_incremental(volume: Volume, plan: BackupPlan, wall_s: float) -> bool:
    if not (plan.base and plan.legs) or has_passed(full_every_s(plan), plan.full_s, wall_s):
        return False
    return plan.legs == legs_mark(volume.segments[: int(plan.legs.split()[0])])


def _without_trusted_bases(plans: tuple[BackupPlan, ...]) -> tuple[BackupPlan, ...]:
    return tuple(msgspec.structs.replace(plan, legs="") for plan in plans)


def require_full_backups(context: PlanningContext, volume: Volume) -> None:
    """Makes the next backup to each target read all data, also after one that is running. The
    bases are kept for comparisons."""
    for task in tasks_of(context, volume.id):
        context.records.update(task, legs="")
    context.records.update(volume, backups=_without_trusted_bases(volume.backups))


def suspect_backups(context: PlanningContext, volume: Volume) -> None:
    """Marks the existing and running backups. Only the latest can still be compared."""
    for task in tasks_of(context, volume.id):
        work = msgspec.structs.replace(task.work, suspect_s=task.work.made_s + _INSTANT_S)
        context.records.update(task, work=work)
    for target in context.records.backup_targets:
        if last_s := results_of(context, volume.repository, target).last_success_s:
            change_results(context, volume.repository, target, suspect_s=last_s + _INSTANT_S)


def recover_plans(volume: Volume, evidence: Evidence) -> Recovered:
    """Takes the plans from the earlier record of its identity, because disks do not store them."""
    before, plans = evidence.owner, tuple[BackupPlan, ...]()
    if before is not None and not volume.deleting:
        is_same = before.id == volume.id
        plans = _without_trusted_bases(before.backups) if is_same else inherited_plans(before)
    return recover_origin(msgspec.structs.replace(volume, backups=plans), evidence)
