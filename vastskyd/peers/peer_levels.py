"""Remembers which peers run an earlier release, and refuses those that are too old."""

from vastskyd.model.errors import DeniedError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.levels import LEVEL, OLDEST, describe_outdated
from vastskyd.peers.hello import Peer
from vastskyd.peers.messages import Purpose


class PeerLevels:
    def __init__(self) -> None:
        self.older: dict[NodeId, int] = {}
        """The level in each node's last hello, if it was below this host's."""

    def check(self, peer: Peer) -> None:
        """Raises DeniedError if the peer is too old. Probes pass, so that its host is not taken for
        dead."""
        if peer.level >= LEVEL:
            self.older.pop(peer.node, None)
            return
        self.older[peer.node] = peer.level
        if peer.level < OLDEST and peer.purpose is not Purpose.PROBE:
            message, hint = describe_outdated(peer.node, peer.level)
            raise DeniedError(f"node {peer.node} {message}", hint=hint)
