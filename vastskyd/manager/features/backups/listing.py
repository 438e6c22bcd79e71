"""Forwards a request for the backups on a target to a head, which reads them from there."""

from collections.abc import Callable

from vastskyd.manager.features.backups.state import (
    find_target,
    results_of,
    selected_volume,
    usable_heads,
)
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api.paging import check_limit
from vastskyd.model.api.requests import ListBackups
from vastskyd.model.api.views import VolumeBackup, VolumeBackupList
from vastskyd.model.cluster.backups import BackedUpVolume, Operation, Work, backup_selector
from vastskyd.model.errors import (
    ConflictError,
    DeniedError,
    FailedError,
    InvalidError,
    UnreachableError,
    from_code,
)
from vastskyd.model.protocol.peer_requests import ReadBackups
from vastskyd.model.state.backup_state import FoundBackup, RunStatus
from vastskyd.ports.peers import Peers

_TIMEOUT_S = 30.0
_TOKEN_LENGTH_MAX = 256
_BEFORE_FIRST = " "  # a page token that sorts before all others


async def list_backups(
    current: Callable[[], PlanningContext], peers: Peers, request: ListBackups
) -> VolumeBackupList:
    """Lists backups, always through the same head, which keeps the page that it is reading."""
    work = _work(current(), request)
    heads = usable_heads(current(), work.target)
    if not heads:
        raise UnreachableError(
            "no head that supports backups is online", hint="`vastskyctl node list` shows the heads"
        )
    status = await peers.call(heads[0], ReadBackups(work=work), _TIMEOUT_S)
    if not isinstance(status, RunStatus):
        raise FailedError(f"{heads[0]} has not answered with a list of backups")
    if status.error_code:
        # Clients take Denied for a refusal of the caller, and would not ask for other targets.
        code = ConflictError.code if status.error_code == DeniedError.code else status.error_code
        raise from_code(code, f"on {heads[0]}: {status.message}", status.hint)
    context = current()
    return VolumeBackupList(
        backups=tuple(_view(context, work.target, each) for each in status.backups),
        unreadable=status.unreadable,
        next=status.next if status.ended else request.after or _BEFORE_FIRST,
    )


def _work(context: PlanningContext, request: ListBackups) -> Work:
    check_limit(request)
    if len(request.after) > _TOKEN_LENGTH_MAX:
        raise InvalidError("the page token is too long", hint="pass the previous answer's `next`")
    target = find_target(context, request.target)
    known = selected_volume(context, request.volume)  # it may have been renamed
    volume = (
        None
        if known is None
        else BackedUpVolume(id=known.repository, name=known.name, size_bytes=0)
    )
    return Work(
        operation=Operation.LIST,
        target=target.name,
        access=target.access,
        selector=request.volume and backup_selector(request.volume, label=False),
        volume=volume,
        after=request.after.removeprefix(_BEFORE_FIRST),
        limit=request.limit,
    )


def _view(context: PlanningContext, target: str, backup: FoundBackup) -> VolumeBackup:
    plan = results_of(context, backup.volume_id, target)
    verified_s = 0.0 if plan.damage or plan.mismatched == backup.name else plan.verified_s
    verified_s = verified_s if verified_s >= backup.made_s else 0.0
    suspect = backup.made_s < plan.suspect_s
    return VolumeBackup.of(backup, target, verified_s=verified_s, suspect=suspect)
