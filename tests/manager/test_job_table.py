"""The table of job kinds."""

import re
from pathlib import Path

import msgspec
import pytest

from tests.manager.reconcile_fixtures import ACTIVE, IN, cluster, head_statuses, new_context
from vastskyd.dbus.interfaces import _object_paths
from vastskyd.dbus.object_paths import ROOT
from vastskyd.manager.features.table import JOB_TYPES
from vastskyd.manager.rules.reconcile import BrokenRuleError, reconcile
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.jobs import KINDS, Job, JobKind

CANCELLABLE = {kind for kind, row in KINDS.items() if not row.refusal}


def test_every_job_kind_is_defined() -> None:
    assert set(JOB_TYPES) == set(KINDS) == set(JobKind)


def test_every_kind_has_either_a_cancel_function_or_a_refusal() -> None:
    assert {kind for kind, each in JOB_TYPES.items() if each.cancel} == CANCELLABLE


def test_console_offers_to_cancel_the_same_kinds() -> None:
    script = (Path(__file__).parents[2] / "cockpit/job_list.js").read_text()
    effects = script.partition("const CANCEL_EFFECTS = {")[2].partition("};")[0]
    assert set(re.findall(r"^ +(\w+):", effects, re.M)) == CANCELLABLE


@pytest.mark.parametrize(
    ("kind", "path"),
    [("node", "/nodes/x"), ("retire", "/disks/x"), ("grow", "/volumes/x"), ("prune", "")],
)
def test_job_links_the_object_of_its_subject(kind: str, path: str) -> None:
    job = new_context(cluster((IN,)), head_statuses((ACTIVE,))).start_job(JobKind(kind), "x", "x")
    assert _object_paths(job) == [ROOT + path]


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
