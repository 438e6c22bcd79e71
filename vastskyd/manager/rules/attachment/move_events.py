"""Reports what has become of a volume that its head does not run.

An event follows the outcome, because the head may refuse a move that was intended. One incident
gets two warnings, however many rounds it lasts: when the volume first leaves, and first stays.
"""

from vastskyd.manager.rules.attachment.attach import update_history
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.records import Attachment, Volume
from vastskyd.model.ids import NodeId


def report_departure(
    context: PlanningContext, volume: Volume, old: Attachment, head: NodeId
) -> None:
    """Follows the attach on `head`, after the `old` attachment has ended."""
    if not old.history.fault or head == old.head:
        return
    message = f"volume {volume.name} has left {old.head} for {head}: {old.history.fault}"
    if old.history.has_left:
        context.event(Severity.INFO, "volume-moving", volume.id, message)
    else:
        context.event(Severity.WARNING, "move-failed", volume.id, message)
        update_history(context, context.records.volumes[volume.id], has_left=True)


def report_stay(context: PlanningContext, volume: Volume, message: str) -> None:
    volume = context.records.volumes[volume.id]
    if volume.attachment and not volume.attachment.history.has_stayed:
        context.event(Severity.WARNING, "move-failed", volume.id, message)
        update_history(context, volume, has_stayed=True)
