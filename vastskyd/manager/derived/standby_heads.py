"""Derives what standby heads should check, and the problems that follow from their findings.

Both work on the groups of volumes with equal requirements.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import islice

from msgspec.structs import replace

from vastskyd.manager.derived.guards import (
    conditions_by_head,
    opened_paths,
    released_conditions,
    sealed_by_head,
)
from vastskyd.manager.rules.attachment.homes import home_of
from vastskyd.manager.rules.readiness import HeadObstacle, obstacles, port_faults
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import with_followers
from vastskyd.manager.state.space.shortage import join_names
from vastskyd.model.cluster.digests import digest_of
from vastskyd.model.cluster.network import data_port
from vastskyd.model.cluster.records import Role, Transport, Volume
from vastskyd.model.ids import ANY_HEAD, NodeId
from vastskyd.model.protocol.peer_requests import SetChecklist
from vastskyd.model.state.needs import (
    Checklist,
    Need,
    NeedKind,
    Requirements,
    StorageHost,
    needs_of,
)

_SHOWN_MAX = 3
# Pairs of a volume and a head, in each group that may have an obstacle.
_EXAMINED_MAX = 3000
_REBOOT_MAX_S = 900.0
_NAMES_ACCOUNTS = (NeedKind.UNIT, NeedKind.USER)


def checklists(context: PlanningContext) -> dict[NodeId, SetChecklist]:
    """Returns a request for each head whose checklist is outdated."""
    nodes, indexes = context.records.nodes, context.records.indexes
    needs: dict[NodeId, set[Need]] = defaultdict(set)
    transports: dict[NodeId, set[Transport]] = defaultdict(set)
    for group in indexes.requiring:
        for head in (*group.standby, *group.users):
            needs[head].update(group.needs)
            transports[head].add(group.transport)
        for head in _heads_with_units(context, group):
            needs[head].update(each for each in group.needs if each.kind in _NAMES_ACCOUNTS)
    for volume in map(context.records.volumes.__getitem__, indexes.away):
        if home := home_of(context, volume):  # it need not be a standby head
            for each in with_followers(context.records, volume):
                needs[home].update(needs_of(each))
                transports[home].add(each.transport)
    stores = (nodes[each] for each in sorted(indexes.disks_of) if each in nodes)
    hosts = tuple(StorageHost(node=n.id, addresses=n.addresses, port=n.port) for n in stores)
    hosts_digest, found = digest_of(Checklist(hosts=hosts)), {}
    conditions, sealed = conditions_by_head(context), sealed_by_head(context)
    for head, node in nodes.items():
        status = context.node_status[head]
        if not (status.online and status.fresh and status.report and status.report.readiness):
            continue
        alias = head if ANY_HEAD in nodes else ANY_HEAD
        ports = {data_port(node, each) for each in transports[head] | transports[alias]}
        own = Checklist(
            needs=tuple(sorted(needs[head] | needs[alias])),
            ports=tuple(sorted(ports)),
            conditions=tuple(sorted(conditions[head] | conditions[alias])),
            released=released_conditions(context, head),
            sealed=tuple(sorted(sealed[head] | sealed[alias])),
            opened=opened_paths(context, head),
        )
        digest = digest_of(own) + hosts_digest if own != Checklist() else ""
        if digest != status.report.readiness.checklist:
            found[head] = SetChecklist(checklist=replace(own, hosts=hosts), digest=digest)
    return found


def _heads_with_units(context: PlanningContext, group: Requirements) -> list[NodeId]:
    """Returns where the group's units run. Standby heads must have these heads' account ids."""
    if not any(each.kind is NeedKind.UNIT for each in group.needs):
        return []
    volumes = map(context.records.volumes.__getitem__, context.records.indexes.requiring[group])
    return [on.head for each in volumes if (on := each.user_attachment())]


def unready_heads(context: PlanningContext) -> Iterator[tuple[NodeId, str, str]]:
    """Yields each standby head that could not take over an attached volume, why, and a hint."""
    heads = [
        node.id
        for node in context.records.nodes.values()
        if Role.HEAD in node.roles and not node.lost
        if node.maintenance is None or node.maintenance.until_back
        if context.node_status[node.id].unreachable_s(context.monotonic_s) < _REBOOT_MAX_S
    ]
    names: dict[NodeId, list[str]] = defaultdict(list)
    causes: dict[NodeId, set[HeadObstacle]] = defaultdict(set)
    for group in context.records.indexes.requiring:
        for volume, head, found in _unready(context, group, heads):
            names[head].append(volume.name)
            causes[head].update(found)
    for head in sorted(names):
        volumes, shown = join_names(sorted(names[head])), sorted(causes[head])[:_SHOWN_MAX]
        rest = len(causes[head]) - len(shown)
        why = "; ".join(each.message for each in shown) + (f" (and {rest} more)" if rest else "")
        hint = "; ".join(dict.fromkeys(each.remedy for each in shown))
        yield head, f"standby head {head} is not ready for {volumes}: {why}", hint


def _unready(
    context: PlanningContext, group: Requirements, heads: Sequence[NodeId]
) -> Iterator[tuple[Volume, NodeId, list[HeadObstacle]]]:
    records = context.records
    ids = records.indexes.requiring[group]
    takes_any = ANY_HEAD in group.standby and ANY_HEAD not in records.nodes
    named = group.standby or group.users
    heads = heads if takes_any else [each for each in named if each in heads]
    one_suffices = takes_any or not group.standby
    sample = records.volumes[next(iter(ids))]
    enough = min(2, len(heads)) if one_suffices else len(heads)  # one may be the volume's own head
    ready = (head for head in heads if _is_ready_for_group(context, sample, head))
    if len(list(islice(ready, enough))) == enough:
        return
    volumes = map(records.volumes.__getitem__, sorted(ids))
    attached = ((each, on.head) for each in volumes if (on := each.user_attachment()))
    for volume, own in islice(attached, 1 + _EXAMINED_MAX // len(heads)):
        found = {head: _lasting(context, volume, head) for head in heads if head != own}
        if one_suffices and not all(found.values()):
            continue
        for head in sorted(found)[: _SHOWN_MAX if takes_any else None]:
            if new := [o for o in found[head] if not (o.has_own_kind and head in group.standby)]:
                yield volume, head, new


def _is_ready_for_group(context: PlanningContext, sample: Volume, head: NodeId) -> bool:
    """Only capabilities and ports can affect the volumes of a group differently."""
    lacks = any(Role.HEAD in each.row.roles for each in context.node_status[head].lacks)
    return not (lacks or port_faults(context, head) or _lasting(context, sample, head))


def _lasting(context: PlanningContext, volume: Volume, head: NodeId) -> list[HeadObstacle]:
    if context.records.nodes[head].maintenance:
        return []
    return [each for each in obstacles(context, volume, head) if each.lasting]
