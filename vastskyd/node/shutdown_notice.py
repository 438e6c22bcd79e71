"""Notifies the manager of this host's shutdown, so that heads drop its legs while they still work,
and its copies are not rebuilt meanwhile."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from vastskyd.kernel import subprocesses
from vastskyd.model.api.requests import MaintainNode
from vastskyd.model.cluster.maintenance import SHUTDOWN_S
from vastskyd.model.cluster.records import LegState
from vastskyd.model.errors import DeviceError
from vastskyd.model.ids import NodeId
from vastskyd.model.record import Record
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.ports.host import Clock
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

_ASK_TIMEOUT_S = 3.0
# With the timeouts above, this stays below TimeoutStopSec of vastskyd.service.
_RELEASE_WAIT_S = 8.0
_POLL_S = 0.5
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


async def give_notice(node: NodeId, ask: Callable[[Record], Awaitable[Record]]) -> bool:
    """Returns whether the manager was notified. If it is unreachable, the shutdown continues."""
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
        return True
    return False


async def await_release(
    node: NodeId, extents: Callable[[], tuple[ExtentSpec, ...]], clock: Clock
) -> None:
    """Waits until this host's legs have left the in-sync sets of other heads' volumes, and a little
    longer: if this host is the only manager, those heads must still learn of it."""
    deadline_s, was_used = clock.monotonic_s() + _RELEASE_WAIT_S, True
    while was_used and clock.monotonic_s() < deadline_s:
        was_used = any(_can_be_released(node, extent) for extent in extents())
        await clock.sleep(_POLL_S)


def _can_be_released(node: NodeId, extent: ExtentSpec) -> bool:
    segment = extent.recovery
    others = sum(leg.state is LegState.IN_SYNC and leg.node != node for leg in segment.legs)
    return (
        extent.head not in (None, node)
        and segment.leg_state in (LegState.IN_SYNC, LegState.JOINING)
        and others >= (segment.parity.data_legs if segment.parity else 1)
    )
