"""Notifies the manager of this host's shutdown, so that its copies are not rebuilt meanwhile."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from vastskyd.kernel import subprocesses
from vastskyd.model.api.requests import MaintainNode
from vastskyd.model.cluster.maintenance import SHUTDOWN_S
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_ASK_TIMEOUT_S = 3.0
_STATES = ("systemctl", "is-system-running")
# Statuses other than 0 belong to states other than "running": see systemctl(1).
_ANY_STATUS = range(256)


async def is_shutting_down() -> bool:
    """Returns whether the host is shutting down or rebooting, as opposed to only vastskyd
    stopping."""
    try:
        outcome = await subprocesses.run(_STATES, _ASK_TIMEOUT_S, ok=_ANY_STATUS)
    except DeviceError as error:
        log.warning("cannot determine whether the host is shutting down: %s", error.message)
        return False
    return outcome.output.strip() == "stopping"


async def give_notice(node: NodeId, ask: Callable[[Record], Awaitable[Record]]) -> None:
    """Notifies the manager. An unreachable manager does not hold up the shutdown."""
    request = MaintainNode(
        node=node, for_s=SHUTDOWN_S, shutting_down=True, asked_by=f"systemd on {node}"
    )
    try:
        async with asyncio.timeout(_ASK_TIMEOUT_S):
            await ask(request)
    except TimeoutError:
        log.warning("cannot notify the manager of the shutdown: it does not answer")
    except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
        error = as_vastsky_error("shutdown notice", raised)
        log.warning("cannot notify the manager of the shutdown: %s", error.message)
    else:
        log.info("notified the manager of the shutdown")
