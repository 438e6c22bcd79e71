"""The table of job kinds."""

from vastskyd.manager.features.table import JOB_TYPES
from vastskyd.model.cluster.jobs import JobKind


def test_every_job_kind_is_defined() -> None:
    assert set(JOB_TYPES) == set(JobKind)
