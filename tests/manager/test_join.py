"""Tests how hosts that join are named, and which are refused."""

from typing import Any

import msgspec
import pytest

from vastskyd.manager.commands.join import create_token, join
from vastskyd.manager.commands.nodes import remove_node
from vastskyd.manager.derived.health import network_notes
from vastskyd.manager.rules.hosts.certificates import note_certificates
from vastskyd.manager.rules.hosts.revocation import REVOKED_MAX, is_replaced, membership
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import NodeStatus, NodeStatuses
from vastskyd.manager.state.policy import Policy
from vastskyd.model.api.requests import CreateToken, RemoveNode
from vastskyd.model.cluster.disks import Disk, DiskState
from vastskyd.model.cluster.network import EXPORT_PORT_FIRST as FIRST
from vastskyd.model.cluster.records import Cluster, Layout, Node, Role, Volume, VolumeState
from vastskyd.model.cluster.serving import Serving
from vastskyd.model.errors import ConflictError, DeniedError, ExistsError, InvalidError
from vastskyd.model.host_names import node_name, whole_node_name
from vastskyd.model.ids import ClusterId, DiskId, NodeId, VolumeId
from vastskyd.model.protocol.certificates import (
    BACKDATED_S,
    NoteCertificates,
    ShownCertificate,
    Validity,
)
from vastskyd.model.protocol.peer_requests import Join, Joined

NOW_S = 1_763_700_000.0
MANAGER = NodeId("m")


class NoIssuer:
    """An `Issuer` without a CA. A certificate request is just the name of a key."""

    def issue(
        self, csr_pem: str, node: NodeId, addresses: tuple[str, ...], *, is_manager: bool = False
    ) -> str:
        return ""

    def key_of(self, csr_pem: str) -> str:
        return csr_pem

    def ca_pem(self) -> str:
        return ""

    def token(
        self,
        cluster: ClusterId,
        manager: Node,
        secret: str,
        expires_s: float,
        roles: tuple[Role, ...],
        *others: Node,
    ) -> str:
        return secret


@pytest.fixture
def context() -> PlanningContext:
    transaction = Transaction(ClusterState())
    transaction.put(Cluster(id=ClusterId("c" * 16), name="c", manager=MANAGER, created_s=0.0))
    transaction.put(Node(id=MANAGER, roles=(), addresses=(), port=8884, export_port=FIRST))
    node_status = NodeStatuses({MANAGER: NodeStatus(online=True)})
    return PlanningContext(
        transaction,
        node_status,
        policy=Policy(),
        wall_s=NOW_S,
        monotonic_s=0.0,
        new_token=lambda digits: "0" * digits,
    )


def joined(context: PlanningContext, called: str, key: str, **members: Any) -> Joined:
    """Lets a host with this name join; its address is derived from the key."""
    secret = create_token(context, NoIssuer(), CreateToken(roles=(Role.HEAD,))).token
    request = Join(
        secret=secret, node=node_name(called), host=called, roles=(), addresses=(f"10.0.0.{key}",),
        port=8884, rack="", csr_pem=key,
    )  # fmt: skip
    return join(context, NoIssuer(), msgspec.structs.replace(request, **members))


def online(context: PlanningContext, name: str) -> None:
    context.node_status[NodeId(name)] = NodeStatus(online=True)


# --- names ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("host", "name", "whole"),
    [
        ("store1", "store1", "store1"),
        ("Store1.Example.com.", "store1", "store1-example-com"),
        ("db.site-a", "db", "db-site-a"),
        ("my_pc", "my-pc", "my-pc"),
        ("10-0-0-5.ec2.internal", "10-0-0-5", "10-0-0-5-ec2-internal"),
    ],
)
def test_a_host_name_makes_a_nodes_name(host: str, name: str, whole: str) -> None:
    assert (node_name(host), whole_node_name(host)) == (name, whole)


@pytest.mark.parametrize(
    "host", ["192.168.1.5", "192.168.1.5.local", "fe80::1", "", ".", "-", "käse", "a" * 64]
)
def test_invalid_name_is_refused_with_a_hint(host: str) -> None:
    with pytest.raises(InvalidError, match="host name") as caught:
        node_name(host)
    assert "`--node store1`" in caught.value.hint


def test_hosts_whose_names_begin_alike_are_two_nodes(context: PlanningContext) -> None:
    assert joined(context, "db.site-a", "1").node == "db"
    assert joined(context, "db.site-b", "2").node == "db-site-b"
    assert joined(context, "db.site-b", "2").node == "db-site-b", "it comes back"
    assert {node.host for node in context.records.nodes.values()} == {"", "db.site-a", "db.site-b"}


