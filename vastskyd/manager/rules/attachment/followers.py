"""Takes followers to the head of their main volume, whose move (moves.py) decides for all.

A head releases the main volume first, because its units keep the followers open. All members then
stay in the state `detaching` until the last is released, so any of them can still refuse the move.
"""

from msgspec.structs import replace

from vastskyd.manager.rules.attachment.attach import (
    attach_on,
    begin_attachment,
    begin_detach,
    cancel_attach,
    detach,
    with_unclean_head,
)
from vastskyd.manager.rules.attachment.detached_repair import attach_for_use
from vastskyd.manager.rules.attachment.move_state import is_refused
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import is_with_main, leader_of, led_followers, main_head
from vastskyd.manager.state.uses import is_ending
from vastskyd.model.cluster.records import Attachment, AttachmentState, Volume, VolumeState
from vastskyd.model.ids import NodeId


def follow_main_volumes(context: PlanningContext) -> None:
    for volume in context.volumes():
        main = leader_of(context.records, volume)
        if main is None or volume.state is not VolumeState.AVAILABLE:
            continue
        if (head := main_head(context.records, volume)) and context.node_status[head].online:
            _take_to(context, volume, main, head)


def _take_to(context: PlanningContext, volume: Volume, main: Volume, head: NodeId) -> None:
    on = volume.user_attachment()
    if volume.attachment and volume.attachment.mending:
        if on is None or on.head != head:
            attach_for_use(context, volume, volume.attachment, head, forced=False)
    elif on is None or _needs_fencing(on, head):
        attach_on(context, volume, head, f"together with {main.name}")
    elif on.state is AttachmentState.DETACHING:
        if on.then != head:
            begin_detach(context, volume, on, then=head)
    elif on.head != head and not is_refused(context, volume.id, on):
        begin_detach(context, volume, on, then=head)


def _needs_fencing(on: Attachment, head: NodeId) -> bool:
    """Returns whether a detach would leave the volume with a head that may still write to it."""
    return on.state is AttachmentState.UNFENCED or (on.head != head and on.fences is not None)


def leaving_main(context: PlanningContext, volume: Volume) -> Volume | None:
    """Returns the main volume together with which this one is being detached."""
    main = leader_of(context.records, volume) if is_with_main(context.records, volume) else None
    on = None if main is None else main.user_attachment()
    return main if on and on.state is AttachmentState.DETACHING else None


def release_followers(context: PlanningContext, volume: Volume, on: Attachment) -> bool:
    """Detaches the followers of a released volume, and returns whether its head has none left."""
    is_done = True
    for each in led_followers(context.records, volume):
        own = each.attachment
        if own is None or own.mending or own.head != on.head:
            continue
        if own.fences or own.state is AttachmentState.UNFENCED:
            continue
        if on.then is None:
            cancel_attach(context, each)
        if own.state is not AttachmentState.DETACHING or own.then != on.then:
            begin_detach(context, each, own, then=on.then)
        is_done = is_done and each.id not in context.node_status[on.head].volumes
    return is_done


def return_main_volume(context: PlanningContext, main: Volume, on: Attachment) -> None:
    """Gives a released volume back to its head, because a follower cannot leave. It needs a new
    epoch, since the detach may have interrupted its fencing. An unfinished move continues."""
    free = replace(with_unclean_head(context, main), attachment=None)
    begin_attachment(context, free, on.head, after=replace(on, then=None))
    returned = context.records.volumes[main.id]
    if on.is_in_transit and returned.attachment:
        continued = replace(returned.attachment, due_s=on.due_s, origin=on.origin)
        context.records.update(returned, attachment=continued, moved_from=main.moved_from)


def detach_remaining_followers(context: PlanningContext, volume: Volume) -> None:
    """Detaches those that the head of a detached volume has never had, or has lost by fencing."""
    for each in led_followers(context.records, volume):
        if (on := each.user_attachment()) and not is_ending(on):
            detach(context, each)
