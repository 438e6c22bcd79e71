"""Chooses heads, wherever the user has left the choice to the cluster."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from enum import Enum, auto
from functools import partial
from itertools import chain

from vastskyd.manager.rules.attachment.companions import (
    application_attachment,
    companion_heads,
    dependent_services,
    has_warming_companion,
    volumes_of_head,
)
from vastskyd.manager.rules.attachment.move_state import (
    ATTEMPTS_MAX,
    Move,
    MovePhase,
    failed_heads,
    keeps_head,
    move_of,
    waits_for_legs,
)
from vastskyd.manager.rules.readiness import (
    client_networks,
    group_obstacles,
    has_client_link,
    has_more_links,
    unlinked_networks,
)
from vastskyd.manager.state.absences import is_released
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import main_head, with_followers
from vastskyd.manager.state.uses import staying_users
from vastskyd.model.cluster.jobs import JobKind
from vastskyd.model.cluster.maintenance import is_departing
from vastskyd.model.cluster.records import Attachment, Node, Role, Volume
from vastskyd.model.ids import ANY_HEAD, NodeId


def tiebreaker(context: PlanningContext) -> NodeId | None:
    """Returns the only head without disks, or else the only such head among several managers.
    Where more heads lack disks, they are meant to run the volumes."""
    records = context.records
    heads = (node.id for node in records.nodes.values() if Role.HEAD in node.roles)
    found = [head for head in heads if not records.indexes.disks_of.get(head)]
    if len(found) > 1:
        found = [head for head in found if head in records.the_cluster().managers]
    return found[0] if len(found) == 1 else None


def by_load(context: PlanningContext, heads: Iterable[NodeId]) -> list[NodeId]:
    """Sorts the heads by their number of volumes, with the tiebreaker last."""
    last, attached = tiebreaker(context), context.records.indexes.attached_on
    return sorted(heads, key=lambda head: (head == last, len(attached.get(head, ())), head))


def can_take_over(context: PlanningContext, volume: Volume, head: NodeId) -> bool:
    node = context.records.nodes.get(head)
    return node is not None and node.maintenance is None and _can_run(context, volume, node)


def _can_run(context: PlanningContext, volume: Volume, node: Node) -> bool:
    status = context.node_status[node.id]
    is_ready = Role.HEAD in node.roles and status.online
    members, cluster = with_followers(context.records, volume), context.records.the_cluster()
    return is_ready and all(status.can_serve(each, cluster) for each in members)


def takes_any_head(context: PlanningContext, volume: Volume) -> bool:
    return ANY_HEAD in volume.standby and ANY_HEAD not in context.records.nodes


def has_standby(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether `next_standby` would find a head, at a fraction of its cost."""
    return any(_options(context, volume, context.records.nodes))


def next_standby(context: PlanningContext, volume: Volume) -> NodeId | None:
    """Returns the head to which the volume would fail over now, or None."""
    is_untried = _trial_check(context, volume, Vacancy.LOST)
    return _best_standby(context, volume, is_untried) or _best_standby(context, volume, bool)


def _best_standby(
    context: PlanningContext, volume: Volume, is_permitted: Callable[[NodeId], bool]
) -> NodeId | None:
    """Prefers heads without known obstacles. A check can be wrong, so the others are tried too,
    beginning with those that have links to the most networks."""

    def is_ready(head: NodeId) -> bool:
        return is_permitted(head) and _is_ready(context, volume, head)

    def suits_companions(head: NodeId) -> bool:
        return is_ready(head) and all(_is_ready(context, each, head) for each in services)

    def lacks_at_most(count: int) -> Callable[[NodeId], bool]:
        return lambda h: is_permitted(h) and len(unlinked_networks(context, volume, h)) <= count

    services = dependent_services(context, volume)
    networks = len(client_networks(context, volume))
    by_links = map(lacks_at_most, range(networks if networks > 1 else 0))
    for suits in (suits_companions, is_ready, *by_links, is_permitted):
        heads = _options(context, volume, context.records.nodes, suits)
        if ranked := best_first(context, volume, heads):
            return ranked[0]
    return None


