"""Tells what the absence of a session means on a manager's host."""

from vastskyd.manager.state.first_reports import FIRST_CONTACT_S
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.ids import NodeId
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers


class Contacts:
    def __init__(self, identity: Identity, peers: Peers, clock: Clock) -> None:
        self._managers = {each.node for each in identity.managers}
        self._peers = peers
        self._clock = clock
        self._settled_s = clock.monotonic_s() + FIRST_CONTACT_S
        self._early: set[NodeId] = set()

    def note_session(self, node: NodeId) -> None:
        if self._clock.monotonic_s() < self._settled_s:
            self._early.add(node)

    def has_most_managers(self) -> bool:
        return 2 * len(self._managers & self._peers.connected()) > len(self._managers)

    def has_all_managers(self) -> bool:
        return self._managers <= self._peers.connected()

    def was_tracked(self, node: NodeId) -> bool:
        """Returns whether the node would be connected if it were running. Hosts keep sessions with
        all managers, but this one may have just started, or been cut off itself."""
        had_time = node in self._early or self._clock.monotonic_s() >= self._settled_s
        return had_time and self.has_most_managers()
