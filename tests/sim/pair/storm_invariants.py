"""Watches the invariants of a pair during its storm, and adds violations to `world.failures`."""

import asyncio
from collections import Counter

from tests.sim.pair.site import OTHER, PairSite
from vastskyd.model.ids import VolumeId

# How long two connected hosts may take to withdraw an address from one of them.
WITHDRAWAL_S = 30.0
_LOOK_S = 0.5


class FloatingAddresses:
    """A fenced head keeps an address until it hears of the failover, but completes no write. Only
    with `may_split` can both hosts serve it, and then only until they are connected again."""

    def __init__(self, site: PairSite, *, may_split: bool) -> None:
        self._site = site
        self._world = site.world
        self._may_split = may_split

    async def watch(self, name: str) -> None:
        """Runs until cancelled."""
        volume, now_s = self._site.state_of(name).id, self._world.now_s
        single_s = apart_s = now_s()
        while True:
            await asyncio.sleep(_LOOK_S)
            if not all(self._has_address(host, volume) for host in OTHER):
                single_s = apart_s = now_s()
                continue
            if not self._are_connected():
                apart_s = now_s()
            assert now_s() - apart_s < WITHDRAWAL_S, f"the address of {name} stays on both hosts"
            is_split = len(self._writers(name, single_s + _LOOK_S)) > 1
            assert self._may_split or not is_split, f"both hosts serve the address of {name}"

    def _has_address(self, name: str, volume: VolumeId) -> bool:
        host = self._world.hosts[name]
        steps = host.kernel.steps.get(volume)
        return host.powered and steps is not None and steps.reachable

    def _are_connected(self) -> bool:
        """A host that withholds its commits, or needs a recovery, decides nothing."""
        site, world = self._site, self._world
        if not (OTHER.keys() <= world.daemons.keys() and world.network.reaches(*OTHER)):
            return False
        manager = site.members[site.manager].manager
        return manager is not None and manager.records is not None

    def _writers(self, volume: str, since_s: float) -> set[str]:
        writes = (each for each in self._site.ledger.writes.values() if each.is_acknowledged)
        return {each.head for each in writes if each.volume == volume and each.began_s > since_s}


class Managers:
    """Counts the takeovers. Unless `may_split`, only the host of the last one may commit."""

    def __init__(self, site: PairSite, counts: Counter[str], *, may_split: bool) -> None:
        self._site = site
        self._counts = counts
        self._may_split = may_split
        self._latest = site.manager

    def note_takeover(self, host: str) -> None:
        world = self._site.world
        world.log(f"storm: {host} takes over")
        self._counts["takeovers"] += 1
        self._latest = host

    def note_commit(self, host: str) -> None:
        if host != self._latest and not self._may_split:
            world = self._site.world
            world.failures.append(
                f"{host} commits at {world.now_s():.1f} s, after the takeover by {self._latest}"
            )
