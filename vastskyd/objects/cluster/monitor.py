"""Collects a gateway's report. It never waits for the volume or the index to produce one."""

import os
import time
from collections import Counter
from pathlib import Path
from typing import Final

from aiohttp import web

from vastskyd.model.cluster.objects.services import SETS_MAX, GatewayReport
from vastskyd.objects.cluster.missing_files import MissingFiles
from vastskyd.objects.gateway import Job
from vastskyd.objects.index import files, sets
from vastskyd.objects.sets.local import LocalSet
from vastskyd.objects.store import Store

_COUNT_PAGE: Final = 10_000
# Counting reads a row for each file, so it runs for at most this share of the time.
_COUNT_SHARE: Final = 0.02
_METHODS: Final = {"GET": "reads", "HEAD": "reads", "DELETE": "deletes", "OPTIONS": "reads"}


class Monitor:
    def __init__(self, store: Store, volume: Path, *, holds_index: bool) -> None:
        self._store = store
        self._volume = volume
        self._holds_index = holds_index
        self._own = store.sets.own()
        self._requests = Counter[str]()
        self._usage = (0, 0)
        self._count_at_s = 0.0
        self._space = (0, 0)
        self._recorded_space: bool | None = None
        # Whether the index refuses files for the set; None if that is unknown.
        self._closed: bool | None = None
        self._lost_sets: tuple[int, ...] = ()
        self._missing = self._own and MissingFiles(store.index, self._own)

    def jobs(self, interval_s: float) -> list[Job]:
        jobs: list[Job] = [("Measuring the volume", self._measure, interval_s)]
        if own := self._own:
            jobs.append(("Counting", lambda: self._count(own), interval_s))
            jobs.append(("Closing", lambda: self._close_if_drained(own), interval_s))
        else:
            jobs.append(("Finding lost sets", self._find_lost_sets, interval_s))
        if self._missing:
            jobs.append(("Finding missing files", self._missing.check_page, interval_s))
        return jobs

    def count_requests(self, server: web.Server) -> web.Server:
        handler = server.request_handler

        async def count(request: web.BaseRequest) -> web.StreamResponse:
            is_batch = request.method == "POST" and "delete" in request.query
            self._requests["deletes" if is_batch else _METHODS.get(request.method, "writes")] += 1
            response = await handler(request)
            self._requests["errors"] += response.status >= 500 and response.status != 501
            return response

        server.request_handler = count
        return server

    async def _measure(self) -> None:
        status = await self._store.sets.hash_threads.run(os.statvfs, self._volume)
        self._space = (status.f_blocks * status.f_frsize, status.f_bavail * status.f_frsize)
        has_space = sets.accepts_inline_data(*self._space)
        if self._holds_index and has_space != self._recorded_space:
            self._recorded_space = None
            await self._store.index.write(sets.record_index_space, has_space)
            self._recorded_space = has_space

    async def _count(self, own: LocalSet) -> None:
        started_s = time.monotonic()
        if started_s < self._count_at_s:
            return
        items, size, after, count = 0, 0, "", _COUNT_PAGE
        while count == _COUNT_PAGE:
            page = await self._store.index.read(files.usage_page, own.id, after, _COUNT_PAGE)
            count, after = page[0], page[2]
            items, size = items + count, size + page[1]
        self._usage = (items, size)
        # A count that waited for a failover must not delay the next one for long.
        pause_s = min((time.monotonic() - started_s) / _COUNT_SHARE, 1 + items / 2000)
        self._count_at_s = started_s + pause_s

    async def _find_lost_sets(self) -> None:
        listed = {each.id for each in self._store.config.sets}
        self._lost_sets = (await self._store.index.read(sets.unlisted, listed))[:SETS_MAX]

    def _is_draining(self, own: LocalSet) -> bool:
        config = self._store.sets.config(own.id)
        return config is not None and config.draining

    async def _close_if_drained(self, own: LocalSet) -> None:
        index, draining = self._store.index, self._is_draining(own)
        if self._closed == draining:
            return
        self._closed = None
        if not draining:
            await index.write(sets.reopen, own.id)
            self._closed = False
        elif not await index.read(files.in_set, own.id, "", 1):
            self._closed = await index.write(sets.close_if_empty, own.id)

    def report(self) -> GatewayReport:
        own = self._own
        draining = own is not None and self._is_draining(own)
        drained = draining and bool(self._closed)
        items, stored_bytes = (0, 0) if drained else self._usage
        accesses = own.accesses if own else Counter[str]()
        return GatewayReport(
            items=items,
            stored_bytes=stored_bytes,
            size_bytes=self._space[0],
            free_bytes=self._space[1],
            lost_sets=self._lost_sets,
            missing_files=self._missing.count if self._missing else 0,
            drained=drained,
            drain_problem=self._store.problems.get("Drain", "") if draining and not drained else "",
            set_reads=accesses["reads"],
            set_writes=accesses["writes"],
            set_read_bytes=accesses["read_bytes"],
            set_written_bytes=accesses["written_bytes"],
            reads=self._requests["reads"],
            writes=self._requests["writes"],
            deletes=self._requests["deletes"],
            errors=self._requests["errors"],
        )
