"""Talks to an export server by QMP, one command at a time.

See https://www.qemu.org/docs/master/interop/qmp-spec.html. A server accepts one client at a time
and lets others wait for its greeting, so keep connections short.
"""

import asyncio
import errno
import json
import os
import socket
import struct
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

from vastskyd.kernel.process_timeout import process_timeout
from vastskyd.model.cluster.disks import BUSY_REQUESTS_S
from vastskyd.model.errors import DeviceError, NotFoundError, UnreachableError

# An answer names every block node of a server: some hundred bytes for each of thousands.
LINE_MAX_BYTES = 16 * 1024 * 1024

# Events that may come before an answer: far more than one command causes.
_EVENTS_MAX = 10_000

# To change an export, QEMU drains all. Each completion wakes its main thread (aio_wait_kick).
_DRAINING_WAKEUPS_S = BUSY_REQUESTS_S

_REDIAL_S = 0.01
_CREDENTIALS = struct.Struct("iII")  # pid, uid, gid
# proc_net_unix(5): Num RefCount Protocol Flags Type St Inode Path; of the flags, __SO_ACCEPTCON.
_UNIX_SOCKETS = Path("/proc/net/unix")
_FIELDS = 8
_ACCEPTING = 1 << 16


class QmpError(DeviceError):
    """The server understood the command and refused it. `kind` is QEMU's error class."""

    def __init__(self, command: str, kind: str, description: str) -> None:
        super().__init__(f"the export server refused {command}: {description}")
        self.kind = kind
        self._description = description

    @property
    def is_denied(self) -> bool:
        """Whether the server may not open a file (EACCES). QEMU has no error class for that, but
        its text is always English, since it sets no locale."""
        return os.strerror(errno.EACCES) in self._description


class QmpProtocolError(DeviceError):
    """The answer is not QMP."""


