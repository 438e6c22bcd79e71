"""Keeps a host from following a database that is older than the host or its disks."""

import asyncio
from contextlib import suppress

from vastskyd.model.ages import Stamp, Terms, have_forked, lacks
from vastskyd.model.errors import BusyError
from vastskyd.model.state.desired_state import NodeDesiredState
from vastskyd.storage.disk_ages import DiskAges
from vastskyd.storage.enrolled_disks import EnrolledDisks

# A hung disk must not hold up the head. Disks that are found later are compared then.
_FIRST_SCAN_S = 3.0


class DatabaseAge:
    def __init__(self, enrolled: EnrolledDisks, ages: DiskAges) -> None:
        self._enrolled = enrolled
        self._ages = ages
        self._replaced: Terms = ()

    @property
    def terms(self) -> Terms:
        """The terms of the database that this host follows."""
        return self._enrolled.lineage.terms if self._enrolled.lineage else ()

    def follow(self, desired: NodeDesiredState) -> bool:
        """Returns whether the database has replaced the last one, instead of continuing it."""
        before, self._enrolled.lineage = self.terms, desired.lineage
        is_new = bool(before and self.terms) and before[-1][0] not in dict(self.terms)
        if is_new:
            self._replaced = before
        return is_new

    async def unknown_stamp(self, desired: NodeDesiredState) -> Stamp | None:
        """Returns a commit that this host has seen, and that the sender's database lacks."""
        if desired.lineage is None:
            return None
        await self._await_disks()
        terms, last = desired.lineage.terms, self._enrolled.lineage
        if last is not None and lacks(terms, last.stamp.number):
            return last.stamp
        return next(iter(self._ages.newer_than(terms, desired.storage.disks).values()), None)

    async def knows_later(self, terms: Terms) -> bool:
        """Returns whether this host or its disks have seen a commit that these terms lack."""
        await self._await_disks()
        stamps = [each.description.stamp for each in self._enrolled.all().values()]
        stamps += [self._enrolled.lineage.stamp] if self._enrolled.lineage else []
        return any(lacks(terms, stamp.number) for stamp in stamps if stamp)

    async def _await_disks(self) -> None:
        if not (self._enrolled.lineage or self._enrolled.first_scan.is_set()):
            with suppress(TimeoutError):
                await asyncio.wait_for(self._enrolled.first_scan.wait(), _FIRST_SCAN_S)

    def check_head(self, terms: Terms) -> None:
        """Refuses a head that follows an outdated database. After a reboot, it may have had no disk
        that shows this, and the exports of its volumes still exist."""
        if have_forked(terms, self.terms) or have_forked(terms, self._replaced):
            raise BusyError(
                "the head and its storage host follow different versions of the manager's database",
                hint="see `vastskyctl status`",
            )
