"""Decides which legs of a segment are in its in-sync set, and how many of them are needed.

S is the set of legs that are IN_SYNC, J those that are JOINING. Everything here keeps this
invariant: a write is only acknowledged when it is on a write quorum of S and on one of S + J, and
recovery starts from a recovery quorum of S. Any two such quorums of the same S have a leg in
common, so recovery finds every acknowledged write.

With parity, both quorums are the number of data legs, whatever the size of S, and a joining leg
does not count. Data legs outnumber parity legs, so any two quorums still have a leg in common. md
then notices if a leg of the recovery quorum is stale, and the head waits for another. This holds
for any of the segment's legs, so an outdated or doubtful S can delay recovery but not falsify it.
"""

from collections.abc import Collection, Iterable

from vastskyd.model.cluster.parity import Parity
from vastskyd.model.cluster.records import Leg, LegState, Segment
from vastskyd.model.ids import ExtentId, NodeId
from vastskyd.model.state.reported_state import LegCondition, SegmentStatus


def write_quorum(legs: int, parity: Parity | None = None) -> int:
    """Returns how many of the legs must have a write before it is acknowledged.

    >>> [write_quorum(n) for n in (1, 2, 3, 4, 5)]
    [1, 2, 2, 3, 3]
    """
    return parity.data_legs if parity else legs // 2 + 1


def recovery_quorum(legs: int, parity: Parity | None = None, *, in_doubt: bool = False) -> int:
    """Returns how many of the legs are needed to find every acknowledged write.

    >>> [recovery_quorum(n) for n in (1, 2, 3, 4, 5)]
    [1, 1, 2, 2, 3]
    """
    if parity is not None:
        return parity.data_legs
    return legs if in_doubt else legs - write_quorum(legs) + 1


def spare_legs(segment: Segment, legs: int) -> int:
    """Returns how many of this many complete legs may be lost without losing data. It is negative
    if they do not hold the segment's data."""
    return legs - (segment.parity.data_legs if segment.parity else 1)


def has_all_writes(
    legs: int,
    present: Collection[ExtentId],
    suspect: Collection[ExtentId],
    parity: Parity | None = None,
) -> bool:
    """Returns whether every acknowledged write is on one of the `present` legs of a set of `legs`.

    md drops a leg on the head's own disk as soon as that refuses a write, whatever the quorum, and
    records it only on the other legs (drivers/md/raid1.c, handle_write_finished). After an unclean
    stop such a leg is `suspect`, and counts only if the whole set is present. With parity, a
    recovery quorum always includes a leg that has the record.

    >>> has_all_writes(2, ["a"], ["a"]), has_all_writes(2, ["b"], ["a"])
    (False, True)
    """
    if parity is not None:
        return len(present) >= parity.data_legs
    trusted = sum(leg not in suspect for leg in present)
    return len(present) == legs or trusted >= recovery_quorum(legs)


MAY_BE_STALE = "may be stale, because the volume was not detached there"


def stale_leg_note(nodes: Iterable[NodeId]) -> str:
    """Explains why `has_all_writes` is false although a recovery quorum is present."""
    return f"the leg on {', '.join(sorted(set(nodes)))} {MAY_BE_STALE}"


def recovery_set(segment: Segment) -> tuple[ExtentId, ...]:
    """Returns the legs that recovery chooses from: the in-sync legs and, if the segment is in
    doubt, also the joining legs, which may have entered the set since.
    """
    if segment.in_doubt:
        return segment.in_state(LegState.IN_SYNC, LegState.JOINING)
    return segment.in_sync()


def recovery_candidates(segment: Segment) -> tuple[ExtentId, ...]:
    """Returns the legs that count towards a recovery quorum. With parity these include legs outside
    S: one may have been rebuilt completely, and only md can tell."""
    if segment.parity is None:
        return recovery_set(segment)
    return tuple(leg.extent for leg in segment.legs if leg.state is not LegState.FAILED)


