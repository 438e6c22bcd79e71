"""Tracks the records that the standby manager's copy lacks, and divides them into pages."""

from collections.abc import Iterable

from msgspec.structs import replace

from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.pair_requests import Change, RecordChanges
from vastskyd.model.units import MIB

# A frame has at most 16 MiB, and must leave within the time of a heartbeat's timeout.
PAGE_BYTES = MIB


class RecordFeed:
    """A term begins with a complete copy, and lasts while the standby misses no change. `number`
    counts the commits, and the standby has those up to `confirmed`."""

    def __init__(self) -> None:
        self.term = ""
        self.number, self.confirmed = 0, -1
        self._pending: dict[tuple[str, str], tuple[int, bytes | None]] = {}
        self._batch = RecordChanges(term="", number=0, batch=0)

    def end_term(self) -> None:
        self.term, self.confirmed, self._pending = "", -1, {}
        self._batch = RecordChanges(term="", number=0, batch=self._batch.batch)

    def note_commit(
        self, puts: Iterable[tuple[str, str, bytes]], deletes: Iterable[tuple[str, str]]
    ) -> None:
        self.number += 1
        if self.term:
            self._pending |= dict.fromkeys(deletes, (self.number, None))
            self._pending |= {(kind, key): (self.number, content) for kind, key, content in puts}

    def confirm(self, number: int) -> None:
        self.confirmed = max(self.confirmed, number)
        self._pending = {name: each for name, each in self._pending.items() if each[0] > number}

    def begin_term(
        self, term: str, rows: Iterable[Change], *, is_synchronous: bool, handed_over: bool
    ) -> RecordChanges:
        """Returns the first page of a complete copy."""
        self.end_term()
        changes, self.term = tuple(rows), term
        return self._begin_batch(
            changes, is_complete=True, is_synchronous=is_synchronous, handed_over=handed_over
        )

    def changes(self, *, handed_over: bool) -> RecordChanges:
        """Returns the first page of the changes that are not confirmed."""
        changes = tuple((*name, content) for name, (_, content) in self._pending.items())
        return self._begin_batch(changes, is_synchronous=True, handed_over=handed_over)

    def _begin_batch(self, changes: tuple[Change, ...], **traits: bool) -> RecordChanges:
        batch = RecordChanges(term=self.term, number=self.number, batch=self._batch.batch + 1)
        self._batch = replace(batch, changes=changes, **traits)
        return self.page(self.term, batch.batch, 0)

    def page(self, term: str, batch: int, offset: int) -> RecordChanges:
        whole = self._batch
        if not term or (term, batch) != (whole.term, whole.batch):
            raise ConflictError("the manager has begun another copy")
        end, size_bytes = offset, 0
        while end < len(whole.changes) and size_bytes < PAGE_BYTES:
            kind, key, content = whole.changes[end]
            end, size_bytes = end + 1, size_bytes + len(kind) + len(key) + len(content or b"")
        if end < len(whole.changes):
            return replace(whole, changes=whole.changes[offset:end], next_offset=end)
        self._batch = RecordChanges(term="", number=0, batch=batch)  # frees a complete copy
        return replace(whole, changes=whole.changes[offset:])


def refusal(why: str) -> RecordChanges:
    return RecordChanges(term="", number=0, batch=0, refusal=why)
