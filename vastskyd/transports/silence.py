"""Decides from TCP's own state which connections lead to a silent server.

A server's kernel acknowledges packets however busy its disks are, so load causes no false alarm.
"""

import struct
from collections.abc import Sequence
from dataclasses import dataclass

SILENT_S = 1.5
# While the server answers on other connections, the network is more likely congested than down.
CONGESTED_S = 10.0
POLL_S = 0.25

# Of struct tcp_info: probes, unacked, last_data_sent, last_data_recv, last_ack_recv and snd_wnd.
TCP_INFO = struct.Struct("=3xB20xI16xI4xII168xI")


@dataclass(eq=False, kw_only=True)
class Watched:
    """A connection. `unanswered` counts polls instead of seconds, so that a stall of this host does
    not count. `quiet_s` is the time since the server's last packet."""

    server: object
    unanswered: int = 0
    quiet_s: float = 0.0

    def update(self, tcp_info: bytes) -> None:
        probes, unacked, sent_ms, data_ms, ack_ms, window = TCP_INFO.unpack_from(tcp_info)
        self.quiet_s = min(data_ms, ack_ms) / 1000
        # A receiver without memory answers a segment with a closed window, and drops it.
        waits = probes or (unacked and (window or sent_ms < ack_ms))
        self.unanswered = min(self.unanswered, int(self.quiet_s / POLL_S)) + 1 if waits else 0


def to_cut[W: Watched](connections: Sequence[W]) -> list[W]:
    """Returns all connections to silent servers, and single ones that have long been unanswered."""
    answering = {each.server for each in connections if each.quiet_s < SILENT_S}
    overdue = {each.server for each in connections if each.unanswered * POLL_S >= SILENT_S}
    silent = overdue - answering
    return [c for c in connections if c.server in silent or c.unanswered * POLL_S >= CONGESTED_S]
