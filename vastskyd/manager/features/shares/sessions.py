"""Forwards the requests for a share's SMB sessions to its head."""

import ipaddress
import re
from collections.abc import Callable

from vastskyd.manager.features.shares.state import find_share
from vastskyd.manager.state.context import PlanningContext
from vastskyd.manager.state.node_status import unreachable_hint
from vastskyd.model.api import requests
from vastskyd.model.cluster.serving import Share
from vastskyd.model.errors import ConflictError, InvalidError, UnreachableError
from vastskyd.model.join_file import account_of
from vastskyd.model.mount_points import MOUNT_ROOT
from vastskyd.model.protocol.peer_requests import FindSessions
from vastskyd.model.record import Record
from vastskyd.ports.peers import Peers

_ANSWER_S = 20.0
_SELECTION_MAX_CHARACTERS = 4096


async def query_sessions(
    current: Callable[[], PlanningContext], peers: Peers, request: requests.SessionRequest
) -> Record:
    context = current()
    volume, _, share = find_share(context, request.volume)
    query = FindSessions(
        volume=volume.id,
        user=request.user and _account(request.user, share),
        client=request.client and _address(request.client),
        path=_relative(request.path),
        end=isinstance(request, requests.EndShareSessions),
    )
    if len(query.user + query.path) > _SELECTION_MAX_CHARACTERS:
        raise InvalidError("the user name or the path is too long")
    if query.end and not (query.user or query.client or query.path):
        raise InvalidError("no session is selected", hint="name a user, a client or a path")
    on = volume.user_attachment()
    if on is None or not share.smb:
        raise ConflictError(
            f"share {volume.name} does not serve SMB now",
            hint=f"`vastskyctl share show {volume.name}` shows its state",
        )
    if not context.node_status[on.head].online:
        raise UnreachableError(f"head {on.head} is unreachable", hint=unreachable_hint(on.head))
    return await peers.call(on.head, query, _ANSWER_S)


def _account(text: str, share: Share) -> str:
    """Returns the name without its domain, which a share outside a domain ignores in a login too.
    A user principal name is refused, because it can differ from the name of its account."""
    domain, _, name = text.strip().replace("/", "\\").rpartition("\\")
    is_valid = name and (domain or "@" not in name)
    if domain and share.domain:
        own = account_of(share.domain.secret)
        is_valid = name and domain.lower() in (own.workgroup.lower(), own.domain.lower())
    if not is_valid:
        hint = (
            "write it as `vastskyctl share sessions NAME` prints it, such as alice or 'AD\\alice'"
        )
        raise InvalidError(f"{text[:64]!r} is not an account name of this share", hint=hint)
    return name


def _relative(text: str) -> str:
    """Refuses a client's own path: a drive letter can stand for any folder of the share."""
    path = text.replace("\\", "/")
    parts = [each for each in path.split("/") if each not in ("", ".")]
    if ".." in parts or re.match(rf"(?i)[a-z]:(/|$)|(\w+:)?//|{MOUNT_ROOT}/", path):
        message = f"the path {text[:64]!r} is not relative to the share"
        raise InvalidError(message, hint="write for example plans/budget.xlsx")
    return "/".join(parts)


def _address(text: str) -> str:
    try:
        address = ipaddress.ip_address(text)
        return str(getattr(address, "ipv4_mapped", None) or address)
    except ValueError:
        message = f"{text[:64]!r} is not an IP address"
        raise InvalidError(message, hint="write for example 192.0.2.7") from None
