"""The administrator of the pair's storm, who runs only `cluster take-over` and what it suggests."""

import asyncio
import contextlib
from collections import Counter

from tests.sim.pair.site import OTHER, PairSite
from vastskyd.manager.state.cluster_state import load
from vastskyd.model.api import requests, views
from vastskyd.model.errors import VastskyError
from vastskyd.simulator.loop import EPOCH_S


class Administrator:
    """A truthful one sees the other host's power and system disk, and accepts only the risks that
    are not real. The other one forces every takeover that the product permits."""

    def __init__(self, site: PairSite, counts: Counter[str], *, is_truthful: bool) -> None:
        self._site = site
        self._world = site.world
        self._counts = counts
        self._is_truthful = is_truthful
        self._recovering: set[str] = set()

    async def attend(self, host: str) -> None:
        """Visits the host again and again, until cancelled."""
        rng = self._world.rng(f"visits of {host}")
        while True:
            await asyncio.sleep(rng.uniform(1, rng.choice((4, 30))))
            with contextlib.suppress(VastskyError):
                await self._recover(host) if host in self._recovering else await self._visit(host)

    async def _visit(self, host: str) -> None:
        world, other = self._world, OTHER[host]
        is_silent = not (world.hosts[other].powered and world.network.reaches(host, other))
        if not is_silent or (self._is_truthful and world.hosts[other].powered):
            return
        shown = await self._ask(host, requests.TakeOver(dry_run=True))
        if not shown.changed or (self._is_truthful and not self._is_safe(host, shown)):
            return
        if shown.needs_recovery:  # also if the daemon crashes before it answers
            self._recovering.add(host)
        taken = await self._ask(host, requests.TakeOver(force=bool(shown.risks)))
        self._counts["forced commands" if taken.risks else "commands"] += 1
        if taken.needs_recovery:
            self._recovering.add(host)

    async def _recover(self, host: str) -> None:
        if self._site.identities[host].manager == host:
            shown = await self._ask(host, requests.ShowRecovery())
            if shown.recovering:
                self._counts["recoveries"] += 1
                await self._ask(host, requests.FinishRecovery(without_missing=True))
        self._recovering.discard(host)

    async def _ask(self, host: str, request: requests.UserRequest):
        try:
            answer = await self._site.answer(host, request)
        except VastskyError as error:
            self._world.log(f"storm: {host} refuses {request}: {error.message}")
            raise
        self._world.log(f"storm: {host} answers {request}: {answer}")
        return answer

    def _is_safe(self, host: str, shown: views.Takeover) -> bool:
        world, other = self._world, OTHER[host]
        if world.hosts[other].powered:
            return False
        if self._site.members[host].manager is not None:
            return self._site.manager == host
        if not shown.risks and world.cut_s[other] + EPOCH_S <= shown.complete_until_s:
            return True
        lead = world.pair_disks[other].lead
        if lead is None or lead.alone:  # it would start alone
            return False
        if shown.needs_recovery:
            return self._has_all_writes(host)
        return world.stores[other].load() == world.pair_disks[host].copy.load()

    def _has_all_writes(self, host: str) -> bool:
        """Returns whether the other host has never continued without this one's legs."""
        records = load(self._world.stores[OTHER[host]].records)
        segments = (each for v in records.volumes.values() for each in v.active_segments())
        return all(len(each.in_sync()) == len(each.legs) for each in segments)
