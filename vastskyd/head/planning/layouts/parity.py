"""Implements layouts raid5 and raid6 with an md array over the legs and a journal.

The journal is a raid1 segment of its own. It starts before the parity array and stops after it.
"""

from vastskyd.head.planning.actions import MakeWritable, SetArrayUuid, StopArray, StopQueueing
from vastskyd.head.planning.layouts.array_legs import is_complete, legs_to_rebuild, legs_to_start
from vastskyd.head.planning.layouts.contract import Draft
from vastskyd.head.planning.layouts.md_arrays import (
    MdLayout,
    add_member,
    is_quiet,
    journal_answers,
)
from vastskyd.head.planning.observed import ObservedLeg, ObservedSegment, member_state
from vastskyd.head.planning.parity_actions import (
    AssembleParity,
    CreateParity,
    FindParity,
    ResumeSync,
)
from vastskyd.model.cluster.parity import Parity, array_number
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId
from vastskyd.model.state.quorum import may_acknowledge
from vastskyd.ports.md import MdArray, MemberState


class ParityLayout(MdLayout):
    with_parity = True

    def drop_legs(self, draft: Draft, segment: ObservedSegment) -> None:
        """A failed array keeps its members, so that it can be assembled again. Only those in sync
        are retried, so the requests that the others hold must fail."""
        array, observed = segment.array, draft.observed
        if array is None or array.read_only:
            return
        if not array.broken:
            super().drop_legs(draft, segment)
            return
        draft.actions += [
            StopQueueing(leg.name)
            for leg in observed.members(array)
            if member_state(array, leg) is not MemberState.IN_SYNC
            and leg.queues_io
            and not observed.works(leg)
        ]

    def build(self, draft: Draft, segment: ObservedSegment) -> None:
        """Starts again if a leg fails before the array is writable. md ignores write errors of the
        replay (drivers/md/raid5-cache.c, r5l_recovery_replay_one_stripe), and the journal keeps its
        entries until then."""
        observed = draft.observed
        array = observed.array(draft.spec.id, segment.spec)
        if array is not None and is_starting(array):
            failed = [
                leg
                for leg in observed.members(array)
                if not leg.queues_io
                or (leg.name.extent in draft.failures and not observed.works(leg))
            ]
            if failed:
                draft.actions += [StopQueueing(leg.name) for leg in failed if leg.queues_io]
                draft.actions.append(StopArray(array.device))
                return
        super().build(draft, segment)

    def start(self, draft: Draft, segment: ObservedSegment) -> None:
        spec, parity = segment.spec, _parity(segment)
        journal = draft.journals[parity.journal].array
        # After a crash, an entry may be on only one copy of the journal. If its replay were
        # interrupted before the resync, the other copies could not repair the torn row.
        is_ready = journal is not None and not journal.read_only and journal.sync_action == "idle"
        if journal is None or not is_ready or not journal_answers(draft, segment):
            draft.wait_for(spec, "its journal is not ready yet")
            return
        if journal.refuses_writes:  # each attempt would fail, and hold up a detach
            draft.wait_for(spec, "its journal has failed; detach the volume, and attach it again")
            return
        connected = _connected_legs(draft, segment)
        in_set = segment.in_state(*segment.assembled_states())
        others = tuple(
            leg for extent, leg in connected.items() if spec.initialised and extent not in in_set
        )
        # Patiently, since a leg that returns later is rebuilt whole.
        there = legs_to_start(draft, segment, patient=True, others=len(others))
        if there is None or any(
            not leg.queues_io and leg.name.extent not in draft.failures for leg in there
        ):
            return
        there = tuple(leg for leg in there if leg.queues_io)
        start = (draft.spec.id, spec.index, parity, _devices(there), journal.device)
        if draft.spec.split and spec.in_doubt:
            members = (*_devices((*there, *others)), journal.device)
            number = array_number(spec.index, parity)
            draft.actions.append(SetArrayUuid(draft.spec.id, number, members))
        if spec.initialised:
            absent = set(segment.in_state(LegState.IN_SYNC, LegState.JOINING)) - connected.keys()
            missing = tuple(leg.node for leg in spec.legs if leg.extent in absent)
            has_all = all(leg.condemned or leg.extent in connected for leg in spec.legs)
            draft.actions.append(
                AssembleParity(*start, _devices(others), missing, spec.forced, has_all)
            )
        else:
            make = FindParity if spec.in_doubt else CreateParity
            draft.actions.append(make(*start, spec.length_bytes, draft.is_target))

    def maintain(self, draft: Draft, segment: ObservedSegment, array: MdArray) -> None:
        """Adds one leg at a time: a second one would restart the rebuild of the first."""
        if array.broken or array.read_only or not journal_answers(draft, segment):
            return
        if array.paused:
            draft.actions.append(ResumeSync(array.device))
        elif len(array.members) < array.raid_devices and is_quiet(array, draft.observed):
            waiting = legs_to_rebuild(draft, segment, array)
            draft.actions += [add_member(segment, array, leg) for leg in waiting[:1]]

    def may_drop(self, segment: ObservedSegment, extent: ExtentId) -> bool:
        """Returns whether a quorum works without the leg. Unlike with raid1, md fails any member,
        and the array then does not assemble again (drivers/md/raid5.c, raid5_error). While too many
        legs are unreachable, all stay, and I/O resumes with whichever returns first."""
        parity = _parity(segment)
        if extent in segment.active():
            rest = [other for other in segment.working() if other != extent]
            return may_acknowledge(segment.in_state(LegState.IN_SYNC), (), rest, parity)
        return sum(other != extent for other in segment.active()) >= parity.data_legs


def is_starting(array: MdArray | None) -> bool:
    """Returns whether the array exists, but has not become writable yet."""
    return array is not None and (array.read_only or not array.running)


def _parity(segment: ObservedSegment) -> Parity:
    assert segment.spec.parity is not None  # noqa: S101  # the manager sets it with the layout
    return segment.spec.parity


def _devices(legs: tuple[ObservedLeg, ...]) -> tuple[str, ...]:
    return tuple(leg.device for leg in legs)


def _connected_legs(draft: Draft, segment: ObservedSegment) -> dict[ExtentId, ObservedLeg]:
    observed = draft.observed
    return {
        leg.extent: seen
        for leg in segment.spec.legs
        if (seen := observed.legs.get(leg.extent)) is not None
        if seen.queues_io and observed.works(seen)
    }


def open_journals(draft: Draft) -> None:
    """Makes each journal writable as soon as it may be: assembling its array replays it."""
    draft.actions += [
        MakeWritable(journal.array.device)
        for journal in draft.journals.values()
        if journal.array is not None and journal.array.read_only and is_complete(draft, journal)
    ]
