"""Tests that a failed job keeps its error, whether the manager or a host met it."""

import msgspec
import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import HEAD, IN, VOLUME, cluster, head_statuses, new_context
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.records import AttachmentState
from vastskyd.model.errors import TEXT_LENGTH_MAX, ConflictError, ExistsError, NoSpaceError
from vastskyd.model.state.reported_state import VolumeCondition


def test_failed_job_keeps_a_bounded_error() -> None:
    context = new_context(cluster((IN,)), head_statuses(()))
    error = NoSpaceError("m" * 9000, hint="h" * 9000)
    context.fail_job(context.start_job(JobKind.ATTACH, VOLUME, "v", total_bytes=4), error)
    (ended,) = context.records.jobs.values()
    assert (ended.state, ended.error_code, ended.done_bytes) == (JobState.FAILED, "NoSpace", 0)
    assert ended.message == "m" * TEXT_LENGTH_MAX
    assert ended.hint == "h" * TEXT_LENGTH_MAX


def test_job_stored_without_a_hint_is_read() -> None:
    context = new_context(cluster((IN,)), head_statuses(()))
    context.fail_job(context.start_job(JobKind.ATTACH, VOLUME, "v"), ConflictError("it is not so"))
    (job,) = context.records.jobs.values()
    members = msgspec.to_builtins(job)
    del members["hint"]
    back = load({"jobs": {job.id: msgspec.msgpack.encode(members)}})
    assert back.jobs == {job.id: job}


@pytest.mark.parametrize("error", [ExistsError, ConflictError])
def test_attach_with_a_permanent_error_fails_at_once(error: type[ExistsError]) -> None:
    """The name of another program's device stays taken; that of an old device becomes free."""
    node_status = head_statuses(())
    status = msgspec.structs.replace(
        node_status[HEAD].volumes[VOLUME],
        condition=VolumeCondition.ASSEMBLING,
        message="the name is taken",
        error_code=error.code,
    )
    node_status[HEAD] = replace(node_status[HEAD], volumes={VOLUME: status})
    context = new_context(cluster((IN,), AttachmentState.ATTACHING), node_status)
    context.start_job(JobKind.ATTACH, VOLUME, "v")
    reconcile(context)
    (job,) = context.records.jobs.values()
    assert (job.state is JobState.FAILED) == (error is ExistsError)
