"""The table of job kinds."""

import msgspec
import pytest

from tests.manager.reconcile_fixtures import ACTIVE, IN, cluster, head_statuses, new_context
from vastskyd.manager.features.table import JOB_TYPES
from vastskyd.manager.rules.reconcile import BrokenRuleError, reconcile
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.jobs import Job, JobKind


def test_every_job_kind_is_defined() -> None:
    assert set(JOB_TYPES) == set(JobKind)


def test_broken_job_kind_does_not_stop_other_kinds() -> None:
    def broken(context: PlanningContext, job: Job) -> None:
        raise KeyError(job.id)

    scrub = msgspec.structs.replace(JOB_TYPES[JobKind.SCRUB], follow=broken)
    context = msgspec.structs.replace(
        new_context(cluster((IN,)), head_statuses((ACTIVE,))),
        job_types=JOB_TYPES | {JobKind.SCRUB: scrub},
    )
    context.start_job(JobKind.SCRUB, "gone", "old")
    with pytest.raises(BrokenRuleError) as raised:
        reconcile(context)
    growth = context.start_job(JobKind.GROW, "gone", "old")
    reconcile(context, {raised.value.rule})
    assert context.records.jobs[growth.id].message == "volume old was deleted"
