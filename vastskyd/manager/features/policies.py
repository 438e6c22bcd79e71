"""Stores the policies for new volumes, and applies them with the commands that a user would run."""

import zlib
from collections.abc import Callable, Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from vastskyd.manager.commands import settings, snapshots
from vastskyd.manager.commands.nodes import set_cluster
from vastskyd.manager.commands.service_heads import with_head
from vastskyd.manager.features.backups.commands import new_plan
from vastskyd.manager.rules.attachment.head_choice import tiebreaker
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.extension import Extension, Phase
from vastskyd.manager.state.services import lists_own_head
from vastskyd.manager.state.space.racks import spread
from vastskyd.model import errors
from vastskyd.model.api import requests as r
from vastskyd.model.api.problems import ProblemKind
from vastskyd.model.api.views import PolicyList, Problem, VolumeView
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.labels import changed_labels, selectors
from vastskyd.model.cluster.policies import NO_POLICY, PolicySetting, VolumePolicy
from vastskyd.model.cluster.records import Role, Volume
from vastskyd.model.ids import ANY_HEAD, NodeId, class_name

POLICIES_MAX = 64


def create_policy(context: PlanningContext, request: r.CreatePolicy) -> None:
    name, cluster = class_name(request.policy.name, "policy"), context.records.the_cluster()
    others = [each for each in cluster.policies if each.name != name]
    if len(others) < len(cluster.policies) and not request.replace:
        raise errors.ExistsError(f"there is a policy {name} already", hint="use --replace")
    if len(others) >= POLICIES_MAX:
        raise errors.ConflictError(f"a cluster has at most {POLICIES_MAX} policies")
    _check_effect(context, request.policy)
    others.append(_checked(context, request.policy))
    others.sort(key=lambda each: (-len(each.labels), each.name))
    set_cluster(context, "policy-set", f"policy {name} is set", policies=tuple(others))


def _check_effect(context: PlanningContext, policy: VolumePolicy) -> None:
    if policy.snapshot_keep != r.SNAPSHOTS_KEPT and not policy.snapshot_every_s:
        context.warnings.append("--keep has no effect without --snapshot-every")
    if all(getattr(policy, member) is None for member, _ in _SETTINGS.values()):
        context.warnings.append(f"policy {policy.name} has no settings, and thus no effect")


def delete_policy(context: PlanningContext, request: r.DeletePolicy) -> None:
    policies, name = context.records.the_cluster().policies, request.name
    if (others := tuple(each for each in policies if each.name != name)) == policies:
        raise errors.NotFoundError(f"there is no policy {name}", hint="see `policy list`")
    set_cluster(context, "policy-deleted", f"policy {name} is deleted", policies=others)


def _checked(context: PlanningContext, policy: VolumePolicy) -> VolumePolicy:
    snapshots.checked_schedule(policy.snapshot_every_s or 0, policy.snapshot_keep)
    settings.standby_heads(context, policy.standby or ())
    if policy.backup_every_s:
        policy = replace(policy, target=new_plan(context, policy).target)
        policy = policy if policy.at else replace(policy, time_zone="")
    elif any(policy.backup_schedule().values()):
        raise errors.InvalidError("backups need an interval", hint="add --backup-every")
    return replace(policy, labels=changed_labels((), policy.labels))


def _problems(context: PlanningContext) -> Iterator[Problem]:
    for policy in context.records.the_cluster().policies:
        try:
            _checked(context, policy)
        except errors.VastskyError as error:
            message = f"policy {policy.name} cannot be applied: {error.message}"
            hint = f"repeat its options with `vastskyctl policy create {policy.name} --replace`"
            yield Problem.of(ProblemKind.BAD_POLICY, message, hint)


def _set_standby(context: PlanningContext, volume: Volume, wanted: tuple[NodeId, ...]) -> None:
    if wanted and "csi" in selectors(volume.labels):  # a failover would keep it from its next pod
        raise errors.ConflictError("Kubernetes chooses its head")
    heads = tuple(each for each in wanted if each == ANY_HEAD or each in context.records.nodes)
    heads = with_head(context, volume, heads) if lists_own_head(volume) else heads
    if heads != volume.standby:
        settings.set_standby(context, r.SetStandby(volume=volume.id, heads=heads))
    settings.standby_heads(context, wanted)  # names a removed head, once the others are set


def _change(context: PlanningContext, volume: Volume, setting: str, policy: VolumePolicy) -> None:
    if setting == "snapshots":
        schedule = snapshots.checked_schedule(policy.snapshot_every_s or 0, policy.snapshot_keep)
        context.records.update(volume, schedule=schedule)
    elif setting == "backups" and policy.backup_every_s:
        context.records.update(volume, backups=(new_plan(context, policy),))
    elif setting == "standby":
        _set_standby(context, volume, policy.standby or ())
    elif setting == "protected" and policy.protected:
        settings.set_protected(context, r.SetProtected(volume=volume.id, protected=True))


