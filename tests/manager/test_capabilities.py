"""Tests the capability table, and the checks that are derived from it."""

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import OTHER, new_context, statuses_of, two_heads, volume_of
from tests.samples import sample, since
from tests.sim.fixtures.releases import as_release
from vastskyd.manager.commands.service_checks import check_service_heads
from vastskyd.manager.commands.settings import (
    set_labels,
    set_standby,
    set_volume_transport,
)
from vastskyd.manager.commands.volumes import attach_volume, failover_volume
from vastskyd.manager.derived.versions import release_order
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.support import check_new_managers, check_support
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.lost_ranges import Salvage, SalvageOrder
from vastskyd.model.cluster.records import CacheMode, Layout, Transport
from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.levels import OLDEST, OLDEST_RELEASE
from vastskyd.model.state.capabilities import REPORTED_NAMES, Capability, Scope, missing_from
from vastskyd.model.state.reported_state import NodeReportedState

MOUNT = Serving(initiators=(), user="", secret="", mount=Mount())
SALVAGING = {"salvage": Salvage(order=SalvageOrder(job="j", sources=()))}
IF_BLANK = {"serving": replace(MOUNT, mount=Mount(if_blank=True))}


def report_of(release: str) -> NodeReportedState:
    members = as_release({"capabilities": REPORTED_NAMES}, release)
    return NodeReportedState(boot_id="b", life="l", sequence=1, revision=7, **members)


def with_volume(**settings: object) -> PlanningContext:
    context = new_context(two_heads(2, None), statuses_of(2))
    context.records.put(replace(volume_of(context), **settings))
    return context


def other_runs(context: PlanningContext, release: str) -> None:
    context.node_status[OTHER] = context.node_status[OTHER].with_report(report_of(release))


@since(OLDEST)
def test_a_release_lacks_exactly_the_later_rows(version: str) -> None:
    own = release_order(version)
    later = tuple(each for each in Capability if release_order(each.row.release) > own)
    assert missing_from(report_of(version)) == later


def test_names_suffice_and_unknown_ones_are_ignored() -> None:
    names = (*REPORTED_NAMES, "later")
    assert not missing_from(replace(report_of("0.7.0"), capabilities=names))


def test_a_standby_needs_the_volumes_initiator() -> None:
    context = with_volume(transport=Transport.ISCSI)
    other_runs(context, "0.7.0")
    with pytest.raises(ConflictError, match="h2 cannot connect over iSCSI"):
        set_standby(context, requests.SetStandby(volume="v", heads=(OTHER,)))
    with pytest.raises(ConflictError, match="h2 cannot connect over iSCSI"):
        check_service_heads(context, replace(volume_of(context), standby=(OTHER,), serving=MOUNT))


def test_a_new_transport_needs_the_initiator_on_each_standby() -> None:
    context = with_volume(transport=Transport.ISCSI, standby=(OTHER,))
    report = replace(report_of("0.7.0"), transports=(Transport.ISCSI,))
    context.node_status[OTHER] = context.node_status[OTHER].with_report(report)
    with pytest.raises(ConflictError, match="h2 cannot connect over NBD"):
        set_volume_transport(
            context, requests.SetVolumeTransport(volume="v", transport=Transport.NBD)
        )


@pytest.mark.parametrize("head", [None, OTHER])
def test_a_linear_volume_fails_over_only_to_a_known_kernel(head: NodeId | None) -> None:
    context = new_context(two_heads(1), statuses_of(1))
    context.records.put(replace(volume_of(context), layout=Layout.LINEAR, standby=(OTHER,)))
    request = requests.FailoverVolume(volume="v", head=head)
    with pytest.raises(ConflictError, match="has not reported" if head else "no standby head"):
        failover_volume(context, request)
    other_runs(context, "0.7.0")
    assert failover_volume(context, request).state is JobState.RUNNING


def test_job_kinds_and_layouts_that_a_peer_cannot_decode_wait_for_all_hosts() -> None:
    released = sample(OLDEST_RELEASE, "offered")["enumerations"]
    rows = [each.row for each in Capability if each.row.scope is Scope.ALL]
    assert set(JobKind) - set(released["JobKind"]) == {kind for row in rows for kind in row.jobs}
    for layout in set(Layout) - set(released["Layout"]):
        assert any(row.volumes(volume_of(with_volume(layout=layout))) for row in rows)


def test_an_older_host_is_refused_as_a_standby_head_and_as_a_manager() -> None:
    context = with_volume(**IF_BLANK)
    other_runs(context, "0.7.0")
    with pytest.raises(ConflictError, match="has been attached is not supported on h2"):
        set_standby(context, requests.SetStandby(volume="v", heads=(OTHER,)))
    with pytest.raises(ConflictError, match="which is in use, is not supported on h2"):
        check_new_managers(context, [OTHER])


def test_an_older_standby_blocks_only_new_settings_that_it_lacks() -> None:
    context = with_volume(standby=(OTHER,), **IF_BLANK)
    other_runs(context, "0.7.0")
    set_labels(context, requests.SetLabels(volume="v", add=("a",), remove=()))
    with pytest.raises(ConflictError, match="salvaging lost blocks is not supported on h2"):
        check_support(context, replace(volume_of(context), **SALVAGING))


@pytest.mark.parametrize(
    "settings",
    [
        SALVAGING,
        {"cache": CacheMode.WRITE_BACK, "cached": True},
        {"shared": True},
        {"key_id": "0" * 16},
        {"serving": MOUNT},
    ],
)
def test_a_failed_attach_names_what_the_head_lacks(settings: dict[str, object]) -> None:
    context = with_volume()
    context = replace(context, policy=replace(context.policy, attach_timeout_s=0))
    job = attach_volume(context, requests.AttachVolume(volume="v", head=OTHER))
    context.records.put(replace(volume_of(context), **settings))
    if has_reported := settings is SALVAGING:
        other_runs(context, "0.7.0")
    reconcile(context)
    job = context.records.jobs[job.id]
    assert (job.state, job.error_code) == (JobState.FAILED, UnreachableError.code)
    assert ("salvaging" if has_reported else "h2 has not reported") in job.message
    assert ("upgrade vastskyd" in job.hint) is has_reported


def test_a_served_mount_needs_the_report_of_each_online_head() -> None:
    context = with_volume(serving=MOUNT, standby=(OTHER,))
    with pytest.raises(ConflictError, match="h2 is connected, but has not reported"):
        check_service_heads(context, volume_of(context))
