"""Keeps a running node's missing prerequisites listed among its problems."""

import asyncio
import contextlib

from vastskyd.model.api import requests, views
from vastskyd.model.cluster.identity import Identity
from vastskyd.model.cluster.records import Encryption, Transport
from vastskyd.model.errors import VastskyError
from vastskyd.node.cluster_node import ClusterNode
from vastskyd.node.joining.rejoin import lost_addresses
from vastskyd.node.prerequisites import find_missing, needs_of
from vastskyd.ports.host import Addresses

_INTERVAL_S = 10.0
_ASK_TIMEOUT_S = 5.0


def missing_for(
    identity: Identity,
    transport: Transport | None = Transport.NBD,
    encryption: Encryption = Encryption.TLS,
) -> tuple[str, ...]:
    """Returns what this host lacks in a cluster with these settings. Without a transport, checks
    only what every cluster needs."""
    nbd, tls = transport == Transport.NBD, encryption == Encryption.TLS
    return find_missing(needs_of(identity.roles, len(identity.addresses), nbd=nbd, tls=tls))


class Preflight:
    """Repeats the check, so that a repair takes effect without a restart."""

    def __init__(self, node: ClusterNode, here: Addresses) -> None:
        self.lost_addresses: VastskyError | None = None
        self._here = here
        self._node = node
        self._settings: tuple[Transport | None, Encryption] = (None, Encryption.NONE)

    async def run(self) -> None:
        while True:
            async with self._node.progress.turn("preflight check"):
                await self.check()
            await asyncio.sleep(_INTERVAL_S * self._node.progress.slowdown)

    async def check(self) -> tuple[str, ...]:
        """Updates the node's problems. Queries the manager only if the result depends on the
        cluster's settings."""
        identity = self._node.identity
        with contextlib.suppress(VastskyError):
            self.lost_addresses = await lost_addresses(identity, self._here)
        missing = missing_for(identity)
        if missing and missing != missing_for(identity, None):
            await self._refresh_settings()
            missing = missing_for(identity, *self._settings)
        if lost := self.lost_addresses:
            missing = (f"{lost.message}: {lost.hint}", *missing)
        self._node.progress.set_missing(missing)
        return missing

    async def _refresh_settings(self) -> None:
        with contextlib.suppress(VastskyError, TimeoutError):
            async with asyncio.timeout(_ASK_TIMEOUT_S):
                status = await self._node.forward(requests.ShowStatus(brief=True))
            if isinstance(status, views.ClusterStatus):
                self._settings = status.transport, status.encryption
