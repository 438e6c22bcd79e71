"""Sends each standby head the list of what it should check.

The lists are not part of the desired states, which failovers wait for. Nothing is stored.
"""

import asyncio
import logging
from collections.abc import Callable

from vastskyd.manager.derived.standby_heads import checklists
from vastskyd.manager.state.context import PlanningContext
from vastskyd.model.errors import VastskyError
from vastskyd.model.ids import NodeId
from vastskyd.model.protocol.peer_requests import SetChecklist
from vastskyd.ports.host import Clock
from vastskyd.ports.peers import Peers
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_INTERVAL_S = 10.0
_TIMEOUT_S = 5.0


async def send_checklists(
    peers: Peers, clock: Clock, context: Callable[[], PlanningContext]
) -> None:
    """Runs until cancelled."""
    while True:
        await clock.sleep(_INTERVAL_S)
        try:
            await asyncio.gather(*(_send(peers, *each) for each in checklists(context()).items()))
        except Exception as raised:  # noqa: BLE001  # as_vastsky_error logs it
            as_vastsky_error("send the checklists of standby heads", raised)


async def _send(peers: Peers, head: NodeId, request: SetChecklist) -> None:
    try:
        await peers.call(head, request, _TIMEOUT_S)
    except VastskyError as error:  # the next round repeats it
        log.debug("checklist for %s: %s", head, error.message)