class Qmp:
    """An open connection. It cannot be used any more after an UnreachableError or
    QmpProtocolError."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._number = 0
        self._deleted = ""  # the export of the last BLOCK_EXPORT_DELETED since a command was sent

    async def execute(self, command: str, timeout_s: float, **arguments: Any) -> Any:
        """Runs a command and returns its result. Underscores in names of arguments become hyphens.

        Raises QmpError if the server refuses the command. After an UnreachableError it is unknown
        whether the command was carried out.
        """
        self._number, self._deleted = self._number + 1, ""
        request: dict[str, Any] = {"execute": command, "id": self._number}
        if arguments:
            request["arguments"] = {key.replace("_", "-"): arguments[key] for key in arguments}
        # Without spaces, because QEMU reads its commands byte by byte.
        line = json.dumps(request, separators=(",", ":")).encode() + b"\n"
        try:
            async with process_timeout(timeout_s, self.running_pid, _DRAINING_WAKEUPS_S):
                self._writer.write(line)
                await self._writer.drain()
                answer = await self._answer(self._number)
        except TimeoutError as error:
            raise UnreachableError(
                f"the export server did not answer {command} within {timeout_s:g} s"
            ) from error
        except OSError as error:
            raise UnreachableError(
                f"the connection to the export server failed during {command}: {error.strerror}"
            ) from error
        if "error" in answer:
            raise _refusal(command, answer["error"])
        return answer["return"]

    async def is_deleted(self, export_id: str, within_s: float) -> bool:
        """Waits for the event that follows the export's last request (blk_exp_delete_bh in
        block/export/export.c). Returns False if it has not come since the last command."""
        with suppress(OSError):  # includes the timeout; the next command reports other errors
            async with asyncio.timeout(within_s):
                while self._deleted != export_id:
                    await self._message()
        return self._deleted == export_id

    @property
    def pid(self) -> int:
        """The process that listens on the socket (unix(7), SO_PEERCRED)."""
        peer = self._writer.get_extra_info("socket")
        pid, _, _ = _CREDENTIALS.unpack(
            peer.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
        )
        return int(pid)

    def running_pid(self) -> int | None:
        """Returns `pid`, or None once the connection is closed."""
        return None if self._writer.is_closing() else self.pid

    async def greet(self) -> None:
        """Waits for the greeting, which messages for the previous client can precede."""
        for _ in range(_EVENTS_MAX):
            if not {"event", "id"} & (greeting := await self._message()).keys():
                break
        if "QMP" not in greeting:
            raise QmpProtocolError(f"the greeting is not QMP's: {str(greeting)[:200]}")

    async def close(self) -> None:
        self._writer.close()
        try:
            await self._writer.wait_closed()
        except OSError:
            return  # the server closed the connection first

    async def _answer(self, number: int) -> dict[str, Any]:
        for _ in range(_EVENTS_MAX):
            message = await self._message()
            # A client that connects right after another has ended may get two greetings.
            if "event" in message or "QMP" in message:
                continue
            # It also gets the answer that the other did not wait for, before its own first one.
            if message.get("id") != number and 1 in (number, message.get("id")):
                continue
            if message.get("id") != number or ("return" in message) == ("error" in message):
                raise QmpProtocolError(f"an unexpected answer: {str(message)[:200]}")
            return message
        raise QmpProtocolError(f"{_EVENTS_MAX} events and no answer")

    async def _message(self) -> dict[str, Any]:
        try:
            line = await self._reader.readline()
        except ValueError as error:
            raise QmpProtocolError(f"a line of more than {LINE_MAX_BYTES} bytes") from error
        if not line.endswith(b"\n"):
            raise UnreachableError("the export server closed the connection")
        try:
            message = json.loads(line)
        except (ValueError, RecursionError) as error:
            raise QmpProtocolError(f"not JSON: {line[:200]!r}") from error
        if not isinstance(message, dict):
            raise QmpProtocolError(f"not a QMP message: {line[:200]!r}")
        match message:
            case {"event": "BLOCK_EXPORT_DELETED", "data": {"id": str(export_id)}}:
                self._deleted = export_id
        return message


def _refusal(command: str, error: object) -> DeviceError:
    if not isinstance(error, dict):
        return QmpProtocolError(f"an error without description: {str(error)[:200]}")
    return QmpError(command, str(error.get("class")), str(error.get("desc")))


@asynccontextmanager
async def connect(path: Path, timeout_s: float) -> AsyncIterator[Qmp]:
    """Opens a connection that is ready for commands.

    Raises NotFoundError if no process listens on the socket, and UnreachableError if one listens
    but does not greet in time.
    """
    qmp: Qmp | None = None
    try:
        try:
            async with process_timeout(
                timeout_s, lambda: qmp.running_pid() if qmp else None, _DRAINING_WAKEUPS_S
            ):
                connection = await _dial(path)
                reader, writer = await asyncio.open_unix_connection(
                    sock=connection, limit=LINE_MAX_BYTES
                )
                qmp = Qmp(reader, writer)
                await qmp.greet()
        except TimeoutError as error:
            raise UnreachableError(
                f"the export server at {path} did not answer within {timeout_s:g} s"
            ) from error
        except OSError as error:
            raise UnreachableError(f"{path}: {error.strerror}") from error
        await qmp.execute("qmp_capabilities", timeout_s)
        yield qmp
    finally:
        if qmp is not None:
            await qmp.close()


def listening() -> Iterator[str]:
    """Returns the paths of all sockets that a process listens on, even if the process hangs or the
    socket's file was removed.

    The kernel is asked instead of the process, because QEMU's monitor may close a connection that
    comes right after another has ended, or greet it twice.
    """
    for line in _UNIX_SOCKETS.read_text(errors="replace").splitlines()[1:]:
        fields = line.split(maxsplit=7)
        if len(fields) == _FIELDS and int(fields[3], 16) & _ACCEPTING:
            yield fields[7]


def listens(path: Path) -> bool:
    """Returns whether a process listens on the socket."""
    return str(path) in listening()


def end_first_wait(path: Path) -> None:
    """Connects and disconnects, because a new server ignores SIGTERM until it has had a client
    (qio_net_listener_wait_client in io/net-listener.c)."""
    with suppress(NotFoundError, DeviceError):
        if connection := _try_dial(path):
            connection.close()


async def _dial(path: Path) -> socket.socket:
    while (connection := _try_dial(path)) is None:  # noqa: ASYNC110  # no event signals free space
        await asyncio.sleep(_REDIAL_S)
    return connection


def _try_dial(path: Path) -> socket.socket | None:
    """Connects to the socket. Returns None if its backlog, one or two clients in QEMU, is full.

    asyncio's own connect mistakes a full backlog (EAGAIN) for a connection in progress, as with
    TCP, and returns a socket that is not connected.
    """
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.setblocking(False)
    try:
        connection.connect(str(path))
    except OSError as error:
        connection.close()
        if isinstance(error, BlockingIOError):
            return None
        if isinstance(error, FileNotFoundError | ConnectionRefusedError):
            raise NotFoundError(f"no export server listens on {path}") from error
        raise DeviceError(f"{path}: {error.strerror or error}") from error
    return connection
