"""Chooses the request timeout of a leg's connection.

A disk that needs longer than the timeout for every request would be retried for ever, so the
timeout grows. But it also decides how long a hung disk pauses writes. It therefore grows only as
far as the segment's other legs have needed it: a single slow disk is dropped instead.
"""

import math
from collections.abc import Iterable, Mapping
from operator import attrgetter

import msgspec

from vastskyd.model.cluster.parity import is_journal
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.desired_state import LegSpec, SegmentSpec
from vastskyd.ports.transport import REQUEST_TIMEOUT_S

TIMEOUT_MAX_S = 48
_LASTED_S = 60.0
# Each attempt to resync a leg that is too slow pauses the writes again.
_STAY_OUT_S = 60.0


class Loss(msgspec.Struct, frozen=True):
    """When a leg lost its connection, and the longest timeout that it may get now."""

    at_s: float
    limit_s: float
    is_in_sync: bool

    def stays_out(self, now_s: float) -> bool:
        return not self.is_in_sync and now_s < self.at_s + _STAY_OUT_S


class Connection(msgspec.Struct, frozen=True):
    """A leg's latest connection."""

    server: NodeId
    began_s: float
    timeout_s: int

    def may_have_timed_out(self, lost_s: float) -> bool:
        return lost_s - self.began_s >= self.timeout_s

    def next_timeout_s(self, loss: Loss, now_s: float, delay_s: float) -> int | None:
        """Returns the timeout of the next connection, or None while the leg must stay out. It keeps
        doubling only if a resubmitted request has timed out, which shows within `delay_s`."""
        lasted_s = loss.at_s - self.began_s
        if not self.may_have_timed_out(loss.at_s):
            wanted_s = self.timeout_s
        elif lasted_s < self.timeout_s + delay_s:
            wanted_s = min(TIMEOUT_MAX_S, 2 * self.timeout_s)
            if self.timeout_s >= loss.limit_s and loss.stays_out(now_s):
                return None
        elif lasted_s < _LASTED_S:
            wanted_s = max(self.timeout_s, 2 * REQUEST_TIMEOUT_S)
        else:
            wanted_s = REQUEST_TIMEOUT_S
        return int(min(wanted_s, loss.limit_s))


def tolerated_s(segment: SegmentSpec, leg_timeout_s: float) -> int:
    """Returns the timeout that a single slow leg may get. With parity, a write consists of several
    requests in a row. An administrator who lets legs wait longer also accepts slower requests."""
    has_parity = segment.parity is not None or is_journal(segment.index)
    return max(REQUEST_TIMEOUT_S * (1 if has_parity else 2), int(leg_timeout_s / 3))


def longest_by_host(connections: Iterable[Connection]) -> dict[NodeId, int]:
    by_timeout = sorted(connections, key=attrgetter("timeout_s"))
    return dict(map(attrgetter("server", "timeout_s"), by_timeout))


def other_legs(segment: SegmentSpec, extent: ExtentId) -> tuple[list[LegSpec], int]:
    """Returns the other in-sync legs, and how many of them the segment needs."""
    others = [leg for leg in segment.legs if leg.state is LegState.IN_SYNC and leg.extent != extent]
    return others, segment.parity.data_legs if segment.parity else 1


def timeout_of_others_s(
    segment: SegmentSpec, extent: ExtentId, steady: set[ExtentId], hosts: Mapping[NodeId, int]
) -> float | None:
    """Returns the timeout with which enough other legs keep up, or infinity if they do not. None if
    none is remote: a local disk has no timeout, so it shows nothing."""
    others, needed = other_legs(segment, extent)
    timeouts = sorted(
        hosts.get(leg.node, REQUEST_TIMEOUT_S) if leg.extent in steady else math.inf
        for leg in others
        if not leg.local
    )
    if not timeouts or len(others) < needed:
        return None
    return timeouts[max(1, needed - sum(leg.local for leg in others)) - 1]
