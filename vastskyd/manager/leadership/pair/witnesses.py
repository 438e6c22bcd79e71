"""Asks the cluster's other hosts what they know about the manager, before a takeover."""

import asyncio

import msgspec

from vastskyd.manager.rebuild.takeover import Testimony
from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import VastskyError
from vastskyd.model.protocol.pair_requests import SILENT_S, CheckManager, ManagerChecked
from vastskyd.ports.peers import Peers

# Any further hosts count as absent, and are readmitted when they connect.
_ASKED_MAX = 64


async def ask_witnesses(peers: Peers, copy: ClusterState, history: int) -> Testimony:
    """Takes no longer than the test for silence, which runs at the same time."""
    cluster, generation = copy.the_cluster(), copy.generation["manager"]
    others = [
        node
        for name, node in sorted(copy.nodes.items())
        if name not in (cluster.manager, cluster.standby_manager) and not node.unseen
    ]

    async def ask(node: Node) -> ManagerChecked | None:
        request = CheckManager(terms=generation.terms)
        try:
            answer, _ = await peers.reach(node.id, node.addresses, node.port, request, SILENT_S)
        except VastskyError:
            return None
        return msgspec.convert(answer, ManagerChecked)

    answers = await asyncio.gather(*map(ask, others[:_ASKED_MAX]))
    found = {node.id: each for node, each in zip(others, answers, strict=False) if each}
    current = {name: each for name, each in found.items() if each.history == history}
    later = (name for name, each in found.items() if each.history > history)
    return Testimony(
        absent=tuple(node.id for node in others if node.id not in current),
        reach_manager=tuple(name for name, each in current.items() if not each.is_silent),
        know_later=(*later, *(name for name, each in current.items() if each.knows_later)),
    )
