"""Starts, reconfigures and stops a host's export servers."""

import logging
import math
from collections.abc import Iterable
from typing import Final

from vastskyd.model.ids import NodeId
from vastskyd.model.state.desired_state import ExportServerSpec
from vastskyd.ports.host import Clock
from vastskyd.ports.transport import ExportServer, Target
from vastskyd.ports.unexpected_errors import as_vastsky_error

log = logging.getLogger(__name__)

# A failing start can take long, and fencing waits for the pass.
STANDBY_RETRY_S: Final = 300.0


class ExportServers:
    def __init__(self, exports: Target, clock: Clock) -> None:
        self.configured: dict[NodeId, ExportServer] = {}
        self._exports = exports
        self._clock = clock
        self._failed_s: dict[ExportServer, float] = {}

    def outdated(
        self, specs: Iterable[ExportServerSpec], running: tuple[NodeId, ...]
    ) -> list[ExportServer]:
        """Returns the servers that do not run with these settings."""
        self.configured = {head: each for head, each in self.configured.items() if head in running}
        wanted = [ExportServer(s.head, s.port, s.addresses, s.encryption) for s in specs]
        self._failed_s = {each: at_s for each, at_s in self._failed_s.items() if each in wanted}
        return [each for each in wanted if self.configured.get(each.head) != each]

    async def ensure(self, server: ExportServer) -> None:
        # After a failure the server may be running, but not configured.
        self.configured.pop(server.head, None)
        await self._exports.ensure_server(server)
        self.configured[server.head] = server

    async def stop_stuck(self) -> None:
        """Stops the servers that do not answer, or all if each of them answers now."""
        servers = await self._exports.servers()
        answering = {server.head for server in await self._exports.running()}
        stuck = tuple(head for head in servers if head not in answering)
        for head in stuck or servers:
            await self._exports.stop_server(head)

    def next_standby(self, servers: Iterable[ExportServer]) -> ExportServer | None:
        before_s = self._clock.monotonic_s() - STANDBY_RETRY_S
        return next((s for s in servers if self._failed_s.get(s, -math.inf) < before_s), None)

    async def ensure_standby(self, server: ExportServer) -> None:
        try:
            await self.ensure(server)
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            what = f"export server for the standby head {server.head}"
            log.warning("%s: %s", what, as_vastsky_error(what, raised).message)
            self._failed_s[server] = self._clock.monotonic_s()
