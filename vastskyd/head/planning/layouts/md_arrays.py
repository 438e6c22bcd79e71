"""Provides the planning that is common to all layouts with an md array."""

from abc import abstractmethod
from collections.abc import Mapping
from functools import partial

from vastskyd.head.planning.actions import (
    AddMember,
    DeviceAction,
    FailLegIo,
    FailMember,
    RemoveMember,
    StopArray,
    StopQueueing,
    ThawArray,
    UnmapLeg,
)
from vastskyd.head.planning.layouts.array_legs import (
    may_leave,
    observe_segment,
    release_failed_legs,
    release_leg,
    unused_legs,
)
from vastskyd.head.planning.layouts.contract import ComparableSegment, Draft, SegmentLayout
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedDevices,
    ObservedLeg,
    ObservedSegment,
    kernel_name,
    member_state,
)
from vastskyd.model.cluster.parity import array_number, split_array_number
from vastskyd.model.cluster.records import LegState
from vastskyd.model.ids import ExtentId, VolumeId
from vastskyd.model.state.desired_state import SegmentSpec, VolumeSpec
from vastskyd.ports.md import MdArray, MemberState


class MdLayout(SegmentLayout):
    with_parity = False

    @abstractmethod
    def start(self, draft: Draft, segment: ObservedSegment) -> None:
        """Plans how the array is created, or assembled once enough legs are connected."""

    @abstractmethod
    def maintain(self, draft: Draft, segment: ObservedSegment, array: MdArray) -> None:
        """Plans changes to the running array, such as adding a leg."""

    @abstractmethod
    def may_drop(self, segment: ObservedSegment, extent: ExtentId) -> bool:
        """Returns whether the head may continue without a member that has failed or was replaced,
        before the manager has agreed."""

    def observe(
        self,
        volume: VolumeSpec,
        spec: SegmentSpec,
        observed: ObservedDevices,
        failures: Mapping[ExtentId, LegFailure],
    ) -> ObservedSegment:
        array = observed.array(volume.id, spec)
        running = array if array is not None and array.running else None
        return observe_segment(volume, spec, running, observed, failures)

    def drop_legs(self, draft: Draft, segment: ObservedSegment) -> None:
        """Fails the legs that may be dropped, one per batch, and then removes the faulty ones.

        The order matters: md removes a member only when no I/O is in flight on the array
        (drivers/md/md.c, mddev_suspend), and the next leg may be queueing some. A leg whose I/O
        fails counts as out even before md can be told.
        """
        array, observed = segment.array, draft.observed
        if array is None:
            return
        wanted = {leg.extent: leg for leg in segment.spec.legs}
        members, without_io = observed.members(array), observed.members_without_io(array)
        faulty = [seen for seen in members if member_state(array, seen) is MemberState.FAULTY]
        working = [seen for seen in members if seen not in faulty]
        cut = [seen for seen in working if kernel_name(seen.device) in without_io]
        used = [seen for seen in working if seen not in cut]
        in_sync = [seen for seen in members if member_state(array, seen) is MemberState.IN_SYNC]
        journal_works = journal_answers(draft, segment)
        release = partial(_release, segment, observed)
        for seen in used:
            extent = seen.name.extent
            unwanted = extent not in wanted or segment.statuses[extent].message
            # md never fails its last member, and trying that again would hold up the teardown.
            is_kept = in_sync == [seen] and not seen.queues_io
            if unwanted and not is_kept and self.may_drop(segment, extent):
                if journal_works and _answers(used, observed, but=seen):
                    draft.actions += [release(seen), FailMember(array.device, seen.device)]
                elif observed.works(seen):
                    draft.actions.append(FailLegIo(seen.name))
                elif seen.queues_io:
                    draft.actions.append(release(seen))
                return
        copies = draft.spec.copies_of(segment.spec)
        for seen in used:
            leg = wanted.get(seen.name.extent)
            if leg is not None and leg.leaving and may_leave(segment, leg.extent, copies):
                draft.actions += [release(seen), FailMember(array.device, seen.device)]
                return
        answers = journal_works and _answers(used, observed)
        if cut and answers:
            draft.actions.append(FailMember(array.device, cut[0].device))
            return
        draft.actions += [release(seen) for seen in faulty if seen.queues_io]
        if faulty and not cut and answers:
            leg = wanted.get(faulty[0].name.extent)
            may_return = array.level == 1 and leg is not None and not leg.leaving
            survivor = next((seen.device for seen in in_sync if may_return), "")
            draft.actions.append(RemoveMember(array.device, faulty[0].device, survivor))

    def build(self, draft: Draft, segment: ObservedSegment) -> None:
        if segment.array is not None:
            if segment.array.sync_action == "frozen":
                # Frozen by an mdadm that was killed while it added a leg, possibly on queued I/O.
                draft.actions.append(ThawArray(segment.array.device))
            self.maintain(draft, segment, segment.array)
        elif (half_made := draft.observed.array(draft.spec.id, segment.spec)) is not None:
            # A start that waits for a leg holds the lock that the stop needs (drivers/md/md.c,
            # new_dev_store).
            release_failed_legs(draft, segment)
            draft.actions.append(StopArray(half_made.device))
        else:
            self.start(draft, segment)

    def device(self, segment: ObservedSegment, observed: ObservedDevices) -> str | None:
        return None if segment.array is None else segment.array.device

    def unused_legs(self, spec: VolumeSpec, observed: ObservedDevices) -> tuple[UnmapLeg, ...]:
        made = {(volume, split_array_number(number)[0]) for volume, number in observed.arrays}
        return unused_legs(spec, observed, made)

    def tear_down(
        self, volume: VolumeId, observed: ObservedDevices, segment: int | None = None
    ) -> tuple[DeviceAction, ...]:
        """Stops the arrays. A journal stays until its parity array has stopped."""
        if segment is None:
            numbers = {number for owner, number in observed.arrays if owner == volume}
            numbers -= observed.parity_arrays(volume).keys()
        else:
            numbers = {segment} if (volume, segment) in observed.arrays else set()
        return tuple(
            StopArray(observed.arrays[volume, number].device)
            for number in sorted(numbers)
            if bool(split_array_number(number)[1]) == self.with_parity
        )

    def comparable(
        self, volume: VolumeSpec, segment: SegmentSpec, observed: ObservedDevices
    ) -> ComparableSegment | None:
        array = observed.array(volume.id, segment)
        if array is None or not array.running or array.read_only or array.writes_held:
            return None
        legs = []
        for leg in segment.legs:
            seen = observed.legs.get(leg.extent)
            if seen is None or member_state(array, seen) is not MemberState.IN_SYNC:
                return None
            legs.append((leg.extent, seen.device))
        if len(legs) != volume.copies_of(segment):
            return None
        return ComparableSegment(array.device, segment.length_bytes, tuple(legs), segment.parity)


