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
from vastskyd.manager.rules.reconcile import reconcile
from vastskyd.manager.state.cluster_state import Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.space.leg_placement import place_replacement
from vastskyd.model.api.requests import AttachVolume, CreateVolume, ScrubVolume
from vastskyd.model.cluster.records import AttachmentState, Layout
from vastskyd.model.errors import ConflictError
from vastskyd.model.state.reported_state import (
    ALIGNMENT_CHECK,
    HeadReportedState,
    StorageReportedState,
)
from vastskyd.model.units import MIB

MIRROR = CreateVolume(name="new", size_bytes=8 * MIB, layout=Layout.MIRROR)


def mirrored(transaction: Transaction, node_status: NodeStatuses) -> PlanningContext:
    """The volume has layout mirror."""
    volume = transaction.volumes[VOLUME]
    transaction.put(replace(volume, layout=Layout.MIRROR))
    return new_context(transaction, node_status)


def test_a_new_mirror_is_not_initialised() -> None:
    context = new_context(cluster((IN, IN)), statuses_of(2))
    create_volume(context, MIRROR)
    made = context.records.volume("new")
    assert (made.layout, made.copies, made.segments[0].initialised) == (Layout.MIRROR, 2, False)


@pytest.mark.parametrize("lacks", [(), (ALIGNMENT_CHECK,)])
def test_a_head_gets_the_volume_once_it_has_reported(lacks: tuple[str, ...]) -> None:
    """It is online, and nothing is known of its kernel."""
    context = mirrored(two_heads(2, None), statuses_of(2))
    attach_volume(context, AttachVolume(volume="v", head=OTHER))
    for number in range(2):
        on_extent(context.node_status, number, epoch=4)
    reconcile(context)
    assert attachment(context).state is AttachmentState.FENCING
    new = report(StorageReportedState(), HeadReportedState(kernel_lacks=lacks), 7)
    known = context.node_status[OTHER].with_report(new)
    context.node_status[OTHER] = known
    reconcile(context)
    on = volume_of(context).attachment
    assert (on is not None and on.state is AttachmentState.ATTACHING) == (not lacks)
    assert any("misaligned" in job.message for job in context.records.jobs.values()) == bool(lacks)


def test_mirror_layout_is_not_scrubbed() -> None:
    context = mirrored(Transaction(cluster((IN, IN))), statuses_of(2))
    with pytest.raises(ConflictError, match="layout mirror, whose copies cannot be compared"):
        scrub_volume(context, ScrubVolume(volume="v"))


def test_a_host_gets_no_leg_until_it_has_reported() -> None:
    context = mirrored(two_heads(3, None), statuses_of(3))
    volume = volume_of(context)
    spaces = [space for space in context.free_spaces() if space.location.node == "s2"]
    assert place_replacement(context, volume, volume.segments[0], extent_id(2), spaces)
    context.node_status["s2"] = NodeStatus(online=True)
    assert not place_replacement(context, volume, volume.segments[0], extent_id(2), spaces)
