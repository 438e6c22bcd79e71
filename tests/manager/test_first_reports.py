"""Decisions of a manager that lacks some reports, or has not examined all volumes yet."""

import pytest
from msgspec.structs import replace

from tests.manager.rebuild_fixtures import World, node_id
from vastskyd.manager.rules.hosts.switch_off import obstacles
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.manager.state.pending_volumes import PendingVolumes
from vastskyd.model.cluster.maintenance import Maintenance
from vastskyd.model.cluster.pools import CloneSource, Pool
from vastskyd.model.cluster.records import Attachment, AttachmentState
from vastskyd.model.ids import VolumeId


@pytest.mark.parametrize(
    ("status", "is_awaited"),
    [
        (NodeStatus(since_s=80), True),
        (NodeStatus(since_s=70), False),
        (NodeStatus(since_s=96, inherited=True), True),
        (NodeStatus(since_s=95, inherited=True), False),
        (NodeStatus(since_s=80, connected_s=80, online=True, inherited=True), True),
        (NodeStatus(since_s=99, connected_s=70, online=True), False),  # it keeps reconnecting
        (NodeStatus(since_s=99, seen=True), False),
    ],
)
def test_wait_is_bounded(status: NodeStatus, is_awaited: bool) -> None:
    context = replace(World(2).context, monotonic_s=100.0)
    context.node_status[node_id(0)] = status
    assert (node_id(0) in awaited_hosts(context)) is is_awaited


def test_maintenance_waits_for_a_moving_volume_that_the_pass_has_deferred() -> None:
    world = World(2)
    context = world.context
    on = Attachment(head=node_id(1), epoch=3, state=AttachmentState.FENCING, export_key="k")
    context.records.put(replace(world.volume, shared=True, attachment=on, moved_from=node_id(0)))
    context.records.take_touched()
    context.pending.add_all(context.records)
    assert not context.volumes()
    node, plan = context.records.nodes[node_id(0)], Maintenance(until_s=60.0)
    assert "volume v is moving to s1" in obstacles(context, node, plan)


def test_report_of_a_sources_head_reaches_the_heads_of_its_clones() -> None:
    """A clone's leg in the pool is on none of that host's disks."""
    world, clone = World(2), VolumeId("c" * 24)
    records, pending = world.context.records, PendingVolumes()
    on = Attachment(head=node_id(0), epoch=3, state=AttachmentState.ATTACHED, export_key="k")
    pool = Pool(device=1, last=2, clones=(CloneSource(device=2, clone=clone),))
    records.put(replace(world.volume, attachment=on, pool=pool))
    pending.news.clear()
    pending.take_unsent()
    pending.add_report(records, node_id(0), NodeStatus(since_s=0), NodeStatus(since_s=0, seen=True))
    assert clone in pending.take_unsent().volumes
    assert clone in pending.news.volumes
