"""Plans the online conversion of a segment to another layout.

Each layout stores different metadata on its legs, so the segment is copied to new legs. A copy
device between the volume and the segment does that, and sends all writes to both. The manager
decides when the segment switches to the new legs (manager/rules/legs/layout_changes.py).
"""

import dataclasses

import msgspec

from vastskyd.head.planning.actions import (
    CopySegment,
    DeviceAction,
    MakeWritable,
    RemoveCopy,
    StopArray,
    StopQueueing,
)
from vastskyd.head.planning.layouts.array_legs import release_leg
from vastskyd.head.planning.layouts.contract import Draft
from vastskyd.head.planning.layouts.md_arrays import journal_answers
from vastskyd.head.planning.layouts.table import SEGMENT_LAYOUTS
from vastskyd.head.planning.lost_blocks import common, gaps
from vastskyd.head.planning.observed import (
    LegFailure,
    ObservedCopy,
    ObservedSegment,
    kernel_name,
)
from vastskyd.model.cluster.parity import array_number, is_journal
from vastskyd.model.cluster.records import LegState
from vastskyd.model.device_names import ChangeName
from vastskyd.model.segment_layout import guarded_length
from vastskyd.model.state.desired_state import SegmentSpec
from vastskyd.model.state.reported_state import LegCondition, LegStatus


class Target(msgspec.Struct, frozen=True):
    """The destination of a layout change: the new legs, modelled as an unwritten segment.

    Actions added to its `draft` go into the volume's plan.
    """

    draft: Draft
    segment: ObservedSegment
    device: str | None

    def statuses(self, copy: ObservedCopy | None) -> tuple[LegStatus, ...]:
        """Returns the status of each new leg. It is active if it has all data."""
        if copy is not None and copy.status.target != kernel_name(self.device or ""):
            copy = None
        failures = self.draft.failures
        if self._is_lost():
            why = "its journal or too many legs have failed"
            return tuple(
                LegStatus(extent=extent, condition=LegCondition.OUT, broken=True, message=why)
                for extent in self.segment.statuses
            )
        return tuple(
            _with_progress(each, copy, failures.get(each.extent))
            for each in self.segment.statuses.values()
        )

    def _is_lost(self) -> bool:
        """Returns whether the journal of a parity target is unusable. Only the manager can replace
        it, by giving up the change."""
        parity, array = self.segment.spec.parity, self.segment.array
        if parity is None:
            return False
        journal = self.draft.journals[parity.journal]
        in_sync = journal.in_state(LegState.IN_SYNC)
        return (array is not None and array.broken) or all(
            extent in self.draft.failures for extent in in_sync
        )


def find_target(draft: Draft, segment: SegmentSpec) -> Target | None:
    """Returns the observed target legs of the segment's layout change, or None if there
    are none."""
    change = segment.change
    if change is None or any(leg.state is LegState.BEHIND for leg in change.legs):
        return None
    legs = tuple(msgspec.structs.replace(leg, state=LegState.IN_SYNC) for leg in change.legs)
    new = msgspec.structs.replace(
        segment,
        legs=legs,
        initialised=False,
        in_doubt=False,
        layout=change.layout,
        change=None,
        parity=change.parity,
        copies=len(legs),
        cached=False,
    )
    spec = msgspec.structs.replace(draft.spec, segments=(new,))
    own = dataclasses.replace(draft, spec=spec, is_target=True)
    layout = SEGMENT_LAYOUTS[change.layout]
    found = layout.observe(spec, new, draft.observed, draft.failures)
    return Target(own, found, layout.device(found, draft.observed))


def _with_progress(
    status: LegStatus, copy: ObservedCopy | None, failure: LegFailure | None
) -> LegStatus:
    if status.condition is LegCondition.ABSENT and failure is not None:
        return msgspec.structs.replace(status, broken=failure.broken, message=failure.message)
    if status.condition is not LegCondition.ACTIVE or status.message:
        return status
    if copy is None:
        return msgspec.structs.replace(status, condition=LegCondition.ABSENT)
    if copy.status.failed:
        why = "the segment cannot be copied to it"
        return msgspec.structs.replace(status, condition=LegCondition.OUT, message=why)
    if copy.status.is_equal:
        return status
    return msgspec.structs.replace(
        status,
        condition=LegCondition.RECOVERING,
        done_bytes=copy.status.equal_bytes,
        total_bytes=copy.status.size_bytes,
    )


