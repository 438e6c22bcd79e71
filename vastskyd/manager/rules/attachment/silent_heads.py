"""Decides which volumes leave a silent head without the failover delay.

That shortens a pause only if the next head starts a service. The head may also return seconds
later, so no volume may leave ahead of another that its application needs.
"""

from vastskyd.manager.rules.attachment.companions import (
    application_attachment,
    is_bare_mount,
    volumes_of_head,
)
from vastskyd.manager.rules.attachment.move_state import false_alarms
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.first_reports import awaited_hosts
from vastskyd.manager.state.groups.members import main_of
from vastskyd.model.cluster.records import Attachment, Volume
from vastskyd.model.ids import NodeId


def leaves_at_once(context: PlanningContext, volume: Volume, on: Attachment) -> bool:
    if not (context.node_status[on.head].is_silent and volume.serving):
        return False
    # A new leader learns of abilities and false alarms from the first reports.
    if any(context.node_status[each].online for each in awaited_hosts(context)):
        return False
    if application_attachment(volume) is None:
        return not false_alarms(context, on)
    if on.head not in context.quickly_vacated:
        context.quickly_vacated[on.head] = _can_all_leave(context, on.head)
    return context.quickly_vacated[on.head]


def _can_all_leave(context: PlanningContext, head: NodeId) -> bool:
    """Nothing would restart the users of a plain device, or of mounts without any service."""
    found = volumes_of_head(context, head)
    movable = [(each, on) for each, on in found if each.standby and not each.shared]
    if any(on.head == head and false_alarms(context, on) for _, on in movable):
        return False
    mains = [main_of(context.records, each) or each for each, _ in movable]
    return all(each.serving for each in mains) and not all(map(is_bare_mount, mains))
