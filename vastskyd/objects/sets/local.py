"""A set in a local directory.

The files are below a root directory whose name contains the IDs of the store and the set. Only
`adopt` creates it. So if the volume is not mounted, or another one is, every path fails with
ENOENT, and there is no window between a check and a write.
"""

import asyncio
import contextlib
import errno
import logging
import os
import secrets
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from vastskyd.directories import sync_directory
from vastskyd.objects.config import StoreOptions
from vastskyd.objects.errors import ConfigError, CorruptError, NoSpaceError, UnavailableError
from vastskyd.objects.sets import file_format
from vastskyd.objects.sets.file_format import FileWriter
from vastskyd.objects.threads import Threads

log = logging.getLogger(__name__)
_THREADS: Final = 16


class LocalSet:
    def __init__(self, directory: Path, store_id: str, set_id: int, options: StoreOptions) -> None:
        self.id = set_id
        self.directory = directory
        self.root = str(directory.absolute() / f"set-{set_id}-{store_id}")
        self.is_present = False
        self.accesses = Counter[str]()
        self._candidate = f"new-set-{set_id}-{store_id}-"
        self._options = options
        # Each set has its own threads, so a hung volume does not block the others.
        self._threads = Threads(_THREADS)
        # RWF_NOWAIT starts readahead, which can block on a hung volume. The event loop depends on
        # the volume of an SQLite index anyway.
        has_sqlite = not (options.index_url or options.set_listen)
        self._reads_on_loop = has_sqlite and directory == options.directory
        self._durable_directories: set[str] = set()
        self._cleanups: set[asyncio.Future[None]] = set()

    def path(self, name: str) -> str:
        return f"{self.root}/{file_format.relative_path(name)}"

    async def call[T](self, function: Callable[..., T], *args: object) -> T:
        try:
            async with asyncio.timeout(self._options.wait_s):
                return await self._threads.run(function, *args)
        except OSError as error:
            if error.errno in (errno.ENOSPC, errno.EDQUOT):
                raise NoSpaceError(f"Set {self.id} is full.") from error
            reason = "it is not mounted" if error.errno == errno.ENOENT else error.strerror
            raise UnavailableError(
                f"Set {self.id} is unavailable: {reason or 'timed out'}."
            ) from error

    def _has_root(self) -> bool:
        roots = find_roots(self.directory)
        if roots and self.root not in roots:
            raise ConfigError(f"{roots[0]} belongs to another set, or to another index.")
        return bool(roots)

    def propose(self) -> int:
        """Creates a candidate for the root of a set that the index does not know, and returns its
        token, or 0 if the root exists. Of all gateways with this set ID, the index accepts one."""
        if self._has_root():
            return 0
        if not self.directory.is_dir():
            raise ConfigError(f"{self.directory} is not a directory.")
        check_mount(self.directory, self._options)
        token = 1 + secrets.randbits(62)
        os.mkdir(self.directory / f"{self._candidate}{token}", 0o700)
        sync_directory(self.directory)
        return token

    def adopt(self, token: int) -> None:
        """Makes the accepted candidate the root, if it is in this directory."""
        for path in list(self.directory.glob(f"{self._candidate}*")):
            with contextlib.suppress(FileNotFoundError):  # another worker was faster
                if path.name == f"{self._candidate}{token}":
                    path.rename(self.root)
                    sync_directory(self.directory)
                else:
                    path.rmdir()
        self.is_present = self._has_root()

    def check_space(self) -> None:
        status = os.statvfs(self.root)
        if status.f_bavail * status.f_frsize < self._options.reserve_bytes:
            raise OSError(errno.ENOSPC, "below the reserve")

    def prepare(self, name: str) -> None:
        """Checks for space and creates the file's directories."""
        self.check_space()
        leaf = self.path(name).rpartition("/")[0]
        for directory in (leaf.rpartition("/")[0], leaf):
            # Another process may have created it without having synced it yet.
            if directory not in self._durable_directories:
                with contextlib.suppress(FileExistsError):
                    os.mkdir(directory, 0o700)
                sync_directory(directory.rpartition("/")[0])
                self._durable_directories.add(directory)

    def create(self, name: str) -> "_LocalSink":
        return _LocalSink(self, name)

    async def probe(self) -> None:
        await self.call(self.check_space)

    async def read(self, name: str, size: int, start: int, end: int) -> bytes:
        self.accesses.update(reads=1, read_bytes=end - start)
        is_small = self._reads_on_loop and size <= file_format.BLOCK_BYTES
        if is_small and (data := file_format.read_cached(self.path(name), size)):
            return bytes(data[start:end])
        return await self.call(self._on_file, file_format.read, name, size, start, end)

    async def verify(self, name: str, size: int, start: int, end: int) -> None:
        self.accesses.update(reads=1, read_bytes=end - start)
        await self.call(self._on_file, file_format.verify, name, size, start, end)

    def _on_file[T](self, function: Callable[..., T], name: str, *args: int) -> T:
        try:
            return function(self.path(name), *args)
        except FileNotFoundError:
            os.stat(self.root)
            raise CorruptError(f"File {name} is missing.") from None

    async def delete(self, names: Sequence[str]) -> None:
        """Deletes the files. The sweep removes any that an error or a power failure leaves."""
        await self.call(self._delete, names)

    def _delete(self, names: Sequence[str]) -> None:
        failures = []
        for name in names:
            try:
                os.unlink(self.path(name))
            except FileNotFoundError:
                os.stat(self.root)
            except OSError as error:
                failures.append(error)
        if failures:
            log.warning(
                "%d files of set %d were not deleted: %s", len(failures), self.id, failures[0]
            )

    def names(self) -> Iterator[str]:
        """Yields the names of all data files. Blocks."""
        for directory, _, names in os.walk(self.root):
            for name in names:
                if file_format.NAME.fullmatch(name) and self.path(name) == f"{directory}/{name}":
                    yield name

    def absent(self, names: Sequence[str]) -> list[str]:
        """Returns the names without a file. Blocks."""
        found = [name for name in names if not os.access(self.path(name), os.F_OK)]
        os.stat(self.root)  # raises if the volume is gone or fails
        return found

    def clean_up(self, function: Callable[[], None]) -> None:
        def quietly() -> None:
            with contextlib.suppress(OSError):
                function()

        future = self._threads.run(quietly)
        self._cleanups.add(future)
        future.add_done_callback(self._cleanups.discard)

    async def close(self) -> None:
        if self._cleanups:
            await asyncio.wait(self._cleanups, timeout=self._options.wait_s)
        self._threads.close()


