"""Records when certificates expire, warns about those that were not renewed, and revokes tokens."""

from typing import Final

import msgspec

from vastskyd.manager.rules.hosts.revocation import (
    is_replaced,
    is_successor,
    membership,
    revoke_key,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.managers.former import note_departure, old_manager_caution
from vastskyd.manager.state.upgrade import is_upgraded
from vastskyd.model.ca_change import CaChange, CaStep
from vastskyd.model.cluster.events import Severity
from vastskyd.model.cluster.keys import SECRET_DIGITS
from vastskyd.model.cluster.records import Node
from vastskyd.model.errors import BusyError
from vastskyd.model.protocol.certificates import DAY_S, WARNED_S, NoteCertificates, day, rejoin_hint
from vastskyd.model.times import has_passed, shown_time

# A host that is only restarting is back before this time.
_CA_WAIT_S: Final = 600.0
_EVENT_AGAIN_S: Final = 30 * DAY_S
_CA_EVENTS: Final = {
    CaStep.MADE: "the cluster gets a new CA: it is being distributed to the hosts",
    CaStep.SIGNS: "the cluster's new CA signs: hosts get new certificates",
    CaStep.NONE: "the old CA is no longer trusted, so earlier cluster backups are outdated;"
    " create a new one: `vastskyctl cluster backup FILE`",
}


def note_certificates(context: PlanningContext, request: NoteCertificates) -> None:
    """Records the certificates that nodes have presented, and warns if they expire soon."""
    for shown in request.shown:
        node = context.records.nodes.get(shown.node)
        if node is None:
            continue
        if shown.key and is_replaced(membership(context.records, node), shown):
            continue  # a replaced host connected before this one knew of its successor
        if is_successor(context.records, node, shown):
            revoke_key(context.records, node)
            note_departure(context, node.id)
            node = context.records.update(node, certified_from_s=shown.life.begins_s)
        noted = msgspec.structs.replace(
            node, certified_until_s=shown.life.ends_s, key=shown.key or node.key
        )
        if noted != node:
            context.records.put(noted)
    if request.ca is not None:
        _note_ca(context, request.ca, request.has_new_key)
    for node in context.records.nodes.values():
        message = _warning(context, node)
        if message and not _warned_recently(context, node):
            context.event(Severity.WARNING, "certificate-ends", node.id, message)


def _note_ca(context: PlanningContext, now: CaChange, has_new_key: bool) -> None:
    cluster = context.records.the_cluster()
    # Use the current records: an administrator may have asked for a new key since `now` was read.
    now = msgspec.structs.replace(now, wanted=cluster.ca.wanted and not has_new_key)
    if now.step is cluster.ca.step:
        now = msgspec.structs.replace(now, since_s=cluster.ca.since_s)
    else:
        now = msgspec.structs.replace(now, since_s=context.wall_s)
        severity = Severity.WARNING if now.step is CaStep.NONE else Severity.INFO
        context.event(severity, "ca-changes", cluster.id, _CA_EVENTS[now.step])
        if now.step is CaStep.SIGNS:  # tokens from the first step name the old CA
            revoke_tokens(context)
    if now != cluster.ca:
        is_running = now.wanted or now.step is not CaStep.NONE
        context.records.update(
            cluster, ca=now, renews_unasked=cluster.renews_unasked and is_running
        )


def renew_ca(context: PlanningContext, *, unasked: bool = False) -> None:
    """Requests a CA with a new key. `Certifier` creates it in its next pass. A script that asks
    after removing a manager gets the renewal which that has started."""
    cluster = context.records.the_cluster()
    if cluster.renews_unasked and not (unasked or cluster.departed_managers):
        context.records.update(cluster, renews_unasked=False)
        revoke_tokens(context)
        context.warnings.append(
            "the renewal began when a manager left; if the new key may have leaked too, repeat the"
            " command when it has ended"
        )
        return
    if cluster.ca.wanted or cluster.ca.step is not CaStep.NONE:
        waits = f", and waits for {', '.join(cluster.ca.waits_for)}" if cluster.ca.waits_for else ""
        raise BusyError(
            f"the cluster's CA is being replaced already{waits}",
            hint="`vastskyctl events` shows the progress",
        )
    wanted = msgspec.structs.replace(cluster.ca, wanted=True)
    # Whoever has the CA's key, from a manager or a backup, has the sealing key too.
    key = cluster.sealing_key and context.new_token(SECRET_DIGITS)
    cluster = context.records.update(cluster, renews_unasked=unasked)
    context.records.update(
        cluster, ca=wanted, sealing_key=key, former_managers=(), departed_managers=()
    )
    revoke_tokens(context)


def renew_after_removal(context: PlanningContext) -> None:
    """Replaces the CA if a machine has left with its key. A running renewal is completed first."""
    if _is_renewal_due(context):
        renew_ca(context, unasked=True)
        context.warnings.append(
            "the CA is being replaced, because a former manager may still have its key. Join tokens"
            " become invalid until `vastskyctl events` shows that the new CA signs; when the old"
            " one is no longer trusted, run `vastskyctl cluster backup FILE`"
        )


def renew_exposed_ca(context: PlanningContext) -> None:
    """Starts the renewal that a removal could not, and the one after a manager's reinstallation. It
    waits for offline hosts, and for the tokens with which further hosts may be about to join."""
    if _is_renewal_due(context) and is_upgraded(context) and not _token_ends_s(context):
        is_complete = all(context.node_status[each].online for each in context.records.nodes)
        if is_complete and not context.records.the_cluster().new_managers:
            renew_ca(context, unasked=True)


def _is_renewal_due(context: PlanningContext) -> bool:
    cluster = context.records.the_cluster()
    is_running = cluster.ca.wanted or cluster.ca.step is not CaStep.NONE
    return bool(cluster.departed_managers and cluster.ca.ends_s) and not is_running


def revoke_tokens(context: PlanningContext) -> None:
    """Deletes expired tokens too, because a step of the clock would make them valid again."""
    if valid := len(_token_ends_s(context)):
        cluster, message = context.records.the_cluster(), f"valid join tokens revoked: {valid}"
        context.event(Severity.INFO, "tokens-revoked", cluster.id, message)
    for secret in list(context.records.secrets.values()):
        context.records.delete(secret)


def warn_of_tokens(context: PlanningContext, leaving: Node) -> None:
    if ends_s := _token_ends_s(context):
        context.warnings.append(
            f"{leaving.id} can join again with a token until {shown_time(max(ends_s))}; to prevent"
            " that: `vastskyctl cluster token --revoke`"
        )


def _token_ends_s(context: PlanningContext) -> list[float]:
    secrets = context.records.secrets.values()
    return [each.expires_s for each in secrets if each.expires_s >= context.wall_s]


def certificate_problems(context: PlanningContext) -> list[str]:
    """Returns a warning for each certificate that was not renewed in time, and for the CA."""
    messages = [_warning(context, node) for node in context.records.nodes.values()]
    return [each for each in (*messages, _ca_warning(context)) if each]


def _ca_warning(context: PlanningContext) -> str:
    ca = context.records.the_cluster().ca
    is_late = has_passed(_CA_WAIT_S, ca.since_s, context.wall_s)
    if ca.step is not CaStep.NONE and ca.waits_for and is_late:
        return (
            f"the cluster's CA is being replaced since {day(ca.since_s)}, and waits for"
            f" {', '.join(ca.waits_for)}: start these hosts{old_manager_caution(context.records)},"
            " upgrade vastskyd there if it is older than the manager's, or remove each:"
            f" `vastskyctl node remove {ca.waits_for[0]}`"
        )
    if ca.ends_s and context.wall_s >= ca.ends_s - WARNED_S:
        return (
            f"the cluster's CA expires on {day(ca.ends_s)} and was not replaced: `journalctl -u "
            "vastskyd` on the manager's host says why"
        )
    return ""


def _warning(context: PlanningContext, node: Node) -> str:
    ends_s = node.certified_until_s
    if not ends_s or node.unseen or context.wall_s < ends_s - WARNED_S:
        return ""
    if context.wall_s >= ends_s:
        message = (
            f"the certificate of node {node.id} expired on {day(ends_s)}, so it cannot connect"
        )
        return f"{message}: {rejoin_hint(node.id)}"
    return (
        f"the certificate of node {node.id} expires on {day(ends_s)}, and the host has not "
        "renewed it: start the host if it is off, upgrade vastskyd there if it is older than the "
        "manager's, or check `journalctl -u vastskyd` there"
    )


def _warned_recently(context: PlanningContext, node: Node) -> bool:
    return any(
        event.kind == "certificate-ends"
        and event.subject == node.id
        and not has_passed(_EVENT_AGAIN_S, event.time_s, context.wall_s)
        for event in context.records.events.values()
    )