# --- a name that is taken ---------------------------------------------------------------------


@pytest.mark.parametrize("named", [{}, {"host": ""}])
def test_offline_node_is_replaced_only_on_request(
    context: PlanningContext, named: dict[str, str]
) -> None:
    joined(context, "db", "1")
    before = context.records.nodes[NodeId("db")]
    with pytest.raises(ExistsError, match="may only be restarting") as caught:
        joined(context, "db", "2", **named)
    assert "`--node db-2`" in caught.value.hint
    assert "`--replace`" in caught.value.hint
    assert context.records.nodes[NodeId("db")] == before
    joined(context, "db", "2", replace=True, **named)
    assert context.records.nodes[NodeId("db")].addresses == ("10.0.0.2",)
    assert "replacing the host" in context.records.events[max(context.records.events)].message


def test_replacement_hint_explains_the_fate_of_the_disks(context: PlanningContext) -> None:
    joined(context, "db", "1")
    context.records.put(
        Disk(id=DiskId("d1"), node=NodeId("db"), path="p", serial="", size_bytes=1,
             state=DiskState.ONLINE, area_start_bytes=0, area_end_bytes=1)
    )  # fmt: skip
    with pytest.raises(ExistsError) as caught:
        joined(context, "db", "2")
    assert "its enrolled disk is used again if this host has it" in caught.value.hint


@pytest.mark.parametrize("replace", [False, True])
def test_a_node_that_is_online_is_never_replaced(context: PlanningContext, replace: bool) -> None:
    joined(context, "db.site-a", "1")
    online(context, "db")
    with pytest.raises(ExistsError, match="it is online") as caught:
        joined(context, "db.site-b", "2", host="", replace=replace)
    assert "--replace" not in caught.value.hint


def test_a_node_of_the_first_release_has_no_host_name(context: PlanningContext) -> None:
    """So it is unknown whether this is the same host."""
    context.records.put(
        Node(id=NodeId("db"), roles=(), addresses=("10.0.0.9",), port=8884, export_port=FIRST + 5)
    )
    with pytest.raises(ExistsError) as caught:
        joined(context, "db.site-b", "2")
    assert "`--node db-site-b`" in caught.value.hint


def test_same_host_may_join_again(context: PlanningContext) -> None:
    """It did not get the answer, or has an additional address now."""
    joined(context, "db", "1")
    online(context, "db")
    joined(context, "db", "1", addresses=("10.0.0.1", "10.1.0.1"), host="")
    node = context.records.nodes[NodeId("db")]
    assert (node.addresses, node.host) == (("10.0.0.1", "10.1.0.1"), "db")


def test_a_host_in_fewer_networks_is_noted_until_it_joins_again_with_all(
    context: PlanningContext,
) -> None:
    manager = context.records.nodes[MANAGER]
    context.records.put(msgspec.structs.replace(manager, addresses=("10.0.0.9", "10.1.0.9")))
    joined(context, "db", "1")
    (note,) = network_notes(context)
    assert note.startswith("node db has an address in 1 of 2 data networks (10.0.0.1)")
    joined(context, "db", "1", addresses=("10.0.0.1", "10.1.0.1"))
    assert network_notes(context) == ()


# --- tokens and ports -------------------------------------------------------------------------


def test_token_expiry_uses_and_shows_the_managers_clock(context: PlanningContext) -> None:
    secret = create_token(context, NoIssuer(), CreateToken(roles=(Role.HEAD,), valid_s=60)).token
    request = Join(
        secret=secret, node=NodeId("h"), roles=(), addresses=("10.0.0.1",), port=1, rack="",
        csr_pem="1",
    )  # fmt: skip
    late = PlanningContext(
        context.records,
        context.node_status,
        policy=Policy(),
        wall_s=NOW_S + 61,
        monotonic_s=0.0,
        new_token=context.new_token,
    )
    with pytest.raises(DeniedError, match=r"04:41:00 UTC; the manager's clock shows .*04:41:01"):
        join(late, NoIssuer(), request)
    assert join(context, NoIssuer(), request).node == "h"


def test_host_cannot_join_on_an_export_port(context: PlanningContext) -> None:
    nodes = context.records.nodes
    joined(context, "h1", "1", port=FIRST + 1)
    assert nodes[NodeId("h1")].export_port == FIRST + 2
    for taken in (FIRST, FIRST + 2):
        with pytest.raises(ConflictError, match=f"port {taken}") as caught:
            joined(context, "h2", "2", port=taken)
        assert "vastskyd.toml" in caught.value.hint
    joined(context, "h2", "2", port=FIRST + 1)
    assert nodes[NodeId("h2")].export_port == FIRST + 3


