"""Implements the calls of the port for md that read, repair or log single blocks of legs."""

import os
from functools import partial

from vastskyd.kernel.md import (
    attributes,
    bad_blocks,
    rewrites,
    scrub,
)
from vastskyd.kernel.md.array_calls import CALL_TIMEOUT_S, READ_TIMEOUT_S, ArrayCalls
from vastskyd.model.errors import BusyError
from vastskyd.model.ondisk.sector_digests import Digests
from vastskyd.model.ranges import Range
from vastskyd.ports.md import Part

_BAD_READ_S = 30.0


class Repairs(ArrayCalls):
    async def hold_writes(self, device: str, offset_bytes: int, length_bytes: int) -> None:
        self._expect_settled(device)
        act = partial(scrub.hold_writes, offset_bytes=offset_bytes, length_bytes=length_bytes)
        await self._scrub("hold", f"hold writes to {device}", device, act)

    async def release_writes(self, device: str) -> None:
        self._expect_settled(device)
        for member in attributes.members(os.path.basename(device)):
            if self._calls.at_work(_repair_lane(member)):
                raise BusyError(f"a write to {member} is in flight")
        await self._scrub("hold", f"release writes to {device}", device, scrub.release_writes)

    def _expect_settled(self, device: str) -> None:
        """Raises BusyError while an earlier hold or release is still running.

        It would otherwise undo what a later one has set.
        """
        if self._calls.at_work(f"hold:{device}"):
            raise BusyError(
                f"an earlier request to hold or release writes to {device} has not completed"
            )

    async def read_leg(self, leg: str, offset_bytes: int, length_bytes: int) -> bytes:
        what = f"read {leg} at {offset_bytes}"
        return await self._calls.call(
            partial(scrub.read_leg, leg, offset_bytes, length_bytes),
            READ_TIMEOUT_S,
            what,
            exclusive_key=f"scrub:{leg}",
        )

    async def write_leg(self, leg: str, offset_bytes: int, content: bytes) -> None:
        await self._calls.call(
            partial(scrub.write_leg, leg, offset_bytes, content),
            CALL_TIMEOUT_S,
            f"write {leg} at {offset_bytes}",
            exclusive_key=_repair_lane(os.path.basename(leg)),
        )

    async def store_bad_blocks(self, device: str, release: tuple[str, ...] = ()) -> None:
        act = partial(bad_blocks.store, release=release)
        await self._scrub("log", f"store the bad blocks of {device}", device, act)

    async def mark_bad_blocks(self, device: str, leg: str, start: int) -> int | None:
        member, what = os.path.basename(leg), f"mark the bad blocks of {leg}"
        act = partial(bad_blocks.mark, os.path.basename(device), member, start)
        return await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=_repair_lane(member))

    async def list_bad_blocks(self, device: str, leg: str, listed: Digests) -> None:
        act = partial(
            bad_blocks.write_list, os.path.basename(device), os.path.basename(leg), listed
        )
        what = f"list the bad blocks of {leg}"
        await self._calls.call(act, CALL_TIMEOUT_S, what, exclusive_key=what)

    async def listed_bad_blocks(self, leg: str) -> Digests:
        act, what = partial(bad_blocks.read_list, leg), f"read the list of bad blocks of {leg}"
        return await self._calls.call(act, READ_TIMEOUT_S, what, exclusive_key=what)

    async def suspend_users(self, device: str) -> None:
        what = f"suspend the users of {device}"
        await self._scrub("rewrite", what, device, rewrites.suspend_users)

    async def rewrite(self, device: str, parts: tuple[Part, ...]) -> None:
        act = partial(rewrites.rewrite, parts=parts)
        await self._scrub("rewrite", f"rewrite bad blocks of {device}", device, act)

    async def resume_users(self, device: str) -> None:
        await self._scrub("resume", f"resume the users of {device}", device, rewrites.resume_users)

    async def reread(self, device: str, ranges: tuple[Range, ...]) -> None:
        act, what = partial(rewrites.reread, device, ranges), f"read bad blocks of {device}"
        await self._calls.call(act, _BAD_READ_S, what, exclusive_key=what)


def _repair_lane(member: str) -> str:
    return f"repair:{member}"
