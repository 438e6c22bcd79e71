"""Tracks the managers that would compete with this one: those of a later history, and those that a
recovery on this host would leave behind."""

import asyncio
import math
from collections.abc import Awaitable, Callable

from vastskyd.manager.state.access import access_of
from vastskyd.manager.state.cluster_state import ClusterState, Transaction
from vastskyd.model.api import requests, views
from vastskyd.model.cluster.histories import History, latest, next_history
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.errors import ConflictError, NotLeadingError, SupersededError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol import peer_requests
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers

_PROBE_TIMEOUT_S = 12.0
_STATUS_TIMEOUT_S = 5.0
# A later history counts as running for this long after the last sign of its managers.
_RUNNING_S = 30.0
_REJOIN = "`vastskyctl join TOKEN`, with a token from `vastskyctl cluster token` on {node}"


class Rivals:
    """`superseded` says why this manager must not lead, and `found` is set together with it.
    `search` asks the hosts in the given records for their histories."""

    def __init__(self, identity: Identity, peers: Peers, clock: Clock) -> None:
        self.latest_history = identity.history
        self.superseded: SupersededError | None = None
        self.found = asyncio.Event()
        self.search: Callable[[ClusterState], Awaitable[None]] = lambda _: asyncio.sleep(0)
        self._node = identity.node
        self._others = [each for each in identity.managers if each.node != identity.node]
        self._peers = peers
        self._clock = clock
        self._running_s = -math.inf

    # --- later histories --------------------------------------------------------------------

    def reported_by(
        self, peer: NodeId, theirs: peer_requests.CompareHistory, records: ClusterState
    ) -> bool:
        """Notes a later history. Returns whether the peer is trusted to name its managers."""
        history, cluster = theirs.history, records.the_cluster()
        if history.number <= cluster.history.number:
            return False
        is_trusted = access_of(records).trusts(peer)
        if is_trusted or history.is_authentic(cluster.sealing_key):
            self.latest_history = latest(self.latest_history, history)
            names = ", ".join(each.node for each in theirs.managers)
            hint = f"start {names}, or repair the network; this host then rejoins automatically"
            if theirs.reaches_manager:
                self._running_s = self._clock.monotonic_s()
                hint += f". Otherwise run {_REJOIN.format(node=theirs.managers[0].node)}"
            else:
                hint += ". If that is impossible, run `vastskyctl cluster recover`"
            self._supersede(f"{peer} reports that it was recovered on {history.node}", hint)
        return is_trusted

    def refused_by(self, peer: NodeId, records: ClusterState) -> None:
        if access_of(records).trusts(peer):
            self._running_s = self._clock.monotonic_s()
            why = f"{peer} reports that it was recovered, and that this host is not a member"
            self._supersede(why, f"run {_REJOIN.format(node=peer)}")

    def set_history(self, records: Transaction, *, is_new: bool) -> None:
        """Gives rebuilt records the latest known history, or a new one that follows all others."""
        cluster, now_s = records.the_cluster(), self._clock.now_s()
        history = latest(cluster.history, self.latest_history)
        if is_new:
            history = latest(history, *(History(number=d.history) for d in records.disks.values()))
            history = next_history(history, self._node, now_s, cluster.sealing_key)
        records.update(cluster, history=history)

    def _supersede(self, why: str, hint: str) -> None:
        self.superseded = SupersededError(f"the cluster has other managers: {why}", hint=hint)
        self.found.set()

    def forget(self) -> None:
        """Lets this manager lead again, after its recovery has started an even later history."""
        self.superseded = None
        self.found.clear()

    def check_later_history(self) -> None:
        """Raises ConflictError while the managers of a later history are running."""
        if self.superseded and self._clock.monotonic_s() - self._running_s < _RUNNING_S:
            raise ConflictError(self.superseded.message, hint=self.superseded.hint)

    # --- the other managers of this history -------------------------------------------------

    async def check_connected(self) -> None:
        """Raises NotLeadingError if a connected manager leads or recovers the cluster."""
        nodes = [each.node for each in self._others if each.node in self._peers.connected()]
        calls = (self._peers.call(each, requests.ShowStatus(), _STATUS_TIMEOUT_S) for each in nodes)
        for answer in await asyncio.gather(*calls, return_exceptions=True):
            if isinstance(answer, views.ClusterStatus):
                raise NotLeadingError(f"{answer.manager} leads the cluster")

    async def check_disconnected(self) -> None:
        """Raises ConflictError if any host reaches a manager that has no session with this one,
        and so would not learn of a recovery."""
        connected = self._peers.connected()
        probes = [
            (node, peer_requests.Probe(node=each.node, addresses=each.addresses, port=each.port))
            for each in self._others
            if each.node not in connected
            for node in sorted(connected)
        ]
        calls = (self._peers.call(node, probe, _PROBE_TIMEOUT_S) for node, probe in probes)
        answers = await asyncio.gather(*calls, return_exceptions=True)
        for (_, probe), answer in zip(probes, answers, strict=True):
            if isinstance(answer, peer_requests.ProbeResult) and answer.reached:
                raise ConflictError(
                    f"{probe.node} is reachable, and its manager may still be running",
                    hint=f"run the recovery on {probe.node}, if `vastskyctl status` there asks for"
                    " one; otherwise check `systemctl status vastskyd vastsky-etcd` there, or shut"
                    " it down to abandon it",
                )