def device_of(draft: Draft, segment: ObservedSegment) -> str | None:
    """Returns the device onto which the volume should be mapped: the copy device during a layout
    change, otherwise the segment's own.
    """
    copy = draft.observed.copies.get((draft.spec.id, segment.spec.index))
    if copy is not None and segment.spec.change is not None and copy.status.source:
        return copy.status.device
    layout = SEGMENT_LAYOUTS[draft.spec.layout_of(segment.spec)]
    return layout.device(segment, draft.observed)


def plan_change(draft: Draft, segment: ObservedSegment, target: Target | None) -> None:
    """Plans the next step of the segment's layout change, or its cleanup."""
    spec, observed = draft.spec, draft.observed
    device = SEGMENT_LAYOUTS[spec.layout_of(segment.spec)].device(segment, observed)
    copy = observed.copies.get((spec.id, segment.spec.index))
    if device is None or not segment.spec.initialised or not _answers(draft, segment):
        return
    if segment.spec.change is None:
        if copy is not None:
            _end(draft, segment.spec, copy, device)
        elif left := _other_layouts(draft, segment.spec):
            _release(draft, segment.spec)
            draft.actions += left
    elif target is not None:
        if target.segment.array is not None and not journal_answers(draft, target.segment):
            return  # until a leg of that journal has been dropped, or the change given up
        if copy is not None and copy.status.target:
            _watch(draft, segment.spec, target, copy, device)
        else:
            _begin(draft, segment.spec, target, copy, device)


def _answers(draft: Draft, segment: ObservedSegment) -> bool:
    """Returns whether the copy device's table can be replaced now.

    The reload waits for I/O on the segment's own legs and journal, and would resume a device that
    is suspended for a rewrite.
    """
    if draft.spec.id in draft.observed.suspended_above:
        return False
    return journal_answers(draft, segment) and not any(
        status.away or status.condition is LegCondition.HELD for status in segment.statuses.values()
    )


def _begin(
    draft: Draft, segment: SegmentSpec, target: Target, copy: ObservedCopy | None, device: str
) -> None:
    """Plans the setup of the new legs, and then the start of the copy.

    All of them are needed, and waiting for one costs nothing.
    """
    spec, observed = draft.spec, draft.observed
    new, layout = target.segment, SEGMENT_LAYOUTS[target.draft.spec.layout_of(target.segment.spec)]
    seen = [observed.leg(leg.extent, spec.epoch) for leg in new.spec.legs]
    name = ChangeName(spec.id, segment.index, spec.epoch)
    size_bytes = guarded_length(segment.length_bytes)
    left = _other_layouts(draft, segment)
    if new.created and any(each.condition is LegCondition.OUT for each in new.statuses.values()):
        left += layout.tear_down(spec.id, observed, array_number(segment.index, new.spec.parity))
    if left:
        _release(draft, segment)
        draft.actions += left
    elif any(leg is None or not leg.queues_io or not observed.works(leg) for leg in seen):
        return
    elif target.device is None:
        layout.build(target.draft, new)
    elif new.array is not None and new.array.read_only:
        draft.actions.append(MakeWritable(target.device))
    elif new.spec.parity and new.array and (new.array.paused or new.array.sync_action != "idle"):
        layout.build(target.draft, new)  # md computes the parity of legs that were used before
    elif copy is None:
        draft.actions.append(CopySegment(name, device, "", size_bytes))
    elif spec.id in observed.with_bad_blocks and common(gaps(spec, segment, observed)):
        return  # dm-mirror cannot skip a block
    elif not spec.exposed or kernel_name(copy.status.device) in _below(draft):
        draft.actions.append(CopySegment(name, device, target.device, size_bytes))


def _watch(
    draft: Draft, segment: SegmentSpec, target: Target, copy: ObservedCopy, device: str
) -> None:
    """Drops the new legs if one has failed or they were replaced.

    Once they are joining, the manager may rely on them, and only it decides.
    """
    change = segment.change
    joining = change is not None and any(leg.state is LegState.JOINING for leg in change.legs)
    replaced = copy.status.target != kernel_name(target.device or "")
    failed = any(
        status.message or status.condition is LegCondition.OUT for status in target.statuses(copy)
    )
    if not joining and (replaced or failed):
        _release(draft, segment)
        size_bytes = guarded_length(segment.length_bytes)
        draft.actions.append(CopySegment(copy.name, device, "", size_bytes))


