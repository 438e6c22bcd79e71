"""Elects the leading manager, using an etcd key with a lease."""

import contextlib
import math
import threading
import time
from typing import Final

from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.store.etcd.gateway import Gateway, decoded, encoded

LEADER: Final = "/vastsky/leader"
# Names the leader too. It outlasts an expired lease, but not a resignation.
_INCUMBENT: Final = f"{LEADER}/incumbent"
_BOTH: Final = {"key": encoded(LEADER), "range_end": encoded(f"{_INCUMBENT}\0")}
_RENEWAL_INTERVAL_S: Final = 1.0
# A new leader reads all records before it calls `claim` again.
_UNCLAIMED_LEASES: Final = 6


class Lead:
    """The lease is renewed by a thread, so that a busy manager does not lose it."""

    def __init__(self, node: NodeId, gateway: Gateway) -> None:
        self._node = node
        self._gateway = gateway
        self._lease = ""
        self._lease_s = math.ceil(gateway.limits.lease_s)
        self._claimed_s = 0.0
        self._resigned = threading.Event()
        self._renewing: threading.Thread | None = None

    def claim(self, defer_to: str, replaces: str = "") -> NodeId:
        """See ports.shared_records.SharedRecords."""
        keys = self._gateway.call("kv/range", _BOTH).get("kvs", [])
        found = [each for each in keys if each["key"] == encoded(LEADER)]
        if found:
            leader = NodeId(decoded(found[0]["value"]).decode())
            # A reservation has no lease, and its holder may not have stored all records yet.
            is_replaced = leader == replaces and bool(found[0].get("lease"))
            if leader != self._node and not is_replaced:
                return leader
        elif keys and keys[0]["value"] == encoded(defer_to):
            return NodeId("")
        if not found or found[0].get("lease") != self._lease:
            # Any key is a silent leader's, this host's reservation, or from before a restart.
            # The lease is noted first, because a put without an answer may still be applied.
            self._lease = self._gateway.call("lease/grant", {"TTL": self._lease_s})["ID"]
            if not self._put(self._lease, found[0]["mod_revision"] if found else "0"):
                return NodeId("")
            self._keep_alive()  # a slow put has used up much of the lease
        self._claimed_s = time.monotonic()
        if self._renewing is None or not self._renewing.is_alive():
            self._resigned.clear()
            self._renewing = threading.Thread(target=self._renew, name="lease", daemon=True)
            self._renewing.start()
        return self._node

    def resign(self) -> None:
        self._resigned.set()
        if self._lease:
            is_own = {"key": encoded(LEADER), "target": "VALUE", "value": encoded(self._node)}
            request = {"compare": [is_own], "success": [{"request_delete_range": _BOTH}]}
            with contextlib.suppress(ConflictError):  # etcd's database is full
                self._gateway.call("kv/txn", request)
            self._gateway.call("lease/revoke", {"ID": self._lease})
            self._lease = ""

    def _put(self, lease: str, unchanged: str) -> bool:
        """Returns False if another manager was faster."""
        compare = {"key": encoded(LEADER), "target": "MOD", "mod_revision": unchanged}
        put = {"key": encoded(LEADER), "value": encoded(self._node), "lease": lease}
        mark = {"key": encoded(_INCUMBENT), "value": encoded(self._node)}
        request = {"compare": [compare], "success": [{"request_put": put}, {"request_put": mark}]}
        return bool(self._gateway.call("kv/txn", request).get("succeeded"))

    def _renew(self) -> None:
        """Renews the lease, and stops if the manager hangs and no longer calls `claim`."""
        began_s, interval_s = time.monotonic(), self._gateway.limits.interval_s(_RENEWAL_INTERVAL_S)
        while not self._resigned.wait(began_s + interval_s - time.monotonic()):
            if (began_s := time.monotonic()) > self._claimed_s + _UNCLAIMED_LEASES * self._lease_s:
                return
            with contextlib.suppress(VastskyError):
                # A member with a hung disk still renews leases, but cannot serve this read.
                self._gateway.call("kv/range", {"key": encoded(LEADER)})
                self._keep_alive()

    def _keep_alive(self) -> None:
        """Does not wait for the answer, whose delay would add to that of the next read."""

        def send() -> None:
            with contextlib.suppress(VastskyError):
                self._gateway.call("lease/keepalive", {"ID": self._lease})

        threading.Thread(target=send, name="keepalive", daemon=True).start()
