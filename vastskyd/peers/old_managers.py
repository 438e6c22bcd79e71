"""Finds a running manager of a cluster without a certificate or an address of that cluster.

Nothing here is authenticated, so the result may only be a reason to refuse a command.
"""

import asyncio
from collections.abc import Iterable

from vastskyd.model.errors import ConflictError, VastskyError
from vastskyd.model.ids import ClusterId
from vastskyd.peers.ca import ca_name
from vastskyd.peers.join_client import unverified_ca
from vastskyd.peers.limits import WireLimits
from vastskyd.peers.stream import peer_address

# A manager dials a missing one at least every 15 s: `connection_delay_s` and `reconnect_max_s`.
_LISTEN_S = 16.0
_ASKED_MAX = 512
_LIMITS = WireLimits(connect_s=3.0, anonymous_s=3.0)


async def find_manager(cluster: ClusterId, hosts: Iterable[str], port: int) -> str:
    """Returns one of the names or addresses at which a manager answers, or an empty string."""
    asked = list(dict.fromkeys(hosts))[:_ASKED_MAX]
    answers = await asyncio.gather(*(_manages(cluster, host, port) for host in asked))
    return next((host for host, manages in zip(asked, answers, strict=True) if manages), "")


async def await_manager(cluster: ClusterId, addresses: tuple[str, ...], port: int) -> str:
    """Like `find_manager`, for the hosts that connect to these addresses of this host."""
    callers: set[str] = set()

    def accept(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if len(callers) < _ASKED_MAX:
            callers.add(peer_address(writer.get_extra_info("peername")))
        writer.transport.abort()

    try:
        server = await asyncio.start_server(accept, addresses, port)
    except OSError as error:
        raise ConflictError(
            f"cannot listen on port {port}: {error.strerror}",
            hint=f"`ss -ltnp sport = :{port}` shows what uses it",
        ) from error
    async with server:
        await asyncio.sleep(_LISTEN_S)
    return await find_manager(cluster, sorted(callers), port)


async def _manages(cluster: ClusterId, host: str, port: int) -> bool:
    try:  # other nodes refuse the request
        return (await unverified_ca(host, port, _LIMITS)).subject == ca_name(cluster)
    except VastskyError:
        return False