def _release(segment: ObservedSegment, observed: ObservedDevices, leg: ObservedLeg) -> StopQueueing:
    committed = segment.in_state(LegState.IN_SYNC, LegState.JOINING)
    return release_leg(leg, observed, stale=leg.name.extent not in committed)


def _answers(
    used: list[ObservedLeg], observed: ObservedDevices, but: ObservedLeg | None = None
) -> bool:
    """Returns whether md can accept a command.

    It holds its lock while it writes superblocks, and a leg that queues I/O blocks those writes
    (drivers/md/md.c, md_update_sb).
    """
    return all(observed.works(leg) for leg in used if leg is not but)


def journal_answers(draft: Draft, segment: ObservedSegment) -> bool:
    """Returns whether the segment's journal, if it has one, completes writes. It receives the
    array's superblocks like any leg."""
    if segment.spec.parity is None:
        return True
    array, observed = draft.journals[segment.spec.parity.journal].array, draft.observed
    if array is None or array.writes_held:
        return False
    used = [
        leg
        for leg in observed.members(array)
        if leg.queues_io and member_state(array, leg) is not MemberState.FAULTY
    ]
    return _answers(used, observed)


def is_quiet(array: MdArray, observed: ObservedDevices) -> bool:
    """Returns whether md can change the array's shape now.

    It quiesces the array for that, so queued I/O would block it, and it refuses during a resync.
    """
    return (
        not array.read_only
        and not array.sync_total_bytes
        and all(state is MemberState.IN_SYNC for state in array.members.values())
        and all(observed.works(seen) for seen in observed.members(array))
    )


def add_member(
    segment: ObservedSegment, array: MdArray, leg: ObservedLeg, source: str = ""
) -> AddMember:
    number = array_number(segment.spec.index, segment.spec.parity)
    name = leg.name
    return AddMember(
        array.device, leg.device, name.extent, name.volume, number, segment.spec.cached, source
    )
