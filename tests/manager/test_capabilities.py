"""Tests the capability table, and the checks that are derived from it."""

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import OTHER, new_context, statuses_of, two_heads, volume_of
from vastskyd.manager.commands.service_checks import check_service_heads
from vastskyd.manager.commands.settings import (
    set_labels,
    set_standby,
    set_volume_transport,
)
from vastskyd.manager.commands.volumes import attach_volume, failover_volume
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.support import check_support
from vastskyd.model.api import requests
from vastskyd.model.cluster.jobs import JobState
from vastskyd.model.cluster.records import CacheMode, Layout, Transport
from vastskyd.model.cluster.serving import Mount, Serving
from vastskyd.model.errors import ConflictError, UnreachableError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.reported_state import HeadReportedState, NodeReportedState

MOUNT = Serving(initiators=(), user="", secret="", mount=Mount())
PARITY = {"layout": Layout.RAID5}
REPORT = NodeReportedState(
    boot_id="b", life="l", sequence=1, revision=7, head=HeadReportedState(lacks_parity=True)
)


def other_reports(context: PlanningContext, report: NodeReportedState = REPORT) -> None:
    context.node_status[OTHER] = context.node_status[OTHER].with_report(report)


def with_volume(**settings: object) -> PlanningContext:
    context = new_context(two_heads(2, None), statuses_of(2))
    context.records.put(replace(volume_of(context), **settings))
    return context


def test_a_standby_needs_the_volumes_initiator() -> None:
    context = with_volume(transport=Transport.ISCSI)
    other_reports(context)
    with pytest.raises(ConflictError, match="h2 cannot connect over iSCSI"):
        set_standby(context, requests.SetStandby(volume="v", heads=(OTHER,)))
    with pytest.raises(ConflictError, match="h2 cannot connect over iSCSI"):
        check_service_heads(context, replace(volume_of(context), standby=(OTHER,), serving=MOUNT))


def test_a_new_transport_needs_the_initiator_on_each_standby() -> None:
    context = with_volume(transport=Transport.ISCSI, standby=(OTHER,))
    other_reports(context, replace(REPORT, transports=(Transport.ISCSI,)))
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
    other_reports(context)
    assert failover_volume(context, request).state is JobState.RUNNING


def test_a_head_without_parity_is_refused_as_a_standby_head() -> None:
    context = with_volume(**PARITY)
    other_reports(context)
    with pytest.raises(ConflictError, match="parity is not supported on h2"):
        set_standby(context, requests.SetStandby(volume="v", heads=(OTHER,)))


def test_a_standby_head_blocks_only_new_settings_that_it_lacks() -> None:
    context = with_volume(standby=(OTHER,))
    other_reports(context)
    set_labels(context, requests.SetLabels(volume="v", add=("a",), remove=()))
    with pytest.raises(ConflictError, match="parity is not supported on h2"):
        check_support(context, replace(volume_of(context), **PARITY))
    context.records.put(replace(volume_of(context), **PARITY))
    check_support(context, replace(volume_of(context), labels=("b",)))


@pytest.mark.parametrize(
    "settings",
    [
        PARITY,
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
    if has_reported := settings is PARITY:
        other_reports(context)
    reconcile(context)
    job = context.records.jobs[job.id]
    assert (job.state, job.error_code) == (JobState.FAILED, UnreachableError.code)
    assert ("parity" if has_reported else "h2 has not reported") in job.message
    assert ("modprobe raid456" in job.hint) is has_reported


def test_a_served_mount_needs_the_report_of_each_online_head() -> None:
    context = with_volume(serving=MOUNT, standby=(OTHER,))
    with pytest.raises(ConflictError, match="h2 is connected, but has not reported"):
        check_service_heads(context, volume_of(context))