def _is_ready(context: PlanningContext, volume: Volume, head: NodeId) -> bool:
    return not group_obstacles(context, volume, head)


class Vacancy(Enum):
    """Why a volume needs a head."""

    RELEASED = auto()  # its head has detached it for a move
    LOST = auto()  # its head is unreachable or hangs, and will be fenced
    FAILED = auto()  # its head cannot run it, and keeps trying if it stays
    CUT_OFF = auto()  # its head has no link to some or all of the clients
    UNUSABLE = auto()  # probably no head can run it, so only a planned move is undone


def destination(context: PlanningContext, volume: Volume, why: Vacancy) -> NodeId | None:
    """Returns the next head of a volume; None if it stays with its own."""
    on = volume.attachment
    if on is None:
        return None
    if head := _head_of_main(context, volume, on, why):
        return None if head == on.head else head
    move = move_of(volume) or Move(on.head, on.head, MovePhase.ARRIVING, planned=False)
    if on.then and _keeps_target(context, volume, on, why):
        return on.then
    is_untried = _trial_check(context, volume, why)
    source = move.source if _may_return(context, volume, move, why) else None
    untried_source = source if source and is_untried(source) else None
    is_requested = move.planned and source is not None and can_take_over(context, volume, source)
    if why is Vacancy.UNUSABLE:
        return untried_source if move.planned else None
    if is_requested and (untried_source or why is Vacancy.FAILED):
        return untried_source or _resting_head(context, volume, on)
    may_try = len(failed_heads(context, volume)) < ATTEMPTS_MAX
    standby = _best_standby(context, volume, is_untried) if may_try else None
    if why is Vacancy.LOST:
        standby = standby or _departing_user(context, volume)
    if why is Vacancy.FAILED and not standby:
        standby = _warming_head(context, volume, on)
    if standby or untried_source:
        return standby or untried_source
    if why is Vacancy.CUT_OFF and has_client_link(context, volume, on.head):
        return None  # its remaining clients are better off than with a head that has failed
    if why in (Vacancy.FAILED, Vacancy.CUT_OFF):
        return _resting_head(context, volume, on)
    last_resort = _maintained_head(context, volume, on) if why is Vacancy.LOST else None
    return next_standby(context, volume) or source or last_resort


def _maintained_head(context: PlanningContext, volume: Volume, on: Attachment) -> NodeId | None:
    """Returns a standby head that still runs during its maintenance. A volume is better off there
    than on a head that has failed."""
    nodes = context.records.nodes
    names = (*volume.standby, *(sorted(nodes) if takes_any_head(context, volume) else ()))
    for node in filter(None, map(nodes.get, names)):
        plan = node.maintenance
        is_staying = plan and not (is_departing(plan) or plan.shutting_down or plan.stopped)
        if is_staying and node.id != on.head and _can_run(context, volume, node):
            return node.id
    return None


def _head_of_main(
    context: PlanningContext, volume: Volume, on: Attachment, why: Vacancy
) -> NodeId | None:
    """Returns the head to which a follower must go. A shared one goes there only in a failover."""
    head = main_head(context.records, volume)
    if head is None or why is Vacancy.RELEASED:
        return None if volume.shared else head
    is_usable = head != on.head and can_take_over(context, volume, head)
    return head if is_usable and why is Vacancy.LOST else None


def _trial_check(
    context: PlanningContext, volume: Volume, why: Vacancy
) -> Callable[[NodeId], bool]:
    """Returns a function that tells whether a head is worth a trial. For a move whose only purpose
    is a link to the clients, that link must be known."""
    failed, on = failed_heads(context, volume), volume.attachment

    def has_link(head: NodeId) -> bool:
        if on and why is Vacancy.CUT_OFF:
            return has_more_links(context, volume, head, than=on.head)
        return has_client_link(context, volume, head) is not False

    return lambda head: head not in failed and has_link(head)


