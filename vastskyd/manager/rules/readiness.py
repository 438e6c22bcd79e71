"""Finds what is known to keep a head from running a volume and its services.

A check can be wrong or outdated, so an obstacle may rank a head last, but must not exclude it.
"""

from collections.abc import Iterator
from typing import NamedTuple

from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.groups.heads import leader_of, with_followers
from vastskyd.manager.state.node_status import NodeStatus
from vastskyd.manager.state.services import mount_problem, service_report
from vastskyd.manager.state.support import TRANSPORT_HINTS, allow_hint, install_hint
from vastskyd.model.cluster.keys import load_hint
from vastskyd.model.cluster.network import data_port
from vastskyd.model.cluster.records import LegState, Role, Volume
from vastskyd.model.ids import NodeId
from vastskyd.model.state.account_ids import Mismatch, lacks_map, mismatches, owner_differs
from vastskyd.model.state.capabilities import Capability
from vastskyd.model.state.needs import (
    LASTING_S,
    PACKAGES,
    Account,
    MountPointState,
    Need,
    NeedKind,
    ReadinessReport,
    Unmet,
    needs_of,
)
from vastskyd.model.state.route_faults import RouteFault

_UNKNOWN = ReadinessReport()


class HeadObstacle(NamedTuple):
    """Both texts name the host. An obstacle that is not `lasting` may be part of a reboot.
    With `has_own_kind`, `status` has another problem for it if the volume names the head."""

    message: str
    remedy: str
    lasting: bool = True
    has_own_kind: bool = False


def obstacles(context: PlanningContext, volume: Volume, head: NodeId) -> tuple[HeadObstacle, ...]:
    """Returns none for a head that is offline, or has not reported in its current session."""
    status = context.node_status[head]
    if not (status.online and status.fresh and head in context.records.nodes):
        return ()
    checks = (
        _of_needs,
        _of_accounts,
        _of_owner,
        _of_services,
        _of_link,
        _of_capabilities,
        _of_ports,
    )
    return tuple(each for check in checks for each in check(context, volume, head))


def group_obstacles(context: PlanningContext, volume: Volume, head: NodeId) -> list[HeadObstacle]:
    """Returns the obstacles of the volume and of its followers."""
    members = with_followers(context.records, volume)
    return [each for member in members for each in obstacles(context, member, head)]


def has_client_link(context: PlanningContext, volume: Volume, head: NodeId) -> bool | None:
    """Returns whether the volume or a follower has a floating address whose interface on the
    head has a carrier. Returns None if that is unknown, or if they have no address."""
    links = (_has_link(context, each, head) for each in with_followers(context.records, volume))
    known = [each for each in links if each is not None]
    return any(known) if known else None


def lacks_all_links(context: PlanningContext, member: Volume, head: NodeId) -> bool:
    """Returns whether a member has an address, and no address of its group has a link."""
    main = leader_of(context.records, member) or member
    return all(has_client_link(context, each, head) is False for each in (member, main))


def lacks_only_own_link(context: PlanningContext, member: Volume, head: NodeId) -> bool:
    """Returns whether a member's steps run without a link, while its group has other links. That is
    the loss of one of several networks, although the head reports a failure."""
    if member.serving is None or _has_link(context, member, head) is not False:
        return False
    report, main = service_report(context, member), leader_of(context.records, member) or member
    runs = report is not None and report.ready and report.settings == member.serving.digest()
    return runs and bool(has_client_link(context, main, head))


def _has_link(context: PlanningContext, volume: Volume, head: NodeId) -> bool | None:
    linked = readiness_of(context.node_status[head]).linked
    if linked is None or volume.serving is None or not volume.serving.address:
        return None
    return any(each in linked for each in volume.serving.networks)


def unlinked_networks(context: PlanningContext, volume: Volume, head: NodeId) -> list[str]:
    """Returns the networks of the volume and its followers to which the head is known to have no
    link."""
    linked = readiness_of(context.node_status[head]).linked
    if linked is None:
        return []
    return sorted(client_networks(context, volume).difference(linked))


def client_networks(context: PlanningContext, volume: Volume) -> set[str]:
    served = (each.serving for each in with_followers(context.records, volume) if each.serving)
    return {network for each in served for network in each.networks}


def has_more_links(context: PlanningContext, volume: Volume, head: NodeId, than: NodeId) -> bool:
    """Returns whether `head` is known to reach more of the clients' networks. The order is strict,
    so that moves by it cannot alternate."""
    if not has_client_link(context, volume, head):
        return False
    own, other = (len(unlinked_networks(context, volume, each)) for each in (head, than))
    return own < other or has_client_link(context, volume, than) is False


