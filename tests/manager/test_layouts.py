"""What the manager refuses for volumes of layout mirror, and where it does not put them."""

import pytest
from msgspec.structs import replace

from tests.manager.reconcile_fixtures import (
    IN,
    OTHER,
    VOLUME,
    attachment,
    cluster,
    extent_id,
    new_context,
    on_extent,
    report,
    statuses_of,
    two_heads,
    volume_of,
)
from vastskyd.manager.commands.volumes import attach_volume, create_volume, scrub_volume
from vastskyd.manager.rules.attachment.head_choice import next_standby
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatuses
from vastskyd.manager.state.space.leg_placement import place_replacement
from vastskyd.model.api.requests import AttachVolume, CreateVolume, ScrubVolume
from vastskyd.model.cluster.records import AttachmentState, Layout
from vastskyd.model.errors import ConflictError
from vastskyd.model.ids import NodeId
from vastskyd.model.state.capabilities import missing_from
from vastskyd.model.state.reported_state import (
    ALIGNMENT_CHECK,
    HeadReportedState,
    StorageReportedState,
)
from vastskyd.model.units import MIB

MIRROR = CreateVolume(name="new", size_bytes=8 * MIB, layout=Layout.MIRROR)


def upgraded(node_status: NodeStatuses, *older: str) -> NodeStatuses:
    """Makes all nodes but these report that they know every layout."""
    for node, status in list(node_status.items()):
        if node not in older and status.report is not None:
            report = replace(status.report, layouts=tuple(Layout))
            node_status[node] = replace(status, report=report, lacks=missing_from(report))
    return node_status


def mirrored(transaction: Transaction, node_status: NodeStatuses) -> PlanningContext:
    """The volume has layout mirror."""
    volume = transaction.volumes[VOLUME]
    transaction.put(replace(volume, layout=Layout.MIRROR))
    return new_context(transaction, node_status)


def test_a_volume_is_created_when_all_hosts_know_its_layout() -> None:
    context = new_context(cluster((IN, IN)), upgraded(statuses_of(2), "s1"))
    with pytest.raises(ConflictError, match="layout mirror is not supported on s1"):
        create_volume(context, MIRROR)
    context = new_context(cluster((IN, IN)), upgraded(statuses_of(2), OTHER))
    create_volume(context, MIRROR)
    made = context.records.volume("new")
    assert (made.layout, made.copies, made.segments[0].initialised) == (Layout.MIRROR, 2, False)


def test_older_hosts_get_neither_the_volume_nor_a_leg() -> None:
    node_status = upgraded(statuses_of(3), "s2")
    old = report(StorageReportedState(), HeadReportedState(), 7)
    node_status[OTHER] = node_status[OTHER].with_report(old)
    context = mirrored(two_heads(3, None), node_status)
    with pytest.raises(ConflictError, match="layout mirror is not supported on h2"):
        attach_volume(context, AttachVolume(volume="v", head=OTHER))
    volume = replace(volume_of(context), standby=(OTHER,))
    assert next_standby(context, volume) is None
    assert next_standby(context, replace(volume, layout=Layout.RAID1)) == OTHER
    spaces = [space for space in context.free_spaces() if space.location.node == NodeId("s2")]
    assert spaces
    for layout, fits in ((Layout.MIRROR, False), (Layout.RAID1, True)):
        volume = replace(volume, layout=layout)
        found = place_replacement(context, volume, volume.segments[0], extent_id(2), spaces)
        assert (found is not None) is fits


@pytest.mark.parametrize("lacks", [(), (ALIGNMENT_CHECK,)])
def test_a_head_gets_the_volume_once_it_has_reported_its_layouts(lacks: tuple[str, ...]) -> None:
    """It is online, and nothing is known of its release."""
    context = mirrored(two_heads(2, None), upgraded(statuses_of(2)))
    attach_volume(context, AttachVolume(volume="v", head=OTHER))
    for number in range(2):
        on_extent(context.node_status, number, epoch=4)
    reconcile(context)
    assert attachment(context).state is AttachmentState.FENCING
    new = report(StorageReportedState(), HeadReportedState(kernel_lacks=lacks), 7)
    known = context.node_status[OTHER].with_report(replace(new, layouts=tuple(Layout)))
    context.node_status[OTHER] = known
    reconcile(context)
    on = volume_of(context).attachment
    assert (on is not None and on.state is AttachmentState.ATTACHING) == (not lacks)
    assert any("misaligned" in job.message for job in context.records.jobs.values()) == bool(lacks)


def test_mirror_layout_is_not_scrubbed() -> None:
    context = mirrored(Transaction(cluster((IN, IN))), upgraded(statuses_of(2)))
    with pytest.raises(ConflictError, match="layout mirror, whose copies cannot be compared"):
        scrub_volume(context, ScrubVolume(volume="v"))