def _warming_head(context: PlanningContext, volume: Volume, on: Attachment) -> NodeId | None:
    """Returns the head of a companion that has just started, if it can have the volume again."""
    heads = (each.head for each in on.history.attempts if each.count == 1 and each.head != on.head)
    usable = (
        h for h in heads if can_take_over(context, volume, h) and _is_ready(context, volume, h)
    )
    return next((head for head in usable if has_warming_companion(context, volume, head)), None)


def _keeps_target(context: PlanningContext, volume: Volume, on: Attachment, why: Vacancy) -> bool:
    """Returns whether a volume that is being detached still goes to the head that was chosen."""
    node = context.records.nodes.get(on.then or on.head)
    if node is None or node.id == on.head:
        return why is Vacancy.RELEASED and node is not None
    if why is Vacancy.RELEASED and not context.node_status[node.id].is_tracked:
        return True  # it has yet to find this manager
    if why is Vacancy.LOST and not (_may_fence(volume, on, node) or has_standby(context, volume)):
        return False
    # A maintenance waits for a hand-over that has begun, and for a return.
    is_awaited = node.id == volume.moved_from or (volume.shared and why is Vacancy.RELEASED)
    is_open = not is_departing(node.maintenance) if is_awaited else node.maintenance is None
    return is_open and _can_run(context, volume, node)


def _may_fence(volume: Volume, on: Attachment, successor: Node) -> bool:
    """Returns whether to fence a head in a move, although the volume has no standby head. That
    kills the head's own programs, so it must help others."""
    if volume.shared:
        has_other_users = any(user != on.head for user in staying_users(volume))
        return has_other_users or successor.maintenance is not None
    return bool(volume.serving or on.is_in_transit)


def _may_return(context: PlanningContext, volume: Volume, move: Move, why: Vacancy) -> bool:
    """Returns whether the move's source can have the volume back. A host that was declared safe to
    switch off gets it only if clients, users or a repeated `node maintain` wait."""
    on, node = volume.attachment, context.records.nodes.get(move.source)
    if on is None or node is None or is_departing(node.maintenance):
        return False
    if node.id == on.head:
        return why is Vacancy.RELEASED
    if why is Vacancy.UNUSABLE and node.maintenance and waits_for_legs(context, volume):
        return False
    jobs = context.running_jobs(JobKind.MAINTAIN, subject=node.id)
    is_awaited = volume.shared or volume.serving or jobs
    if not keeps_head(volume) or (is_released(context, node) and not is_awaited):
        return False
    if why is Vacancy.LOST and not _may_fence(volume, on, node):
        return False
    return _can_run(context, volume, node)


def _resting_head(context: PlanningContext, volume: Volume, on: Attachment) -> NodeId | None:
    """Returns the head that keeps trying when all have failed: that of the volume's companions,
    or else the first, as without standby heads. None stands for the volume's own."""

    def is_usable(head: NodeId) -> bool:
        is_able = head == on.head or can_take_over(context, volume, head)
        return is_able and has_client_link(context, volume, head) is not False

    listed = (
        a for a in on.history.attempts if a.head in (on.head, *volume.standby) or not a.was_listed
    )
    heads = list(filter(is_usable, (each.head for each in listed)))
    preferred = companion_heads(context, volume, heads)
    ready = (head for head in preferred if _is_ready(context, volume, head))
    head = next(chain(ready, heads), on.head)
    return None if head == on.head else head