def may_acknowledge(
    in_sync: Collection[ExtentId],
    joining: Collection[ExtentId],
    used: Collection[ExtentId],
    parity: Parity | None = None,
) -> bool:
    """Returns whether a head that writes to exactly the legs `used` may acknowledge writes.

    A head may drop a leg without the manager only if this stays true.
    """
    if parity is not None:
        return sum(leg in used for leg in in_sync) >= parity.data_legs
    both = [*in_sync, *joining]
    return sum(leg in used for leg in in_sync) >= write_quorum(len(in_sync)) and sum(
        leg in used for leg in both
    ) >= write_quorum(len(both))


def _next_state(leg: Leg, *, broken: bool) -> LegState:
    return LegState.FAILED if broken else LegState.BEHIND


def legs_leaving(
    segment: Segment, status: SegmentStatus, *, drops_legs: bool = True
) -> dict[ExtentId, LegState]:
    """Returns the legs that leave S or J now, with their new states.

    `drops_legs`: the head drops legs without the manager as long as it has a write quorum.

    An OUT leg can leave at any time, because the head does not use it again before it has seen the
    commit. So can a leg that md is resyncing, since it lacks data. A HELD leg may return while
    another one fails. It may leave only when the head can no longer choose a different write quorum
    of S on its own. With parity, S never becomes smaller than a quorum, so a HELD leg stays.
    """
    if not status.created:
        return {}
    by_extent = {leg.extent: leg for leg in status.legs}
    stale = (LegCondition.OUT, LegCondition.RECOVERING)
    gone = (*stale, LegCondition.HELD)

    def condition(extent: ExtentId) -> LegCondition:
        leg = by_extent.get(extent)
        return LegCondition.ABSENT if leg is None else leg.condition

    def leaving(extents: Collection[ExtentId]) -> dict[ExtentId, LegState]:
        return {
            leg.extent: _next_state(leg, broken=by_extent[leg.extent].broken)
            for leg in segment.legs
            if leg.extent in extents
        }

    joining = [e for e in segment.in_state(LegState.JOINING) if condition(e) in gone]
    if joining:
        return leaving(joining)
    committed = segment.in_sync()
    out = [e for e in committed if condition(e) in stale]
    held = [e for e in committed if condition(e) is LegCondition.HELD]
    active = [e for e in committed if condition(e) is LegCondition.ACTIVE]
    if not active or not (out or held):
        return {}
    if segment.parity is not None:
        return leaving(out) if len(committed) - len(out) >= segment.parity.data_legs else {}
    free_to_choose = drops_legs and len(committed) - len(out) > write_quorum(len(committed))
    return leaving(out if free_to_choose else [*out, *held])


def can_recover_without(
    segment: Segment, leaving: Collection[ExtentId], answering: Collection[ExtentId]
) -> bool:
    """Returns whether the `answering` legs are a recovery quorum of the remaining set. Otherwise
    the only leg that returns may be one that has left, with all acknowledged writes."""
    committed = segment.in_sync()
    left = [extent for extent in committed if extent not in leaving]
    if len(left) == len(committed):
        return True
    return sum(extent in answering for extent in left) >= recovery_quorum(len(left), segment.parity)


def unfillable_legs(segment: Segment, status: SegmentStatus) -> dict[ExtentId, LegState]:
    """Returns the legs outside the set that fail with I/O errors during their resync."""
    broken = {leg.extent for leg in status.legs if leg.broken}
    return {
        leg.extent: LegState.FAILED
        for leg in segment.legs
        if leg.state in (LegState.BEHIND, LegState.REBUILDING) and leg.extent in broken
    }


def legs_entering(segment: Segment, status: SegmentStatus) -> dict[ExtentId, LegState]:
    """Returns the legs that move a state closer to S. `status` must reflect the newest desired
    state: an older one may describe a leg that the head is about to drop."""
    if not status.created:
        return {}
    step = {
        LegState.BEHIND: LegState.JOINING,
        LegState.REBUILDING: LegState.JOINING,
        LegState.JOINING: LegState.IN_SYNC,
    }
    active = {leg.extent for leg in status.legs if leg.condition is LegCondition.ACTIVE}
    return {
        leg.extent: step[leg.state]
        for leg in segment.legs
        if leg.state in step and leg.extent in active
    }
