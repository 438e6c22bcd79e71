"""Starts the export servers and adds the exports that a pass of the storage role finds missing."""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

import msgspec

from vastskyd.model.cluster.records import Transport
from vastskyd.model.state.desired_state import ExtentSpec
from vastskyd.ports.host import Clock
from vastskyd.ports.transport import Export, ExportServer, Target
from vastskyd.ports.unexpected_errors import as_vastsky_error
from vastskyd.storage.export_budget import ExportBudget
from vastskyd.storage.export_failures import ExportFailures, Subject
from vastskyd.storage.export_servers import ExportServers
from vastskyd.storage.unused_exports import UnusedExports

log = logging.getLogger(__name__)


class MissingExport(msgspec.Struct, frozen=True):
    """An export that the host lacks, with its extent and the extent's device."""

    export: Export
    spec: ExtentSpec
    device: str
    is_unaligned: bool

    @property
    def subject(self) -> Subject:
        return self.export.head, self.export.extent


class Exporter:
    """Each pass calls `start_servers`, `add` and `start_standby`, in this order. Afterwards,
    `needs_retry` says whether work remains. `changed` makes the next pass begin at once."""

    def __init__(
        self, exports: Target, unused: UnusedExports, clock: Clock, changed: Callable[[], None]
    ) -> None:
        self.servers = ExportServers(exports, clock)
        self.needs_retry = False
        self._exports = exports
        self._unused = unused
        self._clock = clock
        self._changed = changed
        self._budget = ExportBudget(clock)
        self._failures = ExportFailures(clock)
        self._needed: list[Subject] = []
        self._is_awaited = False  # a head waits for this pass's report, or for a first attempt

    @property
    def problem(self) -> str:
        return self._failures.problem

    async def start_servers(self, servers: Sequence[ExportServer]) -> None:
        """Starts or reconfigures the servers that exports need."""
        self.needs_retry = self._is_awaited = False
        self._needed = [(server.head, None) for server in servers]
        for server in servers:
            with self._attempt(f"export server for {server.head}", (server.head, None)):
                await self.servers.ensure(server)

    async def add(
        self,
        missing: Sequence[MissingExport],
        may_export: Callable[[ExtentSpec], bool],
        pass_began_s: float,
    ) -> None:
        """Adds the exports that `may_export` allows, until the pass has spent its budget."""
        allowed = [each for each in missing if may_export(each.spec)]
        self._failures.keep({*self._needed, *(each.subject for each in allowed)})
        self._budget.begin(pass_began_s)
        # All hosts take the volumes in the same order. A failing export must not starve the others.
        turns = self._failures.turns()
        allowed.sort(key=lambda each: (turns.get(each.subject, -1), each.spec.volume))
        for position, each in enumerate(allowed, 1):
            export = each.export
            if not may_export(each.spec):
                continue  # its disk has changed during an earlier export
            if export.transport is Transport.NBD and export.head not in self.servers.configured:
                self.needs_retry = True
                continue  # each failing attempt would delay the next start of its server
            is_added = await self._add(each)
            if self._budget.spend(is_new=is_added and not self._unused.has_seen(each.spec)):
                self._is_awaited |= any(left.subject not in turns for left in allowed[position:])
                if self._is_awaited:
                    self._changed()
                return

    async def start_standby(self, servers: Sequence[ExportServer]) -> None:
        """Starts one of the servers for standby heads."""
        if standby := self.servers.next_standby(servers):
            if not self._is_awaited:
                await self.servers.ensure_standby(standby)
            self.needs_retry = True
            self._changed()

    async def _add(self, missing: MissingExport) -> bool:
        export, is_added = missing.export, False
        with self._attempt(f"export of extent {export.extent} to {export.head}", missing.subject):
            await self._exports.add(export, missing.device, unaligned=missing.is_unaligned)
            self._unused.note_added(export)
            is_added = self._is_awaited = True
        return is_added

    @contextmanager
    def _attempt(self, what: str, subject: Subject) -> Iterator[None]:
        """Logs and records any exception, and makes the next pass retry."""
        began_s = self._clock.monotonic_s()
        try:
            yield
        except Exception as raised:  # noqa: BLE001  # logged by as_vastsky_error
            error = as_vastsky_error(what, raised)
            log.error("%s: %s", what, error.message)
            self._failures.note(subject, what, error, began_s)
            self.needs_retry = True
        else:
            self._failures.forget(subject)