def awaits_companions(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether it is too early to count the failure of the volume's units. Beside a
    companion that has just started, they try other standby heads, but undo no maintenance."""
    source = context.records.nodes.get(volume.moved_from) if volume.moved_from else None
    if not (source and source.maintenance and volume.attachment):
        return False
    return (
        has_warming_companion(context, volume, volume.attachment.head)
        and _is_ready(context, volume, volume.attachment.head)
        and not _best_standby(context, volume, _trial_check(context, volume, Vacancy.FAILED))
    )


def _departing_user(context: PlanningContext, volume: Volume) -> NodeId | None:
    """Returns a user of a shared volume whose shutdown has begun just after that of the head. Its
    programs cannot stop without the volume."""
    on, nodes = volume.attachment, context.records.nodes
    plan = nodes[on.head].maintenance if on and on.head in nodes else None
    users = filter(None, map(nodes.get, staying_users(volume) if is_departing(plan) else ()))
    departing = (node for node in users if is_departing(node.maintenance))
    return next((node.id for node in departing if _can_run(context, volume, node)), None)


def successors(context: PlanningContext, volume: Volume, first: NodeId | None) -> list[NodeId]:
    """Returns all heads that can take the volume over, the best first."""
    others = best_first(context, volume, context.records.nodes)
    heads = (first, *staying_users(volume), *volume.standby, *others)
    return [head for head in heads if head and can_take_over(context, volume, head)]


def best_first(context: PlanningContext, volume: Volume, heads: Iterable[NodeId]) -> list[NodeId]:
    """Sorts heads that are equally acceptable to the volume's user."""
    found, on = list(heads), application_attachment(volume)
    if len(found) < 2:
        return found
    if on is None:
        return by_load(context, found)
    if on.head not in context.successor_ranks:
        context.successor_ranks[on.head] = _successor_ranks(context, on.head)
    ranks = context.successor_ranks[on.head]
    return sorted(found, key=lambda head: ranks.get(head, len(ranks)))


def _options(
    context: PlanningContext,
    volume: Volume,
    nodes: Iterable[NodeId],
    suits: Callable[[NodeId], bool] = bool,
) -> Iterator[NodeId]:
    """Yields the heads among which the cluster may choose: the users of a shared volume, or else
    the first usable standby head, or else all `nodes`. Any head may succeed one that is being
    replaced, except during an outage that its programs may survive."""
    own = volume.attachment.head if volume.attachment else None
    old = context.records.nodes.get(own) if own else None
    plan = old.maintenance if old and (old.lost or context.node_status[old.id].online) else None
    named = [plan.successor] if plan and plan.successor else []
    others = nodes if (plan and plan.replacing) or takes_any_head(context, volume) else ()
    for heads in (named, staying_users(volume), *([each] for each in volume.standby), others):
        able = (head for head in heads if head != own and can_take_over(context, volume, head))
        usable = filter(suits, able)
        if first := next(usable, None):
            yield first
            yield from usable
            return


def _successor_ranks(context: PlanningContext, old: NodeId) -> dict[NodeId, int]:
    """Ranks the heads by how many volumes of `old` have moved there, or could. A move to the best
    head only widens its lead, so later passes and other managers choose it too."""
    nodes, last = by_load(context, context.records.nodes), tiebreaker(context)
    plans = ((node.id, node.maintenance) for node in context.records.nodes.values())
    replaced = {node for node, plan in plans if plan and plan.replacing}
    votes = Counter[NodeId]()
    for volume, on in volumes_of_head(context, old):
        target = volume.move_to or on.then or on.head
        if target != old and can_take_over(context, volume, target):
            votes[target] += 1
        elif replaced.isdisjoint(volume.standby):
            ready = list(_options(context, volume, nodes, partial(_is_ready, context, volume)))
            votes.update(ready or _options(context, volume, nodes))
        else:  # it is about to get another standby head
            votes.update(head for head in nodes if can_take_over(context, volume, head))
    ranked = sorted(dict.fromkeys((*votes, *nodes)), key=lambda head: (-votes[head], head == last))
    return {head: rank for rank, head in enumerate(ranked)}
