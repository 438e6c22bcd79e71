"""Delays the requests that arrive before the hosts' first reports (state/first_reports.py)."""

import contextlib
from collections.abc import Awaitable, Callable

from vastskyd.manager.state.cluster_state import ClusterState
from vastskyd.model.api import requests
from vastskyd.model.errors import ConflictError, NoSpaceError, RefusedError
from vastskyd.model.protocol.certificates import IssueCertificate, NoteCertificates
from vastskyd.model.protocol.manager_requests import KeepCa, NoteManagers, NoteManagerStep
from vastskyd.model.record import Record
from vastskyd.ports.host import Clock

# Less than the default timeout of D-Bus clients, which is 25 s.
WAIT_MAX_S = 20.0
PAUSE_S = 0.1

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


async def answer_after_reports(
    request: Record,
    answer: Callable[[Record], Awaitable[Record]],
    is_early: Callable[[], bool],
    clock: Clock,
    deadline_s: float,
    records: ClusterState,
) -> Record:
    """Answers when `is_early` is false. Queries and urgent changes wait only if refused, but no
    query shows the restarts that an automatic change of managers causes."""
    hides = any(each.auto_managers and each.new_managers for each in records.cluster.values())
    while is_early() and clock.monotonic_s() < deadline_s:
        if isinstance(request, _URGENT) or not (hides or isinstance(request, _PLANNING)):
            with contextlib.suppress(ConflictError, NoSpaceError, RefusedError):
                return await answer(request)
        await clock.sleep(PAUSE_S)
    return await answer(request)
