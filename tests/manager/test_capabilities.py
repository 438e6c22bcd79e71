"""Tests the capability table, and the checks that are derived from it."""

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import OTHER, new_context, statuses_of, two_heads, volume_of
from tests.sim.fixtures.releases import as_release
from tools.releases.history import RELEASES
from vastskyd.manager.commands.copies import check_layout
from vastskyd.manager.commands.managers import note_managers
from vastskyd.manager.commands.placement import rebalance
from vastskyd.manager.commands.service_checks import check_service_heads
from vastskyd.manager.commands.settings import (
    set_for_guest,
    set_labels,
    set_standby,
    set_volume_cache,
    set_volume_transport,
)
from vastskyd.manager.commands.volumes import attach_volume, failover_volume
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.support import check_cluster
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobKind, JobState
from vastskyd.model.cluster.records import CacheMode, Layout, Transport
from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.levels import ADDED_JOB_KINDS
from vastskyd.model.protocol.manager_requests import NoteManagers
from vastskyd.model.state.capabilities import RELEASE_REPORT, Capability, missing_from
from vastskyd.model.state.reported_state import NodeReportedState

FEATURES = {
    "write-back": {"cache": CacheMode.WRITE_BACK, "cached": True},
    "sharing a volume": {"shared": True},
    "a guest disk": {"for_guest": True},
    "encryption at rest": {"key_id": "0" * 16},
}


def report_of(release: str) -> NodeReportedState:
    members = RELEASE_REPORT | {"key_ids": (), "can_manage": False, "version": release}
    members = as_release(members, release) if release in RELEASES else members
    return NodeReportedState(boot_id="b", life="l", sequence=1, revision=7, **members)


def with_volume(**settings: object) -> PlanningContext:
    context = new_context(two_heads(2, None), statuses_of(2))
    context.records.put(replace(volume_of(context), **settings))
    return context


def other_runs(context: PlanningContext, release: str) -> None:
    context.node_status[OTHER] = context.node_status[OTHER].with_report(report_of(release))


@pytest.mark.parametrize("release", RELEASES)
def test_a_release_lacks_exactly_the_later_rows(release: str) -> None:
    later = tuple(each for each in Capability if each.row.release > release)
    assert missing_from(report_of(release)) == later


def test_names_suffice_and_unknown_ones_are_ignored() -> None:
    names = (*RELEASE_REPORT["capabilities"], "later")
    assert not missing_from(replace(report_of("0.2.0"), capabilities=names))


def test_names_without_a_flag_are_stable() -> None:
    names = {"replacing_changes", "sealing", "store_options", "bucket_host_names"}
    assert names <= set(RELEASE_REPORT["capabilities"])


def test_each_job_kind_that_an_older_manager_cannot_load_has_a_row() -> None:
    added = {
        kind for kind, (level, _) in ADDED_JOB_KINDS.items() if level > RELEASES["0.3.0"].level
    }
    assert added == {kind for each in Capability for kind in each.row.jobs}


@pytest.mark.parametrize("feature", FEATURES)
def test_a_head_that_cannot_attach_a_volume_is_refused_as_its_standby(feature: str) -> None:
    context = with_volume(**FEATURES[feature])
    other_runs(context, "0.3.0")
    with pytest.raises(ConflictError, match=f"^{feature} is not supported on h2"):
        set_standby(context, requests.SetStandby(volume="v", heads=(OTHER,)))


def test_a_standby_needs_the_volumes_initiator() -> None:
    context = with_volume(transport=Transport.ISCSI)
    other_runs(context, "0.5.0")
    with pytest.raises(ConflictError, match="h2 cannot connect over iSCSI"):
        set_standby(context, requests.SetStandby(volume="v", heads=(OTHER,)))
    serving = Serving(initiators=(), user="", secret="", mount=Mount())
    with pytest.raises(ConflictError, match="h2 cannot connect over iSCSI"):
        check_service_heads(context, replace(volume_of(context), standby=(OTHER,), serving=serving))


