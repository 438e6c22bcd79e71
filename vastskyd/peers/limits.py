"""Defines all limits of the peer protocol. The defaults suit hundreds of nodes."""

from typing import Self

import msgspec

from vastskyd.model.units import KIB, MIB


class WireLimits(msgspec.Struct, frozen=True):
    """Per-peer resource limits and timeouts.

    `unauthenticated` is the number of accepted connections that have not completed their hello. It
    includes `anonymous`, the connections of joining hosts.
    """

    # frames and queues
    frame_bytes: int = 16 * MIB
    unauthenticated_frame_bytes: int = 16 * KIB
    send_queue_frames: int = 1024
    send_queue_bytes: int = 32 * MIB
    requests_in_flight: int = 256
    requests_in_flight_bytes: int = 64 * MIB

    # time
    # Long, because an overloaded host answers late, and each new attempt would cost it another
    # handshake.
    connect_s: float = 10.0  # TCP and TLS together
    hello_s: float = 10.0
    heartbeat_s: float = 2.0
    dead_after_s: float = 6.0
    drain_s: float = 6.0  # one frame must leave within this time
    frame_s: float = 30.0  # one frame must arrive within this time, once it has begun
    handler_s: float = 60.0
    close_s: float = 1.0
    accept_pause_s: float = 0.5  # after accept() has failed

    # connections
    sessions: int = 1024
    calls: int = 256  # connections that peers opened for calls without a session
    unauthenticated: int = 64
    unauthenticated_per_address: int = 16
    anonymous: int = 16
    anonymous_s: float = 10.0
    anonymous_requests: int = 2
    backlog: int = 128

    # dialing
    stagger_s: float = 0.25  # between the addresses of one node
    call_stagger_s: float = 1.0  # for a call: the first address usually answers
    reconnect_first_s: float = 0.2
    reconnect_max_s: float = 5.0

    # logging
    log_window_s: float = 60.0
    log_lines_per_window: int = 100

    @classmethod
    def of(cls, heartbeat_s: float, dead_after_s: float) -> Self:
        """Returns the limits for these settings. A host that may be silent for long may also be
        slow to connect and to read.

        >>> WireLimits.of(2, 6) == WireLimits(), WireLimits.of(2, 60).connect_s
        (True, 20.0)
        """
        usual, step_s = cls(), dead_after_s / 3
        return cls(
            heartbeat_s=heartbeat_s,
            dead_after_s=dead_after_s,
            connect_s=max(usual.connect_s, step_s),
            hello_s=max(usual.hello_s, step_s),
            drain_s=max(usual.drain_s, step_s),
            anonymous_s=max(usual.anonymous_s, step_s),
        )
