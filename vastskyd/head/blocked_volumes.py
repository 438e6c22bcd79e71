"""Gives up the volumes whose held I/O blocks this host's shutdown.

systemd stops vastskyd only after the unmounts, which wait for that I/O. Such a volume is hidden
from the desired state, so the head removes it as if it were fenced, and acknowledges no more
writes. The manager must not take that for a clean detach, so the volume stays in the reports.
"""

import logging
from collections.abc import Callable
from operator import attrgetter

from msgspec.structs import replace

from vastskyd.head.observer import observe
from vastskyd.head.planning.actions import DeviceAction
from vastskyd.head.planning.leg_wait import Timeouts
from vastskyd.head.planning.observed import ObservedDevices
from vastskyd.head.planning.serving import waits_for_a_leg
from vastskyd.head.planning.uses import plan_removal
from vastskyd.head.shutdown import full_pools, holds_writes, next_actions, use_works
from vastskyd.model.ids import VolumeId
from vastskyd.model.memo import Memo
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.model.state.reported_state import HeadReportedState, VolumeCondition, VolumeStatus
from vastskyd.model.state.use_state import UseCondition, UseStatus
from vastskyd.ports.host import ALL_DEVICES, Clock, Kernel

log = logging.getLogger(__name__)

BLOCKED_S = 30.0
# After a leg's timeout, the manager gets this long to let the head continue without the leg.
_DROP_S = 10.0
# An extension may first wait for a leg, or for a new leader.
_EXTENSION_S = 30.0
_INTERVAL_S = 3.0
_WHY = "its I/O was blocked while the host was shutting down"


class BlockedVolumes:
    def __init__(self, kernel: Kernel, clock: Clock, wake: Callable[[str], None]) -> None:
        self._kernel = kernel
        self._clock = clock
        self._wake = wake
        self._split = Memo(_split)
        self._hidden = HeadDesiredState()
        self.given_up: frozenset[VolumeId] = frozenset()

    async def watch(self, timeouts: Timeouts) -> None:
        """Runs from the beginning of a shutdown until it is cancelled."""
        limit_s = max(BLOCKED_S, timeouts.leg_s + _DROP_S, timeouts.parity_s + _DROP_S)
        # By volume, and by the size of its full pool, because each extension is progress.
        since_s: dict[tuple[VolumeId, int], float] = {}
        while True:
            await self._clock.sleep(_INTERVAL_S)
            observed, now_s = await observe(self._kernel), self._clock.monotonic_s()
            limits_s = {(volume, 0): limit_s for volume in _blocked(observed)}
            limits_s |= dict.fromkeys(full_pools(observed).items(), limit_s + _EXTENSION_S)
            since_s = {wait: since_s.get(wait, now_s) for wait in limits_s}
            expired = {wait[0] for wait in limits_s if now_s - since_s[wait] >= limits_s[wait]}
            for volume in sorted(expired - self.given_up):
                log.error("volume %s is removed by force: %s", volume, _WHY)
                self.given_up |= {volume}
                self._wake(ALL_DEVICES)

    def hide(self, desired: HeadDesiredState) -> HeadDesiredState:
        if self.given_up:
            desired, self._hidden = self._split(desired, self.given_up)
        return desired

    def add_to(self, report: HeadReportedState) -> HeadReportedState:
        """Returns the report with the volumes and uses that were last hidden."""
        if not self.given_up:
            return report
        stuck, waiting = VolumeCondition.ASSEMBLING, UseCondition.WAITING
        volumes = [
            VolumeStatus(id=each.id, epoch=each.epoch, condition=stuck, segments=(), message=_WHY)
            for each in self._hidden.volumes
        ]
        uses = [
            UseStatus(volume=each.volume, number=each.number, epoch=each.epoch, condition=waiting)
            for each in self._hidden.uses
        ]
        return replace(
            report,
            volumes=tuple(sorted((*report.volumes, *volumes), key=attrgetter("id"))),
            uses=tuple(sorted((*report.uses, *uses), key=attrgetter("volume"))),
        )


def plan_forced_removal(volume: VolumeId, observed: ObservedDevices) -> tuple[DeviceAction, ...]:
    """Returns the next actions for a head that has no desired state, and so removes no orphans."""
    for name, use in observed.uses.items():
        if name.volume == volume and use.top is not None:
            return plan_removal(use, force=True)
    return next_actions(volume, observed, forced=True, is_given_up=True)


def _blocked(observed: ObservedDevices) -> set[VolumeId]:
    volumes = observed.volume_ids()
    held = {
        each for each in volumes if waits_for_a_leg(each, observed) or holds_writes(each, observed)
    }
    return held | {
        name.volume for name, use in observed.uses.items() if not use_works(use, observed)
    }


def _split(
    desired: HeadDesiredState, hidden: frozenset[VolumeId]
) -> tuple[HeadDesiredState, HeadDesiredState]:
    def part(*, is_hidden: bool) -> HeadDesiredState:
        volumes = tuple(each for each in desired.volumes if (each.id in hidden) == is_hidden)
        uses = tuple(each for each in desired.uses if (each.volume in hidden) == is_hidden)
        return replace(desired, volumes=volumes, uses=uses)

    return part(is_hidden=False), part(is_hidden=True)