_SETTINGS: Final[dict[str, tuple[str, Callable[[Volume], object]]]] = {
    "snapshots": ("snapshot_every_s", lambda v: v.schedule and replace(v.schedule, failure="")),
    "backups": (
        "backup_every_s",
        lambda v: [(p.target, s.every_s, s.at, s.keep) for p in v.backups if (s := p.schedule)],
    ),
    "standby": ("standby", lambda v: v.standby),
    "protected": ("protected", lambda v: v.protected),
}
"""The member of a policy that specifies each setting, and the setting's value in a volume."""


def _checksum(volume: Volume, setting: str) -> int:
    return zlib.crc32(msgspec.json.encode(_SETTINGS[setting][1](volume)))


def loses_own_settings(new: Volume, old: Volume) -> bool:
    """Returns whether `new`, in the place of `old`, would lose settings that no policy gave it."""
    applied = {each.setting for each, value in new.applied if value == _checksum(new, each.setting)}
    own = (read for name, (_, read) in _SETTINGS.items() if name not in {*applied, "protected"})
    loses_labels = not {*new.labels} <= {*old.labels}
    return loses_labels or any(read(new) and read(new) != read(old) for read in own)


def _is_given(request: r.ChangeRequest | None, volume: Volume, setting: str) -> bool:
    """Returns whether the request decides the setting. A set is backed up like its index."""
    if setting == "backups":
        return bool(volume.serving and volume.serving.store and not volume.store)
    if setting == "standby" and volume.follows:
        return True
    value = getattr(request, setting, None)
    return value is not None and not (value == () and isinstance(request, r.CreateVolume))


def apply_policies(context: PlanningContext, request: r.ChangeRequest | None = None) -> None:
    """Gives the new volumes each setting of the first matching policy that has it."""
    while context.new_volumes:
        labels = selectors((new := context.records.volumes[context.new_volumes.pop(0)]).labels)
        is_exempt = NO_POLICY in labels or isinstance(request, r.AdoptStore)
        policies = [p for p in context.records.the_cluster().policies if {*p.labels} <= labels]
        for setting, (member, _) in _SETTINGS.items():
            policy = next((each for each in policies if getattr(each, member) is not None), None)
            if policy and not (is_exempt or _is_given(request, new, setting)):
                _apply(context, context.records.volumes[new.id], setting, policy)


def _apply(context: PlanningContext, volume: Volume, setting: str, policy: VolumePolicy) -> None:
    result = PolicySetting(setting=setting, policy=policy.name)
    try:
        _change(context, volume, setting, policy)
    except errors.VastskyError as error:
        result = replace(result, error=error.message)
        context.warn_always(message := f"volume {volume.name}: {result}")
        context.event(Severity.WARNING, "policy-refused", volume.id, message)
    volume = context.records.volumes[volume.id]
    applied = (*volume.applied, (result, _checksum(volume, setting)))
    context.records.update(volume, applied=applied)


def _after_request(context: PlanningContext, request: r.ChangeRequest) -> None:
    apply_policies(context, request)
    if isinstance(request, r.ReplaceNode):
        cluster = context.records.the_cluster()
        policies = tuple(_without_head(context, each, request) for each in cluster.policies)
        message = f"policies no longer name {request.node}"
        set_cluster(context, "policy-set", message, policies=policies)
    elif isinstance(request, r.RemoveNode | r.SetNode | r.RemoveBackupTarget):
        context.warnings.extend(f"{each.message}; {each.hint}" for each in _problems(context))


def _without_head(
    context: PlanningContext, policy: VolumePolicy, request: r.ReplaceNode
) -> VolumePolicy:
    """Returns the policy with the successor, or else another head, in the replaced node's place."""
    named, nodes = policy.standby or (), context.records.nodes
    if request.node not in named:
        return policy
    heads = [n.id for n in nodes.values() if Role.HEAD in n.roles and n.id not in named]
    kept = nodes.keys() & {*named} - {request.node}
    others = spread(nodes, filter(context.takes_extents, heads), kept)
    # New volumes should fail over to the head that the existing ones have just received.
    last, standby_for = tiebreaker(context), context.records.indexes.standby_for
    others.sort(key=lambda head: (head == last, not standby_for.get(head)))
    new = [NodeId(request.successor)] if request.successor in heads else others[:1]
    standby = (head for old in named for head in (new if old == request.node else [old]))
    return replace(policy, standby=tuple(standby))


def _with_policies(_context: PlanningContext, volume: Volume, view: VolumeView) -> VolumeView:
    kept = (each for each, value in volume.applied if value == _checksum(volume, each.setting))
    return replace(view, policies=tuple(kept))


POLICIES = Extension[PlanningContext](
    commands={r.CreatePolicy: create_policy, r.DeletePolicy: delete_policy},
    queries={r.ListPolicies: lambda c, _: PolicyList(policies=c.records.the_cluster().policies)},
    rules={Phase.JOBS: (apply_policies,)},
    after_request=_after_request,
    volume_view=_with_policies,
    problems=_problems,
)