def test_a_new_transport_needs_the_initiator_on_each_standby() -> None:
    context = with_volume(transport=Transport.ISCSI, standby=(OTHER,))
    report = replace(report_of("0.5.0"), transports=(Transport.ISCSI,))
    context.node_status[OTHER] = context.node_status[OTHER].with_report(report)
    with pytest.raises(ConflictError, match="h2 cannot connect over NBD"):
        set_volume_transport(
            context, requests.SetVolumeTransport(volume="v", transport=Transport.NBD)
        )


def test_an_older_standby_blocks_only_settings_that_it_lacks() -> None:
    context = with_volume(standby=(OTHER,), shared=True)
    other_runs(context, "0.3.0")
    set_labels(context, requests.SetLabels(volume="v", add=("a",), remove=()))
    with pytest.raises(ConflictError, match="a guest disk is not supported on h2"):
        set_for_guest(context, requests.SetForGuest(volume="v", for_guest=True))


@pytest.mark.parametrize("feature", FEATURES)
@pytest.mark.parametrize("has_reported", [False, True])
def test_a_failed_attach_names_what_the_head_lacks(feature: str, has_reported: bool) -> None:
    context = with_volume()
    context = replace(context, policy=replace(context.policy, attach_timeout_s=0))
    job = attach_volume(context, requests.AttachVolume(volume="v", head=OTHER))
    context.records.put(replace(volume_of(context), **FEATURES[feature]))
    if has_reported:
        other_runs(context, "0.3.0")
    reconcile(context)
    job = context.records.jobs[job.id]
    assert job.state is JobState.FAILED
    assert feature in job.message
    assert job.error_code == UnreachableError.code
    assert ("upgrade vastskyd" in job.hint) is has_reported


@pytest.mark.parametrize("release", ["0.3.0", "0.4.0", "9.0.0"])
def test_only_release_0_3_ends_a_change_of_managers_early(release: str) -> None:
    context = with_volume()
    managers = (OTHER, "s0", "s1")
    for node in managers:
        context.node_status[node] = context.node_status[node].with_report(report_of(release))
    job = context.start_job(JobKind.MANAGE, context.records.the_cluster().id, "")
    note_managers(context, NoteManagers(managers=managers))
    assert (context.records.jobs[job.id].state is JobState.RUNNING) is (release != "0.3.0")


def with_unreported_manager(online: bool, **settings: object) -> PlanningContext:
    context = with_volume(**settings)
    for node in context.records.nodes.keys() - {OTHER}:
        context.node_status[node] = context.node_status[node].with_report(report_of("0.4.0"))
    context.records.put(replace(context.records.the_cluster(), managers=(OTHER,)))
    context.node_status[OTHER] = replace(context.node_status[OTHER], online=online)
    return context


@pytest.mark.parametrize("online", [False, True])
def test_an_unreported_host_causes_the_released_errors(online: bool) -> None:
    context = with_unreported_manager(online, standby=(OTHER,))
    check_cluster(context, Capability.BACKUPS)
    with pytest.raises(ConflictError, match="has not reported its features"):
        set_volume_cache(context, requests.SetVolumeCache(volume="v", cache=CacheMode.WRITE_BACK))
    with pytest.raises(UnreachableError, match="has not reported its features"):
        rebalance(context, requests.Rebalance())
    with pytest.raises(ConflictError if online else UnreachableError, match="has not reported"):
        check_layout(context, Layout.RAID5)


def test_a_served_mount_waits_only_for_managers_that_are_online() -> None:
    serving = Serving(initiators=(), user="", secret="", mount=Mount())
    volume = volume_of(with_volume(serving=serving))
    check_service_heads(with_unreported_manager(online=False), volume)
    with pytest.raises(ConflictError, match="has not reported its features"):
        check_service_heads(with_unreported_manager(online=True), volume)


@pytest.mark.parametrize("head", [None, OTHER])
def test_a_linear_volume_fails_over_only_to_a_known_kernel(head: NodeId | None) -> None:
    context = new_context(two_heads(1), statuses_of(1))
    context.records.put(replace(volume_of(context), layout=Layout.LINEAR, standby=(OTHER,)))
    request = requests.FailoverVolume(volume="v", head=head)
    with pytest.raises(ConflictError, match="has not reported" if head else "no standby head"):
        failover_volume(context, request)
    other_runs(context, "0.4.0")
    assert failover_volume(context, request).state is JobState.RUNNING
