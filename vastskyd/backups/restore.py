"""Reads a whole backup, either in order with `restic dump`, or faster with `restic restore`.

Neither waits for a lock, which may be that of a destroyed cluster.
"""

import io
import subprocess
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from typing import Final

import msgspec

from vastskyd.backups.archive import CHUNK_BYTES, read_pieces
from vastskyd.backups.process import POLL_MS, Limits
from vastskyd.backups.restic import Repository, read_lines
from vastskyd.backups.sink import FOLDER
from vastskyd.backups.values import Backup, Progress
from vastskyd.backups.view import Server, start_server
from vastskyd.model.errors import DECODE_ERRORS, DamagedError, DeviceError, VastskyError
from vastskyd.model.units import TIB
from vastskyd.stream.device_writer import VolumeWriter

# `restic restore` keeps a list of all blobs in memory. Several runs would release the lock between
# them. Larger backups have larger pieces, whose blobs `restic dump` fetches concurrently.
SINK_MAX_BYTES: Final = TIB
_DUMP_OPTIONS: Final = [f"--option={kind}.connections=16" for kind in ("rest", "s3", "sftp")]
_ZEROS: Final = bytes(CHUNK_BYTES)


def read_in_order(
    repository: Repository, backup: Backup, write: Callable[[int, bytes], None], progress: Progress
) -> None:
    """Passes the data to `write`, except for zeros. Each piece takes at least one round trip."""

    def dump(options: Sequence[str]) -> None:
        command = ("dump", *options, *_DUMP_OPTIONS, backup.id, "/")
        with repository.start(*command, lock_is_optional=True) as run:
            reader = io.BufferedReader(run)
            done_bytes = 0

            def read(length: int) -> bytes:
                content = reader.read(length)
                if len(content) < length:
                    run.finish()  # restic's own error is the more precise one
                return content

            for offset, content in read_pieces(read, backup):
                if not _ZEROS.startswith(content):
                    write(offset, content)
                done_bytes += len(content)
                progress(done_bytes, backup.data_bytes)
            run.finish()

    repository.reading(dump, despite_locks=True)


def write_device(
    repository: Repository, backup: Backup, fd: int, limits: Limits, progress: Progress
) -> None:
    """Restores to a device or file that reads as zeros, and flushes it."""
    if backup.data_bytes <= SINK_MAX_BYTES:
        with suppress(_NoSinkError):
            _restore_to_sink(repository, backup, fd, limits, progress)
            return
    with VolumeWriter(fd, blank=True) as writer:
        read_in_order(repository, backup, writer.put, progress)
        writer.end()


class _NoSinkError(Exception):
    """The sink needs root and /dev/fuse."""


class _SinkServer(Server):
    def is_complete(self, timeout_ms: int = 0) -> bool:
        """Raises the server's error if it has failed or exited."""
        if (said := self._receive(timeout_ms)) is None:
            return False
        for line in said.splitlines():  # Python can print warnings
            match _decoded(line):
                case ["complete"]:
                    return True
                case ["damaged", str(message), str(hint)]:
                    raise DamagedError(message, hint=hint)
                case ["failed", int(number), str(message)]:
                    raise OSError(number, message)
        if said:
            return False
        raise DeviceError(
            "the process that writes the restored data has exited",
            hint="check `journalctl -k` for a lack of memory, then try again",
        )

    def finish(self) -> None:
        self._send(b"finish\n")
        while not self.is_complete(POLL_MS):
            self._limits.check_cancelled()


def _restore_to_sink(
    repository: Repository, backup: Backup, fd: int, limits: Limits, progress: Progress
) -> None:
    servers: list[subprocess.Popen[bytes]] = []

    def attempt(options: Sequence[str]) -> None:
        """Each attempt needs a new sink, which accepts every byte only once."""
        # A late write of an incomplete window would put old data back into its gaps.
        while any(each.poll() is None for each in servers):
            limits.cancel.wait(POLL_MS / 1000)
            limits.check_cancelled()
        with ExitStack() as stack:
            try:
                servers.append(start_server(stack, "sink_server", fd))
                sink = _SinkServer(servers[-1], limits)
                path = sink.mount(msgspec.json.encode(backup) + b"\n")
            except DeviceError:
                raise _NoSinkError from None
            try:
                fill(sink, path, options)
            except VastskyError:
                sink.is_complete(POLL_MS)  # restic would blame the target for the sink's failure
                raise
            sink.finish()

    def fill(sink: _SinkServer, path: str, options: Sequence[str]) -> None:
        command = ("restore", "--json", "--exclude-xattr=*", f"--target={FOLDER}", *options)
        with repository.start(
            *command,
            backup.id,
            cwd=path,
            writes_cwd=True,
            waits_for_source=sink.is_blocked,
            lock_is_optional=True,
        ) as run:
            for line in read_lines(run):
                match _decoded(line):
                    case {"bytes_restored": int(done_bytes)}:
                        progress(min(done_bytes, backup.data_bytes), backup.data_bytes)
            run.finish()

    repository.reading(attempt, despite_locks=True)


def _decoded(line: bytes) -> object:
    with suppress(*DECODE_ERRORS):
        return msgspec.json.decode(line)
    return None
