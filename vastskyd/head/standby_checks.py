"""Checks whether this head could take over the volumes for which it stands by."""

from collections.abc import Callable

from vastskyd.model.state.needs import ReadinessReport
from vastskyd.ports.host import Clock
from vastskyd.ports.volume_target import VolumeTarget

# The manager compares the heads' links to tell a pulled cable from a switch's restart.
LINKS_AGAIN_S = 4.0


class StandbyChecks:
    def __init__(
        self, target: VolumeTarget, clock: Clock, report: Callable[[ReadinessReport], None]
    ) -> None:
        self._target = target
        self._clock = clock
        self._report = report

    async def follow_links(self) -> None:
        self._report(ReadinessReport(linked=await self._target.linked_networks()))
        await self._clock.sleep(LINKS_AGAIN_S)
