"""Defines the D-Bus interface of jobs."""

from vastskyd.dbus.interface_types import Interface, Method, Property, Signal
from vastskyd.dbus.object_paths import ROOT, Kind, ObjectRef
from vastskyd.dbus.polkit_actions import Action
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import Job, JobKind, JobState
from vastskyd.model.errors import (
    ConflictError,
    NotFoundError,
)

_DISK_JOBS = (JobKind.ENROL, JobKind.RETIRE)
_CLUSTER_JOBS = (JobKind.REBALANCE, JobKind.MANAGE, JobKind.TARGET, JobKind.VERIFY, JobKind.PRUNE)


def _progress(job: Job) -> float:
    if job.total_bytes:
        return job.done_bytes / job.total_bytes
    return 1.0 if job.state is JobState.DONE else 0.0


def _object_paths(job: Job) -> list[str]:
    if job.kind in _CLUSTER_JOBS:
        return [ROOT]
    kind = Kind.DISK if job.kind in _DISK_JOBS else Kind.VOLUME
    kind = Kind.NODE if job.kind is JobKind.MAINTAIN else kind
    return [ObjectRef(kind, job.subject).path]


JOB = Interface(
    "Job", "A long-running operation.", Job,
    methods=(
        Method(
            "Wait", requests.ShowJob,
            "Returns the job's record when the job has ended, when it differs from seen, or after"
            " wait_s seconds.",
            target=("job",), arguments=("wait_s",), options=("seen",), returns_one=True,
            raises=(NotFoundError,),
        ),
        Method(
            "Cancel", requests.CancelJob, "Cancels the job, if its operation allows that.",
            Action.CANCEL_JOB, target=("job",),
            raises=(ConflictError, NotFoundError),
        ),
    ),
    properties=(
        Property("Id", "id", changes=False),
        Property("Operation", "kind", changes=False),
        Property("About", "about", changes=False),
        Property(
            "Objects", "subject", changes=False, signature="ao", read=_object_paths,
            description="The paths of the objects that the job works on.",
        ),
        Property("StartedBy", "started_by", changes=False),
        Property("State", "state"),
        Property(
            "Progress", "done_bytes", signature="d", read=_progress,
            description="The completed fraction of the work, from 0 to 1.",
        ),
        Property("DoneBytes", "done_bytes"),
        Property("TotalBytes", "total_bytes"),
        Property("Rate", "rate_bytes"),
        Property("Started", "started", changes=False),
        Property("Ended", "ended"),
        Property("ExpectedEnd", "expected_end"),
        Property("Message", "message"),
        Property("Error", "error_code"),
        Property("Hint", "hint"),
    ),
    signals=(
        Signal(
            "Completed", "Reports that the job has ended.",
            (("success", "b"), ("error", "s"), ("message", "s"), ("hint", "s")),
        ),
    ),
)  # fmt: skip