# --- revocation -------------------------------------------------------------------------------


def rejects(context: PlanningContext, key: str, issued_s: float, *, restored: bool = False) -> bool:
    node = context.records.nodes[NodeId("a")]
    life = Validity(begins_s=issued_s - BACKDATED_S, ends_s=2 * NOW_S)
    shown = ShownCertificate(node=node.id, life=life, key=key, restored=restored)
    return is_replaced(membership(context.records, node), shown)


@pytest.mark.parametrize("is_removed", [False, True])
def test_former_machine_is_rejected_with_any_date(
    context: PlanningContext, is_removed: bool
) -> None:
    joined(context, "a", "1")
    if is_removed:
        remove_node(context, RemoveNode(node=NodeId("a")))
    joined(context, "a", "2", replace=True)
    for issued_s in (NOW_S - 1, NOW_S, NOW_S + 1e6):
        assert rejects(context, "1", issued_s)
        assert not rejects(context, "2", issued_s)
    assert not rejects(context, "a later successor", NOW_S + 1)
    assert not rejects(context, "1", NOW_S + 1, restored=True)
    assert rejects(context, "1", NOW_S - 1, restored=True)


@pytest.mark.parametrize("later_s", [-60, 60])
def test_restored_records_learn_of_a_replacement(context: PlanningContext, later_s: int) -> None:
    name = joined(context, "a", "1").node
    context.records.update(context.records.nodes[name], certified_from_s=0.0)
    life = Validity(begins_s=NOW_S + later_s - BACKDATED_S, ends_s=2 * NOW_S)
    shown = ShownCertificate(node=name, life=life, key="2")
    note_certificates(context, NoteCertificates(shown=(shown,)))
    assert rejects(context, "1", NOW_S + 1e6) == (later_s > 0)


def test_manager_that_an_older_release_replaced_revokes_nobody(context: PlanningContext) -> None:
    name = joined(context, "a", "2").node
    context.records.update(context.records.the_cluster(), departed_managers=(name,))
    life = Validity(begins_s=NOW_S + 1e8, ends_s=2 * NOW_S)  # it has renewed its own certificate
    shown = ShownCertificate(node=name, life=life, key="1")
    note_certificates(context, NoteCertificates(shown=(shown,)))
    assert not rejects(context, "2", NOW_S)


def test_revoked_keys_are_bounded(context: PlanningContext) -> None:
    for key in range(REVOKED_MAX + 5):
        joined(context, "a", str(key), replace=True)
    assert len(context.records.the_cluster().revoked_keys) == REVOKED_MAX
    assert rejects(context, "0", NOW_S - 1)


# --- addresses and clocks ---------------------------------------------------------------------


def test_no_host_joins_at_a_floating_address(context: PlanningContext) -> None:
    serving = Serving(initiators=("iqn.x",), user="", secret="", address="10.0.0.7/24")
    volume = Volume(
        id=VolumeId("1" * 24), name="data", size_bytes=0, copies=1, layout=Layout.LINEAR,
        state=VolumeState.AVAILABLE, segments=(), serving=serving,
    )  # fmt: skip
    context.records.put(volume)
    with pytest.raises(ConflictError, match="floating address of volume data"):
        joined(context, "a", "7")


def test_only_a_member_takes_the_address_of_an_offline_node(context: PlanningContext) -> None:
    for name, key in ("a1", "b2", "c3", "d4"):
        joined(context, name, key)
    online(context, "c")
    context.records.update(context.records.the_cluster(), managers=(MANAGER, NodeId("d")))
    for name, key, number in ("e52", "a13", "a14"):
        with pytest.raises(ConflictError, match="belongs to node"):
            joined(context, name, key, addresses=(f"10.0.0.{number}",))
    assert "belonged to node b" in joined(context, "a", "1", addresses=("10.0.0.2",)).warnings[0]


def test_token_from_a_clock_that_was_ahead_is_refused(context: PlanningContext) -> None:
    ahead = msgspec.structs.replace(context, wall_s=NOW_S + 1e8, new_token=lambda n: "1" * n)
    secret = create_token(ahead, NoIssuer(), CreateToken(roles=(Role.HEAD,))).token
    request = Join(
        secret=secret, node="a", roles=(), addresses=("10.0.0.1",), port=1, rack="", csr_pem=""
    )
    with pytest.raises(DeniedError, match="clock was set back"):
        join(context, NoIssuer(), request)
    with pytest.raises(DeniedError, match="no longer knows"):
        joined(context, "a", "1", secret=secret)
