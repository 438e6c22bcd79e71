"""Delays requests until the hosts have reported: after a manager's start (state/first_reports.py),
and before the deletion of a clone's source."""

import contextlib
from collections.abc import Awaitable, Callable

from vastskyd.manager.state.clones import is_releasing_clones
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, NoSpaceError, RefusedError
from vastskyd.model.protocol.certificates import IssueCertificate, NoteCertificates
from vastskyd.model.protocol.manager_requests import KeepCa, NoteManagers, NoteManagerStep
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock

# Less than the default timeout of D-Bus clients, which is 25 s.
_WAIT_MAX_S = 20.0
_PAUSE_S = 0.1

_PLANNING = (requests.ChangeRequest, requests.ExplainPlacement, requests.PlanRebalance)
# These place no data, and a host that is down must not delay them.
_URGENT = (
    requests.AttachVolume,
    requests.DetachVolume,
    requests.FailoverVolume,
    requests.FailNode,
    requests.MaintainNode,
    requests.ResumeNode,
    requests.CancelJob,
    requests.CreateToken,
    requests.RemoveNode,
    requests.RenewCa,
    IssueCertificate,
    NoteCertificates,
    KeepCa,
    NoteManagers,
    NoteManagerStep,
)


def is_early_deletion(new_context: Callable[[], PlanningContext], request: Record) -> bool:
    """Returns whether a deletion would fence a head that still exports a clone's source. The head
    would kill that export server, which also serves other volumes."""
    if not isinstance(request, requests.DeleteVolume):
        return False
    context = new_context()
    volume = context.records.find_volume(request.volume)
    return volume is not None and is_releasing_clones(context, volume)


async def answer_after_reports(
    request: Record,
    answer: Callable[[Record], Awaitable[Record]],
    is_early: Callable[[Record], bool],
    clock: Clock,
) -> Record:
    """Answers when `is_early` is false. Queries and urgent changes wait only if refused."""
    deadline_s = clock.monotonic_s() + _WAIT_MAX_S
    while is_early(request) and clock.monotonic_s() < deadline_s:
        if isinstance(request, _URGENT) or not isinstance(request, _PLANNING):
            with contextlib.suppress(ConflictError, NoSpaceError, RefusedError):
                return await answer(request)
        await clock.sleep(_PAUSE_S)
    return await answer(request)
