"""Runs an HTTP server on the configured addresses, and applies configuration changes.

The server's modules are imported on demand, because few hosts enable it.
"""

import asyncio
import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Protocol

from vastskyd.model.cluster.network import parse_network
from vastskyd.ports.unexpected_errors import as_vastsky_error

if TYPE_CHECKING:
    from vastskyd.http.server import Handle, Rules

log = logging.getLogger(__name__)

# The retry interval. An address may not be configured yet at boot, and a library may be installed
# later.
_RETRY_S = 10.0


class Settings(Protocol):
    """The listen addresses and port, and the networks that may connect."""

    @property
    def listen(self) -> tuple[str, ...]: ...

    @property
    def port(self) -> int: ...

    @property
    def allow(self) -> tuple[str, ...]: ...


class HttpListener:
    """`load` returns the server's rules and request handler. If it fails, it is retried."""

    def __init__(
        self,
        name: str,
        load: "Callable[[], tuple[Rules, Handle]]",
        settings: Settings,
    ) -> None:
        self._name = name
        self._load = load
        self._settings = settings
        self._changed = asyncio.Event()
        self._last_error = ""

    def configure(self, settings: Settings) -> None:
        """Applies new settings. Requests in progress are not interrupted."""
        if settings != self._settings:
            self._settings = settings
            self._last_error = ""
            self._changed.set()

    async def run(self) -> None:
        while True:
            self._changed.clear()
            servers: list[asyncio.Server] = []
            try:
                complete = await self._listen(servers)
                async with asyncio.timeout(None if complete else _RETRY_S):
                    await self._changed.wait()
            except TimeoutError:
                log.debug("%s: retrying to listen", self._name)
            finally:
                for server in servers:
                    server.close()

    async def _listen(self, servers: list[asyncio.Server]) -> bool:
        """Listens on all configured addresses. Returns whether that succeeded."""
        settings = self._settings
        if not settings.listen:
            return True
        from vastskyd.http.server import HEAD_MAX, HttpServer  # noqa: PLC0415 — see above

        try:
            rules, handle = self._load()
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            self._log_error(as_vastsky_error(self._name, raised).message)
            return False
        server = HttpServer(rules, handle, [parse_network(each) for each in settings.allow])
        for address in settings.listen:
            try:
                made = await asyncio.start_server(
                    server.connected, address, settings.port, limit=HEAD_MAX
                )
            except OSError as error:
                self._log_error(f"{address} port {settings.port}: {error.strerror}")
                return False
            servers.append(made)
            log.info("%s: listening on %s port %d", self._name, address, settings.port)
        return True

    def _log_error(self, message: str) -> None:
        """Logs an error, unless it repeats the previous one."""
        if message != self._last_error:
            self._last_error = message
            log.error("%s: %s", self._name, message)
