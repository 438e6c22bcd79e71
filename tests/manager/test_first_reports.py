"""Decisions of a manager that lacks some reports, or has not examined all volumes yet."""

import pytest
from msgspec.structs import replace

from tests.manager.rebuild_fixtures import World, node_id
from vastskyd.manager.rules.hosts.switch_off import obstacles
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.model.cluster.maintenance import Maintenance
from vastskyd.model.cluster.records import Attachment, AttachmentState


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
