"""Selects, lists and ends the SMB sessions of a share on this head."""

import logging

from msgspec.structs import replace

from vastskyd.model.api.views.shares import ShareOpenFile, ShareSession, ShareSessionList
from vastskyd.model.errors import ConflictError
from vastskyd.model.protocol.peer_requests import FindSessions
from vastskyd.model.state.desired_state import HeadDesiredState
from vastskyd.ports.volume_target import VolumeTarget

log = logging.getLogger(__name__)

LISTED_MAX = 1000


async def find_sessions(
    desired: HeadDesiredState, request: FindSessions, target: VolumeTarget
) -> ShareSessionList:
    if not any(each.id == request.volume and each.serving for each in desired.volumes):
        raise ConflictError("the share is not on this head", hint="try again")
    present = await target.sessions(request.volume)
    chosen = [(process, each) for process, each in present if _matches(each, request)]
    if not request.end:
        return _listing([replace(each, files=_below(each, request.path)) for _, each in chosen])
    processes = {process for process, _ in chosen}
    ended = [each for process, each in present if process in processes]
    for each in ended:
        log.info("%s: ending the SMB session of %r from %s", request.volume, each.user, each.client)
    if processes:
        await target.end_sessions(request.volume, processes)
    return _listing(ended)


def _matches(session: ShareSession, request: FindSessions) -> bool:
    user = session.user.lower()
    return (
        request.user.lower() in ("", user, user.rpartition("\\")[2])
        and request.client in ("", session.client)
        and bool(not request.path or _below(session, request.path))
    )


def _below(session: ShareSession, path: str) -> tuple[ShareOpenFile, ...]:
    prefix = path and f"{path.lower()}/"
    return tuple(each for each in session.files if f"{each.path.lower()}/".startswith(prefix))


def _listing(sessions: list[ShareSession]) -> ShareSessionList:
    listed, left = [], LISTED_MAX
    for each in sorted(sessions, key=lambda each: (each.user, each.client))[:LISTED_MAX]:
        listed.append(replace(each, files=each.files[: max(left, 0)]))
        left -= len(each.files)
    return ShareSessionList(
        sessions=tuple(listed), truncated=left < 0 or len(sessions) > LISTED_MAX
    )