def readiness_of(status: NodeStatus) -> ReadinessReport:
    report = status.report if status.online and status.fresh else None
    return _UNKNOWN if report is None else report.readiness or _UNKNOWN


def mount_point_state(status: NodeStatus, path: str) -> MountPointState:
    reported = (each for each in readiness_of(status).mount_points if each.path == path)
    return next(reported, MountPointState(path=path))


def _of_needs(context: PlanningContext, volume: Volume, head: NodeId) -> Iterator[HeadObstacle]:
    report = readiness_of(context.node_status[head])
    needs = needs_of(volume) if report.found.unmet else ()
    for each in report.found.unmet:
        if each.need in needs and each.need.kind is not NeedKind.NETWORK:
            yield HeadObstacle(*_describe(each, head), each in report.lasting.unmet)


def _describe(unmet: Unmet, head: NodeId) -> tuple[str, str]:
    need = unmet.lacks or unmet.need
    name, what = need.name, "kernel module" if need.kind is NeedKind.MODULE else need.kind.value
    if unmet.group:
        remedy = f"on {head}, create it, for example with `groupadd --system {unmet.group}`"
        return f"{head} lacks the group {unmet.group}, which {name} needs", remedy
    if unmet.file:
        remedy = f"on {head}, create it, or copy it from the volume's head"
        return f"{head} lacks {unmet.file}, which {name} needs", remedy
    if unmet.state == "masked":
        return f"{name} is masked on {head}", f"on {head}, run `systemctl unmask {name}`"
    if unmet.state:
        remedy = f"on {head}, correct the error that `systemctl status {name}` shows"
        return f"{head} cannot load {name} ({unmet.state})", remedy
    packages = PACKAGES.get(name)
    remedy = {
        NeedKind.UNIT: "install the unit, and run `systemctl daemon-reload`",
        NeedKind.USER: f"create the account, for example with `useradd --system {name}`",
        NeedKind.MODULE: "install the running kernel's modules, or boot the standard kernel",
        NeedKind.PROGRAM: "run `apt install {}` or `dnf install {}`".format(*packages)
        if packages
        else "install the program",
    }[need.kind]
    of_unit = f", which {unmet.need.name} needs" if unmet.lacks else ""
    return f"{head} lacks the {what} {name}{of_unit}", f"on {head}, {remedy}"


def _of_accounts(context: PlanningContext, volume: Volume, head: NodeId) -> Iterator[HeadObstacle]:
    """The files have the ids of the head on which the units run. Its last report still counts after
    it has failed, but not if the units failed there, perhaps because of these ids."""
    on, serving = volume.user_attachment(), volume.serving
    if on is None or serving is None or not serving.units or mount_problem(context, volume):
        return
    present = _last_accounts(context, on.head)
    for each in mismatches(serving, present, readiness_of(context.node_status[head]).accounts):
        yield _describe_mismatch(each, volume, on.head, head)


def _last_accounts(context: PlanningContext, head: NodeId) -> tuple[Account, ...]:
    report = context.node_status[head].report
    return report.readiness.accounts if report and report.readiness else ()


def has_differing_owner(context: PlanningContext, volume: Volume) -> bool:
    """Returns whether the ids of the volume's owner differ between its heads."""
    on = volume.user_attachment()
    heads = (*volume.standby, on.head) if on else volume.standby
    accounts = (_last_accounts(context, each) for each in heads)
    return volume.serving is not None and owner_differs(volume.serving, accounts)


def _of_owner(context: PlanningContext, volume: Volume, head: NodeId) -> Iterator[HeadObstacle]:
    on, serving = volume.user_attachment(), volume.serving
    if serving is None or not serving.owner:
        return
    present = _last_accounts(context, on.head) if on else ()
    others = (_last_accounts(context, each) for each in volume.standby)
    if lacks_map(serving, _last_accounts(context, head), present, others):
        yield HeadObstacle(
            f"{head} has no user namespaces, which it needs unless the volume's files have its"
            f" ids of {serving.owner}",
            f"on {head}, set the sysctl user.max_user_namespaces to 100 or more",
        )


