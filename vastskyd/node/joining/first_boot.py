"""Joins a cluster at the first boot, without an administrator."""

import logging
from collections.abc import Awaitable, Callable

from vastskyd.model.api import requests
from vastskyd.model.errors import (
    NotFoundError,
    UnreachableError,
    VastskyError,
)
from vastskyd.node.credentials import Credentials
from vastskyd.ports.host import Clock
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# At the first boot the network or the manager may not be up yet.
_JOIN_RETRY_S = 10.0


async def join_with_credential(
    join: Callable[[requests.JoinCluster], Awaitable[object]],
    token: str,
    credentials: Credentials,
    clock: Clock,
) -> None:
    """Joins the cluster with the token provisioned for the first boot. Retries errors that may
    be temporary: an address may appear when its network comes up."""
    log.info("joining the cluster with the token from the credentials")
    last = ""
    while True:
        try:
            await join(requests.JoinCluster(token=token, addresses=credentials.addresses()))
        except (UnreachableError, NotFoundError) as error:
            if error.message != last:
                log.warning("join: %s; will retry (%s)", error.message, error.hint)
            last = error.message
        except VastskyError as error:
            log.error("join: %s", error)
            return
        except Exception as raised:  # noqa: BLE001 - logged by as_vastsky_error
            log.error("join: %s; will retry", as_vastsky_error("join", raised))
        else:
            return
        await clock.sleep(_JOIN_RETRY_S)
