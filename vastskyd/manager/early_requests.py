"""Delays the requests that arrive before the hosts' first reports (state/first_reports.py), and
those whose command raises NotYetError."""

import contextlib
from collections.abc import Awaitable, Callable

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.manager.state.context import NotYetError
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, NoSpaceError, RefusedError
from vastskyd.model.protocol.certificates import ChangeAddresses, IssueCertificate, NoteCertificates
from vastskyd.model.protocol.manager_requests import (
    KeepCa,
    NoteManagers,
    NoteManagerStep,
    RetryManagers,
)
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
    requests.RevokeTokens,
    ChangeAddresses,
    IssueCertificate,
    NoteCertificates,
    KeepCa,
    NoteManagers,
    NoteManagerStep,
    RetryManagers,
)


async def answer_when_ready(
    request: Record,
    answer: Callable[[Record, bool], Awaitable[Record]],
    is_early: Callable[[], bool],
    clock: Clock,
    records: ClusterState,
) -> Record:
    """Answers when `is_early` is false. Queries and urgent changes wait only if refused, but no
    query shows the restarts that an automatic change of managers causes. `answer` is told whether
    it may wait."""
    hides = any(each.auto_managers and each.new_managers for each in records.cluster.values())
    may_be_early = isinstance(request, _URGENT) or not (hides or isinstance(request, _PLANNING))
    deadline_s = clock.monotonic_s() + _WAIT_MAX_S
    while clock.monotonic_s() < deadline_s:
        refusals = (ConflictError, NoSpaceError, RefusedError) if is_early() else ()
        if may_be_early or not refusals:
            with contextlib.suppress(NotYetError, *refusals):
                return await answer(request, True)
        await clock.sleep(_PAUSE_S)
    return await answer(request, False)