def _describe_mismatch(each: Mismatch, volume: Volume, own: NodeId, head: NodeId) -> HeadObstacle:
    what = f"the user {each.name} has uid" if each.is_user else f"the group {each.name} has gid"
    command = "usermod --uid" if each.is_user else "groupmod --gid"
    remedy = f"on {head}, run `{command} {each.present} {each.name}`, and chown its files there"
    if each.is_user and not (volume.serving and volume.serving.owner):
        remedy += f", or run `vastskyctl volume serve {volume.name} --mount --owner {each.name}`"
    return HeadObstacle(f"{what} {each.present} on {own}, but {each.other} on {head}", remedy)


def _of_services(context: PlanningContext, volume: Volume, head: NodeId) -> Iterator[HeadObstacle]:
    status, serving = context.node_status[head], volume.serving
    if serving and (packages := status.missing_packages(serving)):
        yield HeadObstacle(f"{head} lacks {' and '.join(packages)}", install_hint(head, packages))
    for unit in status.unlisted_units(serving) if serving else ():
        message = f"{head} does not allow {unit} to follow a volume"
        yield HeadObstacle(message, allow_hint(head, "units"))
    if serving and status.unlisted_path(serving):
        message = f"{head} does not allow the mount point {serving.path}"
        yield HeadObstacle(message, allow_hint(head, "mount_points"))
    elif serving and (state := mount_point_state(status, serving.path)).fault:
        yield HeadObstacle(state.problem(head), state.remedy(head))


def _of_link(context: PlanningContext, volume: Volume, head: NodeId) -> Iterator[HeadObstacle]:
    status, serving = context.node_status[head], volume.serving
    linked, lacks_network = readiness_of(status).linked, status.lacks_network(serving)
    networks = serving.networks if serving and linked is not None else ()
    unlinked = next((each for each in networks if each not in (linked or ())), "")
    if not (unlinked or (linked is None and lacks_network)):
        return
    network = lacks_network or unlinked
    if linked is None:  # the head has not checked its links
        lasting = _is_settled(context, head)
    else:
        unmet = Unmet(need=Need(kind=NeedKind.NETWORK, name=network))
        lasting = unmet in readiness_of(status).lasting.unmet
    if lacks_network:
        remedy = f"connect {head} to that network, and give it an address there"
        yield HeadObstacle(f"{head} has no interface in {network}", remedy, lasting)
    else:
        remedy = (
            f"check the cable and the switch port; see `ip address show to {network}` on {head}"
        )
        yield HeadObstacle(f"{head} has no carrier in {network}", remedy, lasting)


def _of_capabilities(
    context: PlanningContext, volume: Volume, head: NodeId
) -> Iterator[HeadObstacle]:
    status, transport = context.node_status[head], volume.transport
    if lacking := status.lacks_for(volume, Role.HEAD):
        message = f"{lacking.row.label} is not supported on {head}, where {lacking.row.cause}"
        yield HeadObstacle(
            message,
            lacking.row.hint.format(nodes=head),
            has_own_kind=lacking is Capability.ALIGNMENT,
        )
    if transport in status.unsupported():
        message = f"{head} cannot connect over {transport.label}"
        yield HeadObstacle(message, f"on {head}: {TRANSPORT_HINTS[transport]}")
    if not status.has_key_of(volume):
        yield HeadObstacle(f"{head} lacks key {volume.key_id}", load_hint(head), has_own_kind=True)


def _of_ports(context: PlanningContext, volume: Volume, head: NodeId) -> Iterator[HeadObstacle]:
    if not (faults := port_faults(context, head)):
        return
    legs = (leg for segment in volume.active_segments() for leg in segment.legs)
    used = {
        (context.node_of(leg.extent), data_port(context.records.nodes[head], leg.transport))
        for leg in legs
        if leg.state is not LegState.FAILED
    }
    lasting = readiness_of(context.node_status[head]).lasting.faults
    for fault in faults:
        if (fault.target, fault.port) in used:
            yield HeadObstacle(fault.message, fault.hint, fault in lasting)


def port_faults(context: PlanningContext, head: NodeId) -> list[RouteFault]:
    """Returns the head's faults that the failure or reboot of a storage host does not explain."""
    report = readiness_of(context.node_status[head])
    return [
        fault
        for fault in report.found.faults
        if context.node_status[fault.target].online
        if fault.is_conclusive
        or (fault in report.lasting.faults and _is_settled(context, fault.target))
    ]


def _is_settled(context: PlanningContext, node: NodeId) -> bool:
    return context.node_status[node].duration_s(context.monotonic_s) >= LASTING_S
