"""Lists the functions for each kind of job of the block layer."""

from collections.abc import Mapping
from typing import Final

from vastskyd.manager.commands import jobs
from vastskyd.manager.commands.managers import cancel_change
from vastskyd.manager.commands.nodes import follow_node, node_progress
from vastskyd.manager.commands.replacement import follow_replacement
from vastskyd.manager.derived import job_progress as progress
from vastskyd.manager.derived.job_progress import of_volume
from vastskyd.manager.rules.attachment.detaches import refuse_detach
from vastskyd.manager.rules.hosts.disk_retirement import (
    cancel_retirement,
    follow_retirement,
    retirement_obstacle,
    retirement_progress,
)
from vastskyd.manager.rules.hosts.maintenance import maintenance_progress
from vastskyd.manager.rules.hosts.managers import change_progress
from vastskyd.manager.rules.legs.balance import cancel_moves
from vastskyd.manager.rules.pools.growth import follow_growth
from vastskyd.manager.rules.pools.thin_pools import follow_snapshot_job
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import JobType, Phase
from vastskyd.model.cluster.jobs import JobKind

JOB_TYPES: Final[Mapping[JobKind, JobType[PlanningContext]]] = {
    JobKind.ENROL: JobType(progress.enrol_progress),
    JobKind.RETIRE: JobType(
        retirement_progress, cancel_retirement, follow_retirement, Phase.LEGS, retirement_obstacle
    ),
    JobKind.CREATE: JobType(of_volume(progress.create_progress), jobs.cancel_create),
    JobKind.DELETE: JobType(of_volume(progress.delete_progress)),
    JobKind.ATTACH: JobType(of_volume(progress.attachment_progress), jobs.cancel_attach),
    JobKind.DETACH: JobType(
        of_volume(progress.attachment_progress), follow=refuse_detach, phase=Phase.ATTACHMENTS
    ),
    JobKind.REBUILD: JobType(of_volume(progress.rebuild_progress)),
    JobKind.SCRUB: JobType(of_volume(progress.scrubbing_progress), jobs.cancel_scrubbing),
    JobKind.CHANGE: JobType(of_volume(progress.copy_progress)),
    JobKind.REBALANCE: JobType(progress.move_progress, cancel_moves),
    JobKind.RELOCATE: JobType(progress.move_progress, cancel_moves),
    JobKind.GROW: JobType(
        of_volume(progress.grow_progress), jobs.cancel_growth, follow_growth, Phase.VOLUMES
    ),
    JobKind.SNAPSHOT: JobType(
        of_volume(progress.snapshot_progress), follow=follow_snapshot_job, phase=Phase.VOLUMES
    ),
    JobKind.CLONE: JobType(of_volume(progress.copy_progress)),
    JobKind.NODE: JobType(node_progress, follow=follow_node),
    JobKind.MAINTAIN: JobType(
        maintenance_progress, jobs.cancel_maintenance, follow_replacement,
        obstacle=progress.maintenance_obstacle,
    ),
    JobKind.MANAGE: JobType(lambda context, _: (0, change_progress(context)), cancel_change),
}  # fmt: skip
