"""Simulates the write-through journal of a parity array, after drivers/md/raid5-cache.c.

The journal's first grain is its superblock, and the others are a ring of records. Both are ordinary
data for the device below, so a mirror copies and compares them.
"""

import asyncio
from collections.abc import AsyncIterator

import msgspec

from vastskyd.ports.md import MemberState
from vastskyd.simulator.kernel.array import SUPER_GRAIN
from vastskyd.simulator.kernel.array_members import LegSuper, Member
from vastskyd.simulator.kernel.blocks import Bio, Block, Op, grains
from vastskyd.simulator.loop import Signal

JOURNAL_MEMBER = -1
# Space is reclaimed once this part of the ring is no longer needed (RECLAIM_MAX_FREE_SPACE_SHIFT).
_RECLAIMED_PART = 4


class JournalSuper(msgspec.Struct, frozen=True):
    """The journal's superblock. A replay starts with the record numbered `tail`."""

    array: LegSuper
    tail: int

    def write(self) -> Bio:
        return Bio(Op.WRITE, SUPER_GRAIN, _packed(self), fua=True)


class Record(msgspec.Struct, frozen=True, array_like=True):
    """The new data and parity of a row, by column."""

    uuid: str
    number: int
    row: int = 0
    chunks: dict[int, int] = {}


def _packed(value: msgspec.Struct) -> int:
    return int.from_bytes(msgspec.json.encode(value))


async def _read[T](block: Block, grain: int, kind: type[T]) -> T | None:
    number = await block.submit(Bio(Op.READ, grain))
    assert isinstance(number, int)
    content = abs(number).to_bytes(-(-number.bit_length() // 8))
    try:
        return msgspec.json.decode(content, type=kind)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        return None


async def read_journal_super(block: Block) -> JournalSuper | None:
    return await _read(block, SUPER_GRAIN, JournalSuper)


class Journal:
    """A journal in use. Records from `tail` up to `head` would be replayed."""

    def __init__(self, block: Block, uuid: str, tail: int) -> None:
        self.member = Member(block, JOURNAL_MEMBER, None, MemberState.IN_SYNC)
        self.tail = self.head = tail
        self.is_open = False
        self.order = asyncio.Lock()
        self.changed = Signal()
        self._uuid = uuid
        self._ring = grains(block.size_bytes) - 1
        self._stored_tail = tail
        self._unfinished: dict[int, None] = {}

    def open(self, by: str) -> None:
        self.is_open = True
        self.member.block.open(by)

    def close(self, by: str) -> None:
        if self.is_open:
            self.is_open = False
            self.member.block.close(by)

    @property
    def failed(self) -> bool:
        return self.member.state is MemberState.FAULTY

    @property
    def full(self) -> bool:
        return self.head - self._stored_tail >= self._ring

    def tail_stored(self, tail: int) -> None:
        self._stored_tail = tail
        self.changed.fire()

    def append(self, row: int, chunks: dict[int, int]) -> tuple[int, Bio]:
        """Returns the number of the next record, and the request that stores it."""
        number, self.head = self.head, self.head + 1
        self._unfinished[number] = None
        record = _packed(Record(self._uuid, number, row, chunks))
        return number, Bio(Op.WRITE, self._grain(number), record, fua=True)

    def finish(self, number: int) -> bool:
        """Notes that the legs have the record's row. Returns whether the tail has moved. The legs
        are flushed by the superblock write that stores it."""
        del self._unfinished[number]
        last = self._first_unfinished() - 1  # it stays (r5l_complete_finished_ios)
        if last - self.tail < self._ring // _RECLAIMED_PART:
            return False
        self.tail = last
        return True

    def reclaim(self) -> None:
        """Drops all finished records, for a stop. md keeps the last few KiB, but not a grain."""
        self.tail = self._first_unfinished()

    def _first_unfinished(self) -> int:
        return next(iter(self._unfinished), self.head)

    async def records(self) -> AsyncIterator[Record]:
        """Yields the records from the tail on, up to the first one that was not written."""
        while True:
            found = await _read(self.member.block, self._grain(self.head), Record)
            if found is None or (found.uuid, found.number) != (self._uuid, self.head):
                return
            self.head += 1
            yield found

    async def earliest(self) -> int:
        """Returns the tail that kernel/md/journal_records.py finds."""
        tail = self.tail
        head = tail + len([each async for each in self.records()])
        while head - tail < self._ring - 1:
            found = await _read(self.member.block, self._grain(tail - 1), Record)
            if found is None or (found.uuid, found.number) != (self._uuid, tail - 1):
                break
            tail -= 1
        return tail

    def restart(self) -> Bio:
        """Returns the empty record that ends a replay. Its number does not continue the old
        records, so these stay valid until a superblock has the new tail (r5l_recovery_log)."""
        self.head += self._ring * 10_000
        self.tail = self._stored_tail = self.head
        number, bio = self.append(0, {})
        self.finish(number)
        return bio

    def _grain(self, number: int) -> int:
        return 1 + number % self._ring
