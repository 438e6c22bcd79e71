"""Documents and reports that were overtaken on their way change nothing."""

import msgspec

from tests.sim.fixtures.managers import NODE, FullStore, with_manager
from vastskyd.manager.service import Manager
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Role
from vastskyd.model.ids import ClusterId, VolumeId
from vastskyd.model.protocol import peer_requests
from vastskyd.model.protocol.host_inventory import HostInventory
from vastskyd.model.state.desired_state import (
    HeadDesiredState,
    NodeDesiredState,
    StorageDesiredState,
)
from vastskyd.model.state.reported_state import (
    HeadReportedState,
    NodeReportedState,
    StorageReportedState,
    VolumeCondition,
    VolumeStatus,
)
from vastskyd.node.agent import NodeAgent
from vastskyd.node.managers import Managers
from vastskyd.simulator import loop
from vastskyd.simulator.world import World

VOLUME = VolumeId("a" * 24)


def document(revision: int, rate: int) -> peer_requests.ApplyDesiredState:
    head = HeadDesiredState(sync_rate_max_kib_s=rate)
    return peer_requests.ApplyDesiredState(
        desired=NodeDesiredState(revision=revision, storage=StorageDesiredState(), head=head)
    )


def test_node_keeps_the_newest_desired_state() -> None:
    async def main() -> None:
        world = World(1)
        world.add_host(NODE, Role.HEAD)
        ports = world.ports(NODE)
        said = HostInventory(
            node=NODE, roles=(Role.HEAD,), addresses=("10.0.0.1",), port=1, rack="", revision=0
        )
        identity = Identity(
            cluster=ClusterId("c" * 16),
            cluster_name="sim",
            node=NODE,
            roles=said.roles,
            addresses=said.addresses,
            port=1,
            rack="",
            manager=NODE,
            manager_addresses=said.addresses,
            manager_port=1,
        )
        agent = NodeAgent(said, Managers(identity), ports.kernel, ports.peers, ports.clock)
        for revision in (5, 4, 5, 3):
            await agent.route(NODE, document(revision, rate=revision))
        assert agent._desired is not None
        assert agent._desired.head.sync_rate_max_kib_s == 5
        await agent.route(NODE, document(6, rate=6))
        assert agent._desired.head.sync_rate_max_kib_s == 6

    loop.run(main())


def report(sequence: int, revision: int, epoch: int) -> peer_requests.SendReport:
    seen = VolumeStatus(id=VOLUME, epoch=epoch, condition=VolumeCondition.ACTIVE)
    return peer_requests.SendReport(
        report=NodeReportedState(
            boot_id="b", life="l", sequence=sequence, revision=revision,
            storage=StorageReportedState(),
            head=HeadReportedState(volumes=(seen,)),
        )
    )  # fmt: skip


def epoch_heard(manager: Manager) -> int:
    status = manager._node_status[NODE].volumes.get(VOLUME)
    return 0 if status is None else status.epoch


def test_a_report_that_a_later_one_overtook_is_dropped() -> None:
    async def body(manager: Manager, _: FullStore) -> None:
        manager.session_changed(NODE, True)
        revision = manager._node_status[NODE].session_revision
        await manager.route(NODE, report(2, revision, epoch=7))
        await manager.route(NODE, report(1, revision, epoch=6))
        assert epoch_heard(manager) == 7
        await manager.route(NODE, of_another_life(report(1, revision, epoch=8)))
        assert epoch_heard(manager) == 8

    with_manager(body)


def of_another_life(request: peer_requests.SendReport) -> peer_requests.SendReport:
    """Of a daemon that was restarted: it counts anew."""
    after: NodeReportedState = msgspec.structs.replace(request.report, life="another")
    return peer_requests.SendReport(report=after)


def test_report_for_an_earlier_sessions_desired_state_is_dropped() -> None:
    async def body(manager: Manager, _: FullStore) -> None:
        manager.session_changed(NODE, True)
        before = manager._node_status[NODE].session_revision
        await manager._reconcile()
        manager.session_changed(NODE, False)
        manager.session_changed(NODE, True)
        assert manager._node_status[NODE].session_revision > before
        await manager.route(NODE, report(1, before, epoch=5))
        assert epoch_heard(manager) == 0

    with_manager(body)
