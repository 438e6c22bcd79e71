"""Decides from their superblocks which legs a parity array starts with.

mdadm cannot be used for that. It refuses a journal whose superblock is newer than the legs', which
any failover can leave, and it replays while it holds a lock for all arrays of the host (Assemble.c,
Assemble). With `--force` it also admits stale legs.

md records a failure on all other members, including the journal, before it acknowledges another
write (drivers/md/raid5.c, handle_stripe). So the newest superblock lists the legs that have every
write. If it lists too few, the array was broken and accepted no more writes, and the last
superblock that lists enough applies.
"""

from collections.abc import Mapping

import msgspec

from vastskyd.kernel.md import superblock
from vastskyd.kernel.md.superblock import ArrayState, ParityMember
from vastskyd.model.errors import ConflictError

_HINT = "attach the volume with `--force`; stripes that were being written may then be wrong"


class Start(msgspec.Struct, frozen=True):
    """The legs to use, and the state that their superblocks and the journal's must have.
    `journal_number` is the journal's device number. Unless it `replays`, it must be formatted. If
    it `rewinds`, its released records must be replayed too (journal_records.py)."""

    legs: tuple[str, ...]
    state: ArrayState
    journal_number: int
    replays: bool
    rewinds: bool = False


def choose(
    name: str,
    legs: Mapping[str, ParityMember],
    journal: ParityMember | None,
    *,
    force: bool,
    any_journal: bool,
    alone: bool = False,
) -> Start:
    """Chooses the members with which to start the array. `journal` is None if it is blank. Raises
    ConflictError if the array cannot start. The options are those of `Md.assemble_parity`."""
    complete = {leg: one for leg, one in legs.items() if one.is_complete}
    if not complete:
        raise ConflictError(f"array {name} has no leg with its data")

    def working(record: ParityMember) -> frozenset[int]:
        """Returns the record's members, except legs that are being rebuilt. Only such a leg's own
        superblock shows that, and it may have missed the last update."""
        later = (one for one in legs.values() if one.state.events + 1 >= record.state.events)
        if alone:
            return record.state.placed & {one.number for one in later if one.is_complete}
        return record.state.placed - {one.number for one in later if not one.is_complete}

    # Of two histories with equal events, only one can have reached the journal.
    records = sorted(
        (*complete.values(), *([journal] if journal else [])),
        key=lambda one: (-one.state.events, one is not journal, len(working(one))),
    )
    needed = records[0].data_legs
    last = next((one for one in records if len(working(one)) >= needed), None)
    broken = last is not records[0]
    if last is None or (broken and not force):
        raise ConflictError(f"array {name} has failed too many legs")
    state = last.state
    current = tuple(
        leg
        for leg, one in complete.items()
        if one.number in working(last) and one.state.events + 1 >= state.events
    )
    if len(current) < needed:
        raise ConflictError(f"array {name} needs {needed} current legs, and has {len(current)}")
    whole = len(current) == last.slots
    replays = journal is not None and _may_replay(
        name, journal, state, whole=whole, force=any_journal
    )
    number = _journal_number(journal, state)
    suspect = broken or not replays
    # Without all legs there is nothing to compare the parity with, and md would refuse to start.
    resync_from = (0 if suspect else state.resync_from) if whole else None
    roles = superblock.with_role(state.roles, number, superblock.JOURNAL)
    rewinds = broken and replays and not whole
    return Start(current, ArrayState(state.events, roles, resync_from), number, replays, rewinds)


def _may_replay(
    name: str, journal: ParityMember, state: ArrayState, *, whole: bool, force: bool
) -> bool:
    if state.journal is None:
        # When the journal fails, md still writes and acknowledges the rows in flight
        # (drivers/md/raid5-cache.c, r5l_log_endio). Replaying older entries would undo them.
        if not whole and not force:
            raise ConflictError(
                f"array {name} needs all its legs, because its journal had failed", hint=_HINT
            )
        return False
    is_stale = journal.state.events + 1 < state.events
    if is_stale and not force:
        raise ConflictError(f"the journal of array {name} is stale", hint=_HINT)
    return not is_stale


def _journal_number(journal: ParityMember | None, state: ArrayState) -> int:
    if state.journal is not None:
        return state.journal
    if journal is not None and journal.number not in state.placed:
        return journal.number
    return max(state.placed) + 1
