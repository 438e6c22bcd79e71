"""Derives from a soak's faults and the manager's views when a volume could not be written to."""

import math
from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise

from tools.cluster.pauses import Missing, Outage
from vastskyd.model.api.views import SegmentView, VolumeView
from vastskyd.model.cluster.records import AttachmentState, CacheMode, LegState
from vastskyd.model.state.quorum import write_quorum


@dataclass
class Period:
    """A fault. It has ended when its host serves again, which can be long after `healed_s`."""

    host: str
    is_one_network: bool
    began_s: float
    healed_s: float = math.inf
    ended_s: float = math.inf
    reboots: bool = False


@dataclass
class Timeline:
    managers: tuple[str, ...]
    periods: list[Period] = field(default_factory=list)
    _times_s: list[float] = field(default_factory=list)
    _views: list[Mapping[str, VolumeView]] = field(default_factory=list)

    def add_views(self, asked_s: float, answered_s: float, volumes: Collection[VolumeView]) -> None:
        self._views.append({volume.name: volume for volume in volumes})
        self._times_s.append(answered_s)
        for period in self.periods:
            is_over = period.healed_s <= asked_s and period.ended_s == math.inf
            if is_over and all(_serves(period, volume) for volume in volumes):
                period.ended_s = answered_s

    def outages(self, name: str, began_s: float, ended_s: float) -> Iterator[Outage]:
        """Yields the volume's outages in this time. Between two views, either may be true."""
        edges = [
            *self._times_s,
            *(s for each in self.periods for s in (each.began_s, each.ended_s)),
        ]
        inner = sorted(at_s for at_s in edges if began_s < at_s < ended_s)
        for from_s, to_s in pairwise([began_s, *inner, ended_s]):
            after = bisect_right(self._times_s, from_s)
            for views in self._views[max(0, after - 1) : after + 1]:
                if missing := self._missing(views[name], from_s):
                    yield Outage(missing, from_s, to_s)

    def _missing(self, volume: VolumeView, at_s: float) -> Missing | None:
        segments = (*volume.segments, *volume.journals)
        down = self._down(volume.head, at_s, at_s)
        if volume.head in down or volume.attachment is not AttachmentState.ATTACHED:
            return Missing.HEAD
        if any(len(_in_sync(each) - down) < (each.data_legs or 1) for each in segments):
            return Missing.QUORUM
        absent = down.intersection(self.managers)
        if 2 * len(absent) < len(self.managers):
            return None
        # Only a manager lets a dropped leg return.
        starts_s = sorted(
            min(p.began_s for p in self.periods if p.host == host and p.ended_s > at_s)
            for host in absent
        )
        since_s = starts_s[len(self.managers) // 2]
        lost = self._down(volume.head, since_s, at_s)
        is_needed = any(len(_in_sync(s) - lost) < _without_commit(volume, s) for s in segments)
        return Missing.MANAGER if is_needed else None

    def _down(self, head: str, from_s: float, to_s: float) -> set[str]:
        """Returns the hosts that the head could not use at some moment. It cannot reach a host
        that lacks one network if it lacks the other one."""
        periods = [each for each in self.periods if each.began_s <= to_s and each.ended_s > from_s]
        halved = {each.host for each in periods if each.is_one_network}
        down = {each.host for each in periods if not each.is_one_network}
        return down | (halved - {head} if head in halved else set())


def _serves(period: Period, volume: VolumeView) -> bool:
    """A rebooted head serves once it has assembled the volume. In emulation, that is as slow as the
    boot before it, so only the simulation limits its duration."""
    host, lost = period.host, ("unknown", "unavailable") if period.reboots else ("unknown",)
    legs = (leg for segment in (*volume.segments, *volume.journals) for leg in segment.legs)
    is_lost_head = volume.head == host and volume.health in lost
    return not is_lost_head and all(leg.reachable for leg in legs if leg.node == host)


def _in_sync(segment: SegmentView) -> set[str]:
    legs = (leg for leg in segment.legs if leg.state is LegState.IN_SYNC)
    return {leg.node for leg in legs if leg.condition != "out"}


def _without_commit(volume: VolumeView, segment: SegmentView) -> int:
    """Returns with how many legs a head continues without the manager."""
    legs = sum(leg.state is LegState.IN_SYNC for leg in segment.legs)
    if volume.cache is CacheMode.WRITE_BACK:
        return legs
    return segment.data_legs or write_quorum(legs)