def find_roots(directory: Path) -> list[str]:
    return [str(path) for path in directory.absolute().glob("set-*-" + "?" * 32)]


def check_mount(directory: Path, options: StoreOptions) -> None:
    if options.require_mount and not os.path.ismount(directory.resolve()):
        raise ConfigError(f"{directory} is not a mount point.")


class _LocalSink:
    def __init__(self, owner: LocalSet, name: str) -> None:
        self._set = owner
        self._name = name
        self._file = FileWriter(owner.path(name))
        self._started = False

    def _start(self) -> None:
        self._set.prepare(self._name)
        self._file.create()
        self._started = True

    def _append(self, data: bytes) -> None:
        self._set.check_space()
        self._file.append(data)

    def _finish(self, data: bytes) -> None:
        if not self._started:
            self._start()
        self._file.finish(data)

    async def start(self) -> None:
        await self._set.call(self._start)

    async def append(self, data: bytes) -> None:
        await self._set.call(self._append, data)
        self._set.accesses["written_bytes"] += len(data)

    async def finish(self, data: bytes) -> None:
        await self._set.call(self._finish, data)
        self._set.accesses.update(writes=1, written_bytes=len(data))

    def discard(self) -> None:
        if not self._file.cancel():
            self._set.clean_up(self._file.discard)
