"""The sets that a gateway knows: their configuration, their health and the choice among them."""

import asyncio
import logging
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from pathlib import Path
from typing import Final

from vastskyd.objects.config import SetConfig, StoreOptions
from vastskyd.objects.errors import ConfigError, NoSpaceError, StoreError, UnavailableError
from vastskyd.objects.index import sets
from vastskyd.objects.index.database import Database, now_ms
from vastskyd.objects.sets import file_format, placement
from vastskyd.objects.sets.base import FileSet, Sink
from vastskyd.objects.sets.local import LocalSet
from vastskyd.objects.threads import Threads

log = logging.getLogger(__name__)
RETRY_S: Final = 0.2
_HASH_THREADS: Final = 8


class SetTable:
    def __init__(self, options: StoreOptions, index: Database) -> None:
        self.options = options
        self.hash_threads = Threads(_HASH_THREADS)
        # New names are never older than this, even if the clock is behind another gateway's.
        self.horizon_ms = 0
        self._index = index
        self._configs: dict[int, SetConfig] = {}
        self._sets: dict[int, FileSet] = {}
        self._opened: dict[tuple[int, Path | str], FileSet] = {}
        self._initialized: set[LocalSet] = set()
        self._failed: dict[int, StoreError] = {}
        self._rotation = placement.RoundRobin()

    def configure(self, configs: Sequence[SetConfig]) -> None:
        if not configs and self.options.set_id:
            if self.options.directory is None:
                raise ConfigError("A gateway without a directory needs sets in its configuration.")
            configs = [SetConfig(self.options.set_id)]
        self._sets = {config.id: self._open(config) for config in configs}
        if list(configs) != list(self._configs.values()):
            self._rotation = placement.RoundRobin()
        self._configs = {config.id: config for config in configs}
        self._failed = {key: error for key, error in self._failed.items() if key in self._sets}

    def own(self) -> LocalSet | None:
        """Returns the set in the gateway's directory, even before the configuration lists it."""
        directory = self.options.directory
        return None if directory is None else self._open_local(self.options.set_id, directory)

    def _open(self, config: SetConfig) -> FileSet:
        if config.id == self.options.set_id and (own := self.own()):
            return own
        if config.path:
            return self._open_local(config.id, Path(config.path))
        if config.url is None:
            raise ConfigError(f"Set {config.id} needs a url or a path.")
        if (config.id, config.url) not in self._opened:
            # A gateway without remote sets does not need the HTTP client's time and memory.
            from vastskyd.objects.sets.remote import RemoteSet  # noqa: PLC0415

            remote = RemoteSet(config.url, self._index.store_id, config.id, self.options)
            self._opened[config.id, config.url] = remote
        return self._opened[config.id, config.url]

    def _open_local(self, set_id: int, directory: Path) -> LocalSet:
        local = self._opened.get((set_id, directory))
        if not isinstance(local, LocalSet):
            local = LocalSet(directory, self._index.store_id, set_id, self.options)
            self._opened[set_id, directory] = local
        return local

    def config(self, set_id: int) -> SetConfig | None:
        return self._configs.get(set_id)

    def get(self, set_id: int) -> FileSet:
        if set_id in self._sets:
            return self._sets[set_id]
        if set_id == self.options.set_id and (own := self.own()):
            return own
        raise UnavailableError(f"Set {set_id} is not in the configuration.")

    def is_leaving(self, set_id: int) -> bool:
        config = self.config(set_id)
        return config is None or config.draining

    def local(self) -> list[LocalSet]:
        found = [each for each in (self.own(), *self._sets.values()) if isinstance(each, LocalSet)]
        return list(dict.fromkeys(found))

    async def initialize(self) -> None:
        """Creates the roots of new local sets."""
        for local in self.local():
            if local in self._initialized:
                continue
            if await self._index.read(sets.is_unused, local.id):
                await self._index.write(sets.claim, local.id, await local.call(local.propose))
            await local.call(local.adopt, await self._index.read(sets.claimed_token, local.id))
            if not local.is_present:
                message = "Set %d is not in %s: it is not mounted, or another gateway has this ID."
                log.warning(message, local.id, local.directory)
            self._initialized.add(local)

    def new_name(self) -> str:
        return file_format.new_name(max(now_ms(), self.horizon_ms))

    def report_failure(self, set_id: int, error: StoreError) -> None:
        """Makes the set the last choice until it responds again."""
        if set_id not in self._failed:
            log.warning("%s", error)
        self._failed[set_id] = error

    def _report_success(self, set_id: int) -> None:
        if self._failed.pop(set_id, None):
            log.info("Set %d is available again.", set_id)

    async def probe_failed(self) -> None:
        async def probe(set_id: int) -> None:
            try:
                await self.get(set_id).probe()
                self._report_success(set_id)
            except (UnavailableError, NoSpaceError) as error:
                self.report_failure(set_id, error)

        await asyncio.gather(*map(probe, list(self._failed)))

    def read_cost(self, set_id: int) -> tuple[bool, bool, bool]:
        """Orders copies: responsive sets first, then the gateway's rack, then local sets."""
        config, own = self.config(set_id), self.config(self.options.set_id)
        rack = self.options.rack
        if rack is None and own and self.options.directory:
            rack = own.rack
        return (
            config is None or isinstance(self._failed.get(set_id), UnavailableError),
            config is None or config.rack != rack,
            not isinstance(self._sets.get(set_id), LocalSet),
        )

    def racks(self, set_ids: Collection[int]) -> set[str]:
        return {config.rack for set_id in set_ids if (config := self.config(set_id))}

    def writable_racks(self) -> set[str]:
        return {each.rack for each in placement.writable(self._configs.values())}

    def check_locations(self, locations: int) -> None:
        racks = len(self.writable_racks())
        if not racks:
            raise NoSpaceError("No set accepts new files.")
        if racks < locations:
            raise UnavailableError(
                f"The bucket needs writable sets in {locations} racks, but they are in {racks}."
            )

    async def place(
        self, avoid_racks: Collection[str], begin: Callable[[Sink], Awaitable[None]]
    ) -> tuple[int, str, Sink]:
        """Returns a new file on the first set for which `begin` succeeds. Waits for unavailable
        sets, but fails at once if all are full."""
        deadline_s = time.monotonic() + self.options.wait_s
        errors: dict[int, StoreError] = {}
        while True:
            if chosen := self._pick(avoid_racks, errors):
                name = self.new_name()  # An earlier attempt may have left its file behind.
                sink = self._sets[chosen.id].create(name)
                try:
                    await begin(sink)
                except BaseException as error:
                    sink.discard()
                    if not isinstance(error, UnavailableError | NoSpaceError):
                        raise
                    self.report_failure(chosen.id, error)
                    errors[chosen.id] = error
                    continue
                self._report_success(chosen.id)
                return chosen.id, name, sink
            offline = [each for each in errors.values() if isinstance(each, UnavailableError)]
            if not errors:
                raise NoSpaceError("No set in another rack accepts new files.")
            if not offline:
                raise NoSpaceError("No eligible set has free space.")
            if time.monotonic() >= deadline_s:
                raise offline[0]
            errors.clear()
            await asyncio.sleep(RETRY_S)

    def _pick(self, avoid_racks: Collection[str], tried: Collection[int]) -> SetConfig | None:
        eligible = [
            each
            for each in placement.writable(self._configs.values())
            if each.rack not in avoid_racks and each.id not in tried
        ]
        healthy = [each for each in eligible if each.id not in self._failed]
        return self._rotation.pick(healthy or eligible) if eligible else None

    async def close(self) -> None:
        for each in self._opened.values():
            await each.close()
        self.hash_threads.close()