def _below(draft: Draft) -> frozenset[str]:
    return draft.observed.below_volume(draft.spec.id)


def _end(draft: Draft, segment: SegmentSpec, copy: ObservedCopy, device: str) -> None:
    """Plans how the volume is mapped directly onto the segment again."""
    if (copy.status.source, copy.status.target) != (kernel_name(device), ""):
        _release(draft, segment)
        size_bytes = guarded_length(segment.length_bytes)
        draft.actions.append(CopySegment(copy.name, device, "", size_bytes))
    elif kernel_name(copy.status.device) not in _below(draft):
        draft.actions.append(RemoveCopy(copy.name))
    elif not all(each.initialised for each in draft.spec.segments):
        # The remapping waits for the new segments, whose disks may wait for the released legs.
        _release(draft, segment)
        draft.actions += _other_layouts(draft, segment)


def _release(draft: Draft, segment: SegmentSpec) -> None:
    """Fails the I/O that the other legs have queued, since the table reload waits for it."""
    own = {leg.extent for leg in segment.legs}
    draft.actions += [
        release_leg(leg, draft.observed)
        for leg in draft.observed.legs.values()
        if (leg.name.volume, leg.name.segment) == (draft.spec.id, segment.index)
        and leg.name.extent not in own
        and leg.queues_io
    ]
    draft.actions += _release_journals(draft)
    for name, layout in SEGMENT_LAYOUTS.items():
        if name is not draft.spec.layout_of(segment):
            draft.actions += layout.fail_io(draft.spec.id, draft.observed, segment.index)


def _other_layouts(draft: Draft, segment: SegmentSpec) -> tuple[DeviceAction, ...]:
    """Returns the actions that stop arrays of layouts that the segment no longer uses."""
    used = {draft.spec.layout_of(segment)}
    used |= set() if segment.change is None else {segment.change.layout}
    return tuple(
        action
        for name, layout in SEGMENT_LAYOUTS.items()
        if name not in used
        for action in layout.tear_down(draft.spec.id, draft.observed, segment.index)
    )


def _release_journals(draft: Draft) -> list[StopQueueing]:
    """Returns the actions that fail the I/O queued by journals that the manager has released."""
    return [
        StopQueueing(leg.name)
        for leg in draft.observed.legs.values()
        if leg.name.volume == draft.spec.id and leg.queues_io
        if is_journal(leg.name.segment) and leg.name.segment not in draft.journals
    ]


def unblock_released_arrays(draft: Draft, teardown: tuple[DeviceAction, ...]) -> list[StopQueueing]:
    """Returns the actions without which a detach could not stop the arrays that the manager has
    just released: md writes to their legs, which are no longer exported."""
    if not any(isinstance(action, StopArray) for action in teardown):
        return []
    wanted = {leg.extent for each in draft.spec.active_segments() for leg in each.all_legs()}
    arrays = (each for (owner, _), each in draft.observed.arrays.items() if owner == draft.spec.id)
    return [
        StopQueueing(leg.name)
        for legs in map(draft.observed.members, arrays)
        if wanted.isdisjoint(leg.name.extent for leg in legs)
        for leg in legs
        if leg.queues_io
    ]


def stop_released_arrays(draft: Draft) -> None:
    """Stops the parity arrays that the manager has released, once no copy device uses them, and
    then their journals. An array and its journal leave the desired state together."""
    volume, observed = draft.spec.id, draft.observed
    arrays = observed.parity_arrays(volume)
    unused = [array for index, array in arrays.items() if index not in draft.journals] + [
        array
        for (owner, index), array in observed.arrays.items()
        if owner == volume and is_journal(index)
        if index not in draft.journals and index not in arrays
    ]
    for array in unused:
        if kernel_name(array.device) not in observed.stands_on(volume):
            draft.actions += _release_journals(draft)
            draft.actions += [
                StopQueueing(leg.name) for leg in observed.members(array) if leg.queues_io
            ]
            draft.actions.append(StopArray(array.device))
